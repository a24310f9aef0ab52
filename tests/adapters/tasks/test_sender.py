"""A task is published once, to a queue that exists, or its sender learns why not."""

from datetime import UTC, datetime

import gevent
import pytest
from gevent.event import Event
from kombu import Exchange, Queue

from cyme.brokers.tasks.relayed_sender import RelayedSender
from cyme.brokers.tasks.sender import CHECK_AFTER_IDLE_S, DELAYING, TaskSender
from cyme.errors import BrokerRefused, BrokerUnavailable, FailureKind
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.records import Broker
from tests.adapters.client import Client, imitated
from tests.adapters.rabbitmq import QUORUM, REJECTS
from tests.adapters.relay import SQS

T = 60.0
ORDERS = Queue("orders", Exchange("orders"), "orders")


def task(uuid="u1", eta=None):
    return PreparedTask(
        exchange="",
        exchange_type="direct",
        routing_key="orders",
        content_type="application/json",
        content_encoding="utf-8",
        headers={"id": uuid, "eta": eta},
        body=b"[[], {}, {}]",
    )


@pytest.fixture
def sender(any_rabbitmq, clock):
    sender = TaskSender(any_rabbitmq.broker, "test", clock)
    yield sender
    sender.stop()


def test_a_missing_queue_is_declared_also_after_its_deletion(any_rabbitmq, sender):
    for uuid in ("u1", "u2"):
        sender.send(task(uuid), ORDERS, timeout_s=T)
        assert any_rabbitmq.take_ids("orders") == [uuid]
        any_rabbitmq.default_channel.queue_delete("orders")


@pytest.mark.parametrize("own", [ORDERS, Queue("orders", ORDERS.exchange, max_priority=3)])
def test_an_existing_queue_is_not_declared(any_rabbitmq, sender, own):
    any_rabbitmq.declare("orders", {"x-max-priority": 9})
    sender.send(task(), own, timeout_s=T)
    assert any_rabbitmq.take_ids("orders") == ["u1"]
    assert not any_rabbitmq.has_exchange("orders")


def test_a_task_that_reaches_no_queue_is_refused(sender):
    with pytest.raises(BrokerRefused, match="No queue receives messages sent to 'orders'"):
        sender.send(task(), timeout_s=T)


def test_a_task_that_a_full_queue_rejects_is_refused(any_rabbitmq, sender):
    any_rabbitmq.declare("orders", {"x-max-length": 0, **REJECTS})
    with pytest.raises(BrokerRefused, match="the queue is full"):
        sender.send(task(), timeout_s=T)


@imitated
def test_a_new_connection_that_fails_is_not_tried_anew(rabbitmq, sender):
    rabbitmq.refusal = ConnectionRefusedError(111, "Connection refused")
    with pytest.raises(BrokerUnavailable, match="Connection refused"):
        sender.send(task(), ORDERS, timeout_s=T)
    assert rabbitmq.attempts == 2  # as for any single host


def test_a_connection_that_has_died_in_a_pause_is_replaced(way, clock):
    sender = TaskSender(Broker(way.url), "test", clock)
    sender.send(task("u1"), ORDERS, timeout_s=T)
    way.cut()
    gevent.sleep(0.01)  # sockets of gevent are closed in the next turn
    clock.advance(2 * CHECK_AFTER_IDLE_S)
    sender.send(task("u2"), ORDERS, timeout_s=T)
    sender.stop()
    with Client(way.url) as client:
        assert client.take_ids("orders") == ["u1", "u2"]


@imitated
def test_a_task_whose_confirm_is_lost_is_not_sent_again(rabbitmq, sender):
    queue = rabbitmq.queue("orders")
    rabbitmq.on_publish[""] = lambda _message: rabbitmq.cut()
    with pytest.raises(BrokerUnavailable):
        sender.send(task(), ORDERS, timeout_s=T)
    assert queue.ids() == ["u1"]


@imitated
def test_during_an_alarm_only_the_first_task_is_sent(rabbitmq, sender):
    queue = rabbitmq.queue("orders")
    rabbitmq.has_alarm = True
    for uuid, fate in (("u1", "will be delivered"), ("u2", "was not sent")):
        with pytest.raises(BrokerUnavailable, match=fate) as caught:
            sender.send(task(uuid), ORDERS, timeout_s=T)
        assert caught.value.kind is FailureKind.ALARM
    rabbitmq.end_alarm()
    assert queue.ids() == ["u1"]


@imitated
def test_a_task_does_not_pass_an_earlier_one(rabbitmq, sender):
    has_begun = Event()
    rabbitmq.before["basic_publish"] = lambda _: has_begun.set() or Event().wait()
    earlier = gevent.spawn(sender.send, task("u1"), ORDERS, timeout_s=T)
    has_begun.wait()
    try:
        with pytest.raises(BrokerUnavailable, match="earlier tasks are still being sent"):
            sender.send(task("u2"), ORDERS, timeout_s=0.001)
    finally:
        earlier.kill()


@imitated
@pytest.mark.parametrize(
    ("arguments", "kind", "delay_s", "exchange"),
    [
        (QUORUM, "topic", 60, DELAYING),
        (QUORUM, "topic", 0, ""),
        (QUORUM, "direct", 60, ""),
        ({}, "topic", 60, ""),
    ],
)
def test_the_broker_delays_only_later_tasks_for_a_quorum_queue_with_topics(
    rabbitmq, sender, clock, arguments, kind, delay_s, exchange
):
    rabbitmq.exchanges[DELAYING] = "topic"
    rabbitmq.bindings.add((rabbitmq.queue("delays").name, DELAYING, "#"))
    queue = Queue("orders", Exchange("shop", kind), "orders", queue_arguments=arguments)
    eta = datetime.fromtimestamp(clock.wall() + delay_s, UTC).isoformat()
    sender.send(task(eta=eta), queue, timeout_s=T)
    assert [each.exchange for each in rabbitmq.published] == [exchange]


def test_the_refusal_of_a_relayed_broker_is_raised(relay):
    relay.answers["publish"] = ["AccessDenied"]
    with pytest.raises(BrokerRefused, match="refuses a message for 'orders': AccessDenied"):
        RelayedSender(SQS, relay).send(task(), timeout_s=T)
