import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from re import findall
from threading import Thread

import pytest

from benchmarks.load import flood, loading
from benchmarks.run import BenchmarkFailed
from cyme.api.http.server import HttpServer
from tests.api.branch import FakeBranch
from tests.waiting import eventually

pytestmark = pytest.mark.processes

STALL_S = 0.4


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self):
        self.server.seen.append((self.command, self.path))
        if self.path == "/stall" and len(self.server.seen) == 3:
            time.sleep(STALL_S)
        self.send_response(404 if self.path == "/missing" else 200)
        self.send_header("Content-Length", "5000")
        self.end_headers()
        self.wfile.write(b"x" * 5000)

    do_GET = do_PUT = answer  # noqa: N815 - the names that the library looks for

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as made:
        made.seen = []
        thread = Thread(target=made.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield made
        made.shutdown()
        thread.join()


@pytest.fixture
def url(server):
    return f"http://127.0.0.1:{server.server_port}"


def test_requests_are_numbered(run, server, url):
    latencies_ms = flood(run, 0.5, f"{url}/?slot={{slot}}&n={{n}}", "PUT")
    asked = [(verb, *map(int, findall("[0-9]+", path))) for verb, path in server.seen]
    first = asked[0][2]
    assert asked == [("PUT", 1 + n % 256, n) for n in range(first, first + len(latencies_ms))]


@pytest.mark.long
def test_a_request_that_fails_fails_the_measurement(run, url):
    with pytest.raises(BenchmarkFailed, match=r"GET .*/missing failed"):
        flood(run, 0.2, f"{url}/missing", connections=3)
    assert "404" in (run.directory / "log").read_text()


@pytest.mark.long
def test_a_server_that_is_not_there_fails_the_measurement(run):
    with pytest.raises(BenchmarkFailed, match="failed"):
        flood(run, 0.1, "http://127.0.0.1:1/")


@pytest.mark.long
def test_a_stall_is_charged_to_all_requests_that_it_kept_waiting(run, server, url):
    with loading(run, f"{url}/stall", rate=50.0) as latencies_ms:
        eventually(lambda: len(server.seen) >= 40)
    assert len([each for each in latencies_ms if each > 1e3 * STALL_S / 4]) > 5


@pytest.mark.long
def test_followers_tell_how_late_events_came_to_each_of_them(run):
    branch = FakeBranch()
    server = HttpServer(branch.app, ("127.0.0.1", 0))
    server.start()
    try:
        url = f"http://127.0.0.1:{server.address[1]}/events/"
        with loading(run, url, "FOLLOW", connections=3) as latencies_ms:
            branch.clock.advance(time.time() - branch.clock.wall())
            for _ in range(4):
                branch.journal.record("app.changed", "changed")
    finally:
        server.stop(1.0)
        branch.stop()
    assert len(latencies_ms) == 12
    assert all(0.0 <= each < 30e3 for each in latencies_ms)
