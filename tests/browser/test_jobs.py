"""The twelve jobs of an operator's day, each in at most four steps, on one real cluster.

A job starts on the Overview, with the role that it needs. A step is one click or tap, one key or
key combination, or one field that is typed or chosen. Reading and waiting are no steps. Each job
states its number of steps. ``docs/reference/page.rst`` lists the steps for users.
"""

import json
import re
import sys
import time
from datetime import datetime, timedelta
from secrets import token_hex

import pytest
from playwright.sync_api import expect

from cyme.client import Client
from cyme.models.figures.vitals import QueueVitals
from tests.alert_targets import alert_target
from tests.browser.actions import GO, WORKER_MS, dialog, log_in, told
from tests.browser.chromium import barriers, overflow_px, transferred
from tests.browser.conftest import wait_live
from tests.system.clusters import know_each_other, together
from tests.waiting import eventually
from tests.watching.history.tasks import task, writer

pytestmark = [pytest.mark.long, pytest.mark.timeout(240)]

STEPS_MAX = 4
WORKER_S = WORKER_MS / 1000

SHOP = """
import os, pathlib, time
from celery import Celery

app = Celery("shop")
app.conf.task_default_queue = {name!r}
app.conf.task_send_sent_event = True
kept = []

@app.task
def charge(order):
    if order == 0:
        raise KeyError("price")
    if not os.path.exists("open"):
        raise ConnectionError(f"the bank refused {{order}}")

@app.task
def refund(order):
    if not os.path.exists("open"):
        raise PermissionError("the bank is closed")

@app.task
def refund_all(*orders):
    for order in orders:
        refund.delay(order)

@app.task
def charge_all(first, count):
    for order in range(first, first + count):
        charge.delay(order)

@app.task
def wait_for_the_bank():
    time.sleep(3600)

@app.task
def leak():
    kept.append(b"x" * 200_000_000)

@app.task
def version():
    pathlib.Path("../version").write_text("{version}")
"""


class Job:
    """A user on the page, whose steps are counted."""

    def __init__(self, page):
        self.page = page
        self.main = page.locator("#main")
        self._steps = 0

    def click(self, target):
        self._steps += 1
        target.click(timeout=WORKER_MS)

    def tap(self, target):
        self._steps += 1
        target.tap()

    def press(self, name, place=None):
        self.click((place or self.page).get_by_role("button", name=name, exact=True))

    def open(self, screen):
        self.click(self.page.get_by_role("navigation").get_by_role("link", name=screen))
        # The earlier screen stays until the next one has loaded, and may have the same links.
        expect(self.main).not_to_have_attribute("aria-busy", "true")

    def key(self, key):
        self._steps += 1
        self.page.keyboard.press(key)

    def type(self, field, text):
        """Type into the field that has the focus; a click into another would be a step."""
        self._steps += 1
        expect(field).to_be_focused()
        field.fill(text)

    def choose(self, field, label):
        self._steps += 1
        field.select_option(label=label)

    def took(self, steps):
        """End the job, and begin the next one on the Overview."""
        assert self._steps == steps <= STEPS_MAX
        self._steps = 0
        self.page.evaluate(GO, "/admin/")


