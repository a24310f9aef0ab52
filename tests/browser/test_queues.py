"""The screens of queues: what waits, who consumes, and how a queue is emptied."""

import json
import re
import shlex

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press, queue_urls, told
from tests.waiting import eventually


@pytest.mark.long
def test_a_queue_from_its_declaration_to_its_end(workshop, open_page):
    workshop.put("/post/")
    workshop.put("/post/instances/reader/", is_enabled=False)
    workshop.put("/post/queues/taken/")
    page = open_page(workshop, "/admin/queues?app=post")
    press(page.locator(".screen-head"), "Declare queue")
    form = dialog(page, "Declare a queue")
    form.get_by_label("Name").fill("taken")
    form.get_by_text("Exchange, routing and options").click()
    form.get_by_label("Options, as JSON").fill("{no json")
    press(form, "Declare")
    expect(form).to_contain_text("a JSON object")
    form.get_by_label("Options, as JSON").fill('{"durable": true, "no_such": 1}')
    page.watch.allow("reply: PUT .*: 4(00|12)")  # type: ignore[attr-defined]
    press(form, "Declare")
    expect(form).to_contain_text("already has a queue with this name")
    form.get_by_label("Name").fill("letters")
    press(form, "Declare")
    expect(form).to_contain_text("no_such")
    form.get_by_label("Options, as JSON").fill('{"durable": true}')
    press(form, "Declare")
    expect(page).to_have_url(re.compile("/admin/queues/post/letters$"))
    expect(page.locator(".detail-side")).to_contain_text('"durable": true')

    press(page, "Add consumer")
    told(page, "reader consumes from letters")
    assert workshop.instance("post", "reader")["queues"] == ["letters"]
    press(page, "Remove reader from the consumers")
    told(page, "reader no longer consumes from letters")

    queue_urls(workshop, "post", "letters", 7)
    page.reload()
    expect(page.locator(".stat", has_text="Waiting")).to_contain_text("7", timeout=20_000)
    expect(page.get_by_text("Tasks are waiting, and the queue has no consumer")).to_be_visible()
    press(page, "Purge")
    asked = dialog(page, "Purge 7 messages from letters?")
    confirm = asked.get_by_role("button", name="Purge 7", exact=True)
    expect(confirm).to_be_disabled()
    queue_urls(workshop, "post", "letters", 1)
    asked.get_by_role("textbox").fill("letters")
    confirm.click()
    told(page, "8 messages purged from letters")
    expect(page.locator(".stat", has_text="Waiting")).to_contain_text("0", timeout=20_000)
    press(page, "Purge")
    told(page, "No message waits in letters")

    press(page, "Change")
    dialog(page, "Change letters").get_by_label("Routing key").fill("post.letters")
    page.keyboard.press("Enter")
    expect(page.locator(".detail-side")).to_contain_text("post.letters")
    press(page, "Delete")
    press(dialog(page, "Delete the queue letters?"), "Delete")
    told(page, "The queue letters was deleted")
    assert workshop.get("/post/queues/") == ["taken"]


@pytest.mark.long
def test_a_purge_that_would_take_more_than_was_shown_is_refused(workshop, open_page):
    workshop.put("/surge/")
    workshop.put("/surge/queues/hour/")
    queue_urls(workshop, "surge", "hour", 1)
    page = open_page(workshop, "/admin/queues?app=surge")
    page.watch.allow("reply: POST .*purge.*: 409")  # type: ignore[attr-defined]
    press(page.get_by_role("row", name="hour"), "Purge")
    asked = dialog(page, "Purge 1 message from hour?")
    queue_urls(workshop, "surge", "hour", 110)
    asked.get_by_role("textbox").fill("hour")
    press(asked, "Purge 1")
    told(page, "Nothing was purged: the queue grew meanwhile")
    reply = workshop.ask("GET", "/surge/queues/hour/stats/")
    assert reply.member("depth") == 111


def test_an_exchange_of_a_plugin_stays_what_it_is(workshop, open_page):
    workshop.put("/plugged/")
    workshop.put("/plugged/queues/later/", exchange_type="x-delayed-message")
    page = open_page(workshop, "/admin/queues/plugged/later")
    press(page, "Change")
    dialog(page, "Change later").get_by_label("Routing key").fill("soon")
    page.keyboard.press("Enter")
    told(page, "The queue later was changed")
    queue = workshop.get("/plugged/queues/later/")
    assert (queue["routing_key"], queue["exchange_type"]) == ("soon", "x-delayed-message")


@pytest.mark.long
def test_the_page_warns_before_an_instance_loses_its_last_queue(workshop, open_page, tmp_path):
    code = "import celery\napp = celery.Celery()\napp.conf.task_default_queue = 'usual'\n"
    (tmp_path / "lone.py").write_text(code)
    workshop.put("/lone/", celery_app="lone", workdir=str(tmp_path), is_enabled=False)
    workshop.put("/lone/queues/only/")
    workshop.put("/lone/instances/loner/", queues=["only"])
    warning = "loner consumes from the queues of the application: usual."
    page = open_page(workshop, "/admin/instances/loner")
    press(page, "Stop consuming from only")
    expect(dialog(page, "Stop consuming from only")).to_contain_text(warning, timeout=WORKER_MS)
    page = open_page(workshop, "/admin/queues/lone/only")
    press(page, "Delete")
    expect(dialog(page, "Delete the queue only")).to_contain_text(warning)


@pytest.mark.long
def test_a_queue_on_a_relayed_broker_has_only_the_consumers_of_its_app(
    workshop, open_page, tmp_path
):
    for app in ("north", "south"):
        tables = {"queue_tablename": f"{app}_queues", "message_tablename": f"{app}_messages"}
        options = shlex.quote(f"broker_transport_options={json.dumps(tables)}")
        workshop.put(f"/{app}/", broker=f"sqla+sqlite:///{tmp_path}/db", extra_config=options)
        workshop.put(f"/{app}/queues/parcels/")
    workshop.put("/south/instances/hauler/", queues=["parcels"])
    workshop.running("south", "hauler")
    # Kombu gives the indexes of both apps one name, which fails the first use of the second tables.
    url = f"/north/queue/parcels/{workshop.url}/ping/"
    eventually(lambda: workshop.ask("GET", url).status == 202, 30)
    page = open_page(workshop, "/admin/queues?app=north")
    expect(page.get_by_role("row").filter(has_text="parcels")).to_contain_text("none")
    page.get_by_role("link", name="parcels").click()
    expect(page.locator("main")).to_contain_text("no instance of the app consumes from the queue")
    page.wait_for_timeout(1_500)  # the consumers of other apps come with a later request
    expect(page.locator("main")).not_to_contain_text("hauler")
    for app in ("north", "south"):
        workshop.ask("DELETE", f"/{app}/?force=1")
