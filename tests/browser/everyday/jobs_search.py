"""The jobs that begin with an order or a customer."""

import re

from playwright.sync_api import expect

from tests.browser.everyday.person import rows, search
from tests.browser.everyday.shop import STEP_S, new_order
from tests.waiting import eventually


def test_a_search_for_an_order_names_the_switch_that_it_needs(shop, person):
    order = new_order()
    shop.fail_mail(order)
    search(person, order)
    person.reads(re.compile(f"The task arguments of .*{shop.app}.* are private"))
    person.reads(re.compile("show_arguments=true|Record arguments of"))


def test_find_why_the_mail_of_an_order_was_not_sent(shop, recording, person):
    order, markup = new_order(), "<img src=x onerror=alert(1)>=1+1"
    shop.fail_mail(new_order(), "unknown")
    shop.fail_mail(order, note=markup, password="hunter2-hunter2", text="word " * 999 + "the end")
    search(person, order)
    expect(rows(person)).to_have_count(1)
    person.reads("the mailbox is full", rows(person))
    person.reads(markup, rows(person))
    person.follow("shop.send_mail", rows(person))
    if shop.kind == "plain":
        person.reads("cyme_worker.attach")
        expect(person.main.get_by_role("button", name=re.compile("whole|again"))).to_have_count(0)
    else:
        person.press("Show whole arguments")
        person.reads("word the end")
    assert "hunter2" not in person.page.content()
    expect(person.main.locator("img")).to_have_count(0)


def test_read_what_a_task_returned(shop, recording, person):
    order = new_order()
    shop.reaches(shop.send("total", order), "SUCCESS")
    search(person, order)
    expect(rows(person)).to_have_count(1)
    person.follow("shop.total", rows(person))
    person.reads("42.50 EUR", person.main.locator(".task-values"))


def test_a_result_that_is_not_recorded_reads_as_unknown(shop, person):
    uuid = shop.reaches(shop.send("total", new_order()), "SUCCESS")
    person.go("Tasks")
    person.click(rows(person).locator(f'a[href*="{uuid}"]'))
    result = person.main.locator("figure", has=person.page.get_by_text("Result", exact=True))
    person.reads(re.compile(r"Unknown\..*show_arguments=true"), result)


def test_retry_the_failures_of_one_customer(shop, recording, person):
    orders = [new_order() for _ in range(3)]
    customer = f"c{new_order()}"
    customers = customer, customer, f"{customer}1"
    *own, other = (
        shop.fail_mail(order, customer=name) for order, name in zip(orders, customers, strict=True)
    )
    for order in orders:
        shop.mend(order)
    search(person, customer)
    expect(rows(person)).to_have_count(2)
    expect(rows(person).locator("mark")).to_have_text([customer] * 2)
    person.press("Run failed tasks again")
    if shop.kind == "plain":
        person.press("Send 2 anew", person.page.get_by_role("dialog"))
        eventually(lambda: all(shop.task(uuid)["successor"] for uuid in own), STEP_S)
        assert not shop.task(other)["successor"]
        return
    person.press("Run 2 again", person.page.get_by_role("dialog"))
    eventually(lambda: {shop.task(uuid)["state"] for uuid in own} == {"SUCCESS"}, STEP_S)
    assert shop.task(other)["state"] == "FAILURE"


def test_cancel_the_waiting_tasks_of_one_order(shop, recording, person):
    order = new_order()
    shop.reaches(shop.send("total", order, countdown=600), "RECEIVED")
    search(person, order)
    expect(rows(person)).to_have_count(1)
    person.press("Cancel waiting tasks")
    dialog = person.page.get_by_role("alertdialog").or_(person.page.get_by_role("dialog"))
    person.reads("Cancel 1 task?", dialog)
    later = shop.reaches(shop.send("total", order, countdown=600), "RECEIVED")
    person.press("Cancel the tasks", dialog)
    person.reads("1 task was cancelled", person.page.locator("body"))
    assert shop.task(later)["state"] == "RECEIVED"
    assert "1 task is cancelled" in shop.cyme("cancel", "-q", str(order), "--arguments", "-y").out


def test_an_order_leads_to_its_workflow(shop, recording, person):
    order = new_order()
    shop.send("fulfil", order)
    eventually(lambda: len(shop.branch.get(f"/cluster/tasks/?q={order}")) == 3, STEP_S)
    search(person, order)
    person.follow("shop.fulfil", rows(person))
    person.click(person.main.get_by_role("link", name="Workflow", exact=True))
    steps = person.main.locator("li.flow-row")
    expect(steps.filter(has_text="shop.charge")).to_contain_text(
        re.compile(f"{order}done.*1 retry")
    )
    waiting = re.compile(f"order={order}(received|scheduled)")
    expect(steps.filter(has_text="shop.total")).to_contain_text(waiting)
    if shop.kind == "plain":
        person.reads("3 seen, 2 done")
    assert "shop.fulfil" in shop.cyme("get", "workflows", "-q", str(order)).out
    shop.cyme("cancel", "-q", str(order), "--arguments", "-y")
