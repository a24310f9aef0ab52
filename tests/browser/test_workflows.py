"""A broken chord is seen from one of its tasks, and continued."""

import pytest
from celery import chord
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press, told
from tests.browser.chromium import overflow_px, violations
from tests.system.conftest import redis_url  # noqa: F401 - a fixture
from tests.system.post_office import PostOffice
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.redis, pytest.mark.timeout(240)]

LOGGING = """
import logging

@app.task(name="post.check")
def check(label):
    logging.getLogger("post").warning("checking %s", label)
    weigh(label)
"""


def test_a_chord_is_drawn_and_continued(start_branch, room, redis_url, open_page, axe):  # noqa: F811
    post = PostOffice(start_branch(), room, redis_url, redis_url, LOGGING)
    mails = [post.app.signature("post.mail", (number,)) for number in range(30)]
    check = post.app.signature("post.check", ("<b>parcel</b>",), task_id="checked")
    with post.app:
        end = post.app.signature("post.stamp", ("end",), immutable=True)
        eventually(chord([*mails, check], end, app=post.app).apply_async().failed, 60)
    page = open_page(post.branch, "/admin/tasks/post/checked", alone=True)
    ran = page.locator(".share-part").last
    expect(ran).to_have_attribute("data-tone", "bad", timeout=WORKER_MS)
    expect(page.get_by_role("region", name="Log lines")).to_contain_text("checking <b>parcel</b>")

    page.get_by_role("link", name="Workflow", exact=True).click()
    expect(page.locator("h1")).to_have_text("Workflow")
    page.get_by_role("link", name="Workflows").click()
    page.get_by_role("group", name="State").get_by_role("button", name="Failed").click()
    listed = page.get_by_role("table", name="Workflows")
    expect(listed).to_contain_text("30 of 32 done, 1 failed, 1 not sent")
    assert violations(page, axe) == []
    listed.get_by_role("link").click()
    expect(page.locator("li.flow-row")).to_have_count(13)
    page.goto("/admin/tasks/post/checked/workflow")
    rows = page.locator("li.flow-row")
    expect(page.locator(".screen-head")).to_contain_text("30 of 32 done, 1 failed, 1 not sent")
    expect(rows).to_have_count(13)
    expect(rows.last).to_have_text("then post.stampnot sent")
    expect(page.locator("li[aria-current]")).to_contain_text("the scales fail on <b>parcel</b>")
    assert violations(page, axe) == []
    press(page, "21 more")
    expect(rows).to_have_count(33)
    page.set_viewport_size({"width": 390, "height": 800})
    assert overflow_px(page) == 0

    (post.place / "mended").touch()
    press(page, "Continue")
    asking = dialog(page, "Continue the workflow?")
    expect(asking).to_contain_text("1 failed task runs again", timeout=WORKER_MS)
    press(asking, "Continue")
    told(page, "The workflow continues")
    expect(page.locator(".screen-head")).to_contain_text("32 of 32 done", timeout=WORKER_MS)
    expect(page.get_by_role("button", name="Continue")).to_be_hidden()
    assert post.runs("stamp") == ["end"]
