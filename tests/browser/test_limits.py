"""The limits on the screen of an app."""

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, WORKER_MS, dialog, log_in, press, told
from tests.browser.chromium import DESKTOP, PHONE, overflow_px, violations


@pytest.mark.long
def test_a_limit_is_created_shows_its_figures_and_is_deleted(workshop, open_page, axe, target):
    workshop.put("/bound/")
    workshop.put("/bound/queues/hooks/")
    workshop.put("/bound/instances/bound1/", queues="hooks")
    page = open_page(workshop, "/admin/apps/bound")
    log_in(page, workshop, "admin")
    page.watch.allow("reply: PUT .*: 400")  # type: ignore[attr-defined]
    limits = page.locator(".panel", has=page.get_by_role("heading", name="Limits"))
    expect(limits).to_contain_text("The app has none")

    press(limits, "Create limit")
    form = dialog(page, "Create a limit")
    form.get_by_label("Task").fill("cyme.tasks.webhook")
    form.get_by_label("Rate").fill("often")
    press(form, "Create")
    expect(form).to_contain_text("whole number of starts")
    form.get_by_label("Rate").fill("1/h")
    press(form, "Create")
    expect(limits).to_contain_text("1/h")

    workshop.running("bound", "bound1")
    for _ in range(3):
        workshop.post(f"/bound/queue/hooks/{target.url}")
    expect(limits).to_contain_text("0 in use, 2 waiting", timeout=WORKER_MS)
    assert violations(page, axe) == []

    page.evaluate(GO, "/admin/")
    expect(page.locator(".tile", has_text="Tasks waiting")).to_contain_text("2 of them for a limit")
    for path in ("/admin/", "/admin/queues?waiting=1"):
        page.evaluate(GO, path)
        row = page.get_by_role("row").filter(has_text="hooks").filter(has_text="bound")
        expect(row).to_contain_text("0 + 2 for a limit", timeout=WORKER_MS)
    page.evaluate(GO, "/admin/queues/bound/hooks")
    expect(page.locator(".stat", has_text="Waiting")).to_contain_text("0 + 2 for a limit")
    page.set_viewport_size(PHONE)
    assert overflow_px(page) == 0
    page.set_viewport_size(DESKTOP)
    press(page, "Purge")
    asked = dialog(page, "Purge 2 messages from hooks?")
    asked.get_by_role("textbox").fill("hooks")
    press(asked, "Purge 2")
    told(page, "2 messages purged from hooks")
    page.evaluate(GO, "/admin/apps/bound")

    press(limits, "Delete the limit of cyme.tasks.webhook")
    press(dialog(page, "Delete the limit of cyme.tasks.webhook?"), "Delete")
    expect(limits).to_contain_text("The app has none", timeout=WORKER_MS)
