"""The jobs about the lists of tasks, periodic tasks and workers."""

import csv
import io
import json
import re
import time

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS
from tests.browser.chromium import PHONE, barriers
from tests.browser.conftest import wait_live
from tests.browser.everyday.person import rows, search
from tests.browser.everyday.shop import STEP_S, new_order
from tests.waiting import eventually

LAPTOP = {"width": 1440, "height": 900}


def greet_many(shop, order, times):
    for number in range(times):
        shop.send("greet", order, email=f"guest{number}@example.com")
    done = f"/cluster/tasks/count/?q={order}&state=SUCCESS"
    eventually(lambda: shop.branch.member(done, "count") >= times, STEP_S)


def test_find_the_slowest_task_and_hide_a_noisy_one(shop, recording, person):
    slow = shop.reaches(shop.send("greet", 0, email="a@b", seconds=3), "SUCCESS")
    greet_many(shop, new_order(), 20)
    person.go("Tasks")
    expect(rows(person).locator(f"a[href$='{slow}']")).to_have_count(0)
    person.press("Took")
    expect(rows(person).locator(f"a[href$='{slow}']")).to_be_visible()
    person.reads("slowest first")
    slowest = shop.cyme(
        "get", "tasks", "--name", "shop.greet", "--sort", "-runtime_s", "--limit", "1"
    )
    assert slow in slowest.out

    person.press("Hide shop.greet")
    expect(rows(person).filter(has_text="shop.greet")).to_have_count(0)
    person.page.reload()
    wait_live(person.page)
    person.reads("slowest first")
    expect(rows(person).first).to_be_visible()
    expect(rows(person).filter(has_text="shop.greet")).to_have_count(0)
    assert "shop.greet" not in shop.cyme("get", "tasks", "--hide", "shop.greet").out


def test_many_tasks_with_arguments_fit_on_a_screen(shop, recording, person, axe):
    order = new_order()
    greet_many(shop, order, 14)
    person.page.set_viewport_size(LAPTOP)
    person.go("Tasks")
    expect(rows(person).nth(13)).to_contain_text(f"{order}, email='guest")
    expect(rows(person).nth(13)).to_be_in_viewport(ratio=1)
    assert barriers(person.page, axe) == []
    person.page.set_viewport_size(PHONE)
    expect(rows(person).nth(4)).to_be_in_viewport(ratio=1)
    person.main.get_by_label("Order", exact=True).select_option("Slowest first")
    expect(person.page).to_have_url(re.compile("sort=-runtime_s"))


def test_export_what_a_search_finds(shop, recording, person):
    order = new_order()
    greet_many(shop, order, 3)
    uuid = shop.reaches(shop.send("greet", order, email="=1+1@x", argsrepr=f"=A{order}"), "SUCCESS")
    eventually(lambda: len(shop.ledger(order)) == 4, STEP_S)
    search(person, order)
    expect(rows(person)).to_have_count(4)
    person.press("Export")
    with person.page.expect_download() as saved:
        person.press("CSV", person.page.get_by_role("dialog"))
    of_page = saved.value.path().read_text(encoding="utf-8-sig")
    for text in (of_page, shop.cyme("get", "tasks", "-q", str(order), "-o", "csv").out):
        records = {each["uuid"]: each for each in csv.DictReader(io.StringIO(text))}
        assert len(records) == 4
        assert records[uuid]["args"] == f"'=A{order}"
    lines = shop.cyme("get", "tasks", "-q", str(order), "-o", "jsonl").out.splitlines()
    assert {json.loads(each)["uuid"] for each in lines} == records.keys()


def test_see_the_progress_and_the_wait_of_a_long_task(shop, recording, person):
    with shop.exporting(new_order()) as uuid:
        person.go("Tasks")
        person.press("Running", person.main.get_by_role("group", name="State"))
        if shop.kind != "plain":
            # The worker learns of ``show_arguments`` after its next heartbeat.
            meter = rows(person).get_by_role("meter")
            expect(meter).to_have_attribute("aria-valuenow", "3", timeout=2 * WORKER_MS)
            assert "'current': 3" in shop.cyme("describe", "task", uuid).out
        person.follow("shop.export", rows(person))
        person.reads("Cyme shows progress" if shop.kind == "plain" else "current=3, total=10")
        person.reads("task_send_sent_event")
        assert "task_send_sent_event" in shop.cyme("describe", "task", uuid).out


@pytest.mark.long
def test_see_a_task_that_another_timer_sends(shop, person):
    def is_listed():
        time.sleep(2.5 - time.time() % 2.5)
        shop.send("sweep")
        return "shop.sweep" in str(shop.branch.get("/cluster/periodic-tasks/"))

    eventually(is_listed, 2 * STEP_S)
    person.go("Schedules")
    listed = person.main.get_by_role("region", name="Sent by beat")
    expect(listed).to_contain_text("shop.sweep", timeout=WORKER_MS)
    expect(person.main.get_by_text("No schedule yet")).to_be_hidden()
    assert re.search(r"shop.sweep +\S+ +[23]s +its runs", shop.cyme("get", "periodic-tasks").out)


def test_see_all_workers_in_one_table(shop, person, axe):
    with shop.exporting(new_order()):
        person.go("Workers")
        person.press("One table")
        table = person.main.get_by_role("region", name="All workers")
        expect(table).to_contain_text("1 of 2 slots busy", timeout=WORKER_MS)
        expect(table.get_by_role("link", name=shop.node)).to_be_visible()
        assert "view=table" in person.page.url
        assert barriers(person.page, axe) == []
