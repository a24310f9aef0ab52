"""Watches that do not know each other send the schedules of attached workers."""

import re
from contextlib import ExitStack
from itertools import pairwise

import pytest

from cyme.client import Client
from tests.inside.attached.workers import attached_worker
from tests.system.branches import Branch
from tests.waiting import eventually

pytestmark = pytest.mark.timeout(240)

CODE = """
import cyme.attach, kombu
app.conf.task_queues = [kombu.Queue("ticks", routing_key="ticks", max_priority=5)]

@app.task(name="tick", bind=True)
def tick(self):
    print(f"due {self.request.cyme_due};")
"""
FLEET = """
[apps.shop.queues.ticks]
[apps.shop.schedules.tick]
task = "tick"
every = "1s"
queue = "ticks"
"""


@pytest.fixture
def watch(room):
    def start(name, url, cluster=room.name):
        (room / name).mkdir()
        (room / "fleet.toml").write_text(FLEET)
        options = ("--watch", "--watch-name", "shop", "--apply", str(room / "fleet.toml"))
        branch = Branch(room / name / "b", (*options, "--cluster", cluster, "--broker", url), name)
        stack.callback(branch.clean_up)
        branch.start()
        return branch

    with ExitStack() as stack:
        yield start


def await_runs(worker, more):
    def due():
        return sorted(map(float, re.findall(r"due ([\d.]+);", worker.log)))

    count = len(due()) + more
    eventually(lambda: len(due()) >= count, 60)
    return due()


def causes(branch):
    with Client(branch.url) as client:
        return [each["cause"] for each in client.why()["findings"]]


@pytest.mark.long
@pytest.mark.feature("applying", "schedules")
def test_a_rolling_update_of_the_watch_sends_each_run_once(watch, room, empty_broker_url):
    old = watch("old", empty_broker_url)  # it must not create the queue without its priorities
    with attached_worker(empty_broker_url, room, "-Q", "ticks", code=CODE) as worker:
        new = watch("new", empty_broker_url)
        await_runs(worker, 8)
        assert "beat-doubled" not in causes(old) + causes(new)
        old.clean_up()
        due = await_runs(worker, 3)
    assert {round(later - earlier, 3) for earlier, later in pairwise(due)} == {1.0}


@pytest.mark.long
def test_a_cluster_of_another_name_is_reported(watch, room, redis_url):
    with attached_worker(redis_url, room, "-Q", "ticks", code=CODE):
        ours, _ = watch("ours", redis_url), watch("theirs", redis_url, "another")
        eventually(lambda: "beat-doubled" in causes(ours), 90)


def test_a_watch_serves_its_page_while_its_broker_is_away(watch):
    branch = watch("alone", "redis://127.0.0.1:1/0")
    assert branch.get("/readyz")["ready"]
    with Client(branch.url) as client:
        assert [each.cause for each in client.why().fleet_file] == ["not-applied"]
