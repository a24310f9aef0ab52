"""What somebody sees of the page who may only look."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, log_in, told

REFUSED = {
    "instances": ["Create instance"],
    "instances/seen": ["Edit"],
    "queues/seen/sea": ["Change", "Purge", "Delete"],
    "tasks": ["Queue a URL", "Send a task"],
}


@pytest.mark.long
def test_a_viewer_learns_why_nothing_can_be_changed(workshop, open_page):
    workshop.put("/seen/")
    workshop.put("/seen/queues/sea/")
    workshop.put("/seen/instances/seen/", is_enabled=False)
    weekly = {"task": "shop.report", "kwargs": {"of": "last week"}, "cron": "0 3 * * 1"}
    workshop.put("/seen/schedules/weekly/", queue="sea", **weekly)
    page = open_page(workshop, "/admin/schedules/seen/weekly")
    settings = page.locator(".detail-side")
    expect(settings).to_contain_text("last week")
    log_in(page, workshop, "viewer")
    expect(page.get_by_role("table", name="Next runs")).to_be_visible()
    expect(settings).not_to_contain_text("rguments")
    expect(page.locator(".screen-head").get_by_role("button")).to_have_count(0)
    page.evaluate(GO, "/admin/schedules")
    expect(page.get_by_role("row", name=re.compile("weekly"))).to_be_visible()
    changing = page.locator("#main").get_by_role("button", name=re.compile("Run|Create"))
    expect(changing).to_have_count(0)

    for path, names in REFUSED.items():
        page.evaluate(GO, f"/admin/{path}")
        for name in names:
            refused = page.locator("#main").get_by_role("button", name=name, exact=True)
            expect(refused).to_be_disabled()
            expect(refused).to_have_attribute("title", re.compile("is read-only"))

    page.evaluate(GO, "/admin/queues/seen/none")
    expect(page.get_by_text("The app seen has no queue none")).to_be_visible()
    page.evaluate(GO, "/admin/instances/seen")
    start = page.get_by_role("button", name="Start", exact=True)
    expect(start).to_have_attribute("title", re.compile("is read-only"))
    start.click(force=True)
    told(page, "Your token is read-only")
    assert workshop.instance("seen", "seen")["is_enabled"] is False


@pytest.mark.long
def test_a_viewer_follows_a_task_whose_result_is_not_shown(workshop, open_page):
    workshop.put("/hidden/")
    uuid = "d2c1a0e4-6b1f-4a86-9a55-6a3f5a0b1c2d"
    moment = "2026-03-14T09:26:53Z"
    seen = {"uuid": uuid, "name": "shop.report", "app": "hidden", "state": "SUCCESS", "at": moment}
    asked = []
    page = open_page(workshop, "/admin/about")
    log_in(page, workshop, "viewer")
    page.watch.allow("reply: GET .*/masked/.*: 403")  # type: ignore[attr-defined]
    page.route("**/cluster/tasks/?q=*", lambda route: asked.append(route))  # noqa: PLW0108 - Playwright wants a function
    page.route(f"**/cluster/tasks/{uuid}/", lambda route: route.fulfill(json=seen))
    page.evaluate(GO, f"/admin/tasks/hidden/{uuid}")
    expect(page.locator(".task-outcome")).to_contain_text("Viewers do not see results")
    expect(page.locator(".notice[data-kind=error]")).to_have_count(0)
    asked[0].fulfill(json=[seen])
    expect(page.locator(".task-state")).to_have_text("done")
    expect(page.locator("h1")).to_have_text("shop.report")
