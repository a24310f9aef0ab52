"""The jobs about failures and attempts."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS
from tests.browser.chromium import barriers
from tests.browser.conftest import wait_live
from tests.browser.everyday.shop import STEP_S, new_order
from tests.waiting import eventually


def attempts(person):
    return person.main.get_by_role("region", name="Attempts").get_by_role("listitem")


def test_see_the_first_error_of_a_task_that_later_succeeded(shop, person, axe):
    uuid = shop.reaches(shop.send("charge", new_order()), "SUCCESS")
    person.go("Tasks")
    person.click(person.main.locator(f"table a[href$='{uuid}']").first)
    person.reads("after 1 failed attempt")
    first = attempts(person).first
    person.reads("TimeoutError('the bank did not answer')", first)
    person.reads("Celery retried the task.", first)
    person.reads(shop.node, first)
    if shop.kind == "attached":
        person.reads("Release v1", first)
    person.click(first.get_by_text("Traceback", exact=True))
    person.reads("in charge", first)
    expect(attempts(person).last).to_contain_text(re.compile("^Attempt 2done"))
    assert barriers(person.page, axe) == []


@pytest.mark.long
def test_see_that_the_broker_delivered_a_task_again(shop, person):
    uuid = shop.reaches(shop.send("resize", new_order()), "SUCCESS")
    person.go("Tasks")
    person.click(person.main.locator(f"table a[href$='{uuid}']").first)
    expect(attempts(person)).to_have_count(2)
    person.reads("The broker delivered the task again.", attempts(person).first)


def test_share_a_failure(shop, person):
    order = new_order()
    uuid = shop.fail_mail(order)
    page = person.page
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    person.go("Failures")
    person.follow("the mailbox is full")
    expect(person.main.get_by_text("the mailbox is full").first).to_be_in_viewport()
    person.press("Copy link")
    person.reads("Copied")
    shared = page.evaluate("navigator.clipboard.readText()")
    assert uuid in shared

    shop.mend(order)
    if shop.kind == "plain":  # it keeps no message, so its application sends the task again
        shop.send("send_mail", order, task_id=uuid)
    else:
        shop.cyme("retry", uuid)
    shop.reaches(uuid, "SUCCESS")
    expect(person.main.locator(".task-state")).to_have_text("done", timeout=WORKER_MS)
    expect(person.main.locator(".task-outcome")).not_to_contain_text("MailboxFull")
    page.goto(shared)
    wait_live(page)
    person.reads("MailboxFull('the mailbox is full')", attempts(person).first)
    cause = "No event says why" if shop.kind == "plain" else "Retried by the operator local"
    person.reads(cause, attempts(person).first)
    expect(attempts(person)).to_have_count(2)
    described = shop.cyme("describe", "task", uuid).out
    assert re.search(r"1\. FAILURE.*in send_mail.*MailboxFull.*2\. SUCCESS", described, re.DOTALL)


def test_retry_one_kind_of_failure(shop, person):
    orders = [new_order() for _ in range(3)]
    other = shop.fail_mail(orders[0], "full")
    wanted = [shop.fail_mail(order, "unknown") for order in orders[1:]]
    for order in orders:
        shop.mend(order)
    person.go("Failures")
    group = person.main.get_by_role("listitem").filter(has_text="UnknownAddress")
    if shop.kind == "plain":
        person.reads("import cyme_worker.attach")
        expect(group.get_by_role("button", name="again")).to_have_count(0)
        return
    person.press("again", group)
    person.press("again", person.page.get_by_role("dialog"))
    for uuid in wanted:
        shop.reaches(uuid, "SUCCESS")
    assert shop.task(other)["state"] == "FAILURE"
    done = person.main.get_by_role("region", name="Done at a retry")
    expect(done).to_contain_text(re.compile("2 . UnknownAddress"), timeout=WORKER_MS)
    assert "UnknownAddress" in shop.cyme("get", "failures", "--state", "cured").out


def test_mark_a_failure_as_handled_until_it_happens_again(shop, person, axe):
    def fail():
        shop.reaches(shop.send("parse", "{"), "FAILURE")

    def group_in(title):
        region = person.main.get_by_role("region", name=title, exact=True)
        return region.get_by_role("listitem").filter(has_text="JSONDecodeError")

    fail()
    person.go("Failures")
    expect(group_in("Failures")).to_contain_text(re.compile(r"^1 . JSON.*in parse.*first.*last"))
    expect(group_in("Failures").get_by_role("img")).to_have_accessible_name(re.compile("0, 1$"))
    person.press("Mark as handled", group_in("Failures"))
    expect(group_in("Handled")).to_contain_text("handled by local")
    expect(group_in("Failures")).to_have_count(0)
    assert barriers(person.page, axe) == []
    assert re.search(r"JSONDecodeError.* \(handled\) ", shop.cyme("get", "failures").out)
    fail()
    expect(group_in("Failures")).to_contain_text("happened again", timeout=WORKER_MS)

    person.follow("List tasks", group_in("Failures"))
    own, whole = (person.main.locator(".traceback pre").nth(each) for each in range(2))
    expect(own).to_contain_text("in parse")
    expect(own).not_to_contain_text("decoder.py")
    expect(whole).to_contain_text("decoder.py")
    expect(whole).to_be_hidden()


def test_run_a_failed_task_with_a_corrected_argument(shop, recording, person):
    order, other = new_order(), new_order()
    uuid = shop.reaches(shop.send("greet", order, email="ann.example.com"), "FAILURE")
    person.start()
    person.go("Tasks")
    person.click(person.main.locator(f"table a[href$='{uuid}']").first)
    person.press("Correct and send")
    keywords = person.page.get_by_role("dialog").get_by_label("Keyword arguments")
    expect(keywords).to_have_value('{"email":"ann.example.com"}')
    person.type(keywords, '{"email":"ann@example.com"}')
    keywords.press("Enter")
    expect(person.main.locator(".task-state")).to_have_text("done", timeout=WORKER_MS)
    assert shop.ledger(order) == ["ann@example.com"]
    eventually(lambda: f"{uuid}/correct" in shop.audit(), STEP_S)

    uuid = shop.reaches(shop.send("greet", other, email="bo", password="hunter2-x"), "FAILURE")
    person.start()
    person.go("Tasks")
    person.click(person.main.locator(f"table a[href$='{uuid}']").first)
    person.press("Correct and send")
    person.type(keywords, '{"email":"bo@example.com","password":"********"}')
    keywords.press("Enter")
    if shop.kind == "plain":  # it has kept no message with the password
        expect(keywords).to_have_attribute("aria-invalid", "true")
        keywords.fill('{"email":"bo@example.com","password":"hunter2-x"}')
        keywords.press("Enter")
    expect(person.main.locator(".task-state")).to_have_text("done", timeout=WORKER_MS)
    assert shop.ledger(other) == ["bo@example.com"]
    person.page.go_back()
    person.reads("Run again as")
    expect(person.main.get_by_role("button", name="Correct and send")).to_be_hidden()
    assert "was run again already as" in shop.cyme("retry", uuid).err


def test_run_a_group_of_failures_again_with_or_without_kept_messages(shop, recording, person):
    order = new_order()
    shop.fail_mail(order, "unknown")
    shop.fail_mail(order, "unknown", token="hunter2-x")
    shop.mend(order)
    person.go("Failures")
    person.type(person.main.get_by_label("Search failures"), order)
    expect(person.page).to_have_url(re.compile(f"q={order}"))
    group = person.main.get_by_role("listitem").filter(has_text="2 × UnknownAddress")  # noqa: RUF001
    person.press("Run again", group)
    asking = person.page.get_by_role("dialog")
    if shop.kind == "plain":  # the token of the other one is masked
        person.reads("Run 1 of 2 tasks again?", asking)
        person.reads("no chain goes on", asking)
        person.press("Send 1 anew", asking)
    else:
        person.press("Run 2 again", asking)
    sent = "1 task" if shop.kind == "plain" else "2 tasks"
    expect(asking).to_contain_text(f"{sent} sent again.", timeout=WORKER_MS)
    person.page.keyboard.press("Escape")
    left = {"plain": 1}.get(shop.kind, 0)
    failures = f"/cluster/failures/?q={order}"
    eventually(
        lambda: sum(it["count"] for it in shop.branch.get(failures)["groups"]) == left, STEP_S
    )


def test_see_the_success_of_a_run_by_hand(shop, person):
    options = {"task": "shop.report", "queue": shop.queue, "cron": "0 3 1 1 *"}
    shop.branch.put(f"/{shop.app}/schedules/yearly/", **options)
    try:
        person.go("Schedules")
        person.follow("yearly")
        person.press("Run now")
        success = person.main.locator(".facts > div", has_text="Last success")
        expect(success.get_by_role("link")).to_be_visible(timeout=WORKER_MS)
        latest = shop.branch.get("/cluster/tasks/?name=shop.report")[0]["uuid"]
        assert latest in success.get_by_role("link").get_attribute("href")
    finally:
        person.start()
        shop.cyme("delete", "schedule", "yearly", "--yes")


def test_find_the_last_success_of_a_schedule(shop, person):
    order, path = new_order(), f"/{shop.app}/schedules/reminder/"

    def states():
        return [each["state"] for each in shop.branch.member(path, "last_runs")]

    shop.branch.put(path, task="shop.send_mail", args=[order], queue=shop.queue, every=1)
    try:
        eventually(lambda: "SUCCESS" in states(), STEP_S)
        (shop.room / f"full-{order}").touch()
        eventually(lambda: "FAILURE" in states() and "SUCCESS" not in states(), STEP_S)
        person.go("Schedules")
        person.follow("reminder")
        success = person.main.locator(".facts > div", has_text="Last success")
        expect(success).to_be_in_viewport()
        person.click(success.get_by_role("link"))
        expect(person.main.locator(".task-state")).to_have_text("done", timeout=WORKER_MS)

        latest = shop.branch.get("/cluster/tasks/?name=shop.send_mail&state=SUCCESS")[0]["uuid"]
        assert latest in person.page.url
        assert f"task {latest}" in shop.cyme("describe", "schedule", "reminder").out
    finally:
        shop.cyme("delete", "schedule", "reminder", "--yes")
        shop.mend(order)
