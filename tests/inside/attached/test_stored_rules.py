"""The documents at a real broker, and a worker that reads them without a branch."""

import time
import zlib
from itertools import permutations

import gevent
import pytest
from redis import Redis

from cyme.brokers.answers import announcement
from cyme.worker_protocol.cancelled_ids import tombstone_of
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    merged_ids,
    merged_limits,
    packed,
    unpacked,
)
from tests import servers
from tests.brokers.stored_rules import lose_rules, open_store, store_limit, stored_limits
from tests.brokers.tasks.ground import celery_app, unique
from tests.inside.attached.workers import attached_worker
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.processes, pytest.mark.timeout(180)]


def test_damaged_snapshots_and_entries_are_skipped():
    texts = [b"[]", b'{"entries": 1}', b"[" * 100_000, b"\xff"]
    assert list(unpacked(dict(enumerate([b"", b"x", *map(zlib.compress, texts)])))) == []
    faults = [{"at": "1"}, {"at_once": 0}, {"total": True}, {"starts": 1}, {"per": []}]
    assert merged_limits([{"pay": {"at": 1, **each}} for each in faults] + [{"pay": 1}]) == {}
    assert merged_ids([{"a\nb": 1, "": 1, "c": None, "d": 10**30, "e": 1}]) == {"e": 1}


def test_the_order_of_a_merge_does_not_matter():
    limits = [{"pay": {"at": at, "at_once": most}} for at, most in [(1, 9), (2, 1), (2, 2)]]
    assert all(merged_limits(each) == limits[2] for each in permutations(limits))
    ids = [{"a": 1, "d": 1}, {"b": 1, "c": 1}, {"d": 2}]
    assert all(merged_ids(each, 2) == {"a": 1, "d": 2} for each in permutations(ids))


def test_concurrent_writers_lose_nothing_and_read_everything(url):
    document, written = unique("cyme.rules."), set()

    def write(writer):
        with open_store(url) as store:
            for number in range(10):
                before, snapshots = set(written), store.read(document)
                ids = merged_ids([*unpacked(snapshots), {f"{writer}{number}": 1}])
                assert before <= ids.keys()
                store.replace(document, snapshots, packed(ids))
                written.add(f"{writer}{number}")

    gevent.joinall([gevent.spawn(write, each) for each in "abcde"], raise_error=True)
    write("f")
    with open_store(url) as store:
        assert [len(each) for each in unpacked(store.read(document))] == [60]


def test_a_subscriber_gets_a_change_from_before_its_wait_once(url):
    def waited_s(timeout_s, is_interrupted=lambda: False):
        began_at = time.monotonic()
        store.wait(timeout_s, is_interrupted)
        return time.monotonic() - began_at

    with open_store(url) as store:
        store.subscribe()
        store_limit(url, "shop", "note")
        assert waited_s(20) < 10
        assert waited_s(0.3) > 0.25
        assert waited_s(20, lambda: True) < 10


@pytest.mark.long
def test_a_worker_has_the_rules_of_its_app_before_its_first_task(url, tmp_path):
    app, queue, unwanted = unique("app"), unique("q"), unique("id")
    store_limit(url, app, "note", starts=2, period_s=3600)
    store_limit(url, "other", "note", starts=1, period_s=3600)
    with open_store(url) as store, celery_app(url) as sender:
        store.replace(CANCELLED_DOCUMENT, (), packed({unwanted: 1}))
        for word in (unwanted, "a", "b", "c"):
            sender.send_task("note", [word], queue=queue, task_id=word, ignore_result=True)
        sender.send_task("wait", queue=queue, ignore_result=True)
    (tmp_path / "go").touch()
    slow_reads = """
import cyme.attach
from cyme.inside.worker import stored_rules as module
module.RULES_POLL_S = 3600
module.connect = lambda it, connect=module.connect: time.sleep(1) or connect(it)
"""
    with attached_worker(url, tmp_path, "-Q", queue, code=slow_reads, CYME_APP=app) as worker:
        eventually(lambda: "has waited" in worker.log and worker.log.count("] ran ") >= 2, 60)
        lose_rules(url, app)
        with open_store(url) as store:  # so only the lack of limits shows the loss
            store.notify = lambda: None
            store.replace(CANCELLED_DOCUMENT, (), packed({}))
        with attached_worker(url, tmp_path, CYME_APP=app):
            assert eventually(lambda: stored_limits(url, app), 30)["note"]["starts"] == 2
        assert worker.log.count("] ran ") == 2
        store_limit(url, app, "note")
        eventually(lambda: worker.log.count("] ran ") == 3, 30)
        assert f"ran {unwanted}" not in worker.log


@pytest.mark.soak
def test_an_id_that_a_worker_has_discarded_is_free_on_the_next_one(url, tmp_path):
    reused = unique("id")
    with open_store(url) as store:
        store.replace(CANCELLED_DOCUMENT, (), packed({reused: 1}))
        with attached_worker(url, tmp_path) as worker:
            worker.send("note", "first", task_id=reused)
            worker.await_line("Discarding revoked task")
            name = tombstone_of(reused)
            eventually(lambda: name in merged_ids(unpacked(store.read(CANCELLED_DOCUMENT))), 20)
    with attached_worker(url, tmp_path) as worker:
        worker.send("note", "second", task_id=reused)
        worker.await_line("ran second")


@pytest.mark.redis
@pytest.mark.long
def test_a_worker_with_a_limit_runs_where_sleeping_fails(redis_url, tmp_path):
    as_under_libfaketime = """
def refuse(seconds):
    raise OSError(22, "Invalid argument")

time.sleep = refuse
import cyme.attach
"""
    app = unique("app")
    store_limit(redis_url, app, "note", at_once=1)
    with attached_worker(redis_url, tmp_path, code=as_under_libfaketime, CYME_APP=app) as worker:
        worker.send("note", "a")
        worker.await_line("ran a")
        eventually(lambda: worker.passed() == {"alive", "ready"}, 30)
        assert "Invalid argument" not in worker.log


@pytest.mark.redis
def test_a_worker_that_may_not_read_the_rules_works_and_announces_that(tmp_path):
    with servers.redis_database() as url, Redis.from_url(url) as client:
        user = unique("user")
        client.execute_command(
            "ACL", "SETUSER", user, "on", ">pw", "+@all", "&*", "~[^c]*", "~c[^y]*"
        )
        with attached_worker(url.replace("//", f"//{user}:pw@"), tmp_path) as worker:
            worker.send("note", "a")
            worker.await_line("ran a")
            assert "without the stored limits" in worker.log
            assert "rules" not in announcement(worker.ask("stats")).additions
        client.acl_deluser(user)
