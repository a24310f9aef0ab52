"""A worker uses few connections to Redis with each pool, and survives the loss of each."""

import threading

import gevent
import pytest
import redis

from cyme.inside.worker.connections import addition as connections
from cyme.inside.worker.connections.addition import TakingTurns
from cyme.worker_protocol.additions import DISABLED_VARIABLE
from tests.inside.test_slots import WAIT_S, started
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis]


def answers(worker):
    return worker.celery.control.ping([worker.node], timeout=1.0)


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["gevent", "eventlet", "prefork", "threads", "solo"])
def test_a_worker_uses_five_connections_or_six_with_threads_or_greenlets(redis_url, tmp_path, pool):
    def count_while_it_runs(batch):
        seen = []

        def has_run():
            seen.append(worker.proxy.open_connections)
            return worker.log.read_text().count(" succeeded in ") >= before + 4 * slots

        before = worker.log.read_text().count(" succeeded in ")
        eventually(lambda: answers(worker), WAIT_S)
        worker.send(batch, 4 * slots)
        eventually(lambda: worker.running(batch), WAIT_S)
        worker.release(batch)  # all running tasks are acknowledged at once
        eventually(has_run, WAIT_S)
        assert answers(worker)
        assert max(seen) <= max(counts) + 1  # the worker renews its mark over a brief connection
        eventually(lambda: worker.proxy.open_connections in counts)

    slots, counts = (2, {5}) if pool in ("prefork", "solo") else (30, {5, 6})
    with started(redis_url, tmp_path, "-P", pool, "-c", str(slots), "-E") as worker:
        count_while_it_runs("a")
        worker.reconnect()
        count_while_it_runs("b")


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["gevent", "eventlet"])
def test_a_pool_of_greenlets_answers_after_its_subscription_was_closed(redis_url, tmp_path, pool):
    with started(redis_url, tmp_path, "-P", pool) as worker, redis.from_url(redis_url) as client:
        eventually(lambda: answers(worker), WAIT_S)
        assert client.client_kill_filter(_type="pubsub")
        eventually(lambda: answers(worker), WAIT_S)
        eventually(lambda: worker.proxy.open_connections in {4, 5, 6})


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_a_message_that_was_taken_and_not_recorded_runs_once(
    redis_url, tmp_path, pool, monkeypatch
):
    monkeypatch.setenv(DISABLED_VARIABLE, "reliable-fetch")  # which has no such moment
    options = ("-P", pool, "-c", "2", "--without-heartbeat")
    with started(redis_url, tmp_path, *options) as worker, redis.from_url(redis_url) as client:
        worker.release("a")
        eventually(lambda: answers(worker), WAIT_S)
        worker.proxy.cut_at(b"ZADD")
        worker.send("a", 1)
        eventually(lambda: " succeeded in " in worker.log.read_text(), WAIT_S)
        eventually(lambda: worker.queue.name not in str(client.hvals("unacked")))
        assert not client.exists(worker.queue.name)
        log = worker.log.read_text()
        assert (log.count("broker lost"), log.count("] received")) == (1, 1)


def test_callers_take_turns_however_long_the_line_is(redis_url, monkeypatch):
    monkeypatch.setattr(connections, "SHARED_CONNECTION_WAIT_S", 0.5)
    pool = redis.ConnectionPool.from_url(redis_url, max_connections=1)
    client = redis.Redis(connection_pool=TakingTurns(pool))
    callers = [gevent.spawn(client.blpop, "empty", 0.01) for _ in range(12)]
    gevent.joinall(callers, raise_error=True)
    pool.disconnect()


def test_a_hanging_command_and_a_transaction_block_no_other_command(redis_url, monkeypatch):
    monkeypatch.setattr(connections, "SHARED_CONNECTION_WAIT_S", 0.1)
    pool = redis.ConnectionPool.from_url(redis_url)
    client = redis.Redis(connection_pool=TakingTurns(pool))
    assert client.transaction(lambda _: client.ping(), "key", value_from_callable=True)
    hanging = gevent.spawn(client.blpop, "list")
    gevent.sleep(0)
    client.lpush("list", "item")
    assert hanging.get(timeout=WAIT_S) == (b"list", b"item")
    pool.disconnect()


def test_the_consumer_waits_for_no_turn(redis_url, monkeypatch):
    monkeypatch.setattr(connections, "SHARED_CONNECTION_WAIT_S", 10 * WAIT_S)
    pool = redis.ConnectionPool.from_url(redis_url)
    client = redis.Redis(connection_pool=TakingTurns(pool, threading.get_ident()))
    waiting = gevent.spawn(client.blpop, "list", 5)
    gevent.sleep(0)
    client.lpush("list", "item")
    assert waiting.get() == (b"list", b"item")
    pool.disconnect()
