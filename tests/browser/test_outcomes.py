"""An action on the page keeps the work of other users, and is offered only where it works."""

import pytest
from playwright.sync_api import expect

from cyme.client import Client
from tests.alert_targets import alert_target
from tests.browser.actions import GO, WORKER_MS, dialog, log_in, no_dialog, press, told
from tests.system.by_hand import started_by_hand
from tests.waiting import eventually

pytestmark = pytest.mark.long

CHANGED = "Another user has changed or deleted this"


def test_the_edit_of_a_limit_keeps_the_change_of_another_user(workshop, open_page):
    path = "/shared/limits/shop.pay/"
    workshop.put("/shared/")
    workshop.put(path, at_once=2, rate="5/m")
    page = open_page(workshop, "/admin/apps/shared")
    page.watch.allow("reply: PUT .*: 412")
    press(page, "Edit the limit of shop.pay")
    form = dialog(page, "Edit the limit")
    workshop.put(path, rate="1/m")
    form.get_by_label("At once").fill("3")
    press(form, "Save")
    expect(form).to_contain_text(CHANGED)
    press(form, "Cancel")

    press(page, "Edit the limit of shop.pay")
    dialog(page, "Edit the limit").get_by_label("At once").fill("3")
    page.keyboard.press("Enter")
    no_dialog(page)
    assert (workshop.member(path, "at_once"), workshop.member(path, "rate")) == (3, "1/m")


def test_the_edit_of_a_policy_keeps_its_end_and_the_change_of_another_user(workshop, open_page):
    path = "/tidal/scaling/"
    workshop.put("/tidal/")
    workshop.put(path, min=0, max=2)
    workshop.put(path, max=9, until="1h")
    before = workshop.get(path)
    page = open_page(workshop, "/admin/apps/tidal")
    page.watch.allow("reply: PUT .*: 412")
    press(page, "Change scaling")
    dialog(page, "Scale tidal").get_by_label("Wait under").fill("10s")
    page.keyboard.press("Enter")
    no_dialog(page)
    after = workshop.get(path)
    assert (after["until"], after["standing"]) == (before["until"], before["standing"])
    assert (after["wait_under"], after["max"]) == (10, 9)

    press(page, "Change scaling")
    form = dialog(page, "Scale tidal")
    workshop.put(path, max=5)
    press(form, "Save")
    expect(form).to_contain_text(CHANGED)
    assert workshop.member(path, "max") == 5


def test_a_new_policy_of_a_group_replaces_none(workshop, open_page):
    path = "/grouped/scaling/queues/mails/"
    workshop.put("/grouped/")
    workshop.put("/grouped/queues/mails/")
    workshop.put(path, min=0, max=2, wait_under=5)
    page = open_page(workshop, "/admin/apps/grouped")
    page.watch.allow("reply: PUT .*: 412")
    press(page, "Scale one group")
    form = dialog(page, "Scale one group")
    form.get_by_label("Queues").fill("mails")
    form.get_by_label("Most workers").fill("3")
    form.get_by_label("Fewest workers").fill("0")
    press(form, "Save")
    expect(form).to_contain_text("This group already has a policy")
    assert workshop.member(path, "wait_under") == 5


def test_a_mistyped_app_is_not_created_with_an_instance(workshop, open_page):
    workshop.put("/spelled/")
    page = open_page(workshop, "/admin/instances?create=1")
    form = dialog(page, "Create an instance")
    form.locator("[name=app]").fill("speled")
    press(form, "Create")
    expect(form).to_contain_text("There is no app speled")
    assert "speled" not in workshop.get("/")