class Shop:
    """An application with one worker. Its app and its queue have the same name."""

    def __init__(self, branch, room):
        self.branch = branch
        self.room = room
        self.name = f"shop-{token_hex(2)}"
        self.worker = f"{self.name}-till"

    def code(self, version):
        directory = self.room / f"v{version}"
        directory.mkdir()
        (directory / "shop.py").write_text(SHOP.format(name=self.name, version=version))
        return str(directory)

    def start(self, **settings):
        code = {"celery_app": "shop", "workdir": self.code(1), "show_arguments": True}
        self.branch.put(f"/{self.name}/", **code, stop_timeout=1, **{"pool": "threads", **settings})
        self.branch.put(f"/{self.name}/instances/{self.worker}/", branch="branch2", pinned=False)
        return self.running()

    def running(self):
        return self.branch.running(self.name, self.worker)

    def runs_anew(self, before):
        eventually(lambda: self.running()["pids"][0] != before["pids"][0], 2 * WORKER_S)
        return self.running()

    def send(self, name, *args):
        body = json.dumps({"name": f"shop.{name}", "args": args}).encode()
        headers = {"Content-Type": "application/json"}
        reply = self.branch.ask("POST", f"/{self.name}/tasks/", body=body, headers=headers)
        assert reply.status == 202, reply.body
        return reply.member("uuid")

    def version(self):
        """Return the version of the code that runs the next task."""
        answer = self.room / "version"
        answer.unlink(missing_ok=True)
        self.send("version")
        return int(eventually(lambda: answer.exists() and answer.read_text(), WORKER_S))

    def has(self, count, state, name):
        path = f"/cluster/tasks/count/?app={self.name}&state={state}&name=shop.{name}"
        eventually(lambda: self.branch.member(path, "count") == count, WORKER_S)


def write_the_past(branch):
    """Give a stopped branch the history of last night, and an order from an hour ago."""
    night = (datetime.now().astimezone() - timedelta(days=1)).replace(hour=23, minute=0).timestamp()
    states = ["FAILURE"] * 30 + ["SUCCESS"] * 70
    tasks = [task(number, at=night + number, state=state) for number, state in enumerate(states)]
    history = writer(branch.workers_directory.parent, kept_s=7 * 86_400)
    history.write(tasks, night, [QueueVitals(app="shop", name="orders", broker="b", depth=5_000)])
    hour_ago = time.time() - 3700
    orders = [task(100 + n, at=hour_ago + n, args=f"({470_000 + n},)") for n in range(50)]
    history.write(orders, hour_ago + 50)
    history.close()


@pytest.fixture(scope="module")
def branch(browser):
    """Yield the first of two branches."""
    with together(branch1=(), branch2=()) as (first, second):
        first.stop()
        write_the_past(first)
        first.start()
        know_each_other([first, second])
        first.put("/shop/", show_arguments=True)
        yield first


@pytest.fixture
def shop(branch, tmp_path):
    shop = Shop(branch, tmp_path)
    yield shop
    admin = {"Authorization": f"Bearer {branch.admin_token}"}
    branch.post(f"/{shop.name}/queues/{shop.name}/purge/")
    assert branch.ask("DELETE", f"/{shop.name}/?force=true", headers=admin).status < 300


@pytest.fixture
def begin(branch, request):
    if "shop" in request.fixturenames:
        request.getfixturevalue("shop")  # so the page closes first, and asks for no deleted app
    open_page = request.getfixturevalue("open_page")

    def begin_job(role=None, **looks):
        page = open_page(branch, **looks)
        if role:
            log_in(page, branch, role)
        return Job(page)

    return begin_job


def tile(page, name):
    return page.locator(".tile", has=page.get_by_text(name, exact=True)).locator(".tile-value")


def test_are_we_fine(begin, shop, branch, cluster, open_page):
    calm = open_page(cluster[0])  # the failures of other jobs stay findings for some minutes
    expect(calm.get_by_text("All is well.")).to_be_visible(timeout=WORKER_MS)

    shop.start()
    job = begin()
    branch.put(f"/{shop.name}/instances/{shop.worker}/", is_enabled=False)
    eventually(lambda: not branch.instance(shop.name, shop.worker)["pids"], WORKER_S)
    shop.send("version")
    findings = job.page.get_by_role("region", name="Needs attention")
    expect(findings).to_contain_text(shop.worker, timeout=WORKER_MS)
    expect(job.main.get_by_text("All is well.")).to_be_hidden()
    job.took(0)

    # Once the task is measured, the finding about its queue names the worker too.
    job.click(findings.locator("summary", has_text=shop.worker).first)
    job.press(f"Start {shop.worker}")
    shop.has(1, "SUCCESS", "version")
    job.took(2)


