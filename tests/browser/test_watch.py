"""The page of ``cyme watch``, also under the path prefix of a reverse proxy."""

import re
import threading
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS
from tests.browser.chromium import violations
from tests.browser.conftest import wait_live
from tests.system.by_hand import started_by_hand

pytestmark = pytest.mark.long

PREFIX = "/ops/cyme"


@contextmanager
def under_prefix(branch):
    """Yield a proxy that passes on the reads below ``PREFIX``, and has nothing else."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if not self.path.startswith(f"{PREFIX}/"):
                self.send_error(404)
                return
            with suppress(OSError), closing(branch.connection()) as connection:
                headers = {**self.headers, "X-Forwarded-Prefix": PREFIX}
                connection.request("GET", self.path.removeprefix(PREFIX), headers=headers)
                reply = connection.getresponse()
                self.send_response_only(reply.status)
                for name, value in reply.getheaders():
                    if name.lower() not in {"transfer-encoding", "connection"}:
                        self.send_header(name, value)
                self.end_headers()
                while data := reply.read1():
                    self.wfile.write(data)

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield SimpleNamespace(url=f"http://127.0.0.1:{server.server_port}")
        finally:
            server.shutdown()


@pytest.mark.redis
@pytest.mark.timeout(240)
def test_watched_workers_are_rows_under_a_prefix(start_branch, open_page, axe, redis_url, tmp_path):
    branch = start_branch("--watch", "--public", "--broker", redis_url)
    with started_by_hand(tmp_path, redis_url), under_prefix(branch) as proxy:
        page = open_page(proxy, f"{PREFIX}/admin/", alone=True)
        groups = page.get_by_role("region", name="Workers", exact=True)
        expect(groups).to_contain_text("1 worker, 2 slots", timeout=WORKER_MS)
        expect(groups).to_contain_text("orders")
        expect(page.get_by_text("First steps")).to_have_count(0)
        assert violations(page, axe) == []
        page.get_by_role("link", name="Workers running").click()
        expect(page).to_have_url(f"{proxy.url}{PREFIX}/admin/workers")
        page.goto(f"{PREFIX}/admin/instances")
        wait_live(page)
        expect(page).to_have_url(f"{proxy.url}{PREFIX}/admin/workers")
        expect(page.get_by_role("row", name="old-")).to_contain_text("0 / 2", timeout=WORKER_MS)
        page.goto("about:blank")  # so that the page does not see its proxy end


@pytest.mark.redis
@pytest.mark.timeout(240)
def test_a_worker_shows_its_details_and_takes_commands(
    start_branch, open_page, axe, redis_url, tmp_path
):
    branch = start_branch("--watch", "--broker", redis_url)
    with started_by_hand(tmp_path, redis_url):
        page = open_page(branch, "/admin/workers", alone=True)
        page.get_by_role("link", name="old-").click(timeout=WORKER_MS)
        details = page.get_by_role("region", name="Celery's details")
        page.watch.allow("reply: POST .*/control/: 400")
        for tab, text in (
            ("Pool", "max-concurrency"),
            ("Broker", "127.0.0.1"),
            ("Tasks", "Reserved"),
            ("Limits", "Rate limit"),
            ("Settings", "broker_url"),
            ("System", "maxrss"),
            ("Queues", "orders"),
        ):
            details.get_by_role("button", name=tab).click()
            expect(details).to_contain_text(text, timeout=WORKER_MS)
        assert violations(page, axe) == []
        details.get_by_role("button", name="Send a command").click()
        form = page.get_by_role("dialog", name=re.compile("^Send a command"))
        form.get_by_label("Command").select_option("add_consumer")
        form.get_by_role("button", name="Send").click()
        expect(form).to_contain_text("required for add_consumer")
        form.get_by_label("Queue").fill("mails")
        form.get_by_role("button", name="Send").click()
        expect(details.get_by_role("heading", name="mails")).to_be_visible(timeout=WORKER_MS)
