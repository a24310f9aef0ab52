"""A declaration is compared with the broker's queue, and a refusal says what to do."""

import pytest
from amqp.exceptions import ResourceError
from kombu import Exchange, Queue

from cyme.brokers.connection.declarations import compare, declare
from cyme.errors import BrokerRefused, Conflict
from cyme.models.records import Broker
from tests.adapters.rabbitmq import QUORUM, RABBITMQ, Refusal

ORDERS = Queue("orders", Exchange("orders"), "orders")


def test_a_broker_that_compares_no_declarations_is_not_asked(connected):
    connection = connected(Broker("memory://"))
    compare(ORDERS, connection)
    assert "orders" not in connection.transport.state.exchanges


def test_only_a_declaration_without_arguments_fits_a_quorum_queue(any_rabbitmq):
    any_rabbitmq.declare("orders", QUORUM)
    compare(ORDERS, any_rabbitmq)
    with pytest.raises(BrokerRefused, match="inequivalent arg 'x-max-length'"):
        compare(Queue("orders", queue_arguments={"x-max-length": 5}), any_rabbitmq)


def test_a_queue_whose_node_is_down_is_not_refused_for_good(rabbitmq, connected):
    rabbitmq.queue("orders", is_down=True)
    with pytest.raises(Conflict, match="Start the RabbitMQ node"):
        compare(ORDERS, connected(RABBITMQ))
    with pytest.raises(Conflict, match="Start the RabbitMQ node"):
        declare(ORDERS, connected(RABBITMQ).default_channel)


def test_a_broker_without_resources_does_not_refuse_the_declaration(rabbitmq, connected):
    def lack_resources(_queue):
        raise Refusal(506, "RESOURCE_ERROR")

    rabbitmq.before["queue_declare"] = lack_resources
    with pytest.raises(ResourceError):
        declare(ORDERS, connected(RABBITMQ).default_channel)
