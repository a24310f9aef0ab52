"""What Cyme reads from the refusals of RabbitMQ, and the documents of rules there."""

from types import SimpleNamespace

import pytest
from amqp import Message
from amqp.exceptions import NotFound, PreconditionFailed

from cyme.worker_protocol import rabbitmq
from cyme.worker_protocol.stored_rules.store import NOTIFICATIONS, store_on
from tests.doubles import stub
from tests.worker_protocol.rabbit import Channel, Connection

LENGTH = "inequivalent arg 'x-max-length' but current is the value '5' of type 'long'"
TEXT = "inequivalent arg 'x-dead-letter-exchange' but current is the value '5' of type 'longstr'"
QUORUM = "inequivalent arg 'x-queue-type' but current is the value 'quorum' of type 'longstr'"


def refusing(rabbit, *texts):
    """Return a connection that refuses its next declarations."""
    connection = Connection(rabbit)
    channel = connection.channel()
    stub(channel, "queue_declare", side_effect=[*map(PreconditionFailed, texts), None])
    stub(connection, "channel", return_value=channel)
    return connection


@pytest.mark.parametrize(("product", "version"), [("RabbitMQ", (4, 2)), ("LavinMQ", ())])
def test_only_rabbitmq_has_a_version(product, version):
    properties = {"product": product, "version": "4.2.1"}
    assert rabbitmq.version_of(SimpleNamespace(server_properties=properties)) == version


@pytest.mark.parametrize(
    ("texts", "found"),
    [
        ([LENGTH], [("x-max-length", 5), ("x-queue-type", "classic")]),
        ([TEXT, "something else"], [("x-dead-letter-exchange", "5")]),
        ([LENGTH] * 5, [("x-max-length", 5)] * 2),
    ],
)
def test_refusals_are_read_until_one_teaches_nothing(rabbit, texts, found):
    assert list(rabbitmq.differences(refusing(rabbit, *texts), "mail")) == found


def test_a_quorum_queue_is_recognised_behind_other_differences(rabbit):
    assert rabbitmq.is_quorum(refusing(rabbit, LENGTH, QUORUM), "mail")


@pytest.fixture
def store(rabbit):
    return store_on(Connection(rabbit))


def test_a_snapshot_is_stored_and_announced(store, rabbit):
    rabbit.bindings[NOTIFICATIONS] = "mail"
    assert not store.exists("rules")
    store.replace("rules", [], b"snapshot")
    assert list(store.read("rules").values()) == [b"snapshot"]
    assert len(rabbit.queues["mail"]) == 1


def test_a_document_on_a_node_that_is_down_is_not_taken_for_missing(store, monkeypatch):
    def declare(*_, **__):
        raise NotFound("home node of queue 'rules' is down or inaccessible")

    monkeypatch.setattr(Channel, "queue_declare", declare)
    with pytest.raises(NotFound):
        store.exists("rules")


def test_a_read_that_meets_another_reader_is_repeated(store, rabbit, monkeypatch):
    def consume(channel, name, real=Channel.basic_consume, **options):
        if not rivals:
            rivals.append(Connection(rabbit).channel())
            real(rivals[0], name, callback=lambda _: None)
            stub(channel, "close", side_effect=lambda: [*map(Channel.close, (channel, *rivals))])
        return real(channel, name, **options)

    rivals = []
    rabbit.queues["rules"] = []
    rabbit.add("", "rules", Message(b"snapshot", message_id="s1"))
    monkeypatch.setattr(Channel, "basic_consume", consume)
    assert store.read("rules") == {"s1": b"snapshot"}


def test_a_waiting_subscriber_keeps_its_connection_alive(rabbit):
    connection = Connection(rabbit)
    store_on(connection).wait(60, iter([False, True]).__next__)
    assert connection.heartbeats == 1
