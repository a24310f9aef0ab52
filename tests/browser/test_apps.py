"""The screens of apps: a change is shown with what it does to the instances before it is made."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import dialog, log_in, no_dialog, press, told


def test_an_app_is_created_and_changed_once_the_change_was_shown(workshop, open_page):
    page = open_page(workshop, "/admin/apps")
    press(page.locator(".screen-head"), "Create app")
    form = dialog(page, "Create an app")
    press(form, "Create")
    expect(form).to_contain_text("Enter a name.")
    form.get_by_label("Name").fill("store")
    form.get_by_label("Time for tasks at a stop").fill("1h30m")
    form.get_by_text("Broker and results").click()
    form.get_by_label("Broker").fill("nonsense")
    press(form, "Create")
    expect(form).to_contain_text("Enter a URL such as redis://host:6379/0.")
    form.get_by_label("Broker").fill("amqp://guest:first-secret@127.0.0.1:5672//")
    press(form, "Create")
    expect(page).to_have_url(re.compile("/admin/apps/store$"))
    expect(page.locator(".detail-side")).to_contain_text("amqp://guest:********@127.0.0.1:5672//")
    expect(page.locator("body")).not_to_contain_text("first-secret")

    for name, given in (("follows", {}), ("says", {"pool": "solo"})):
        workshop.put(f"/store/instances/{name}/", is_enabled=False, **given)
    expect(page.locator(".row-list").first).to_contain_text("says")

    press(page, "Edit")
    form = dialog(page, "Edit store")
    form.get_by_label("Pool").select_option("threads")
    broker = form.get_by_label("Broker")
    expect(broker).to_have_value("amqp://guest:********@127.0.0.1:5672//")
    broker.fill("amqp://guest:********@localhost:5672//")
    press(form, "Review changes")
    expect(form).to_contain_text("Write the password itself in place of the asterisks.")
    broker.fill("amqp://guest:first-secret@localhost:5672//")
    press(form, "Review changes")
    review = dialog(page, "Change store?")
    expect(review.get_by_role("row", name="Pool")).to_contain_text("not set (prefork)")
    expect(review.get_by_role("row", name="Broker")).to_contain_text("@localhost:5672")
    expect(review).to_contain_text("2 instances will apply it at the next start: follows, says")
    expect(page.locator("body")).not_to_contain_text("first-secret")
    press(review, "Back")
    broker.fill("amqp://guest:********@127.0.0.1:5672//")
    press(form, "Review changes")
    review = dialog(page, "Change store?")
    expect(review).to_contain_text("1 instance will apply it at the next start: follows")
    expect(review.get_by_role("row", name="Broker")).to_have_count(0)
    press(review, "Apply")
    told(page, "The app store was changed")
    now = workshop.get("/store/")
    assert isinstance(now, dict)
    assert (now["pool"], now["broker"]["hostname"]) == ("threads", "127.0.0.1")
    assert now["stop_timeout"] == 5400
    assert workshop.instance("store", "says")["pool"] == "solo"


@pytest.mark.long
def test_it_is_shown_what_workers_run_with_and_who_says_so(workshop, open_page, tmp_path):
    code = tmp_path / "kiosk.py"
    code.write_text(
        "from celery import Celery\napp = Celery('kiosk')\napp.conf.timezone = 'Asia/Tokyo'\n"
        "app.conf.worker_concurrency = 3\n"
    )
    workshop.put("/kiosk/", celery_app="kiosk", workdir=str(tmp_path), pool="threads")
    page = open_page(workshop, "/admin/apps/kiosk")
    shown = page.get_by_role("region", name="Effective settings")
    expect(shown).to_contain_text("Asia/Tokyo application")
    expect(shown).to_contain_text("threads set here")
    press(page.locator("#main"), "Create instance")
    form = dialog(page, "Create an instance")
    size = form.get_by_label("Max concurrency")
    expect(size).to_have_attribute("placeholder", "from the application: 3")
    expect(form.get_by_label("Pool", exact=True)).to_contain_text("From the app: threads")
    form.locator("[name=app]").fill("another")
    expect(size).to_have_attribute("placeholder", "default: 1")
    expect(form.get_by_label("Pool", exact=True)).to_contain_text("Default: prefork")
    press(form, "Cancel")
    workshop.put("/kiosk/", pool="prefork")
    expect(shown).to_contain_text("prefork set here")
    code.write_text("raise ValueError('no key')\n")
    press(shown, "Read again")
    expect(shown).to_contain_text("no key")


@pytest.mark.long
def test_an_app_goes_with_all_that_is_in_it(workshop, open_page):
    workshop.put("/mall/")
    workshop.put("/mall/queues/orders/")
    for name in ("one", "two"):
        workshop.put(f"/mall/instances/{name}/", is_enabled=False)
    page = open_page(workshop, "/admin/apps/mall")
    press(page, "Delete")
    asked = dialog(page, "Delete the app mall?")
    expect(asked).to_contain_text("2 instances: one, two")
    expect(asked).to_contain_text("1 queue declaration: orders")
    expect(asked.get_by_role("button", name="Delete", exact=True)).to_be_disabled()
    asked.get_by_role("textbox").fill("mall")
    press(asked, "Delete")
    told(page, "The app mall was deleted")
    expect(page).to_have_url(re.compile("/admin/apps$"))
    assert "mall" not in str(workshop.get("/"))


@pytest.mark.long
def test_the_review_knows_the_pool_of_each_instance(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    found = page.evaluate(
        """async () => {
          const { consequences, differences } = await fromPage("instances/worker-diff");
          const rows = ["prefork", "threads"].map(
            (pool) => ({ name: pool, pool, own: ["pool"], is_enabled: true }));
          const diffs = differences("app", {}, { max_concurrency: 5 });
          return consequences(diffs, rows, { ofApp: true });
        }"""
    )
    assert (found["adjusting"], found["restarting"]) == (["prefork"], ["threads"])


@pytest.mark.long
def test_a_change_names_the_workers_that_restart(workshop, open_page):
    workshop.put("/redo/")
    workshop.put("/redo/instances/redone/")
    workshop.running("redo", "redone")
    page = open_page(workshop, "/admin/apps/redo")
    log_in(page, workshop, "admin")
    press(page, "Edit")
    form = dialog(page, "Edit redo")
    form.locator("summary", has_text="Code").click()
    form.get_by_label("Environment").fill("KEY=very-secret\nOTHER=x")
    press(form, "Review changes")
    review = dialog(page, "Change redo?")
    expect(review).to_contain_text("1 instance will restart gracefully: redone")
    expect(review.get_by_role("row", name="Environment")).to_contain_text("KEY=(hidden)")
    expect(review).not_to_contain_text("very-secret")
    press(review, "Apply")
    told(page, "The app redo was changed")
    no_dialog(page)
    expect(page.locator(".detail-side")).to_contain_text("KEY=********")
    page.goto("/admin/instances/redone")
    expect(page.locator(".event-list")).to_contain_text("its settings changed", timeout=40_000)


@pytest.mark.long
def test_the_list_of_apps_teaches_and_finds(workshop, open_page):
    workshop.put("/findable/", celery_app="proj.mail:app")
    workshop.put("/another/")
    page = open_page(workshop, "/admin/apps")
    page.keyboard.press("/")
    page.keyboard.type("proj.mail")
    expect(page.locator(".tally")).to_have_text(re.compile("^1 of "))
    expect(page).to_have_url(re.compile(r"\?q=proj\.mail$"))
    page.get_by_role("link", name="findable").click()
    expect(page.locator(".detail-main")).to_contain_text("cyme create instance w1 -a findable")
    page.goto("/admin/apps/nowhere")
    expect(page.get_by_text("There is no app nowhere")).to_be_visible()
