"""What is wrong is seen, explained and mended on the page."""

import json
import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press, queue_urls

pytestmark = pytest.mark.long

#: The page has looked again by then.
PAGE_LOOKS_MS = 2_500

BANK = """
import os
from celery import Celery

app = Celery("bank")
app.conf.task_default_queue = "payments"  # workers of other tests consume from "celery"

@app.task
def charge(order):
    if not os.path.exists("open"):
        raise RuntimeError("the bank is closed")
    return f"order {order} is paid"
"""


def test_a_stuck_queue_is_explained_and_gets_a_consumer(workshop, open_page):
    workshop.put("/stuck/")
    workshop.put("/stuck/queues/day/")
    workshop.put("/stuck/queues/night/")
    workshop.put("/stuck/instances/porter/", queues=["day"], pool="threads")
    workshop.running("stuck", "porter")
    queue_urls(workshop, "stuck", "night", 2)
    page = open_page(workshop, "/admin/queues/stuck/night")
    press(page, "Check the queue")
    why = page.get_by_role("region", name="Diagnosis")
    expect(why.locator(".finding-reason").first).to_contain_text("consumes from night")
    expect(why.get_by_text("2 messages in night")).to_be_visible()
    press(page, "Add consumer")
    waiting = page.locator(".stat", has_text="Waiting")
    expect(waiting).to_contain_text(re.compile(r"Waiting\s*0"), timeout=WORKER_MS)
    expect(why).to_contain_text("night is empty", timeout=WORKER_MS)


@pytest.mark.timeout(180)
def test_a_failed_task_is_explained_and_runs_again(workshop, open_page, tmp_path):
    (tmp_path / "bank.py").write_text(BANK)
    workshop.put("/bank/", celery_app="bank", workdir=str(tmp_path), pool="threads")
    workshop.put("/bank/instances/teller/")
    workshop.running("bank", "teller")
    page = open_page(workshop, "/admin/tasks?app=bank")
    press(page, "Send a task")
    form = dialog(page, "Send a task")
    form.locator("[name=name]").fill("bank.charge")
    form.get_by_label("Positional arguments, as JSON").fill(json.dumps([7]))
    press(form, "Send")
    state = page.locator(".task-state")
    expect(state).to_have_text("failed", timeout=WORKER_MS)
    expect(page.locator("h1")).to_have_text("bank.charge")
    expect(page.locator(".task-outcome")).to_contain_text("the bank is closed")
    expect(page.locator(".task-outcome")).to_contain_text("in charge")
    logged = page.get_by_role("region", name="Log lines")
    expect(logged).to_contain_text(
        re.compile(r"\] received.*raised unexpected.*Traceback", re.DOTALL)
    )
    expect(logged).not_to_contain_text("ready.")
    (tmp_path / "open").touch()
    assert workshop.post("/bank/queues/payments/pause/").status == 200
    press(page, "Run again")
    expect(state).to_have_text("waiting")
    page.wait_for_timeout(PAGE_LOOKS_MS)
    expect(state).to_have_text("waiting")
    workshop.post("/bank/queues/payments/resume/")
    expect(state).to_have_text("done", timeout=WORKER_MS)
    page.goto("/admin/instances?app=bank")
    expect(page.locator(".table")).to_contain_text("the application's queues")
    page.goto("/admin/queues?app=bank")
    page.get_by_role("link", name="payments", exact=True).click()
    expect(page.locator(".detail-side")).to_contain_text("its application")
    expect(page.locator(".detail-main")).to_contain_text(re.compile("teller.*application's"))
    press(page, "Change")
    dialog(page, "Change payments").get_by_label("Routing key").fill("money")
    page.keyboard.press("Enter")
    expect(page.locator(".detail-side")).to_contain_text("money")
    expect(page.locator(".detail-side")).not_to_contain_text("its application")
