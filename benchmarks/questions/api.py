"""Questions about the HTTP API: reads, writes, forwarded requests, and events."""

from __future__ import annotations

import sqlite3
import time
from functools import partial
from itertools import cycle
from statistics import median

from benchmarks.load import SLOTS, flood, loading
from benchmarks.report import quantile
from benchmarks.run import APP, BenchmarkFailed, Branch, Run

ONE = f"/{APP}/instances/one/"

#: The least that falcon on gevent's pywsgi can do: it serves ready bytes.
BARE_FALCON = """
import socket, sys
from gevent import monkey; monkey.patch_all()
import falcon
from gevent import pywsgi
body = sys.argv[1].encode()
class Read:
    def on_get(self, request, response):
        response.data = body
app = falcon.App()
app.add_route("/", Read())
listener = socket.create_server(("127.0.0.1", 0), backlog=128)
# Without it every answer on a kept connection waits for a delayed acknowledgement.
listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
print(listener.getsockname()[1], flush=True)
pywsgi.WSGIServer(listener, app, log=None).serve_forever()
"""


def read(run: Run) -> None:
    """How fast is one instance read over HTTP, beside bare falcon on pywsgi?"""
    rounds, seconds = run.either((12, 2.0), (3, 1.0))
    (branch,) = run.branches("one")
    branch.client.add(APP).instances.add("one", wait_s=60)
    falcon = run.start("-c", BARE_FALCON, branch.client.ask("GET", ONE).body.decode())
    peer = f"http://127.0.0.1:{int(falcon.stdout.readline())}/"
    url = branch.client.url + ONE
    run.alternate(
        rounds,
        ("Cyme, reads/s", lambda: len(flood(run, seconds, url, connections=4)) / seconds),
        ("bare falcon, reads/s", lambda: len(flood(run, seconds, peer, connections=4)) / seconds),
    )


def write(run: Run) -> None:
    """How fast is a durable write by 1 and by 64 clients, beside SQLite's own commits?"""
    rounds, seconds = run.either((6, 3.0), (2, 1.0))
    (branch,) = run.branches("one")
    branch.client.add(APP)
    url = f"{branch.client.url}/{APP}/queues/q{{slot}}/?routing_key=r{{n}}"

    def writes_per_s(clients: int) -> float:
        return len(flood(run, seconds, url, "PUT", connections=clients)) / seconds

    def commits_per_s() -> float:
        """Commit one row at a time, durably."""
        began = time.monotonic()
        done = 0
        while time.monotonic() - began < seconds:
            peer.execute("INSERT OR REPLACE INTO queue VALUES (?, ?)", (done % SLOTS, done))
            done += 1
        return done / seconds

    peer = sqlite3.connect(run.directory / "peer.db", isolation_level=None)
    peer.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL")
    peer.execute("CREATE TABLE queue (name PRIMARY KEY, body)")
    for clients in (1, 64):
        run.alternate(
            rounds,
            (f"by {clients}, writes/s", partial(writes_per_s, clients)),
            (f"bare SQLite ({clients}), commits/s", commits_per_s),
        )
    peer.close()


def forward(run: Run) -> None:
    """What does a request cost that goes to the instance's owner, beside one made there?"""
    rounds, seconds = run.either((12, 2.0), (3, 1.0))
    other, owner = run.branches("other", "owner")
    # Without a worker, so that nothing but the requests changes the instance.
    owner.client.add(APP).instances.add("one", branch="owner", is_enabled=False)
    run.wait_until(lambda: other.client.ask("GET", ONE), "the other branch knows it")

    def median_ms(branch: Branch, method: str, path: str) -> float:
        return median(flood(run, seconds, branch.client.url + ONE + path, method))

    for method, path in (("GET", "events/"), ("PUT", "autoscale/?min=1&max={slot}")):
        there = f"forwarded {method}, ms"
        here = f"{method} at the owner, ms"
        run.alternate(
            rounds,
            (there, partial(median_ms, other, method, path)),
            (here, partial(median_ms, owner, method, path)),
        )
        pairs = zip(run.figures[there], run.figures[here], strict=True)
        run.add(f"what forwarding adds to a {method}, ms", *(one - other for one, other in pairs))
        latencies_ms = flood(run, seconds, other.client.url + ONE + path, method)
        run.add(f"every forwarded {method}, ms", *latencies_ms)


def events(run: Run) -> None:
    """How do 1,000 clients follow events beside 1,000 reads a second?"""
    clients, rounds, seconds = run.either((1000, 3, 8), (100, 1, 3))
    (branch,) = run.branches("one")
    branch.client.add(APP).instances.add("one", wait_s=60)
    changed = branch.client.add("changed")  # no instances, so no worker starts anew
    sizes = cycle((1, 2))

    def change() -> None:
        """Have something happen about five times a second."""
        for _ in range(5 * seconds):
            changed.update(max_concurrency=next(sizes))
            time.sleep(0.2)

    with loading(run, branch.client.url + ONE, rate=1000.0) as alone:
        change()
    run.add("reads without followers, p99, ms", quantile(alone, 0.99))
    before = branch.process.memory_info().rss
    for _ in range(rounds):
        with (
            loading(run, f"{branch.client.url}/events/", "FOLLOW", connections=clients) as late,
            loading(run, branch.client.url + ONE, rate=1000.0) as reads,
        ):
            change()
            grown = branch.process.memory_info().rss - before
        if len(late) < 5 * seconds * clients:
            raise BenchmarkFailed(f"Only {len(late)} events came to {clients} clients.")
        run.add("reads beside followers, p99, ms", quantile(reads, 0.99))
        run.add("events, p99, ms", quantile(late, 0.99))
        run.add("memory a follower, KB", grown / 1024 / clients)
