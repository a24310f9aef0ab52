"""A chart zooms, and the screen of a queue has charts and lists all that it counts."""

import re
from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, WORKER_MS
from tests.browser.chromium import barriers

#: A chart whose 101 points have their index as their value.
CHART = """async () => {
  const { seriesChart } = await fromPage("widgets/chart");
  const chart = seriesChart({ label: "Line", series: [{ name: "Value", tone: "ok" }] });
  window.draw = (first) =>
    chart.update(Array.from({ length: 101 }, (_, i) => [6e8 + 60 * (first + i), first + i]));
  draw(0);
  document.querySelector("#main").prepend(chart.node);
}"""


@pytest.fixture
def page(cluster, open_page):
    page = open_page(cluster[0], "/admin/about")
    page.evaluate(CHART)
    return page


def shows(page, last, points):
    label = re.compile(rf"Value {last} .* through {points} points")
    expect(page.locator(".chart-plot")).to_have_attribute("aria-label", label)


def drag(page, start, end):
    box = page.locator(".chart-plot").bounding_box()
    page.mouse.move(box["x"] + start * box["width"], box["y"] + 50)
    page.mouse.down()
    page.mouse.move(box["x"] + end * box["width"], box["y"] + 50, steps=2)
    page.mouse.up()


def test_dragging_zooms_and_the_zoom_stays_until_it_is_undone_or_has_passed(page, axe):
    drag(page, 0.5, 0.5)
    shows(page, 100, 101)
    drag(page, 0.6, 0.2)
    shows(page, 60, 41)
    expect(page.locator(".chart-feet")).not_to_contain_text("now")
    drag(page, 0.5, 1.01)
    page.evaluate("draw(10)")
    shows(page, 60, 21)
    assert barriers(page, axe) == []
    page.get_by_role("button", name="Show all").click()
    shows(page, 110, 101)
    drag(page, 0.1, 0.2)
    page.evaluate("draw(200)")
    shows(page, 300, 101)
    expect(page.get_by_role("button", name="Show all")).to_be_hidden()


def test_the_keyboard_zooms_and_moves(page):
    plot = page.locator(".chart-plot")
    for key in ("ArrowLeft", "+", "+"):
        plot.press(key)
    shows(page, 100, 26)
    for _ in range(25):
        page.keyboard.press("ArrowLeft")
    shows(page, 99, 26)
    plot.press("-")
    shows(page, 99, 51)
    plot.press("Escape")
    shows(page, 100, 101)


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_queue_lists_every_consumer_that_it_counts_and_has_charts(workshop, open_page, tmp_path):
    (tmp_path / "twofold.py").write_text(
        "from celery import Celery\napp = Celery()\napp.conf.task_default_queue = 'shared'\n"
    )
    workshop.put("/twofold/", celery_app="twofold", workdir=str(tmp_path), pool="threads")
    workshop.put("/twofold/instances/by-default/")
    workshop.running("twofold", "by-default")
    for app, name in (("twofold", "by-name"), ("neighbour", "next-door")):
        workshop.put(f"/{app}/", pool="threads")
        workshop.put(f"/{app}/queues/shared/")
        workshop.put(f"/{app}/instances/{name}/", queues=["shared"])
        workshop.running(app, name)
    page = open_page(workshop, "/admin/queues/twofold/shared")
    expect(page.locator(".stat", has_text="Consumers")).to_contain_text("3", timeout=WORKER_MS)
    rows = page.get_by_role("region", name="Consumers").get_by_role("listitem")
    expect(rows).to_contain_text(["by-name", "by its application's", "of the app neighbour"])
    expect(
        page.get_by_role("img", name=re.compile("Messages in the queue: In the queue"))
    ).to_be_visible()
    expect(page.get_by_role("img", name=re.compile("Tasks a minute: Failed"))).to_be_visible()
    for path in ("queues/twofold/shared", "tasks"):
        page.evaluate(GO, f"/admin/{path}")
        expect(page.get_by_role("button", name="Queue a URL")).to_be_visible()
        expect(page.locator(".screen-head")).not_to_contain_text("Queue a URL")


@pytest.mark.parametrize("path", ["tasks?hours=1", "queues/rates/q"])
def test_a_chart_has_the_tasks_of_the_current_minute_and_does_not_fall(workshop, open_page, path):
    workshop.put("/rates/")
    workshop.put("/rates/queues/q/")
    page = open_page(workshop, "/admin/about", alone=True)
    page.clock.set_fixed_time(datetime(2030, 1, 1, 9, 1, 30, tzinfo=UTC))
    points = [
        {"at": "2030-01-01T09:00:00Z", "ended": 60, "failed": 0, "depth": 0},
        {"at": "2030-01-01T09:01:00Z", "ended": 33, "failed": 3, "depth": None},
    ]
    page.route("**/tasks/series/*", lambda route: route.fulfill(json={"points": points}))
    page.evaluate(GO, f"/admin/{path}")
    expect(page.get_by_role("img", name="Tasks a minute")).to_have_accessible_name(
        re.compile(r"Failed 2(\.0)?/min now, \w+ 60/min now")
    )
