"""The screen of a task shows each figure once, and the true reason for what it lacks."""

from playwright.sync_api import expect

from tests.browser.actions import GO

TASK = {"uuid": "u1", "name": "mail", "app": "facts", "worker": "green@h", "at": 1240.044}

RETRIED = TASK | {
    "state": "SUCCESS", "sent_at": 1000, "due_at": 1234, "received_at": 1239, "started_at": 1240,
    "ended_at": 1240.044, "runtime_s": 0.027, "cpu_s": None,
    "attempts": [
        {"number": 1, "state": "FAILURE", "ended_at": 1001, "next_cause": "operator"},
        {"number": 2, "state": "SUCCESS", "started_at": 1240, "ended_at": 1240.044},
    ],
}  # fmt: skip


def serve(page, task):
    page.route("**/cluster/tasks/?*", lambda route: route.fulfill(json=[task]))
    page.route("**/cluster/tasks/u1/", lambda route: route.fulfill(json=task))
    page.evaluate(GO, "/admin/tasks/-/u1")


def test_a_run_has_one_duration_and_a_failure_is_not_scheduled(workshop, open_page):
    page = open_page(workshop, "/admin/about", alone=True)
    worker = {"node": "green@h", "app": "facts", "pool": "gevent", "abilities": [], "queues": []}
    page.route("**/cluster/workers/", lambda route: route.fulfill(json=[worker]))
    serve(page, RETRIED)
    screen = page.locator("#main")
    expect(screen).to_contain_text("Took 27 ms")
    expect(screen).not_to_contain_text("44 ms")
    expect(screen).not_to_contain_text("Scheduled")
    expect(screen).to_contain_text("The tasks of a gevent pool share one thread")


def test_the_links_of_a_task_open_in_a_new_tab(workshop, open_page):
    page = open_page(workshop, "/admin/about", alone=True)
    serve(page, RETRIED | {"links": {"Sentry": "https://sentry.example/?query=u1"}})
    link = page.get_by_role("link", name="Sentry (opens in a new tab)")
    expect(link).to_have_attribute("href", "https://sentry.example/?query=u1")
    expect(link).to_have_attribute("rel", "noopener noreferrer")


def test_what_waits_behind_a_pause_is_called_paused(workshop, open_page):
    workshop.put("/facts/")
    workshop.put("/facts/queues/postcards/")
    limit = {"app": "facts", "name": "mail", "is_paused": True, "waiting": 7, "paused": 7}
    limits = [limit | {"waiting_by_queue": {"postcards": 7}}]
    page = open_page(workshop, "/admin/about", alone=True)
    page.route("**/cluster/limits/", lambda route: route.fulfill(json=limits))
    serve(page, TASK | {"state": "PENDING"})
    expect(page.get_by_text("The task mail is paused")).to_be_visible()
    page.evaluate(GO, "/admin/queues")
    expect(page.get_by_role("row").filter(has_text="postcards")).to_contain_text("+ 7 paused")
    limits[0] |= {"is_paused": False, "paused": 0}
    page.evaluate(GO, "/admin/apps/facts")
    expect(page.get_by_role("region", name="Queues")).to_contain_text("waiting + 7 for a limit")
