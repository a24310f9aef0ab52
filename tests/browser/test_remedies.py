"""An operator mends a queue on the page: remedies are buttons, and workers come and go."""

import re

import pytest
from playwright.sync_api import expect

from cyme.monitoring.diagnosis.remedies import Action
from tests.browser.actions import WORKER_MS, dialog, press, queue_urls, told
from tests.browser.chromium import barriers
from tests.waiting import eventually

EVERY_BUTTON = """async () => {
  const { remedyButton } = await fromPage("remedies");
  const context = { href: (await fromPage("router")).href, session: {} };
  const given = { app: "a", instances: ["w"], queue: "q", task: "t", branch: "b", name: "n" };
  return (actions) => actions.filter((action) => !remedyButton({ ...given, action }, context));
}"""


def test_every_action_of_a_remedy_has_a_button(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    without = page.evaluate_handle(EVERY_BUTTON)
    assert without.evaluate("(f, all) => f(all)", [*map(str, Action), "later"]) == ["later"]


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


@pytest.mark.timeout(180)
def test_a_queue_gets_one_more_worker_and_loses_it_again(workshop, open_page):
    workshop.put("/rush/")
    workshop.put("/rush/queues/parcels/")
    own = {"queues": ["parcels"], "pool": "threads", "max_concurrency": 3, "min_concurrency": 3}
    workshop.put("/rush/instances/courier/", **own)
    page = open_page(workshop, "/admin/queues?app=rush")
    press(page, "Add a worker to parcels")
    expect(page.locator(".stepper")).to_have_text("2 workers")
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