def test_a_stop_does_not_bring_a_deleted_instance_back(workshop, open_page):
    for name in ("gone1", "gone2"):
        workshop.put(f"/going/instances/{name}/")
    page = open_page(workshop, "/admin/instances?app=going")
    page.watch.allow("reply: PUT .*: 412")
    for name in ("gone1", "gone2"):
        box = page.get_by_role("row", name=name).get_by_role("checkbox")
        box.click()
        expect(box).to_be_checked()
    press(page, "Stop")
    asked = dialog(page, "Stop 2 instances?")
    workshop.ask("DELETE", "/going/instances/gone1/")
    press(asked, "Stop")
    told(page, "1 instance asked to stop")
    assert workshop.get("/going/instances/") == ["gone2"]


def test_the_change_of_an_alert_target_keeps_its_kind(workshop, open_page):
    with Client(workshop.url, token=workshop.admin_token) as client, alert_target() as chat:
        client.alert_targets.set("kept", f"{chat.url}/old", format="teams")
        page = open_page(workshop, "/admin/alerts")
        log_in(page, workshop, "admin")
        press(page.get_by_role("group", name="kept"), "Change")
        form = dialog(page, "Change kept")
        expect(form.get_by_label("Kind of target")).to_have_value("teams")
        form.get_by_label("Webhook URL").fill(f"{chat.url}/new")
        press(form, "Save and send a test")
        expect(page.locator(".target-answers")).to_contain_text("kept accepted the test")
        assert [each.format for each in client.alert_targets.all()] == ["teams"]
        client.alert_targets.delete("kept")


def test_a_deploy_asks_before_it_ends_a_release(workshop, open_page, tmp_path):
    (tmp_path / "shop.py").write_text("import celery\napp = celery.Celery('shop')")
    with Client(workshop.url, token=workshop.admin_token) as client:
        app = client.add("raced", celery_app="shop", workdir=str(tmp_path), pool="solo")
        workshop.put("/raced/instances/raced1/")
        workshop.running("raced", "raced1")
        page = open_page(workshop, "/admin/apps/raced")
        press(page, "Deploy")
        form = dialog(page, "Deploy raced")
        theirs = app.releases.add(watch=600)
        press(form, "Deploy")
        asked = dialog(page, f"End release {theirs.number}?")
        expect(asked).to_contain_text(f"by {theirs.by}")
        press(asked, "Cancel")
        assert len(app.releases.all()) == 1

        press(form, "Deploy")
        press(dialog(page, "End release"), "End it")
        eventually(lambda: len(app.releases.all()) == 2)
        assert "was replaced by release 2" in app.releases.get(1).reason
        page.watch.allow("reply: GET .*/raced/.*: 404")
        workshop.ask("DELETE", "/raced/?force=true")


@pytest.mark.redis
@pytest.mark.timeout(240)
def test_a_queue_of_plain_workers_offers_only_what_works(
    start_branch, open_page, redis_url, tmp_path
):
    branch = start_branch("--watch", "--broker", redis_url)
    with started_by_hand(tmp_path, redis_url):
        [queue] = eventually(lambda: branch.get("/queues/"), 60)
        app = queue["app"]
        branch.put(f"/{app}/queues/unused/")
        page = open_page(branch, f"/admin/queues/{app}/orders", alone=True)
        expect(page.get_by_role("row", name="old-")).to_be_visible(timeout=WORKER_MS)
        press(page, "Pause the queue")
        expect(page.get_by_text("The queue is paused")).to_be_visible()
        expect(page.get_by_role("button", name="Pause a task")).to_have_count(0)
        expect(page.get_by_role("button", name="Delete")).to_have_count(0)
        assert branch.ask("DELETE", f"/{app}/queues/orders/?force=true").status == 409
        assert branch.member(f"/{app}/", "paused_queues") == ["orders"]

        page.evaluate(GO, f"/admin/queues/{app}/unused")
        expect(page.get_by_role("heading", name="unused")).to_be_visible()
        press(page, "Pause the queue")
        expect(page.get_by_text("The queue is paused")).to_be_visible()
        press(page, "Delete")
        asked = dialog(page, "Delete the queue unused?")
        expect(asked).to_contain_text("Its pause ends")
        press(asked, "Delete")
        told(page, "The pause of 'unused' has ended")
