"""A queue that RabbitMQ refuses costs the worker no other queue."""

import json
from unittest.mock import create_autospec

import pytest
from amqp.exceptions import AccessRefused, PreconditionFailed
from kombu import Queue
from kombu.common import Broadcast
from kombu.transport import redis as kombu_redis

from cyme.inside.worker import queues
from cyme.inside.worker.aliases import AliasedQueues
from cyme.inside.worker.rabbitmq import GlobalQos
from tests.doubles import double


@pytest.mark.parametrize(
    ("error", "is_declared"),
    [
        (None, {"odd": True, "orders": True}),
        (OSError, {"odd": True, "orders": True}),
        (PreconditionFailed, {"odd": False, "orders": True}),
        (AccessRefused, {"orders": True}),
    ],
)
def test_each_queue_is_tried_first(worker, monkeypatch, error, is_declared):
    worker.pretend_transport("amqp")
    monkeypatch.setattr(Queue, "declare", create_autospec(Queue.declare, side_effect=[error, None]))
    monkeypatch.setattr(GlobalQos, "is_refused", False)
    monkeypatch.setattr(queues, "choose_qos", lambda _: True)
    monkeypatch.setattr(queues, "is_quorum", lambda _, name, __: name == "odd")
    orders = {"name": "orders", "routing_key": "new", "options": {"max_priority": 4}}
    monkeypatch.setenv(
        queues.QUEUES_VARIABLE, json.dumps([orders, {}, {"name": "odd", "position": 0}])
    )
    worker.install(queues.install)
    consumed = worker.app.amqp.queues.consume_from
    assert [(name, not it.no_declare) for name, it in consumed.items()] == [*is_declared.items()]
    assert GlobalQos.is_refused is (error in {None, PreconditionFailed})
    found = consumed["orders"]
    assert (found.exchange.name, found.routing_key, found.max_priority) == ("orders", "new", 4)


@pytest.mark.parametrize("name", ["all", "mail", "new"])
def test_a_queue_is_added_and_cancelled_by_its_alias_as_by_its_name(worker, name):
    broadcast = Broadcast("all")
    worker.app.conf.task_queues = [Queue("celery"), Queue("mail"), broadcast]
    worker.app.amqp.queues.select(["celery"])
    worker.start(queues.install)
    worker.channel._in_listen = True  # as on Redis
    worker.channel._subscribe = subscribe = double(kombu_redis.Channel)._subscribe
    tasks = worker.consumer.task_consumer
    worker.consumer.add_task_queue(name)
    assert [it.name for it in tasks.queues] == ["celery", broadcast.name if name == "all" else name]
    subscribe.assert_called_once()
    worker.consumer.cancel_task_queue(name)
    assert (
        [it.name for it in tasks.queues] == list(worker.app.amqp.queues.consume_from) == ["celery"]
    )


@pytest.mark.parametrize(("name", "passed"), [("all", "bcast.1"), ("unknown", "unknown")])
def test_an_older_celery_gets_the_name_of_a_queue_to_cancel(worker, name, passed):
    cancelled = []

    class Consumer:
        app = worker.app
        cancel_task_queue = cancelled.append

    worker.app.conf.task_queues = [Queue("bcast.1", alias="all")]
    type("Extended", (AliasedQueues, Consumer), {})().cancel_task_queue(name)
    assert cancelled == [passed]
