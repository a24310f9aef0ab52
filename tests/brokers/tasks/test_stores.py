"""Result backends are asked as Celery writes them, and nothing of theirs is unpickled."""

import time

import celery
import gevent
import pytest
import redis

from cyme.branch.system_clock import SystemClock
from cyme.brokers.tasks.polling import PolledResults
from cyme.brokers.tasks.stores import RedisStore
from cyme.errors import BrokerUnavailable
from cyme.models.records import Broker
from cyme.models.tasks import PENDING, TaskState
from tests.brokers.tasks.ground import unique
from tests.proxy import FreezingProxy
from tests.waiting import eventually


class CountingStore:
    """A store that has what a test puts there, and counts."""

    url = "test://"
    note = ""
    interval_s = 0.05

    def __init__(self):
        self.found = {}
        self.looks = []
        self.failure = None

    def poll(self, task_ids):
        self.looks.append(list(task_ids))
        if self.failure is not None:
            raise self.failure
        return {task_id: self.found[task_id] for task_id in task_ids if task_id in self.found}

    def absence(self, reason):
        return BrokerUnavailable(f"The result backend cannot be reached: {reason}")

    def close(self):
        pass


@pytest.fixture
def results_of(request):
    """Return what has a store asked for results, until the test is over."""

    def make(store):
        results = PolledResults(store, SystemClock())
        request.addfinalizer(results.stop)
        return results

    return make


@pytest.fixture
def store():
    return CountingStore()


@pytest.fixture
def results(results_of, store):
    return results_of(store)


def test_a_store_of_files_is_read(tmp_path, make_gateway):
    gateway = make_gateway("amqp://127.0.0.1:1//")
    gateway.result_backend = url = f"file://{tmp_path}"
    backend = celery.Celery(backend=url, set_as_current=False).backend
    backend.store_result("a", {"told": 1}, "SUCCESS")
    backend.mark_as_failure("b", ValueError("because", 2))
    assert gateway.outcome("a", 30).result == {"told": 1}
    failure = gateway.wait("b")
    assert failure.state is TaskState.FAILURE
    assert failure.result == {"exc_type": "ValueError", "exc_message": "because, 2"}
    assert gateway.outcome("c") == PENDING
    pickling = celery.Celery(backend=url, set_as_current=False)
    pickling.conf.result_serializer = "pickle"
    pickling.backend.store_result("d", {1}, "SUCCESS")
    assert gateway.outcome("d").result["exc_type"] == "ResultUnreadable"


@pytest.mark.redis
class TestOnRedis:
    def test_compressed_and_failed_results_are_read(self, redis_url, results_of):
        app = celery.Celery(backend=redis_url, set_as_current=False)
        app.conf.result_compression = "gzip"
        done, failed = unique("done"), unique("failed")
        app.backend.store_result(done, "x" * 5000, "SUCCESS")
        app.backend.mark_as_failure(failed, ValueError("because"))
        results = results_of(RedisStore(Broker(redis_url)))
        assert results.outcome(done, timeout_s=5).result == "x" * 5000
        assert results.outcome(failed, timeout_s=5).result == {
            "exc_type": "ValueError",
            "exc_message": "because",
        }

    def test_more_tasks_than_one_question_contains_are_asked_for(self, redis_url):
        ids = [unique("many") for _ in range(450)]
        with redis.Redis.from_url(redis_url) as client:
            client.mset({f"celery-task-meta-{task_id}": task_id for task_id in ids})
        store = RedisStore(Broker(redis_url))
        assert store.poll(ids) == {task_id: task_id.encode() for task_id in ids}
        store.close()

    def test_a_store_that_hangs_is_unavailable_in_time(self, redis_url, results_of):
        proxy = FreezingProxy(redis_url)
        proxy.start()
        results = results_of(RedisStore(Broker(proxy.url)))
        assert results.outcome("a", timeout_s=5) == PENDING
        proxy.freeze()
        began = time.monotonic()
        with pytest.raises(BrokerUnavailable):
            results.outcome("a", timeout_s=0.5)
        assert time.monotonic() - began < 5
        proxy.thaw()
        eventually(lambda: _is_pending(results, "a"))
        proxy.stop()


def _is_pending(results, task_id):
    try:
        return results.outcome(task_id, timeout_s=5) == PENDING
    except BrokerUnavailable:
        return False


def test_nobody_is_asked_while_nobody_waits(results, store):
    results.start()
    assert results.is_idle
    assert results.wait("a", timeout_s=0.5) == PENDING
    count = len(store.looks)
    gevent.sleep(0.15)
    assert count > 1
    assert len(store.looks) <= count + 1


def test_one_question_serves_all_who_wait_and_they_are_asked_seldom(results, store):
    waiters = [gevent.spawn(results.wait, f"t{n % 50}", timeout_s=5) for n in range(200)]
    gevent.sleep(0.5)
    assert len(store.looks) < 20
    assert not results.is_idle
    store.found = {f"t{n}": b'{"status": "SUCCESS", "result": 1}' for n in range(50)}
    assert {waiter.get(timeout=5).state for waiter in waiters} == {TaskState.SUCCESS}
    assert results.is_idle


def test_who_waits_is_served_while_others_keep_coming(results, store):
    waiter = gevent.spawn(results.wait, "old", timeout_s=5)
    results.outcome("first", timeout_s=5)
    store.found = {"old": b'{"status": "SUCCESS"}'}
    until = time.monotonic() + 0.3
    while time.monotonic() < until:
        results.outcome("new", timeout_s=5)
    assert waiter.ready()


def test_who_waits_is_served_when_the_store_is_back(results, store):
    store.failure = OSError("away")
    waiter = gevent.spawn(results.wait, "a", timeout_s=5)
    with pytest.raises(BrokerUnavailable, match="away"):
        results.outcome("b", timeout_s=5)
    with pytest.raises(BrokerUnavailable, match="away"):
        results.wait("b", timeout_s=0.05)
    store.failure = None
    store.found = {"a": b'{"status": "SUCCESS"}', "odd": 7}
    with pytest.raises(BrokerUnavailable):
        results.outcome("odd", timeout_s=5)
    assert waiter.get(timeout=5).state is TaskState.SUCCESS
