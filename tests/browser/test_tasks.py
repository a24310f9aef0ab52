"""The screen of tasks: a URL is queued, followed to its result, and found again."""

import re
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qs, urlsplit
from uuid import UUID

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, WORKER_MS, dialog, press, queue_urls
from tests.browser.chromium import violations
from tests.browser.conftest import wait_live


def queue_url(page, url, **fields):
    """Queue a URL from the list of tasks, and see the screen of its task."""
    page.evaluate(GO, "/admin/tasks?app=web&queue=calls")
    press(page, "Queue a URL")
    form = dialog(page, "Queue a URL")
    for label, value in fields.items():
        field = form.get_by_label(label)
        (field.select_option if label == "Method" else field.fill)(value)
    form.get_by_role("textbox", name="URL").fill(url)
    press(form, "Queue it")
    return form


def state(page, word):
    expect(page.locator(".task-state")).to_have_text(word, timeout=WORKER_MS)


@pytest.mark.long
def test_a_url_is_queued_and_followed_to_its_result(workshop, open_page, target, axe):
    workshop.put("/web/")
    workshop.put("/web/queues/calls/")
    workshop.put("/web/instances/caller/", queues=["calls"], pool="threads")
    workshop.running("web", "caller")
    page = open_page(workshop, "/admin/about")
    form = queue_url(page, "no url")
    expect(form.get_by_label("Queue", exact=True)).to_have_value("calls")
    expect(form.get_by_text("Enter a URL that begins with")).to_be_visible()
    press(form, "Close")

    queue_url(page, f"{workshop.url}/web/?a=1&b=%2F")
    expect(page).to_have_url(re.compile("/admin/tasks/web/[0-9a-f-]{36}$"))
    state(page, "done")
    expect(page.locator(".task-answer")).to_contain_text("HTTP 400")
    expect(page.locator(".task-outcome")).to_contain_text("urn:cyme:problem:invalid-request")

    queue_url(page, f"{target.url}/hook", Method="POST", Body='{"order": 7}')
    state(page, "done")
    expect(page.locator(".task-answer")).to_contain_text("HTTP 200")
    assert [seen.body for seen in target.requests_of("POST")] == [b'{"order": 7}']
    assert violations(page, axe) == []

    queue_url(page, "http://127.0.0.1:1/nobody", Method="HEAD")
    state(page, "failed")
    expect(page.locator(".task-outcome")).to_contain_text(
        "WebhookFailed: http://127.0.0.1:1/nobody"
    )
    expect(page.locator(".task-outcome")).to_contain_text("Traceback")

    page.get_by_role("link", name="Tasks", exact=True).first.click()
    recent = page.get_by_role("table", name="Recent tasks")
    row = recent.get_by_role("row", name=re.compile("nobody"))
    expect(row).to_contain_text("failed", timeout=WORKER_MS)
    page.get_by_role("group", name="State").get_by_role("button", name="Failed").click()
    page.get_by_role("searchbox", name="Search tasks").fill("nobody")
    expect(recent.locator("tbody:not(.pad) tr")).to_have_count(1)
    expect(page).to_have_url(re.compile("state=FAILURE"))
    row.get_by_role("link", name="http://127.0.0.1:1/nobody").click()
    state(page, "failed")
    expect(page.get_by_role("link", name="caller", exact=True)).to_be_visible()


@pytest.mark.long
def test_what_a_form_has_wrong_is_told_at_its_place(workshop, open_page):
    workshop.put("/wrong/")
    workshop.put("/wrong/queues/line/")
    page = open_page(workshop, "/admin/tasks?app=wrong&create=url")
    form = dialog(page, "Queue a URL")
    form.get_by_role("textbox", name="URL").fill(f"{workshop.url}/ping/")
    form.get_by_text("Timing and retries").click()
    form.get_by_label("Priority").fill("77")
    page.watch.allow("reply: GET .*: 400")  # type: ignore[attr-defined]
    press(form, "Queue it")
    expect(form.get_by_text("a whole number from 0 to 9")).to_be_visible()


def test_a_task_is_followed_from_the_queue_to_its_end(workshop, open_page):
    workshop.put("/later/")
    workshop.put("/later/queues/line/")
    (uuid,) = queue_urls(workshop, "later", "line", 1)
    page = open_page(workshop, f"/admin/tasks/later/{uuid}")
    state(page, "waiting")
    workshop.put("/later/instances/late/", queues=["line"], pool="threads")
    state(page, "done")
    expect(page.locator(".task-result")).to_contain_text("pong")


