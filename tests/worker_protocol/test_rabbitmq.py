"""What Cyme reads from the refusals of RabbitMQ, and the documents of rules there."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from amqp import Channel
from amqp.exceptions import NotFound, PreconditionFailed
from kombu import Exchange

from cyme.worker_protocol.rabbitmq import differences, is_quorum, version_of
from cyme.worker_protocol.stored_rules.opening import store_on
from cyme.worker_protocol.stored_rules.store import NOTIFICATIONS
from tests.adapters.client import imitated
from tests.adapters.rabbitmq import QUORUM
from tests.doubles import double

LENGTH = "inequivalent arg 'x-max-length' but current is the value '5' of type 'long'"
TEXT = "inequivalent arg 'x-dead-letter-exchange' but current is the value '5' of type 'longstr'"


def refusing(*texts):
    """Return a connection that refuses its next declarations."""
    channel = double(Channel)
    channel.queue_declare.side_effect = [*map(PreconditionFailed, texts), None]
    return SimpleNamespace(channel=lambda: nullcontext(channel))


@pytest.mark.parametrize(("product", "version"), [("RabbitMQ", (4, 2)), ("LavinMQ", ())])
def test_only_rabbitmq_has_a_version(product, version):
    properties = {"product": product, "version": "4.2.1"}
    assert version_of(SimpleNamespace(server_properties=properties)) == version


@pytest.mark.parametrize(
    ("texts", "found"),
    [
        ([LENGTH], [("x-max-length", 5), ("x-queue-type", "classic")]),
        ([TEXT, "something else"], [("x-dead-letter-exchange", "5")]),
        ([LENGTH] * 5, [("x-max-length", 5)] * 2),
    ],
)
def test_refusals_are_read_until_one_teaches_nothing(texts, found):
    assert list(differences(refusing(*texts), "mail")) == found


def test_a_quorum_queue_is_recognised_behind_other_differences(rabbit):
    rabbit.declare("short", {"x-max-length": 5, **QUORUM})
    assert (is_quorum(rabbit, "short"), is_quorum(rabbit, "mail")) == (True, False)


@pytest.fixture
def store(connect):
    return store_on(connect())


def test_a_snapshot_is_stored_and_announced(store, rabbit):
    rabbit.declare("mail", exchange=Exchange(NOTIFICATIONS, "fanout"))
    assert not store.exists("rules")
    store.replace("rules", [], b"snapshot")
    assert list(store.read("rules").values()) == [b"snapshot"]
    assert rabbit.length("mail") == 1


@imitated
def test_a_document_on_a_node_that_is_down_is_not_taken_for_missing(store, rabbitmq):
    rabbitmq.queue("rules", is_down=True)
    with pytest.raises(NotFound):
        store.exists("rules")


@imitated
def test_a_read_that_meets_another_reader_is_repeated(store, rabbit, rabbitmq):
    def let_rival_read_first(name):
        del rabbitmq.before["basic_consume"]
        rival.basic_consume(name, callback=lambda _: None)
        rabbitmq.before["channel_close"] = let_rival_end

    def let_rival_end(_reason):
        del rabbitmq.before["channel_close"]
        rival.close()

    rival = rabbit.channel()
    store.replace("rules", [], b"snapshot")
    rabbitmq.before["basic_consume"] = let_rival_read_first
    assert list(store.read("rules").values()) == [b"snapshot"]
    assert rabbitmq.names_in("basic_consume") == ["rules"] * 3


@imitated
def test_a_waiting_subscriber_can_be_interrupted_and_checks_the_heartbeats(store, rabbitmq):
    rabbitmq.has_heartbeats = False
    store.wait(60, lambda: True)
    with pytest.raises(ConnectionError, match="heartbeats"):
        store.wait(60, lambda: False)
