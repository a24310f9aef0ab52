"""Alerts reach a chat: a target is added, tested and mended on the page."""

import pytest
from playwright.sync_api import expect

from tests.alert_targets import alert_target
from tests.browser.actions import WORKER_MS, dialog, log_in, press
from tests.browser.chromium import barriers

CRASHING = """
import os
from celery import Celery, signals

app = Celery("shop")
signals.worker_init.connect(lambda **_: os._exit(3), weak=False)
"""


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_chat_is_added_and_an_undelivered_alert_is_an_alert(
    start_branch, open_page, axe, tmp_path
):
    (tmp_path / "shop.py").write_text(CRASHING)
    branch = start_branch("--restarts-max", "1", name="branch1")
    page = open_page(branch, "/admin/alerts")
    expect(page.get_by_text("There are no alert targets")).to_be_visible()
    log_in(page, branch, "admin")
    with alert_target() as chat, alert_target() as broken:
        chat.answers, chat.body = [(200, {})], b"ok"
        broken.answers, broken.body = [(404, {})] * 9, b"no_service"
        for name, target, words in (("ops", chat, "200 ok"), ("old", broken, "404 no_service")):
            press(page, "Add a target")
            form = dialog(page, "Add a target")
            form.get_by_label("Webhook URL").fill(f"{target.url}/hooks/hush-hush")
            form.get_by_label("Name").fill(name)
            press(form, "Save and send a test")
            expect(page.locator(".target-answers")).to_contain_text(f"HTTP {words}")
        assert "hush" not in page.content()

        branch.put("/shop/", celery_app="shop", workdir=str(tmp_path))
        branch.put("/shop/instances/w1/")
        firing = page.get_by_role("region", name="Firing")
        expect(firing).to_contain_text("alert-undelivered old", timeout=2 * WORKER_MS)
        assert barriers(page, axe) == []
        kinds = [each.json["kind"] for each in chat.sent]
        assert (kinds[0], kinds[-1]) == ("test", "alert-undelivered")
        assert "alert-undelivered" not in [each.json["kind"] for each in broken.sent]

        press(page.get_by_role("group", name="old"), "Change")
        dialog(page, "Change old").get_by_label("Webhook URL").fill(f"{chat.url}/hooks/other")
        page.keyboard.press("Enter")
        expect(page.locator(".target-answers")).to_contain_text("old accepted the test")
        expect(firing).not_to_contain_text("alert-undelivered")
