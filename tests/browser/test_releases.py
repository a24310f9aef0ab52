"""Releases on the screen of an app and on the charts, and restarts one after the other."""

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, log_in, press
from tests.browser.chromium import violations


@pytest.mark.rare
def test_a_release_shows_its_values_and_the_way_back(workshop, open_page, axe):
    workshop.put("/rolled/", env={"TOKEN": "very-secret"})
    workshop.put("/rolled/instances/rolled1/")
    workshop.running("rolled", "rolled1")
    page = open_page(workshop, "/admin/apps/rolled")
    releases = page.locator(".panel", has=page.get_by_role("heading", name="Releases"))
    expect(releases).to_contain_text("There is no release yet")

    workshop.put("/rolled/", pool="threads", env={"TOKEN": "more-secret"})
    expect(releases.locator(".badge")).to_have_text("done", timeout=WORKER_MS)
    expect(releases).to_contain_text("pool not set → threads")
    expect(releases).to_contain_text("env.TOKEN ******** → ********")
    assert violations(page, axe) == []

    log_in(page, workshop, "admin")
    press(releases, "Go back")
    asked = dialog(page, "Go back from release 1?")
    expect(asked).to_contain_text("pool threads → not set")
    expect(page.locator("body")).not_to_contain_text("very-secret")
    press(asked, "Go back")
    expect(releases.locator(".badge")).to_have_text(["done", "done"], timeout=WORKER_MS)
    expect(releases).to_contain_text("undoes release 1")
    assert workshop.member("/rolled/", "pool") is None

    page.goto("/admin/tasks?app=rolled")
    expect(page.locator(".chart-flag")).to_have_count(2)


@pytest.mark.rare
def test_several_instances_restart_one_after_the_other(workshop, open_page):
    for name in ("turn1", "turn2"):
        workshop.put(f"/turning/instances/{name}/")
        workshop.running("turning", name)
    page = open_page(workshop, "/admin/instances?app=turning")
    for name in ("turn1", "turn2"):
        box = page.get_by_role("row", name=name).get_by_role("checkbox")
        box.click()  # the table ticks it after the click, which is too late for check()
        expect(box).to_be_checked()
    press(page, "Restart")
    press(dialog(page, "Restart 2 instances?"), "Restart")
    expect(page.get_by_text("2 instances asked to restart")).to_be_visible(timeout=WORKER_MS)
    events = workshop.get(
        "/events/?follow=0&app=turning&kind=instance.restart-asked,instance.started"
    )
    kinds = [each["kind"] for each in sorted(events, key=lambda each: each["at"])]
    assert kinds[-4:] == ["instance.restart-asked", "instance.started"] * 2
