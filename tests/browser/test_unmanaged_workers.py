"""The screen of workers also lists the workers that Cyme does not manage."""

import pytest
from playwright.sync_api import expect

from tests.brokers.tasks.ground import Worker, celery_app, queue, running, unique
from tests.browser.actions import GO, WORKER_MS, log_in
from tests.browser.chromium import violations
from tests.system.by_hand import started_by_hand
from tests.waiting import eventually

pytestmark = pytest.mark.long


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
        page = open_page(workshop, "/admin/workers?app=hand")
        group = page.get_by_role("region", name=name)
        expect(group).to_contain_text("(NotRegistered).", timeout=WORKER_MS)
        assert violations(page, axe) == []
        page.evaluate(GO, "/admin/queues?app=hand")
        expect(page.locator(".stepper")).to_have_text("1 worker")
        page.evaluate(GO, f"/admin/queues/hand/{name}")
        expect(page.locator(".stat", has_text="Consumers")).to_contain_text("1")
        page.get_by_role("link", name=f"{worker.name}@test").click()
        expect(page.locator("#main")).to_contain_text("(NotRegistered).")
        # Only an administrator adopts, and only a watched worker takes commands.
        expect(page.locator("#main").get_by_role("button")).to_have_count(0)
        assert violations(page, axe) == []
    workshop.ask("DELETE", "/hand/")


@pytest.mark.redis
@pytest.mark.timeout(240)
def test_an_administrator_adopts_a_worker(workshop, open_page, axe, redis_url, tmp_path):
    workshop.put("/adopting/", broker=redis_url)
    workshop.put("/adopting/queues/orders/")
    (tmp_path / "twin-may-start").touch()
    with started_by_hand(tmp_path, redis_url) as old:
        eventually(lambda: workshop.get("/cluster/unmanaged-workers/"), 60)
        page = open_page(workshop, "/admin/workers", alone=True)
        log_in(page, workshop, "admin")
        page.get_by_role("link", name="old-").click(timeout=WORKER_MS)
        page.get_by_role("button", name="Adopt").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text(str(tmp_path), timeout=WORKER_MS)
        expect(dialog).to_contain_text("SHOP_SECRET")
        assert violations(page, axe) == []
        dialog.get_by_role("button", name="Adopt").click()
        panel = page.locator(".adoptions")
        expect(panel).to_contain_text("the twin has replaced the old worker", timeout=2 * WORKER_MS)
        assert old.poll() == 0
    workshop.ask("DELETE", "/shop/?force=1")
    workshop.ask("DELETE", "/adopting/")
