"""The workers by group, and the screens that count them, whoever has started them."""

import re
import time
from contextlib import ExitStack
from datetime import datetime
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from tests import servers
from tests.brokers.tasks.ground import celery_app
from tests.browser.actions import GO, WORKER_MS, dialog, press, told
from tests.browser.chromium import barriers, overflow_px, transferred, violations
from tests.browser.conftest import APP
from tests.browser.pods import pod
from tests.system.branches import Branch
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

ODD_GROUP = "<b>a/b</b> 50% #1? " + "W" * 40

#: What a screen may say or offer only if the app can have instances.
OF_INSTANCES = re.compile(
    "[Ii]nstance|Deploy|cyme deploy|Scaling|Queue a URL|Effective settings|0 workers|Pool"
)


@pytest.fixture(scope="module")
def watch(browser, tmp_path_factory):
    """Yield a watch of the apps shop and billing, and of a plain worker."""
    room = tmp_path_factory.mktemp("watch")
    with ExitStack() as stack:
        url = stack.enter_context(servers.redis_database())

        def start(name, queue, **variables):
            return stack.enter_context(pod(room, url, name, queue, **variables))

        start("mail-1", "mail", CYME_APP="shop", CYME_RELEASE="v7")
        start("invoices-1", "invoices", CYME_APP="billing")
        start("plain-1", "legacy")
        nightly = start("nightly-1", "reports", CYME_APP="shop", CYME_GROUP=ODD_GROUP)
        branch = Branch(room / "branch1", ("--watch", "--broker", url), "branch1")
        stack.callback(branch.clean_up)
        branch.start()
        eventually(lambda: len(branch.get("/cluster/groups/")) == 4, 120)
        eventually(lambda: len(branch.get("/queues/?details=1")) == 4, 60)
        ended_at = time.time()
        nightly.terminate()
        eventually(lambda: len(branch.get("/cluster/workers/")) == 3, 120)
        yield SimpleNamespace(branch=branch, url=url, ended_at=ended_at)


@pytest.mark.redis
def test_a_watch_names_its_apps_and_offers_nothing_that_needs_an_instance(watch, open_page):
    page = open_page(watch.branch, "/admin/")
    expect(page).to_have_title(f"Overview · billing, shop, watched · {watch.url} · Cyme")
    expect(page.locator(".where")).not_to_contain_text("branch1")
    screens = page.locator(".nav-link").all_inner_texts()
    assert "Workers" in screens
    assert not {"Instances", "Branches", "Logs"} & set(screens)
    for path, words in {
        "": "3 workers, 9 slots",
        "apps": "1 worker, 3 slots",
        "apps/shop": "1 worker, 3 slots",
        "apps/watched": "1 worker, 3 slots",
        "queues": "1 worker, 3 slots",
        "queues/billing/invoices": "1 worker, 3 slots",
        "tasks": "Task list",
    }.items():
        page.evaluate(GO, f"/admin/{path}")
        expect(page.locator("#main:not([aria-busy])")).to_contain_text(words)
        assert OF_INSTANCES.findall(page.locator("#main").inner_text()) == [], path
    page.evaluate(GO, "/admin/apps/watched")
    expect(page.get_by_role("button", name="Create limit")).to_have_count(0)
    press(page, "Edit")
    # Only show_arguments and masked_keys apply to a watched app.
    expect(dialog(page, "Edit watched").locator("input, select")).to_have_count(2)
    page.keyboard.press("Escape")
    page.keyboard.press("Control+k")
    page.keyboard.type("create")
    expect(page.get_by_role("option", name="Create a schedule")).to_be_visible()
    expect(page.get_by_role("option", name="Create an instance")).to_have_count(0)


@pytest.mark.redis
def test_the_overview_of_a_watch_takes_at_most_100_kb(watch, open_page):
    page = open_page(watch.branch, "/admin/about", alone=True)
    page.goto("/ping/")
    sizes = transferred(page)
    with page.expect_request_finished(lambda request: "/cluster/groups/" in request.url):
        page.goto("/admin/")
    expect(page.get_by_role("region", name="Workers", exact=True)).to_contain_text("3 slots")
    print(f"Overview of a watch: {sum(sizes.values())} bytes")  # noqa: T201
    assert 60_000 < sum(sizes.values()) <= 100_000


