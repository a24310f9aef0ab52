"""Each role presses every button that it sees. The branch refuses none of them."""

import pytest
from playwright.sync_api import Error, expect

from tests.brokers.tasks.ground import celery_app
from tests.browser.actions import GO, WORKER_MS, log_in
from tests.browser.conftest import opening
from tests.browser.everyday.shop import KINDS, new_order, open_shop
from tests.browser.pods import pod
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.redis, pytest.mark.timeout(900)]

BUTTONS = "#main button:visible:enabled:not(.sort)"
NAMES = "nodes => nodes.map((each) => each.ariaLabel ?? each.textContent.replace(/\\d/g, ''))"
#: This is pressed last, because the task then runs for a moment and has other buttons.
RUN_AGAIN = "Run again"
#: The time for a screen to load, and for the request of a button to be answered.
SCREEN_MS, PRESS_MS = 800, 150


def press_all(page, path):
    """Press each button of a screen once, and leave its dialog. Return their names."""
    pressed = set()
    page.evaluate(GO, path)
    page.wait_for_timeout(SCREEN_MS)
    while True:
        names = page.locator(BUTTONS).evaluate_all(NAMES)
        left = [each for each in names if each not in pressed]
        if not left or RUN_AGAIN in pressed:
            return pressed
        name = min(left, key=lambda each: each == RUN_AGAIN)
        pressed.add(name)
        try:
            page.locator(BUTTONS).nth(names.index(name)).dispatch_event("click", timeout=2000)
        except Error:
            continue  # the screen has removed it meanwhile
        page.wait_for_timeout(PRESS_MS)
        page.keyboard.press("Escape")
        if page.url.partition("?")[0] != page.evaluate("location.origin") + path:
            page.evaluate(GO, path)
            page.wait_for_timeout(SCREEN_MS)


@pytest.mark.parametrize("kind", KINDS)
def test_no_button_is_refused(browser, kind):
    with open_shop(kind, "redis") as shop, opening(browser, {}) as open_page:
        shop.branch.put(f"/{shop.app}/", show_arguments=True)
        shop.branch.put(
            f"/{shop.app}/schedules/s/", task="shop.report", queue=shop.queue, every=900
        )
        page = open_page(shop.branch, alone=True)
        page.context.grant_permissions(["clipboard-read", "clipboard-write"])
        lists = ("failures", "tasks", "workflows", "workers", "queues", "schedules", "review")
        for role in ("viewer", "operator", "admin"):
            failed = shop.fail_mail(new_order(), text="word " * 999)
            waiting = shop.reaches(shop.send("total", 0, countdown=900), "RECEIVED")
            paths = [
                *lists,
                *(f"tasks/{shop.app}/{each}" for each in (failed, f"{failed}/workflow", waiting)),
                f"workers/{shop.node.replace('@', '%40')}",
                f"apps/{shop.app}",
                f"schedules/{shop.app}/s",
                f"queues/{shop.app}/{shop.queue}",
            ]
            log_in(page, shop.branch, role)
            page.watch.allow("reply: GET .*/masked/.*: 403")  # a task's screen asks for its result
            pressed = set().union(*(press_all(page, f"/admin/{each}") for each in paths))
            assert page.watch.take() == [], role
            assert ("Correct and send" in pressed) == (role != "viewer")
            assert (RUN_AGAIN in pressed) == (role != "viewer")
            shop.cyme("resume", shop.queue)


def test_a_dead_worker_shows_what_it_was_running(browser, tmp_path):
    with open_shop("plain", "redis") as shop, opening(browser, {}) as open_page:
        with pod(tmp_path, shop.url, "doomed", "slow"):
            eventually(lambda: "doomed" in str(shop.branch.get("/cluster/workers/")), 60)
            with celery_app(shop.url) as app:
                nodes = ["doomed@cloud"]
                eventually(lambda: app.control.enable_events(nodes, reply=True), 60)
                uuid = shop.reaches(app.send_task("wait", queue="slow").id, "STARTED")
        page = open_page(shop.branch, "/admin/workers?view=table", alone=True)
        page.get_by_role("link", name="What it was running").click(timeout=4 * WORKER_MS)
        last = page.get_by_role("region", name="What it was running")
        expect(last.locator(f"a[href$='{uuid}']")).to_have_text("wait")
