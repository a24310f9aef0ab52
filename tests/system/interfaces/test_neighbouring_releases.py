"""An attached worker and its watch work together while only one of them has been upgraded."""

from contextlib import contextmanager

import pytest

from tests.house.checkout import ROOT
from tests.inside.attached.workers import attached_worker
from tests.system.branches import Branch
from tests.system.interfaces import test_three_ways as ways
from tests.system.releases import LATEST, install, unpack
from tests.waiting import eventually

pytestmark = [pytest.mark.rare, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(400)]

#: The operations that both releases have for an attached worker.
CHECKS = (
    ways.check_tasks,
    ways.check_cancel,
    ways.check_terminate,
    ways.check_retry,
    ways.check_limit,
    ways.check_stack,
    ways.check_why,
)


@contextmanager
def watched_worker(room, url, *, watch_source, worker_source):
    python = str(install(room / "watch", watch_source) / "python")
    branch = Branch(room / "branch1", ("--watch", "--broker", url), python=python)
    variables = {"code": f"{ways.TASKS}import cyme.attach", "PYTHONPATH": str(worker_source)}
    try:
        branch.start()
        with attached_worker(url, room, "-c", "2", "-E", **variables) as it:
            eventually(lambda: branch.ask("GET", f"/watched/queues/{it.queue}/").status == 200, 60)
            yield ways.Worker("attach", "watched", it.queue, it.node, it.node, branch, room, url)
    finally:
        branch.clean_up()


def additions_of(worker):
    (row,) = worker.rows("workers")
    return row["additions"]


def test_a_watch_serves_a_worker_of_the_last_release(room, redis_url):
    earlier = unpack(LATEST, room)
    with watched_worker(room, redis_url, watch_source=ROOT, worker_source=earlier) as worker:
        for check in CHECKS:
            check(worker)


def test_a_watch_of_the_last_release_serves_a_worker(room, redis_url, monkeypatch):
    earlier = unpack(LATEST, room)
    monkeypatch.chdir(room)  # in the checkout, Python would find today's package first
    with watched_worker(room, redis_url, watch_source=earlier, worker_source=ROOT) as worker:
        (branch,) = worker.rows("branches")
        assert branch["version"].startswith(LATEST)
        for check in CHECKS:
            check(worker)
