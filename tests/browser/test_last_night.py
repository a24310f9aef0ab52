"""Overview for a past period."""

import os
import re
import signal
import time
from datetime import datetime, timedelta

import pytest
from playwright.sync_api import expect

from cyme.monitoring.vitals import QueueVitals
from tests.browser.actions import WORKER_MS, dialog, press
from tests.browser.chromium import barriers
from tests.monitoring.history.tasks import task, writer
from tests.waiting import eventually


def tile(page, name):
    return page.locator(".tile", has=page.get_by_text(name, exact=True)).locator(".tile-value")


@pytest.mark.timeout(180)
def test_last_night_is_one_choice_away(start_branch, open_page, axe):
    branch = start_branch(name="branch1")
    branch.stop()
    today = datetime.now().astimezone()
    night = (today - timedelta(days=1)).replace(hour=23, minute=0).timestamp()
    history = writer(branch.workers_directory.parent, kept_s=7 * 86_400)
    states = ["FAILURE"] * 30 + ["SUCCESS"] * 70
    tasks = [task(number, at=night + number, state=state) for number, state in enumerate(states)]
    history.write(tasks, night, [QueueVitals(app="shop", name="orders", broker="b", depth=5_000)])
    history.write([task(100, at=night - 12 * 3600), task(0, at=time.time() + 120)], time.time())
    history.close()
    branch.start()

    page = open_page(branch)
    page.get_by_label("Time").select_option(label="Last night")
    for name, value in (("Failures", "30"), ("Tasks done", "70"), ("Deepest queue", "5,000")):
        expect(tile(page, name)).to_have_text(value)
    expect(page.get_by_text("The figures are incomplete")).to_be_visible()
    assert barriers(page, axe) == []
    tile(page, "Failures").click()
    expect(page.get_by_role("region", name="One by one")).to_contain_text("29 tasks")

    branch.put("/shop/", pool="threads")
    branch.put("/shop/instances/w1/")
    branch.running("shop", "w1")
    os.kill(branch.main_pid("shop", "w1"), signal.SIGKILL)
    eventually(lambda: branch.instance("shop", "w1")["restarts"] == 1, WORKER_MS / 1000)
    branch.running("shop", "w1")
    page.goto("/admin/?time=hour")
    expect(tile(page, "Restarts")).to_have_text("1")
    page.get_by_label("Time").select_option(label="Other time …")
    form = dialog(page, "Choose a time")
    form.get_by_label("To").fill(f"{today - timedelta(minutes=10):%Y-%m-%dT%H:%M}")
    press(form, "Show")
    expect(page).to_have_url(re.compile("until="))
    expect(tile(page, "Restarts")).to_have_text("0")