@pytest.mark.long
def test_trouble_is_told_and_goes_away_when_it_is_over(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    page.watch.allow("request: |reply: GET .*/cluster/tasks/.*: 503")  # type: ignore[attr-defined]
    page.route(
        "**/cluster/tasks/*",
        lambda route: route.fulfill(
            status=503,
            content_type="application/problem+json",
            body='{"title": "It is away", "status": 503, "detail": "Ask again in a moment."}',
        ),
    )
    page.goto("/admin/tasks")
    expect(page.locator(".failed")).to_contain_text("Ask again in a moment.")
    # A page that nobody sees asks for nothing by itself.
    page.evaluate("Object.defineProperty(document, 'hidden', { value: true })")
    page.unroute("**/cluster/tasks/*")
    press(page, "Try again")
    expect(page.locator(".failed")).to_have_count(0)


@pytest.mark.long
def test_the_list_of_tasks_is_held_still_while_it_is_paused(workshop, open_page):
    page = open_page(workshop, alone=True)
    page.clock.install()
    page.goto("/admin/tasks")
    wait_live(page)
    with page.expect_response("**/cluster/tasks/**"):
        page.clock.run_for(3_000)
    press(page, "Stop updates")
    asked = []
    page.on("request", lambda request: asked.append(request.url))
    page.clock.run_for(9_000)
    assert [url for url in asked if "/cluster/tasks/?" in url] == []
    with page.expect_response("**/cluster/tasks/?*"):
        press(page, "Resume updates")


def test_no_more_failed_tasks_run_again_than_are_of_the_chosen_time(workshop, open_page):
    page = open_page(workshop, "/admin/tasks?hours=6")
    with page.expect_request("**/cluster/tasks/retry/?*") as asked:
        press(page, "Run failed tasks again")
    since = parse_qs(urlsplit(asked.value.url).query)["since"][0]
    age = datetime.now(UTC) - datetime.fromisoformat(since)
    assert timedelta(hours=6) <= age < timedelta(hours=7)


@pytest.mark.long
def test_the_list_of_tasks_keeps_to_the_chosen_time(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    asked = "**/cluster/tasks/?*"
    for hours in (1, 6, 24):
        with page.expect_request(asked) as request:
            if hours == 1:
                page.evaluate(GO, "/admin/tasks")
            else:
                page.get_by_label("Time", exact=True).select_option(str(hours))
        since = parse_qs(urlsplit(request.value.url).query)["since"][0]
        age = datetime.now(UTC) - datetime.fromisoformat(since)
        assert timedelta(hours=hours) <= age < timedelta(hours=hours, minutes=30)
    with page.expect_request(re.compile(r"/cluster/tasks/\?q=d2c1")) as request:
        page.get_by_role("searchbox", name="Search tasks").fill(str(UUID(int=0xD2C1 << 112)))
    assert "since" not in parse_qs(urlsplit(request.value.url).query)


@pytest.mark.long
@pytest.mark.parametrize(("name", "word"), [("FAILURE", "failed"), ("UNKNOWN", "unknown")])
def test_how_a_task_ended_is_told_without_its_result(workshop, open_page, name, word):
    uuid = "faa20e2c-4c04-4350-9588-9a990725f2cc"
    seen = {"uuid": uuid, "name": "shop.sell", "app": "shop", "instance": "seller", "queue": None,
            "state": name, "at": "2026-01-01T00:00:00Z", "runtime_s": None, "url": None,
            "exception": "ValueError('no stock of <b>tea</b>')", "retries": 0}  # fmt: skip
    workshop.put("/sold/")
    page = open_page(workshop, "/admin/about")
    page.route("**/cluster/tasks/?q=*", lambda route: route.fulfill(json=[seen]))
    page.route(f"**/cluster/tasks/{uuid}/", lambda route: route.fulfill(json=seen))
    page.evaluate(GO, f"/admin/tasks/sold/{uuid}")
    expect(page.get_by_text("ValueError('no stock of <b>tea</b>')")).to_be_visible()
    expect(page.locator(".task-state")).to_have_text(word)
    expect(page.get_by_text("It may have succeeded.")).to_have_count(int(name == "UNKNOWN"))


def test_the_tabs_of_states_fit_one_line_on_a_laptop(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    page.set_viewport_size({"width": 1366, "height": 768})
    counts = {"": 123_456, "SUCCESS": 120_000, "FAILURE": 3_456, "CURED": 12}
    counts |= dict.fromkeys(("PENDING", "RECEIVED", "SCHEDULED", "STARTED", "RETRY", "REVOKED"), 10)
    counts |= dict.fromkeys(("REJECTED", "LOST", "UNKNOWN"), 0)
    reply = [{"state": name, "count": count, "is_exact": True} for name, count in counts.items()]
    page.route("**/cluster/tasks/states/*", lambda route: route.fulfill(json=reply))
    page.evaluate(GO, "/admin/tasks")
    tabs = page.get_by_role("group", name="State").get_by_role("button")
    expect(tabs.last).to_have_text("Done at a retry 12")
    assert tabs.last.bounding_box()["y"] == tabs.first.bounding_box()["y"]


@pytest.mark.long
def test_the_screens_of_the_history_name_a_missing_period(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    period = {"since": "2030-01-31T09:00:00Z", "until": "2030-01-31T09:41:00Z"}
    reply = {"missing_periods": [{**period, "reason": "dropped", "detail": "too many came"}]}
    page.route("**/cluster/tasks/missing/*", lambda route: route.fulfill(json=reply))
    for screen in ("tasks", "workflows", "failures", "performance"):
        page.evaluate(GO, f"/admin/{screen}")
        expect(page.get_by_role("heading", level=1)).to_have_text(screen.title())
        expect(page.locator(".missing-periods")).to_contain_text("too many came")
        expect(page.get_by_text("too many came")).to_be_hidden()
    reply["missing_periods"].append({**period, "reason": "events-off", "detail": "they were off"})
    page.evaluate(GO, "/admin/")
    expect(page.locator(".missing-periods")).to_contain_text("may be too low, because of 1 period")
    expect(page.locator(".missing-periods")).to_contain_text("they were off")
    reply["missing_periods"] = [{**period, "reason": "rows-dropped", "detail": "too fast"}]
    page.watch.allow("reply: GET .*name=shop.add.*: 404")
    page.evaluate(GO, "/admin/performance/task?name=shop.add")
    expect(page.locator(".missing-periods")).to_contain_text("The lists lack successful tasks")
