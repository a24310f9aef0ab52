"""Releases on the screen of an app and on the charts, and restarts one after the other."""

import sys

import pytest
from playwright.sync_api import expect

from cyme.client import Client
from tests.browser.actions import WORKER_MS, dialog, log_in, press
from tests.browser.chromium import violations
from tests.waiting import eventually


@pytest.mark.long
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


@pytest.mark.long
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


@pytest.mark.long
def test_shipped_releases_show_their_doubts_and_what_the_role_may_do(
    workshop, open_page, axe, tmp_path
):
    with Client(workshop.url, token=workshop.admin_token) as client:
        app = client.add("shipped")
        for version in (1, 2):
            (tmp_path / "shop.py").write_text(f"import celery\napp = celery.Celery('v{version}')")
            app.releases.ship(tmp_path, celery_app="shop", python=sys.executable).wait()

    # A real doubt needs a minute of tasks.
    listed = workshop.get("/shipped/releases/")
    listed[0]["doubts"] = ["shop.pay raised KeyError once"]
    group = {"id": "a", "count": 1, "exception": "KeyError", "message": "x", "example": "t"}
    group |= {"names": ["shop.pay"], "apps": ["shipped"], "last_at": listed[0]["ended_at"]}
    group |= {"first_at": group["last_at"], "releases": ["2"], "trend": [1]}
    failures = {"groups": [{**group, "new_in_release": 2}], "is_complete": True}
    page = open_page(workshop, "/admin/apps/shipped", alone=True)
    page.route("**/shipped/releases/", lambda route: route.fulfill(json=listed))
    page.route("**/cluster/failures/*state=FAILURE*", lambda route: route.fulfill(json=failures))
    log_in(page, workshop, "operator")
    expect(page.locator(".badge", has_text="done with doubts")).to_have_attribute(
        "data-tone", "warn"
    )
    doubt = page.locator(".notice", has_text="shop.pay raised KeyError once")
    doubt.get_by_role("link", name="Show the failed tasks").click()
    page.get_by_role("link", name="new in release 2").click()
    expect(page.get_by_text("code kept")).to_be_visible()
    for name in ("Go back", "Restore"):
        expect(page.get_by_role("button", name=name)).to_be_disabled()
    assert violations(page, axe) == []

    press(page, "Deploy")
    asked = dialog(page, "Deploy shipped")
    expect(asked).to_contain_text("Only an administrator can ship new code")
    expect(asked.get_by_label("Directory of the code")).to_have_count(0)
    asked.get_by_text("Checks and speed").click()
    asked.get_by_label("Go back if a doubt remains").check()
    with page.expect_response("**/shipped/releases/?strict=true"):
        press(asked, "Deploy the same code")
    eventually(lambda: workshop.member("/shipped/releases/3/", "state") == "done", 60)

    log_in(page, workshop, "admin")
    press(page, "Restore")
    press(dialog(page, "Restore release 1?"), "Restore")
    eventually(lambda: workshop.member("/shipped/releases/1/", "code_state") == "current", 60)