def test_an_order_from_an_hour_ago_by_its_number(begin):
    job = begin()
    job.key("Control+k")
    job.type(job.page.get_by_role("combobox", name="Find anything"), "470011")
    job.key("Enter")
    expect(job.page.locator(".task-values")).to_contain_text(re.compile(r"Arguments.470011"))
    expect(job.page.locator(".task-story")).to_contain_text("1 h ago")
    job.took(3)


def test_300_failed_tasks_are_seen_run_again_and_watched(begin, shop, axe):
    shop.start()
    shop.send("charge_all", 0, 301)
    shop.has(301, "FAILURE", "charge")
    job = begin()
    job.click(tile(job.page, "Failures"))
    groups = job.page.get_by_role("region", name="Failures").get_by_role("listitem")
    expect(groups.first).to_contain_text(re.compile("300 . ConnectionError.*shop.py"))
    assert barriers(job.page, axe) == []
    (shop.room / "v1" / "open").touch()
    job.press("Run again", groups.first)
    job.type(dialog(job.page, "Run 300 tasks again").get_by_label("Tasks a second"), "60")
    job.key("Enter")
    progress = dialog(job.page, "Running tasks again")
    expect(progress).to_contain_text(re.compile(r"[1-9]\d* of 300 sent"))
    expect(progress).to_contain_text("300 tasks sent again", timeout=WORKER_MS)
    expect(progress).to_contain_text("No task has failed in this way")
    shop.has(300, "SUCCESS", "charge")
    shop.has(1, "FAILURE", "charge")
    job.took(4)


def test_a_retry_sends_the_tasks_that_its_button_counts(begin, shop):
    shop.start()
    shop.send("refund_all", *[770077, 880088] * 5)
    shop.has(10, "FAILURE", "refund")
    job = begin()
    job.page.evaluate(GO, f"/admin/tasks?q=770077&queue={shop.name}")
    expect(job.main.get_by_role("row", name="PermissionError")).to_have_count(5)
    job.press("Run failed tasks again")
    asked = dialog(job.page, "Run 5 tasks again")
    expect(asked).to_contain_text(f"from the queue {shop.name} with “770077”")
    shop.send("refund", 770077)
    shop.has(11, "FAILURE", "refund")
    (shop.room / "v1" / "open").touch()
    job.press("Run 5 again", asked)
    expect(dialog(job.page, "Running tasks again")).to_contain_text("5 tasks sent again")
    shop.has(5, "SUCCESS", "refund")
    shop.has(6, "FAILURE", "refund")


def test_a_growing_queue(begin, shop):
    shop.start(max_concurrency=1)
    shop.send("wait_for_the_bank")
    shop.has(1, "STARTED", "wait_for_the_bank")
    (shop.room / "v1" / "open").touch()
    for order in range(1, 9):
        shop.send("charge", order)
    job = begin()
    rows = job.page.get_by_role("table", name="Deepest queues").get_by_role("row")
    row = rows.filter(has=job.page.get_by_role("link", name=shop.name, exact=True))
    expect(row.locator("[data-column=depth]")).to_contain_text("8", timeout=WORKER_MS)
    job.click(row.get_by_role("link"))
    job.press("Check the queue")
    expect(job.page.locator(".diagnosis")).to_contain_text(shop.name, timeout=WORKER_MS)
    job.press(f"Add a worker to {shop.name}")
    path = f"/{shop.name}/queues/{shop.name}/stats/"
    eventually(lambda: shop.branch.member(path, "depth") == 0, WORKER_S)
    expect(job.page.locator(".stepper-count")).to_contain_text("2 workers")
    job.took(3)


