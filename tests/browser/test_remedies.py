"""An operator mends a queue on the page: remedies are buttons, and workers come and go."""

import re

import pytest
from playwright.sync_api import expect

from cyme.watching.diagnosis.rules.remedies import RemedyAction
from tests.browser.actions import GO, WORKER_MS, dialog, log_in, press, queue_urls, told
from tests.browser.chromium import barriers
from tests.browser.test_findings import HANGS
from tests.servers import redis_database
from tests.system.incidents import incident_of
from tests.waiting import eventually

EVERY_BUTTON = """async () => {
  const { remedyButton } = await fromPage("diagnosis/remedies");
  const { live } = await fromPage("live");
  const context = { href: (await fromPage("router")).href, live, session: { may: () => true } };
  const given = { app: "a", instances: ["w"], queue: "q", task: "t", branch: "b", name: "n" };
  return (actions) => actions.filter((action) => !remedyButton({ ...given, action }, context));
}"""


def test_every_action_of_a_remedy_has_a_button(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    without = page.evaluate_handle(EVERY_BUTTON)
    assert without.evaluate("(f, all) => f(all)", [*map(str, RemedyAction), "later"]) == ["later"]


def press_remedy(page, label, confirmation):
    line = page.locator(".finding-lines > li").first
    line.locator("summary").click(timeout=WORKER_MS)
    line.get_by_role("button", name=label).click()
    if confirmation:
        page.get_by_role("dialog").get_by_role("button", name=confirmation).click()


@pytest.mark.soak
@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    ("action", "label", "confirmation"),
    [
        ("add-consumer", "Add late to", ""),
        ("continue", "Continue the workflow", "Continue"),
        ("retry", "Run the failed tasks again", "Run 200 again"),
        ("rollback", "Go back from release", "Go back"),
        ("scale-max", "Allow 2 workers", "Allow"),
        ("take-over", "Take over from beat", "Take over"),
    ],
)
def test_the_button_ends_the_finding(
    start_branch, open_page, tmp_path, action, label, confirmation
):
    with redis_database() as url, incident_of(action, start_branch, url, tmp_path) as shop:
        shop.first_finding(action)
        page = open_page(shop.branch, alone=True)
        log_in(page, shop.branch, "admin")
        press_remedy(page, label, confirmation)
        shop.wait_until_well()


def test_the_button_of_a_limit_keeps_its_other_options(workshop, open_page):
    workshop.put("/tight/")
    workshop.put("/tight/limits/mail/", at_once=1, rate="5/m")
    remedy = {"action": "limit-at-once", "app": "tight", "name": "mail", "size": 2}
    why = {"findings": [HANGS | {"remedy": remedy}], "is_whole": True, "unknown": []}
    page = open_page(workshop, "/admin/about")
    page.route("**/cluster/why/", lambda route: route.fulfill(json=why))
    page.evaluate(GO, "/admin/")
    press_remedy(page, "Set the limit to 2 at a time", "Set the limit")
    eventually(lambda: workshop.member("/tight/limits/mail/", "at_once") == 2)
    assert workshop.member("/tight/limits/mail/", "rate") == "5/m"


@pytest.mark.long
def test_the_remedy_of_a_paused_queue_is_one_press(workshop, open_page, axe):
    workshop.put("/halt/")
    workshop.put("/halt/queues/halted/")
    workshop.put("/halt/instances/guard/", queues=["halted"], pool="threads")
    workshop.running("halt", "guard")
    workshop.post("/halt/queues/halted/pause/")

    def piles_up():
        queue_urls(workshop, "halt", "halted", 1)
        return workshop.member("/halt/queues/halted/stats/", "depth") > 3

    eventually(piles_up, 30)
    page = open_page(workshop, "/admin/queues?app=halt")
    press(page, "Why?")
    why = dialog(page, "Why is halted")
    expect(why.get_by_role("button", name="Resume halted")).to_be_visible()
    assert barriers(page, axe) == []
    press(why, "Resume halted")
    told(page, "halted is resumed")
    eventually(lambda: workshop.member("/halt/queues/halted/stats/", "depth") == 0, 20)


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_queue_gets_one_more_worker_and_loses_it_again(workshop, open_page):
    workshop.put("/rush/")
    workshop.put("/rush/queues/parcels/")
    own = {"queues": ["parcels"], "pool": "threads", "max_concurrency": 3, "min_concurrency": 3}
    workshop.put("/rush/instances/courier/", **own)
    page = open_page(workshop, "/admin/queues?app=rush")
    press(page, "Add a worker to parcels")
    row = page.get_by_role("row", name="parcels")
    expect(row.locator(".stepper")).to_have_text("2 workers")
    workshop.running("rush", "rush-1")
    assert own.items() <= workshop.instance("rush", "rush-1").items()
    page.keyboard.press("j")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("/queues/rush/parcels$"))
    expect(page.locator(".row-list")).not_to_contain_text("starting", timeout=WORKER_MS)
    press(page, "Remove a worker from parcels")
    press(dialog(page, "Remove rush-1"), "Remove")
    expect(page.locator(".stepper")).to_have_text("1 worker")
    assert workshop.get("/rush/instances/") == ["courier"]


ROUTED = """
import time
from celery import Celery

app = Celery("routed")
app.conf.task_routes = {"routed.report": {"queue": "reports"}}

@app.task
def report():
    time.sleep(300)
"""


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_queue_that_is_only_routed_to_has_no_worker_until_it_gets_one(
    workshop, open_page, tmp_path
):
    (tmp_path / "routed.py").write_text(ROUTED)
    workshop.put(
        "/routed/", celery_app="routed", workdir=str(tmp_path), pool="threads", stop_timeout=1
    )
    workshop.put("/routed/instances/usual/")
    workshop.running("routed", "usual")
    workshop.post("/routed/tasks/?name=routed.report")
    page = open_page(workshop, "/admin/queues?app=routed")
    expect(page.locator(".stepper")).to_have_text(["1 worker", "0 workers"], timeout=WORKER_MS)
    press(page, "Add a worker to reports")
    expect(page.locator(".stepper")).to_have_text(["1 worker", "1 worker"])
    workshop.running("routed", "routed-1")
    page.evaluate(GO, "/admin/instances/routed-1")
    expect(page.get_by_role("region", name="Running tasks")).to_contain_text("routed.report")