@pytest.mark.redis
def test_a_worker_has_a_screen_with_what_it_runs(watch, open_page, axe):
    celery_app(watch.url).send_task("wait", queue="mail")
    page = open_page(watch.branch, "/admin/workers")
    group = page.get_by_role("region", name="mail")
    expect(group.get_by_role("row", name="mail-1")).to_contain_text("1 / 3", timeout=WORKER_MS)
    assert barriers(page, axe) == []
    group.get_by_role("link", name="mail-1@cloud").click()
    page.reload()
    facts = page.get_by_role("region", name="Summary")
    for words in ("shop", "mail", "v7", "threads", "1 of 3"):
        expect(facts).to_contain_text(words)
    expect(page.get_by_role("region", name="Running tasks")).to_contain_text("wait")
    expect(page.get_by_role("region", name="What Cyme can do")).to_contain_text("limits")
    assert barriers(page, axe) == []
    page.get_by_role("link", name="Its tasks").click()
    expect(page.get_by_role("row", name="mail-1@cloud")).to_contain_text("wait")
    page.evaluate(GO, "/admin/workers/nobody@cloud")
    expect(page.get_by_text("There is no worker nobody@cloud")).to_be_visible()


@pytest.mark.redis
def test_a_group_at_zero_stays_until_it_is_forgotten(watch, open_page):
    page = open_page(watch.branch, "/admin/apps/shop", phone=True)
    page.get_by_role("link", name=ODD_GROUP).click()
    group = page.locator(".worker-group")
    expect(group.get_by_role("heading")).to_contain_text(ODD_GROUP)
    expect(group).to_contain_text("no workers")
    expect(group).to_contain_text("nightly-1@cloud")

    def last_seen_at():
        return datetime.fromisoformat(group.locator("time").get_attribute("datetime")).timestamp()

    eventually(lambda: last_seen_at() >= watch.ended_at, 30)
    assert overflow_px(page) == 0
    press(group, "Forget")
    press(dialog(page, "Forget the group"), "Forget")
    told(page, "was forgotten")
    expect(group).to_have_count(0)
    assert [each["name"] for each in watch.branch.get("/cluster/groups/?app=shop")] == ["mail"]


def test_a_list_of_one_queue_explains_the_tasks_without_a_known_one(cluster, open_page):
    page = open_page(cluster[0], "/admin/about")
    count = {"count": 0, "is_exact": True, "note": "The queue of 2 other tasks is not known."}
    page.route("**/cluster/tasks/count/*", lambda route: route.fulfill(json=count))
    page.evaluate(GO, "/admin/tasks?queue=mail")
    expect(page.locator("#main")).to_contain_text(count["note"])


def test_the_worker_of_an_instance_leads_to_its_instance(cluster, open_page, axe):
    page = open_page(cluster[0], "/admin/workers")
    group = page.get_by_role("region", name="emails")
    expect(group).to_contain_text("1 worker, 2 slots")
    expect(group).to_contain_text("supervised")
    group.get_by_role("link", name="mailer").click()
    expect(page.get_by_role("region", name="What Cyme can do")).to_contain_text("Restart")
    expect(page.get_by_role("region", name="Celery's details")).to_have_count(0)
    assert violations(page, axe) == []
    page.get_by_role("link", name="Its instance").click()
    expect(page).to_have_url(re.compile("/admin/instances/mailer$"))


def test_screens_that_only_count_workers_share_one_survey(cluster, open_page):
    page = open_page(cluster[0], "/admin/about", alone=True)
    asked = []
    page.on("request", lambda request: asked.append(request.url))
    page.clock.set_fixed_time(page.evaluate("Date.now()") / 1000)
    for path, words in (("apps", "2 workers"), ("queues", "1 worker"), (f"apps/{APP}", "mailer")):
        page.evaluate(GO, f"/admin/{path}")
        expect(page.locator("#main")).to_contain_text(words)
    surveys = [url for url in asked if re.search("/cluster/(workers|groups)/", url)]
    assert len(surveys) == 1