def test_a_worker_that_hangs_or_eats_memory(begin, shop):
    before = shop.start(pool="prefork", min_concurrency=2, max_concurrency=2)
    shop.send("wait_for_the_bank")
    shop.has(1, "STARTED", "wait_for_the_bank")
    job = begin()
    job.open("Instances")
    job.click(job.page.get_by_role("rowheader", name=shop.worker).get_by_role("link"))
    job.press("Show stack")
    stack = dialog(job.page, "Stack of shop.wait_for_the_bank")
    expect(stack).to_contain_text(re.compile(r"wait_for_the_bank\s+\S*shop.py:\d+"))
    job.press("End the task now", stack)
    shop.has(1, "REVOKED", "wait_for_the_bank")
    job.took(4)

    shop.send("leak")
    job.click(tile(job.page, "Worker memory"))
    largest = job.page.get_by_role("table", name="Instances").get_by_role("row").nth(1)
    memory = largest.locator("[data-column=memory]")
    # The branch measures this figure every 30 seconds.
    expect(memory).to_have_text(re.compile(r"[2-9]\d\d MB"), timeout=WORKER_MS + 30_000)
    job.click(largest.get_by_role("link", name=shop.worker, exact=True))
    job.press("Restart")
    shop.runs_anew(before)
    job.took(3)


def test_see_why_shipped_code_has_failed(begin, branch, shop, axe):
    with Client(branch.url, token=branch.admin_token) as client:
        before = "python -c 'exit(\"<no table>\")'"
        client.add(shop.name).releases.ship(shop.code(2), python=sys.executable, before=before)
    job = begin("operator")
    job.page.goto(f"{branch.url}/admin/apps/{shop.name}")
    releases = job.page.get_by_role("region", name="Releases")
    expect(releases.locator("pre")).to_have_text("<no table>", timeout=WORKER_MS)
    expect(releases).to_contain_text(re.compile(r"Built on (\d) of \1 machine"))
    assert barriers(job.page, axe) == []


def test_deploy_and_go_back(begin, shop, axe):
    before = shop.start()
    job = begin("admin")
    job.open("Apps")
    job.press("Deploy", job.page.get_by_role("row", name=shop.name))
    form = dialog(job.page, f"Deploy {shop.name}")
    assert barriers(job.page, axe) == []
    job.type(form.get_by_label("Directory of the code"), shop.code(2))
    job.key("Enter")
    expect(job.page.get_by_role("region", name="Releases")).to_contain_text("Release 1")
    before = shop.runs_anew(before)
    eventually(lambda: shop.version() == 2, WORKER_S)
    job.took(4)

    job.open("Apps")
    job.click(job.main.get_by_role("link", name=shop.name, exact=True))
    job.press("Go back")
    job.press("Go back", dialog(job.page, "Go back from release 1?"))
    shop.runs_anew(before)
    eventually(lambda: shop.version() == 1, WORKER_S)
    job.took(4)


def test_capacity_for_an_hour(begin, shop, branch):
    shop.start()
    job = begin()
    queues = job.page.get_by_role("table", name="Deepest queues")
    job.click(queues.get_by_role("link", name=shop.name))
    job.click(job.page.get_by_label("for an hour"))
    job.press(f"Add a worker to {shop.name}")
    expect(job.page.locator(".stepper-count")).to_contain_text("2 workers")
    added = branch.running(shop.name, f"{shop.name}-1")
    left = datetime.fromisoformat(added["scaling"]["until"]) - datetime.now().astimezone()
    assert timedelta(minutes=55) < left <= timedelta(hours=1)
    job.took(3)


def test_empty_a_machine(begin, shop, branch):
    shop.start()
    job = begin()
    job.open("Branches")
    job.click(job.main.get_by_role("link", name="branch2", exact=True).first)
    job.press("Drain")
    plan = dialog(job.page, "Drain branch2?")
    expect(plan.get_by_role("row", name=shop.worker)).to_contain_text("branch1")
    try:
        job.press("Drain", plan)
        expect(job.main.get_by_role("link", name="0 instances")).to_be_visible(timeout=WORKER_MS)
        assert shop.running()["branch"] == "branch1"
        assert shop.version() == 1
    finally:
        branch.put("/branches/branch2/undrain/")
    job.took(4)


