"""Limits on Redis declare their keys, and outlast the loss of any that has no task in it."""

import json
from contextlib import ExitStack

import pytest
import redis
from kombu import Connection

from cyme.worker_protocol.limits import redis as sessions
from cyme.worker_protocol.limits import redis_lines, redis_repair
from cyme.worker_protocol.limits.definitions import SHARED, Line
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.sessions.store import SessionStore
from tests.brokers.queues.test_limit_sessions import Worker
from tests.redis_scripts import only_declared_keys, recorded_commands
from tests.waiting import eventually

pytestmark = pytest.mark.redis


@pytest.fixture
def stack(redis_url, client, monkeypatch):
    monkeypatch.setattr(redis_repair, "REPAIR_PERIOD_S", 0.0)
    monkeypatch.setattr(
        redis_repair, "STEP_KEYS", 5 + client.dbsize() // 4
    )  # other tests leave keys
    with only_declared_keys(redis_url), ExitStack() as opened:
        yield opened


@pytest.fixture
def client(redis_url):
    with redis.Redis.from_url(redis_url) as client:
        yield client
        client.delete("none", *client.keys("cyme.limit.*"))


def replace_session(worker, client, stack, url):
    """End the session as if its worker had died, and give the worker another."""
    for name in client.zrange(sessions.SESSIONS, 0, -1):
        client.zadd(sessions.SESSIONS, {name: 0})
    worker.session = session_on(stack.enter_context(Connection(url)).ensure_connection())


def next_task(worker):
    def calls():
        worker.session.keep_alive()
        return worker.session.survey(worker.limit, [worker.queue.name]) and worker.call(1)[0]

    eventually(calls, 20)
    message = worker.receive()
    message.ack()
    return message.decode()


KINDS = ["sessions", "permits", "running", "started", "lines", "turns", "numbers"]


@pytest.mark.parametrize("lost", [*([each] for each in KINDS), KINDS], ids="+".join)
def test_tasks_behind_a_dead_worker_run_whatever_is_lost(redis_url, client, stack, lost):
    worker = Worker(redis_url, stack, at_once=1, starts=9, period_s=3600.0, per="tenant")
    worker.session.acquire(worker.limit, "a")
    worker.park("a-1", "a-2")
    assert worker.call()[0] == 0
    for kind in lost:
        client.delete(*client.keys(f"cyme.limit*.{kind}*"))
    replace_session(worker, client, stack, redis_url)
    assert [next_task(worker), next_task(worker)] == ["a-1", "a-2"]


def test_a_running_task_is_counted_again_and_its_end_needs_no_record(redis_url, client, stack):
    worker = Worker(redis_url, stack, at_once=1)
    permit = worker.session.acquire(worker.limit, SHARED)
    client.delete(worker.limit.in_use, *client.keys("cyme.limit.*.permits"))
    for _ in range(20):
        worker.session.survey(worker.limit, [])
        assert worker.session.running(worker.limit) == 1
    worker.session.release(permit)
    assert worker.session.running(worker.limit) == 0


def test_a_task_that_cyme_0_2_left_in_an_unlisted_line_runs(redis_url, client, stack):
    worker = Worker(redis_url, stack, at_once=1)
    line = Line(worker.limit.name, worker.queue.name, SHARED)
    worker.send("all-1")
    client.rpoplpush(line.queue, line.name)
    assert next_task(worker) == "all-1"


@pytest.mark.parametrize("lost", ["none", sessions.SESSIONS])
def test_a_task_that_a_dead_session_of_cyme_0_2_took_runs(redis_url, client, stack, lost):
    worker = Worker(redis_url, stack, at_once=1)
    line = Line(worker.limit.name, worker.queue.name, SHARED)
    worker.send("all-1")
    worker.session.acquire(worker.limit, SHARED)
    taken = [line.name, sessions.list_of(line.limit), line.entry, client.rpop(line.queue).decode()]
    client.hset(f"{worker.session._name}.taken", "tag", json.dumps(taken))
    client.delete(lost)
    replace_session(worker, client, stack, redis_url)
    assert next_task(worker) == "all-1"


def test_one_call_reaches_a_value_behind_many_blocked_ones(redis_url, stack):
    worker = Worker(redis_url, stack, at_once=1, per="tenant")
    for number in range(redis_lines.LINES_MAX // 2):
        worker.session.acquire(worker.limit, f"v{number}")
        worker.park(f"v{number}-1")
    worker.park("free-1")
    assert worker.call(1)[0] == 1
    assert worker.receive().decode() == "free-1"


def test_an_idle_session_runs_no_script_and_still_notices_its_end(redis_url, client, stack):
    session = Worker(redis_url, stack, at_once=1).session
    session.keep_alive()
    with recorded_commands(redis_url) as commands:
        session.keep_alive()
    assert {each.name for each in commands} <= {"PING"}
    client.client_kill_filter(_type="pubsub")
    with pytest.raises(redis.ConnectionError):
        eventually(session.keep_alive, 1)


@pytest.mark.parametrize("was_returned", [True, False])
def test_a_message_without_a_record_is_parked_unless_its_session_has_returned_it(
    redis_url, client, stack, monkeypatch, was_returned
):
    def store_as_fetched(waiters):
        for each in waiters:
            each.message.delivery_tag = "worker-1:7"
        return store(waiters)

    worker = Worker(redis_url, stack, at_once=1)
    store, channel = worker.session.store, worker.queue.channel
    monkeypatch.setattr(worker.session, "store", store_as_fetched)
    closed = SessionStore(channel, channel.pool).keys_of("worker-1").closed
    if was_returned:
        client.set(closed, "")
        stack.callback(client.delete, closed)
    worker.park("all-1")
    assert sum(worker.session.lines(worker.limit, None).values()) == (not was_returned)
