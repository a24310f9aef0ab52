"""The screens of schedules: one is created, runs, is paused and deleted."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press, told
from tests.browser.chromium import violations

WEBHOOK = "cyme.tasks.webhook"
ROWS = "tbody:not(.pad) tr"


BEATEN = """from celery import Celery, signals
app = Celery("beaten")
app.conf.beat_schedule = {"Send bills": {"task": "bill", "schedule": 3600.0}}
@signals.before_task_publish.connect
def stamp(**_): pass
"""


def scheduled(branch, app, **schedules):
    """Have a branch know an app that runs nothing by itself, with these schedules."""
    branch.put(f"/{app}/")
    branch.put(f"/{app}/queues/turns/")
    for name, given in schedules.items():
        branch.put(
            f"/{app}/schedules/{name}/",
            task=WEBHOOK,
            kwargs={"method": "GET", "url": f"{branch.url}/ping/"},
            queue="turns",
            **given,
        )


@pytest.mark.long
def test_a_schedule_is_created_and_what_is_wrong_is_told_at_its_field(workshop, open_page, axe):
    scheduled(workshop, "rota")
    page = open_page(workshop, "/admin/schedules?app=rota")
    page.watch.allow("reply: PUT .*: 400")  # type: ignore[attr-defined]
    press(page.locator(".screen-head"), "Create schedule")
    form = dialog(page, "Create a schedule")
    expect(form.get_by_label("App")).to_have_value("rota")
    form.get_by_label("Task").fill(WEBHOOK)
    expect(form.get_by_label("Name")).to_have_value("webhook")
    form.get_by_label("Name").fill("morning")
    form.get_by_label("Cron expression").fill("30 8 * * mon-fri")
    expect(form.get_by_text("Monday to Friday at 08:30")).to_be_visible()
    form.get_by_label("Time zone").fill("Europe/Nowhere")
    form.get_by_label("Keyword arguments").fill("{no json")
    press(form, "Create")
    expect(form.get_by_text("a JSON object, such as")).to_be_visible()
    form.get_by_label("Keyword arguments").fill('{"method": "GET"}')
    press(form, "Create")
    expect(form.get_by_label("Time zone")).to_have_attribute("aria-invalid", "true")
    assert violations(page, axe) == []
    form.get_by_label("Time zone").fill("Pacific/Auckland")
    press(form, "Create")
    expect(form.get_by_label("Queue")).to_be_focused()  # though it was folded away
    form.get_by_label("Queue").fill("turns")
    press(form, "Create")
    expect(page).to_have_url(re.compile("/admin/schedules/rota/morning$"))
    next_runs = page.get_by_role("table", name="Next runs")
    expect(next_runs.locator(ROWS)).to_have_count(5)
    expect(next_runs).to_contain_text(re.compile(r"Pacific/Auckland.* 08:30in \d+ "))


@pytest.mark.long
def test_a_task_is_sent_once_at_a_time(workshop, open_page):
    scheduled(workshop, "party")
    page = open_page(workshop, "/admin/schedules?app=party")
    press(page.locator(".screen-head"), "Create schedule")
    form = dialog(page, "Create a schedule")
    form.get_by_label("Task").fill(WEBHOOK)
    form.locator("summary").first.click()
    form.get_by_label("Queue").fill("turns")
    press(form, "Once")
    press(form, "Create")
    expect(form.get_by_text("Enter the time of the run.")).to_be_visible()
    form.get_by_label("Time", exact=True).fill("2100-12-24T18:00")
    form.get_by_label("Time zone").fill("Europe/Vienna")
    press(form, "Create")
    expect(page.locator(".screen-head")).to_contain_text("once at 2100-12-24 18:00")
    expect(page.get_by_role("table", name="Next runs").locator(ROWS)).to_have_count(1)


@pytest.mark.long
def test_a_schedule_runs_now_then_often_and_pauses(workshop, open_page):
    scheduled(workshop, "turnus", tidy={"cron": "0 3 * * *"})
    workshop.put("/turnus/instances/turner/", queues=["turns"], pool="threads")
    page = open_page(workshop, "/admin/schedules/turnus/tidy")
    press(page, "Run now")
    expect(page.locator(".task-state")).to_have_text("done", timeout=WORKER_MS)
    expect(page.locator(".task-result")).to_contain_text("pong")

    press(page, "Edit")
    form = dialog(page, "Change tidy")
    press(form, "Interval")
    form.get_by_label("Every").fill("1.1")
    form.get_by_label("Unit").select_option("hours")
    press(form, "Save")
    expect(page.locator(".screen-head")).to_contain_text("every 66 minutes")
    press(page, "Edit")
    form = dialog(page, "Change tidy")
    form.get_by_label("Every").fill("2")
    form.get_by_label("Unit").select_option("seconds")
    press(form, "Save")
    told(page, "The schedule tidy was changed")
    last_runs = page.get_by_role("table", name="Last runs")
    expect(last_runs.get_by_text("done").first).to_be_visible(timeout=WORKER_MS)
    page.get_by_role("link", name="Schedules", exact=True).first.click()
    row = page.get_by_role("row", name=re.compile("tidy"))
    expect(row).to_contain_text(re.compile("every 2 seconds.*done"))

    row.get_by_role("link", name="tidy").click()
    press(page, "Pause")
    expect(page.get_by_text("The schedule is paused", exact=True)).to_be_visible()
    press(page, "Resume")
    expect(page.get_by_role("table", name="Next runs").locator(ROWS)).to_have_count(5)
    press(page, "Delete")
    press(dialog(page, "Delete the schedule tidy?"), "Delete")
    told(page, "The schedule tidy was deleted")
    assert workshop.get("/turnus/schedules/") == []


@pytest.mark.long
def test_what_others_change_is_seen_at_once(workshop, open_page):
    scheduled(workshop, "shared", kept={"cron": "0 3 * * *"}, gone={"every": 3600})
    page = open_page(workshop, "/admin/schedules?app=shared")
    table = page.get_by_role("table", name="Schedules")
    expect(table.locator(ROWS)).to_have_count(2)
    workshop.ask("DELETE", "/shared/schedules/gone/")
    workshop.ask("POST", "/shared/schedules/kept/pause/")
    expect(table.locator(ROWS)).to_have_count(1)
    expect(table).to_contain_text("paused")
    page.get_by_label("State", exact=True).select_option("trouble")
    expect(page.get_by_text("Nothing matches")).to_be_visible()


@pytest.mark.long
def test_schedules_are_found_and_run_by_a_few_letters(workshop, open_page):
    scheduled(workshop, "letters", nightly={"cron": "0 3 * * *"})
    page = open_page(workshop)
    page.keyboard.press("Control+k")
    page.keyboard.type("run nightly")
    page.get_by_role("option", name=re.compile("Run nightly")).click()
    press(dialog(page, "Run nightly now?"), "Run now")
    told(page, "nightly was sent")
    page.keyboard.press("Control+k")
    page.keyboard.type("nightly")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("/admin/schedules/letters/nightly$"))


@pytest.mark.long
def test_what_beat_sent_is_taken_over_and_changed_where_it_stands(workshop, open_page, tmp_path):
    (tmp_path / "beaten.py").write_text(BEATEN)
    workshop.put("/beaten/", celery_app="beaten", workdir=str(tmp_path))
    page = open_page(workshop, "/admin/schedules?app=beaten")
    press(page, "Take over from beat")
    shown = dialog(page, "Take over from beat")
    expect(shown.get_by_text("Its name in Cyme is Send-bills.")).to_be_visible(timeout=WORKER_MS)
    expect(shown).to_contain_text("The application sends each run: stamp receives")
    press(shown, "Take over")
    row = page.get_by_role("row", name=re.compile("Send-bills"))
    expect(row).to_contain_text("every hour", timeout=WORKER_MS)
    row.get_by_role("link", name="Send-bills").click()
    expect(
        page.get_by_text("This schedule comes from the beat_schedule of its application")
    ).to_be_visible()
    expect(page.get_by_text("is sent: stamp receives before_task_publish")).to_be_visible()
    press(page, "Edit")
    form = dialog(page, "Change Send-bills")
    expect(form.get_by_label("Task")).to_have_count(0)
    form.get_by_label("If the previous run has not ended").select_option("skip")
    press(form, "Save")
    expect(page.locator(".detail-side")).to_contain_text("Overlapping runsskipped")
