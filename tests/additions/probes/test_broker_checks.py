"""A check finds waiting tasks, and writes only where a full broker could explain the worker."""

from unittest.mock import Mock, call

import pytest
from kombu import Queue

from cyme.inside.worker.probes.broker_checks import has_waiting, shared_queues

CASES = pytest.mark.parametrize(
    ("queues", "waits", "writes"),
    [(["empty", "full"], True, True), (["empty"], False, False), ([], False, True)],
)


def test_a_queue_that_serves_only_one_consumer_proves_nothing():
    queues = [
        Queue("plain"),
        Queue("own", exclusive=True),
        Queue("single", queue_arguments={"x-single-active-consumer": True}),
    ]
    assert shared_queues(queues) == ["plain"]


@CASES
def test_rabbitmq_is_asked_without_declaring_a_queue(worker, queues, waits, writes):
    client = worker.pretend_transport("amqp").connect()
    channel = client.channel()
    channel.queue_declare.side_effect = lambda name, **_: Mock(message_count=int(name == "full"))
    assert has_waiting(worker.app, queues) is waits
    assert channel.queue_declare.mock_calls == [call(each, passive=True) for each in queues]
    assert (channel.basic_publish_confirm.called, client.collect.called) == (writes, True)


@CASES
def test_redis_is_asked_for_each_priority_under_the_prefix(
    worker, monkeypatch, queues, waits, writes
):
    worker.pretend_transport("redis").default_channel = Mock(
        global_keyprefix="shop:", priority_steps=[0, 3], _q_for_pri="{}/{}".format
    )
    client = Mock(exists=lambda key, *more: "shop:full/3" in {key, *more})
    monkeypatch.setattr("redis.Redis", lambda **_: client)
    assert has_waiting(worker.app, queues) is waits
    assert client.delete.mock_calls == [call("shop:cyme.probe")] * writes


def test_another_broker_is_not_checked(worker):
    assert has_waiting(worker.app, ["celery"]) is None
