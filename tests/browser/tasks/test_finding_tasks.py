"""Tasks are found by their arguments and their states."""

import json
import re
import time

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, WORKER_MS, dialog, log_in, press, told
from tests.browser.chromium import barriers
from tests.waiting import eventually

SHOP = """
from celery import Celery

app = Celery("shop")

@app.task
def charge(order):
    return order

@app.task
def charge_all(first, count):
    for order in range(first, first + count):
        charge.delay(order)
"""


def charge_all(branch, first, count, total):
    body = json.dumps({"name": "shop.charge_all", "args": [first, count]}).encode()
    sent = branch.ask(
        "POST", "/shop/tasks/", body=body, headers={"Content-Type": "application/json"}
    )
    assert sent.status == 202, sent.body
    done = "/cluster/tasks/count/?state=SUCCESS&name=shop.charge"
    eventually(lambda: branch.member(done, "count") == total, WORKER_MS / 1000)


@pytest.fixture
def branch(start_branch, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    branch = start_branch(name="branch1")
    branch.put("/shop/", celery_app="shop", workdir=str(tmp_path), pool="threads")
    branch.put("/shop/instances/till/")
    branch.running("shop", "till")
    return branch


@pytest.mark.long
@pytest.mark.timeout(240)
def test_an_order_is_found_by_its_number(branch, open_page, axe):
    charge_all(branch, 90_001, 1, 1)
    page = open_page(branch, "/admin/tasks?q=90001")
    expect(page.get_by_text("The task arguments of shop are private")).to_be_visible()
    expect(page.get_by_text("No task matches in the whole history")).to_be_in_viewport()
    log_in(page, branch, "admin")
    assert barriers(page, axe) == []
    press(page, "Record arguments of shop")
    press(dialog(page, "Record the task arguments"), "Record arguments")
    told(page, "can be found by their arguments")
    charge_all(branch, 470_000, 120, 121)

    page.goto("/ping/")
    branch.stop()
    branch.start()
    page.goto("/admin/")
    expect(page.locator("#main h1")).to_be_visible()
    page.keyboard.press("Control+k")
    page.keyboard.type("470011")
    expect(page.get_by_role("listbox").get_by_role("option").first).to_contain_text("shop.charge")
    page.keyboard.press("Enter")
    expect(page.locator(".task-values")).to_contain_text(re.compile(r"Arguments.470011"))

    page.evaluate(GO, "/admin/tasks?name=shop.charge")
    listed = page.get_by_role("region", name="Task list")
    expect(listed).to_contain_text("121 tasks")
    expect(listed.get_by_role("row").nth(1)).to_be_in_viewport()
    press(page, "Show older tasks")
    expect(page.get_by_role("button", name="Show older tasks")).to_be_hidden()
    page.get_by_role("searchbox").fill("470012")
    page.keyboard.press("Enter")
    expect(page.locator(".task-values")).to_contain_text("470012")

    log_in(page, branch, "viewer")
    page.watch.allow("reply: GET .*/masked/.*: 403")  # type: ignore[attr-defined]
    page.evaluate(GO, "/admin/tasks?q=470012")
    expect(page.get_by_text("Viewers cannot search arguments")).to_be_visible()
    expect(page.get_by_text("No task matches")).to_be_visible()


@pytest.mark.long
@pytest.mark.timeout(240)
def test_the_filter_counts_the_states_and_finds_a_scheduled_task(branch, open_page):
    charge_all(branch, 1, 3, 3)
    body = json.dumps({"name": "shop.charge", "args": [4], "countdown": 7200 + 900}).encode()
    branch.ask("POST", "/shop/tasks/", body=body, headers={"Content-Type": "application/json"})
    eventually(lambda: branch.get("/cluster/tasks/?state=scheduled"), WORKER_MS / 1000)
    page = open_page(branch, "/admin/tasks", alone=True)
    states = page.get_by_role("group", name="State")
    expect(states).to_contain_text("Done 4")
    page.clock.set_system_time(time.time() + 2 * 3600)  # all events are before the last hour
    press(states, "Done 4")
    expect(states).to_contain_text("Done 0")
    press(states, "Scheduled 1")
    tasks = page.get_by_role("region", name="Task list")
    expect(tasks.locator(".badge")).to_have_text(["scheduled"])
    expect(tasks).to_contain_text(re.compile(r"due in 1\d min"))
    tasks.get_by_role("link", name="shop.charge").click()
    expect(page.locator(".task-state")).to_have_text("scheduled")
    expect(page.locator(".task-story")).to_contain_text(re.compile(r"Duein 1\d min"))


@pytest.mark.long
@pytest.mark.timeout(240)
def test_a_search_offers_the_waiting_tasks_and_a_cancel_lists_them(branch, open_page):
    branch.put("/shop/", show_arguments=True)
    branch.put("/shop/queues/later/")
    for order in (52_001, 52_002):
        body = json.dumps({"name": "shop.charge", "kwargs": {"order": order}, "queue": "later"})
        headers = {"Content-Type": "application/json"}
        branch.ask("POST", "/shop/tasks/", body=body.encode(), headers=headers)
    eventually(lambda: branch.member("/cluster/tasks/arguments/", "waiting_note"), 60)
    page = open_page(branch, "/admin/tasks?q=order%3D52002")
    press(page, "Search the waiting tasks")
    expect(page.get_by_text("1 waiting task matches")).to_be_visible(timeout=WORKER_MS)
    press(page, "Cancel waiting tasks")
    listed = dialog(page, "Cancel 1 task").get_by_role("listitem")
    expect(listed).to_have_text([re.compile("shop.charge .*52002")], timeout=WORKER_MS)


@pytest.mark.long
@pytest.mark.timeout(240)
def test_a_cancel_and_an_export_report_their_outcomes(branch, open_page):
    charge_all(branch, 1, 3, 3)
    uuid = branch.get("/cluster/tasks/?name=shop.charge")[0]["uuid"]
    page = open_page(branch, f"/admin/tasks?q={uuid[:8]}&name=shop.charge")
    expect(page.get_by_text("1 task, newest first")).to_be_visible(timeout=WORKER_MS)

    page.evaluate(
        """async () => {
            const base = document.querySelector("script[type=module]").src;
            const { api } = await import(new URL("./api.js", base));
            const { cancelTask } = await import(new URL("./tasks/task-actions.js", base));
            void cancelTask({ api }, { uuid: "never-sent", state: "PENDING" });
        }"""
    )
    press(dialog(page, "Cancel never-sent"), "Cancel the task")
    told(page, "never-sent was not found")

    page = open_page(branch, "/admin/tasks?name=shop.charge")
    slow = [True, True]

    def answer(route):
        if slow and slow.pop():
            route.fulfill(json=[], headers={"Cyme-Missing-Branches": "branch1"})
        else:
            route.continue_()

    page.route(re.compile(r"/cluster/tasks/\?.*limit=500"), answer)
    for outcome in ("3 tasks exported", "The file lacks 3 tasks"):
        press(page, "Export")
        press(dialog(page, "Export tasks"), "CSV")
        told(page, outcome)
        slow += [True] * 9
