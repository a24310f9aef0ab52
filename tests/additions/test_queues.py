"""A queue that RabbitMQ refuses costs the worker no other queue."""

import json
from unittest.mock import MagicMock

import pytest
from amqp.exceptions import AccessRefused, PreconditionFailed
from kombu import Queue

from cyme.inside.worker import queues
from cyme.inside.worker.rabbitmq import GlobalQos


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
    worker.app.connection_for_read = connect = MagicMock()
    connect().__enter__().transport.driver_type = "amqp"
    monkeypatch.setattr(Queue, "declare", MagicMock(side_effect=[error, None]))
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
