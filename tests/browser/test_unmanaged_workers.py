"""The screen of instances also lists the workers that Cyme does not manage."""

import pytest
from playwright.sync_api import expect

from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.browser.actions import WORKER_MS
from tests.browser.chromium import violations
from tests.waiting import eventually


@pytest.mark.redis
def test_a_worker_started_by_hand_is_shown_with_its_problems(
    workshop, open_page, axe, redis_url, tmp_path
):
    name = unique("orders")
    workshop.put("/hand/", broker=redis_url)
    workshop.put(f"/hand/queues/{name}/")
    with running(Worker(redis_url, tmp_path, [queue(name)], events=True)) as worker:

        def has_discarded():
            celery_app(redis_url).send_task("renamed", queue=name)
            return any(each["discarded"] for each in workshop.get("/cluster/unmanaged-workers/"))

        eventually(has_discarded, 30)
        page = open_page(workshop, "/admin/instances")
        panel = page.locator(".unmanaged-workers")
        expect(panel).to_contain_text(f"{worker.name}@test", timeout=WORKER_MS)
        expect(panel).to_contain_text(f"It consumes from {name}, like the app hand.")
        expect(panel).to_contain_text("(NotRegistered).")
        assert violations(page, axe) == []
    workshop.ask("DELETE", "/hand/")
