"""Overview for a past period."""

import os
import re
import signal
from datetime import datetime, timedelta

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press
from tests.waiting import eventually


def tile(page, name):
    return page.locator(".tile", has=page.get_by_text(name, exact=True)).locator(".tile-value")


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_past_period_counts_its_own_restarts(start_branch, open_page):
    today = datetime.now().astimezone()
    branch = start_branch(name="branch1")
    branch.put("/shop/", pool="threads")
    branch.put("/shop/instances/w1/")
    branch.running("shop", "w1")
    os.kill(branch.main_pid("shop", "w1"), signal.SIGKILL)
    eventually(lambda: branch.instance("shop", "w1")["restarts"] == 1, WORKER_MS / 1000)
    branch.running("shop", "w1")
    page = open_page(branch, "/admin/?time=hour")
    expect(page.get_by_text("The figures are incomplete")).to_be_visible()
    expect(tile(page, "Restarts")).to_have_text("1")
    page.get_by_label("Time").select_option(label="Other time …")
    form = dialog(page, "Choose a time")
    form.get_by_label("To").fill(f"{today - timedelta(minutes=10):%Y-%m-%dT%H:%M}")
    press(form, "Show")
    expect(page).to_have_url(re.compile("until="))
    expect(tile(page, "Restarts")).to_have_text("0")