def test_an_alert_to_a_chat(begin, branch):
    job = begin("admin")
    with alert_target() as chat:
        chat.answers, chat.body = [(200, {})], b"ok"
        job.open("Alerts")
        job.press("Add a target")
        job.type(job.page.get_by_label("Webhook URL"), f"{chat.url}/hooks/ops")
        job.key("Enter")
        expect(job.page.locator(".target-answers")).to_contain_text("accepted the testHTTP 200 ok")
        admin = {"Authorization": f"Bearer {branch.admin_token}"}
        assert branch.ask("DELETE", "/cluster/alert-targets/127.0.0.1/", headers=admin).status < 300
    (test,) = (each for each in chat.sent if each.json["kind"] == "test")
    assert (test.path, bool(test.json["text"])) == ("/hooks/ops", True)
    job.took(4)


def test_last_night(begin, axe):
    job = begin()
    job.choose(job.page.get_by_label("Time"), "Last night")
    expect(tile(job.page, "Deepest queue")).to_have_text("5,000")
    failed = job.page.get_by_role("region", name="Tasks that failed")
    expect(failed).to_contain_text(re.compile("shop.add30 of 1[05]0"))  # 150 if it is still night
    assert barriers(job.page, axe) == []
    job.click(failed.get_by_role("link", name="shop.add"))
    expect(job.main).to_contain_text("30 tasks, newest first")
    job.took(2)


def test_read_only_access(begin, branch, open_page):
    job = begin("admin", alone=True)
    job.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    job.open("Tokens")
    job.press("New token")
    job.press("Create token")
    job.press("Copy", dialog(job.page, "The token viewer-"))
    expect(job.page.get_by_role("button", name="Copied")).to_be_visible()
    token = job.page.evaluate("navigator.clipboard.readText()")
    job.took(4)

    viewer = open_page(branch, "/admin/tokens")
    viewer.locator("#main").get_by_role("button", name="Log in with a token").click()
    viewer.get_by_label("Token", exact=True).fill(token)
    viewer.keyboard.press("Enter")
    expect(viewer.get_by_text("Your token has the role viewer")).to_be_visible()
    viewer.evaluate(GO, "/admin/apps/shop")
    expect(viewer.get_by_role("button", name="Edit")).to_be_disabled()
    assert branch.ask("PUT", "/other/", headers={"Authorization": f"Bearer {token}"}).status == 403


def test_phone_and_keyboard(begin, shop):
    before = shop.start()
    job = begin(phone=True)
    job.tap(tile(job.page, "Instances running"))
    job.tap(job.page.get_by_role("rowheader", name=shop.worker).get_by_role("link"))
    job.tap(job.page.get_by_role("button", name="Restart", exact=True))
    assert overflow_px(job.page) == 0
    before = shop.runs_anew(before)
    job.took(3)

    job = begin()
    expect(tile(job.page, "Instances running")).to_be_visible()
    job.key("Control+k")
    job.type(job.page.get_by_role("combobox", name="Find anything"), f"restart {shop.worker}")
    job.key("Enter")
    dialog(job.page, f"Restart {shop.worker}?")
    job.key("Enter")
    told(job.page, "asked to restart")
    shop.runs_anew(before)
    job.took(4)


def test_the_overview_with_a_finding_has_at_most_100_kb_on_the_wire(shop, branch, open_page):
    """Counts headers and bodies of the files, the data and the stream, with an empty cache."""
    shop.start()
    shop.version()
    branch.put(f"/{shop.name}/instances/{shop.worker}/", is_enabled=False)
    eventually(lambda: not branch.instance(shop.name, shop.worker)["pids"], WORKER_S)
    shop.send("version")
    eventually(lambda: branch.member("/cluster/why/", "findings"), WORKER_S)
    page = open_page(branch, "/admin/about", alone=True)
    log_in(page, branch, "admin")  # who gets the largest replies
    page.goto("/ping/")
    sizes = transferred(page)
    page.goto("/admin/")
    wait_live(page)
    expect(page.get_by_role("region", name="Needs attention")).to_contain_text(shop.worker)
    total = sum(sizes.values())
    print(f"Overview: {total} bytes in {len(sizes)} replies")  # noqa: T201
    assert 60_000 < total <= 100_000
