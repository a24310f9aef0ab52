"""What the page knows of the cluster, from one stream and from lists."""

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, press

INSTANCES = "**/instances/?details=1&*"

TOLD = """() => live.instances.get("kept").max_concurrency === 7
    && !live.instances.get("gone") && Boolean(live.instances.get("fresh"))"""


def test_a_list_that_comes_late_hides_nothing_newer(workshop, open_page):
    for name in ("kept", "gone"):
        workshop.put(f"/late/instances/{name}/", is_enabled=False, max_concurrency=2)
    page = open_page(workshop, "/admin/about")
    page.evaluate("fromPage('live').then((m) => { window.live = m.live; })")
    page.wait_for_function("live.instances.get('kept')?.max_concurrency === 2")
    page.evaluate("live.ready")

    def answer_late(route):
        answer = route.fetch()
        workshop.put("/late/instances/kept/", max_concurrency=7)
        workshop.ask("DELETE", "/late/instances/gone/")
        workshop.put("/late/instances/fresh/", is_enabled=False)
        page.wait_for_function(TOLD)
        route.fulfill(response=answer)

    page.route(INSTANCES, answer_late)
    page.evaluate("live.reload()")
    assert page.evaluate(TOLD), "the list is as it was before that"
    page.unroute(INSTANCES)
    page.evaluate("live.reload()")
    assert page.evaluate(TOLD)


@pytest.mark.long
def test_what_changes_before_the_stream_is_there_is_known_all_the_same(workshop, open_page):
    def open_late(route):
        page.wait_for_function("fromPage('live').then((m) => m.live.instances.loaded)")
        workshop.put("/early/")
        route.continue_()

    page = open_page(workshop, "/admin/apps")
    page.route("**/events/?rows=1&*", open_late)
    page.reload()
    expect(page.get_by_role("rowheader", name="early")).to_be_visible()


@pytest.mark.long
def test_a_stream_that_is_back_is_not_taken_for_none(workshop, open_page):
    page = open_page(workshop, "/admin/about", alone=True)
    page.watch.allow("reply: GET .*/events/.*: 503")  # type: ignore[attr-defined]
    state = page.locator(".connection")
    page.clock.install()
    page.route("**/events/?rows=1&*", lambda route: route.fulfill(status=503))
    page.reload()
    expect(state).to_have_text("Every 5 s")
    held = []
    page.route("**/admin/session/", held.append)
    page.unroute("**/events/?rows=1&*")
    page.clock.run_for(15_000)
    expect(state).to_have_text("Live")
    for route in held:
        route.continue_()
    page.clock.run_for(1_000)
    expect(state).to_have_text("Live")


@pytest.mark.long
def test_trouble_with_a_list_is_told_and_goes_once_it_is_over(workshop, open_page):
    workshop.put("/calm/")
    page = open_page(workshop, "/admin/apps")
    page.watch.allow("reply: GET .*details=1.*: 503")  # type: ignore[attr-defined]
    page.route("**/?details=1*", lambda route: route.fulfill(status=503))
    page.evaluate("fromPage('live').then((m) => m.live.reload())")
    trouble = page.locator(".failed")
    expect(trouble).to_contain_text("The server gave no reason.")
    page.unroute("**/?details=1*")
    press(page, "Try again")
    expect(trouble).to_have_count(0)

    page.route("**/branches/?details=1", lambda route: route.fulfill(status=503))
    page.reload()
    page.evaluate(GO, "/admin/branches/branch1")
    expect(trouble).to_contain_text("The server gave no reason.")
    page.unroute("**/branches/?details=1")
    press(page, "Try again")
    expect(page.get_by_role("region", name="Status")).to_contain_text("alive")
    expect(trouble).to_have_count(0)


@pytest.mark.long
def test_what_a_queue_could_not_tell_it_tells_by_its_next_figures(workshop, open_page):
    workshop.put("/mute/")
    workshop.put("/mute/queues/mute/")
    page = open_page(workshop, "/admin/about")
    page.watch.allow("reply: GET .*/stats/: 503")  # type: ignore[attr-defined]
    page.route("**/mute/stats/", lambda route: route.fulfill(status=503))
    usage = """async () => {
      const { live } = await fromPage("live");
      const row = { app: "mute", name: "mute", depth: 0, consumers: 0, error: "" };
      live.vitals.set({ ...live.vitals.get(), queues: [row] });
    }"""
    page.evaluate(usage)
    page.evaluate(GO, "/admin/queues/mute/mute")
    expect(page.locator(".failed")).to_be_visible()
    page.evaluate(usage)
    expect(page.locator(".failed")).to_have_count(0)


@pytest.mark.long
def test_the_chart_shows_the_first_tasks_of_a_cluster_at_once(workshop, open_page):
    page = open_page(workshop)
    page.evaluate(
        """async () => {
          const { vitals } = (await fromPage("live")).live;
          const set = vitals.set.bind(vitals);
          vitals.set = (fresh) => {
            const now = Date.parse(fresh.as_of) / 1000;
            const series = [[now - 12, 0, 0], [now - 2, 48, 0]];
            set({ ...fresh, tasks: { ...fresh.tasks, succeeded: 48, series, counted_s: 12 } });
          };
          vitals.set(vitals.get());
        }"""
    )
    expect(page.get_by_text("48 done in 12 s")).to_be_visible()
    expect(page.locator(".chart-none")).to_be_hidden()
