"""Many tabs of one browser, which allows six connections to a branch."""

import pytest
from playwright.sync_api import expect

from tests.browser.actions import queue_urls
from tests.browser.conftest import wait_live
from tests.waiting import eventually

pytestmark = pytest.mark.long

TABS = 8

#: Notes the event streams that a tab opens.
NOTE_STREAMS = """(() => {
  window.streams = [];
  window.EventSource = class extends EventSource {
    constructor(url) { super(url); window.streams.push(this); }
  };
})()"""
OPEN_STREAMS = "window.streams.filter((each) => each.readyState !== EventSource.CLOSED).length"


def open_tabs(first, path):
    """Return tabs beside a page, and close the page."""
    first.context.add_init_script(NOTE_STREAMS)
    tabs = []
    for _ in range(TABS):
        tabs.append(first.context.new_page())
        tabs[-1].goto(path)
        wait_live(tabs[-1])
    first.close()
    return tabs


def streams(tabs):
    return sum(tab.evaluate(OPEN_STREAMS) for tab in tabs)


def test_eight_tabs_share_one_stream_also_when_its_tab_closes(workshop, open_page):
    tabs = open_tabs(open_page(workshop, "/admin/about", alone=True), "/admin/apps")
    for name in ("first-seen", "second-seen", "third-seen"):
        eventually(lambda: streams(tabs) == 1, 10)
        workshop.put(f"/{name}/")
        for tab in tabs:
            expect(tab.get_by_role("rowheader", name=name)).to_be_visible()
            expect(tab.locator(".connection")).to_have_text("Live")
        (holder,) = (tab for tab in tabs if streams([tab]))
        tabs.remove(holder)
        holder.close()


def test_eight_tabs_follow_logs_and_a_ninth_still_loads(workshop, open_page):
    workshop.put("/choir/")
    workshop.put("/choir/queues/songs/")
    for name in ("bass", "soprano"):
        workshop.put(f"/choir/instances/{name}/", queues=["songs"], pool="threads")
    workshop.running("choir", "bass")
    tabs = open_tabs(open_page(workshop, "/admin/about", alone=True), "/admin/logs?app=choir")
    (uuid,) = queue_urls(workshop, "choir", "songs", 1)
    for tab in tabs:
        expect(tab.get_by_role("log").get_by_text(f"{uuid}] received")).to_have_count(1)
    assert streams(tabs) == 1
    ninth = tabs[0].context.new_page()
    ninth.goto("/admin/apps")
    expect(ninth.get_by_role("rowheader", name="choir")).to_be_visible()
