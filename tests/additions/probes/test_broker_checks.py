"""A check finds waiting tasks, and writes only where a full broker could explain the worker."""

from unittest.mock import call

import pytest
from amqp.exceptions import AccessRefused, NotFound
from amqp.protocol import queue_declare_ok_t
from kombu import Queue
from kombu.transport import redis as kombu_redis
from redis import Redis
from redis.exceptions import NoPermissionError, ReadOnlyError

from cyme.inside.worker.probes.broker_checks import has_waiting
from tests.doubles import double

CASES = pytest.mark.parametrize(
    ("queues", "waits", "writes"),
    [(["empty", "full"], True, True), (["empty"], False, False), ([], False, True)],
)


SINGLE = {"x-single-active-consumer": True}


@pytest.mark.parametrize(
    ("queue", "consumers", "waits"),
    [
        (Queue("own", exclusive=True), 0, False),
        (Queue("stream", queue_arguments={"x-queue-type": "stream"}), 0, False),
        (Queue("single", queue_arguments=SINGLE), 1, False),
        (Queue("single", queue_arguments=SINGLE), 0, True),
        (Queue("plain"), 1, True),
    ],
)
def test_messages_count_only_if_an_idle_consumer_would_get_them(worker, queue, consumers, waits):
    channel = worker.pretend_transport("amqp").connect().channel()
    channel.queue_declare.return_value = queue_declare_ok_t(queue.name, 3, consumers)
    assert has_waiting(worker.app, [queue]) is waits


def test_a_missing_queue_and_a_forbidden_write_do_not_hide_waiting_tasks(worker):
    channel = worker.pretend_transport("amqp").connect().channel()
    channel.queue_declare.side_effect = [NotFound(), queue_declare_ok_t("full", 3, 0)]
    channel.basic_publish_confirm.side_effect = AccessRefused
    assert has_waiting(worker.app, [Queue("gone"), Queue("full")])
    channel.basic_publish_confirm.side_effect = TimeoutError  # as during an alarm
    with pytest.raises(TimeoutError):
        has_waiting(worker.app, [])


def redis_channel(**attributes):
    return double(kombu_redis.Channel, client=double(Redis), **attributes)


def test_a_forbidden_write_is_an_answer_of_redis_and_a_failed_one_is_not(worker, monkeypatch):
    worker.pretend_transport("redis").default_channel = redis_channel(global_keyprefix="")
    client = double(Redis)
    client.delete.side_effect = [NoPermissionError, ReadOnlyError]
    monkeypatch.setattr("redis.Redis", lambda **_: client)
    assert has_waiting(worker.app, []) is False
    with pytest.raises(ReadOnlyError):
        has_waiting(worker.app, [])


@CASES
def test_rabbitmq_is_asked_without_declaring_a_queue(worker, queues, waits, writes):
    client = worker.pretend_transport("amqp").connect()
    channel = client.channel()
    channel.queue_declare.side_effect = lambda name, **_: queue_declare_ok_t(
        name, int(name == "full"), 0
    )
    assert has_waiting(worker.app, list(map(Queue, queues))) is waits
    assert channel.queue_declare.mock_calls == [call(each, passive=True) for each in queues]
    assert (channel.basic_publish_confirm.called, client.collect.called) == (writes, True)


@CASES
def test_redis_is_asked_for_each_priority_under_the_prefix(
    worker, monkeypatch, queues, waits, writes
):
    worker.pretend_transport("redis").default_channel = redis_channel(
        global_keyprefix="shop:", priority_steps=[0, 3], _q_for_pri="{}/{}".format
    )
    client = double(Redis, exists=lambda key, *more: "shop:full/3" in {key, *more})
    monkeypatch.setattr("redis.Redis", lambda **_: client)
    assert has_waiting(worker.app, list(map(Queue, queues))) is waits
    assert client.delete.mock_calls == [call("shop:cyme.probe")] * writes


def test_another_broker_is_not_checked(worker):
    assert has_waiting(worker.app, [Queue("celery")]) is None
