"""The polls of a branch reach its own workers alone."""

import os
from contextlib import closing, contextmanager, suppress

import kombu
import pytest
import redis

from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.inspection import CeleryInspections
from cyme.hosting.supervisor.celery_multi.workers import CeleryMulti
from cyme.interpreter.programs import Interpreter
from cyme.models.records import Broker
from tests.launches import launch, unique
from tests.own_servers import answers, free_port, redis_server
from tests.waiting import eventually


@pytest.fixture
def own_redis(tmp_path):
    port = free_port()
    with redis_server(tmp_path, port=port), redis.Redis("127.0.0.1", port) as client:
        eventually(lambda: answers(client))
        yield f"redis://127.0.0.1:{port}/0"


@contextmanager
def polled(url, directory, pools):
    """Start workers, and yield their names and a poll that returns whether all have answered."""
    multi = CeleryMulti(directory, Interpreter(directory, os.environ))
    launches = [launch(url, pool=pool, options=[("--include", "cyme.tasks")]) for pool in pools]
    nodes, started = sorted(each.node for each in launches), list(map(multi.start, launches))
    try:
        with closing(CeleryControl(Broker(url), "test")) as control:

            def poll(timeout_s=20.0):
                reports = control.poll(nodes, with_limits=True, timeout_s=timeout_s)
                return sorted(node for node, each in reports.items() if each.slots) == nodes

            eventually(lambda: poll(2.0), 90)
            yield nodes, poll
    finally:
        for each, process in zip(launches, started, strict=True):
            multi.signal(each.instance, process, "KILL")


def test_a_known_worker_gets_all_questions_in_one_message(url, tmp_path):
    inspections = CeleryInspections("test")
    with polled(url, tmp_path, ["threads"]) as (nodes, _):
        first = inspections.inspect(Broker(url), nodes, timeout_s=20.0).workers[nodes[0]]
        with broadcasts(url) as read:
            second = inspections.inspect(Broker(url), nodes, timeout_s=20.0).workers[nodes[0]]
    assert len(read) == 1
    assert (second.queues, second.registered) == (first.queues, first.registered)


@contextmanager
def broadcasts(url):
    """Yield a list that has, after the block, the destinations that any other worker has read."""
    exchange, read = kombu.Exchange("celery.pidbox", "fanout", durable=False), []
    queue = kombu.Queue(unique("other"), exchange, durable=False, exclusive=True, auto_delete=True)
    with kombu.Connection(url) as connection:

        def drain():
            with suppress(TimeoutError):
                for _ in range(100):
                    connection.drain_events(timeout=0.5)

        callbacks = [lambda body, _: read.append(body["destination"])]
        with connection.Consumer([queue], no_ack=True, callbacks=callbacks):
            drain()
            yield read
            drain()


@pytest.mark.slow
@pytest.mark.long
def test_other_workers_do_not_read_the_polls(url, tmp_path):
    with polled(url, tmp_path, ("prefork", "gevent")) as (nodes, poll):
        with broadcasts(url) as read:
            assert [poll(), poll()] == [True, True]
        assert nodes not in read


@pytest.mark.slow
@pytest.mark.redis
@pytest.mark.long
def test_workers_subscribe_again_after_a_lost_connection(own_redis, tmp_path):
    url = own_redis
    with polled(url, tmp_path, ("prefork", "gevent")) as (nodes, poll):
        with redis.Redis.from_url(url) as client:
            assert client.client_kill_filter(_type="pubsub") >= 2
        eventually(lambda: poll(2.0), 60)
        with broadcasts(url) as read:
            assert [poll(), poll()] == [True, True]
        assert nodes not in read


@pytest.mark.slow
@pytest.mark.redis
def test_polls_stay_broadcasts_if_redis_allows_only_the_topics_of_celery(own_redis, tmp_path):
    url, topics = own_redis, ("celery.pidbox", "celeryev/*", "celeryev/worker.*")
    with redis.Redis.from_url(url) as client:
        allowed = [f"&/0.{each}" for each in topics]
        client.execute_command("ACL", "SETUSER", "default", "resetchannels", *allowed)
    with polled(url, tmp_path, ("prefork", "gevent")) as (nodes, poll):
        eventually(lambda: poll(2.0))
        with broadcasts(url) as read:
            assert [poll(), poll()] == [True, True]
        assert read.count(nodes) == 4
