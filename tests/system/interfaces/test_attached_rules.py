"""Limits, cancels and retries reach attached workers through their broker."""

from functools import partial

import pytest

from tests.brokers.stored_rules import lose_rules, open_store, stored_ids, stored_limits
from tests.inside.attached.workers import APPLICATION, attached_worker
from tests.system.command import Cyme
from tests.system.marks import RABBITMQ, REDIS, only_on
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

PAYING = """
import cyme.attach

@app.task(name="pay")
def pay():
    os.stat("mended")
    print("has paid")
"""


class Watch:
    """A ``cyme watch`` with an empty disk, in a cluster of its own."""

    def __init__(self, start_branch, url, name):
        self.branch = start_branch("--watch", "--broker", url, "--cluster", name, name=name)
        self.cyme = partial(Cyme(), "--url", self.branch.url)
        eventually(lambda: self.rows("apps"), 60)

    def rows(self, *words):
        return Cyme().data("--url", self.branch.url, "get", *words)["items"]

    def await_survey(self):
        eventually(lambda: any(each["slots"] for each in self.rows("unmanaged-workers")), 60)

    def limits(self):
        return [(each["at_once"], each["in_use"], each["waiting"]) for each in self.rows("limits")]


def test_rules_outlast_their_branch_and_a_loss_at_the_broker(start_branch, room, empty_broker_url):
    url, old = empty_broker_url, Watch(start_branch, empty_broker_url, "old")
    old.cyme("limit", "wait", "-a", "watched", "--at-once", "1")
    with attached_worker(url, room) as first:
        first.send("wait")
        first.await_line("waits")
        old.await_survey()
        assert "ignore" not in old.cyme("limit", "wait", "-a", "watched", "--rate", "9/s").err
        assert "restarted" not in old.cyme("cancel", "unwanted").err
        old.branch.stop()
        with attached_worker(url, room) as second:
            second.send("note", "a", task_id="unwanted")
            second.send("wait")
            second.send("note", "b")
            second.await_line("ran b")
            assert "ran a" not in second.log
            new = Watch(start_branch, url, "new")
            eventually(lambda: new.limits() == [(1, 1, 1)], 60)
            assert "No worker" not in new.cyme("why", code=None).out

            lose_rules(url)
            eventually(lambda: "wait" in stored_limits(url) and "unwanted" in stored_ids(url), 90)
            old.branch.start()
            new.cyme("delete", "limit", "wait", "-a", "watched")
            second.await_line("waits")
            eventually(lambda: old.limits() == [], 60)


@only_on(RABBITMQ, "empty_broker_url")
def test_an_attached_worker_ends_and_repeats_tasks(start_branch, room, empty_broker_url):
    watch = Watch(start_branch, empty_broker_url, "one")
    with attached_worker(empty_broker_url, room, code=PAYING) as worker:
        running = worker.send("wait")
        worker.await_line("waits")
        eventually(lambda: watch.rows("unmanaged-workers"), 60)  # it need not have answered yet
        watch.cyme("cancel", running, "--terminate")
        later = {"task": "note", "args": ["last"], "kwargs": {}, "immutable": True}
        later["options"] = {"queue": worker.queue, "task_id": "last"}
        single, chained = worker.send("pay"), worker.send("pay", chain=[later])
        eventually(lambda: len(watch.rows("tasks", "--state", "FAILURE")) == 2, 60)
        (room / "mended").touch()
        watch.cyme("retry", single)
        worker.await_line("has paid")
        watch.cyme("continue", chained)
        worker.await_line("ran last")


def test_a_plain_worker_runs_the_line_of_a_killed_one(start_branch, room, empty_broker_url):
    watch = Watch(start_branch, empty_broker_url, "one")
    watch.cyme("limit", "note", "-a", "watched", "--rate", "1/h")
    with attached_worker(empty_broker_url, room) as killed:
        for word in "abc":
            killed.send("note", word)
        eventually(lambda: watch.limits() == [(None, 0, 2)], 60)
    with attached_worker(empty_broker_url, room, "-Q", killed.queue, code="") as plain:
        eventually(lambda: plain.log.count("ran ") == 2, 60)
    eventually(lambda: "2 tasks of note returned" in watch.cyme("get", "events").out)


@only_on(REDIS, "empty_broker_url")
def test_a_watch_of_plain_workers_stores_no_rule(start_branch, room, empty_broker_url):
    watch = Watch(start_branch, empty_broker_url, "one")
    with attached_worker(empty_broker_url, room, code=""), open_store(empty_broker_url) as store:
        watch.await_survey()
        assert "attach" in watch.cyme("limit", "wait", "-a", "watched", "--rate=1", code=5).err
        assert "until it is restarted" in watch.cyme("cancel", "unwanted").err
        assert not store.exists("cyme.rules.cancelled")
        assert not store.exists("cyme.rules.limits.watched")


def test_the_first_attached_worker_shares_a_limit_with_instances(start_branch, room, redis_url):
    code = "app.conf.broker_transport_options = {'global_keyprefix': 'p:'}\nimport cyme.attach"
    (room / "shop.py").write_text(APPLICATION + code)
    branch = start_branch()
    cyme = partial(Cyme(), "--url", branch.url, "-a", "shop")
    branch.put("/shop/", celery_app="shop", workdir=str(room), broker=redis_url)
    cyme("create", "instance", "w1")
    branch.running("shop", "w1")
    cyme("limit", "wait", "--at-once", "1")
    cyme("send", "shop", "wait")
    eventually(lambda: branch.member("/shop/limits/wait/", "in_use") == 1, 60)
    branch.kill()
    with attached_worker(redis_url, room, "-Q", "celery", code=code, CYME_APP="shop") as worker:
        assert "the app shop limits wait" in worker.log
        branch.start()
        for _ in range(6):  # more than the instance reserves
            cyme("send", "shop", "wait")
        eventually(lambda: branch.member("/shop/limits/wait/", "waiting"), 60)
        assert "waits" not in worker.log
        cyme("limit", "wait", "--at-once", "2")
        worker.await_line("waits")
