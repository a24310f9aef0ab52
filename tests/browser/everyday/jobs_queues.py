"""The jobs about what waits and what runs."""

import re
from contextlib import contextmanager

from playwright.sync_api import expect

from tests.browser.actions import GO
from tests.browser.everyday.shop import STEP_S, new_order
from tests.waiting import eventually

STEP_MS = STEP_S * 1000


def open_queue(shop, person):
    """Click the queue on the Overview."""
    person.start()
    person.click(person.main.locator(f'a[href$="/queues/{shop.app}/{shop.queue}"]').first)


def panel(person, title):
    return person.main.locator(".panel", has=person.page.get_by_role("heading", name=title))


def row_of(person, title, uuid):
    row = panel(person, title).get_by_role("row").filter(has_text=uuid[:8])
    expect(row).to_be_visible(timeout=STEP_MS)
    return row


def figure(person, label):
    return person.main.locator(".stat", has_text=label).locator("dd")


def contents(shop):
    return shop.branch.get(f"/{shop.app}/queues/{shop.queue}/contents/")


def held_task(shop, task, stage):
    """Send tasks until one stays at a stage, because a worker follows a pause after a moment."""
    sent = []

    def is_held():
        sent.append(shop.send(task, new_order()))
        eventually(lambda: is_at_stage() or shop.task(sent[-1]).get("state") == "SUCCESS", STEP_S)
        return is_at_stage()

    def is_at_stage():
        return contents(shop)["counts"][stage] == 1

    eventually(is_held, STEP_S)
    return sent[-1]


@contextmanager
def busy(shop):
    """Fill both slots of the worker."""
    with shop.exporting(new_order()), shop.exporting(new_order()):
        yield


def test_see_what_waits_and_remove_one(shop, person):
    # A plain worker keeps the cancelled tasks of other jobs until their time.
    earlier = contents(shop)["counts"]["scheduled"]
    with busy(shop):
        later = shop.reaches(shop.send("report", countdown=3600), "RECEIVED")
        sent = [shop.send("total", new_order()) for _ in range(14)]
        eventually(lambda: sum(contents(shop)["counts"].values()) == earlier + 17, STEP_S)
        open_queue(shop, person)
        expect(figure(person, "Waiting")).to_have_text("14", timeout=STEP_MS)
        expect(figure(person, "Scheduled")).to_have_text(str(earlier + 1))
        expect(row_of(person, "Waiting tasks", later)).to_contain_text(
            re.compile("its time.*due in")
        )
        if shop.broker == "rabbitmq":  # the page names this step, and takes it only on request
            person.reads("marks each message that is read as redelivered")
            person.main.get_by_role("button", name="Look at the messages").click()
        last = row_of(person, "Waiting tasks", sent[-1])
        expect(last).to_contain_text(re.compile("shop.total.*a worker.*not known"))
        person.reads("Celery puts no time into a message")

        person.press("Cancel", last)
        person.press("Cancel the task", person.page.get_by_role("dialog"))
        expect(last).to_contain_text("removed", timeout=STEP_MS)
    shop.reaches(sent[-2], "SUCCESS")
    shop.reaches(sent[-1], "REVOKED")
    shop.cyme("cancel", later)


def test_see_what_runs_and_for_how_long(shop, person):
    with shop.exporting(new_order()) as uuid:
        open_queue(shop, person)
        row = row_of(person, "Running tasks", uuid)
        expect(row).to_contain_text("shop.export")
        expect(row.get_by_text(re.compile(r"^[\d.]+ ?m?s$"))).to_be_visible()
        expect(figure(person, "Running")).to_have_text("1")

        person.go("Tasks")
        link = person.page.locator(f"a[href$='{uuid}']")
        rows = person.main.locator(".task-table").get_by_role("row")
        expect(rows.filter(has=link)).to_contain_text("so far")


def test_end_a_long_task(shop, person):
    with shop.exporting(new_order()) as uuid:
        open_queue(shop, person)
        row = row_of(person, "Running tasks", uuid)
        person.press("End", row)
        person.press("Cancel the task", person.page.get_by_role("dialog"))
        shop.reaches(uuid, "REVOKED")
        expect(row).to_be_hidden(timeout=STEP_MS)


def test_pause_a_queue(shop, person):
    open_queue(shop, person)
    person.click(person.main.get_by_role("button", name="Pause the queue"))
    person.reads("The queue is paused")
    uuid = held_task(shop, "total", "queued")
    expect(panel(person, "Waiting tasks")).to_contain_text("1 in the queue", timeout=STEP_MS)
    person.reads("They still run")
    assert f"{shop.queue} is paused" in shop.cyme("get", "queues").out
    address = person.page.url
    for screen in ("", "queues", f"apps/{shop.app}"):
        person.page.evaluate(GO, f"/admin/{screen}")
        link = person.main.locator(f'a[href$="/queues/{shop.app}/{shop.queue}"]')
        row = link.locator("xpath=ancestor::*[self::tr or self::li][1]")
        expect(row.get_by_text("paused", exact=True)).to_be_visible()

    person.page.goto(address)
    person.press("Resume")
    shop.reaches(uuid, "SUCCESS")


def test_pause_one_task(shop, person):
    open_queue(shop, person)
    if shop.kind == "plain":
        expect(person.main.get_by_role("button", name="Pause the queue")).to_be_visible()
        expect(person.main.get_by_role("button", name="Pause a task")).to_be_hidden()
        return
    person.press("Pause a task")
    dialog = person.page.get_by_role("dialog")
    person.type(dialog.get_by_label("Task"), "shop.send_mail")
    person.press("Pause the task", dialog)
    person.reads("The task shop.send_mail is paused")

    mail = held_task(shop, "send_mail", "paused")
    shop.reaches(shop.send("total", new_order()), "SUCCESS")
    expect(figure(person, "Waiting")).to_contain_text("paused", timeout=STEP_MS)
    assert shop.task(mail).get("state") != "SUCCESS"

    person.main.get_by_role("button", name="Resume the task").click()
    shop.reaches(mail, "SUCCESS")
