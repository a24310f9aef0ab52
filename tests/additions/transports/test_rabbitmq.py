"""A worker adapts to RabbitMQ's queues and versions, and reads its frames in bulk."""

import json
import socket
from types import SimpleNamespace
from unittest.mock import call

import amqp
import pytest
from amqp.exceptions import (
    AccessRefused,
    AMQPNotImplementedError,
    NotFound,
    PreconditionFailed,
    RecoverableConnectionError,
    ResourceLocked,
)
from amqp.protocol import queue_declare_ok_t
from kombu import Consumer as TaskConsumer
from kombu import Message, Queue
from kombu.common import QoS
from kombu.exceptions import OperationalError

from cyme.inside.worker import control, queues, rabbitmq, read_ahead
from cyme.inside.worker.rabbitmq import GlobalQos
from tests.doubles import double, recorder

NO_PAUSE = call(max_retries=1, interval_start=0, interval_step=0)


class Consumer:
    """Celery's consumer."""

    restart_count = 0

    def __init__(self, app):
        self.app = app
        self.added = []
        self.qos = double(QoS, value=8)
        self.task_consumer = double(
            TaskConsumer, queues=[], channel=None, consuming_from=self.added.__contains__
        )

    def connect(self):
        return self.app.connection_for_read()

    def on_connection_error_after_connected(self, error):
        """Celery logs the error."""

    def add_task_queue(self, queue):
        self.added.append(queue)


@pytest.fixture
def broker(worker, monkeypatch):
    """A connection to RabbitMQ 4.2, which has the quorum queue ``safe``."""
    connection = worker.pretend_transport("amqp")
    connection.connection.server_properties = {"product": "RabbitMQ", "version": "4.2.1"}
    connection.transport.qos_semantics_matches_spec = lambda _: False
    type(connection).qos_semantics_matches_spec = property(
        lambda _: connection.transport.qos_semantics_matches_spec(None)
    )
    queue = double(Queue)
    for name in ("declare", "queue_declare", "queue_bind"):
        monkeypatch.setattr(Queue, name, getattr(queue, name))
    monkeypatch.setattr(GlobalQos, "is_refused", False)
    monkeypatch.setattr(queues, "is_quorum", lambda _, name, __: name == "safe")
    return connection


def connected(worker, *declared, addition=queues):
    worker.app.conf.task_queues = declared
    worker.consumer_cls = Consumer
    worker.install(addition.install)
    consumer = worker.consumer_cls(worker.app)
    consumer.connect()
    return consumer


@pytest.mark.parametrize(
    ("version", "is_global"), [("4.2.9", True), ("4.3.0", False), ("5.0", False)]
)
def test_global_qos_is_used_while_rabbitmq_has_it(worker, broker, version, is_global):
    broker.connection.server_properties["version"] = version
    assert connected(worker).qos_global is is_global


@pytest.mark.parametrize(
    ("options", "is_global"),
    [
        ({}, False),
        ({"durable": False}, True),
        ({"auto_delete": True}, True),
        ({"no_declare": True}, True),
        ({"queue_arguments": {"x-queue-type": "classic"}}, True),
    ],
)
def test_only_a_lasting_queue_without_a_type_may_turn_out_as_quorum(
    worker, broker, options, is_global
):
    assert connected(worker, Queue("safe", **options), Queue("plain")).qos_global is is_global


@pytest.mark.parametrize(
    ("error", "is_global"),
    [
        (AMQPNotImplementedError("queue 'a' does not support global qos"), False),
        (AMQPNotImplementedError("immediate=true"), True),
    ],
)
@pytest.mark.parametrize("addition", [queues, rabbitmq], ids=["supervised", "attached"])
def test_a_worker_learns_from_a_refused_consumer(worker, broker, error, is_global, addition):
    consumer = connected(worker, addition=addition)
    consumer.on_connection_error_after_connected(error)
    consumer.connect()
    assert consumer.qos_global is is_global


def test_the_queues_are_tried_once_at_the_start_and_again_at_each_reconnect(worker, broker):
    consumer = connected(worker)
    assert Queue.declare.call_count == 1
    consumer.restart_count = 1
    consumer.connect()
    assert broker.ensure_connection.mock_calls == [NO_PAUSE] * 2


@pytest.mark.parametrize("error", [OperationalError, OSError, RecoverableConnectionError])
def test_a_broker_that_was_away_at_the_start_is_asked_at_the_first_connect(worker, broker, error):
    broker.ensure_connection.side_effect = [error, None]
    connected(worker)
    Queue.declare.assert_called_once()


def test_a_new_queue_is_bound_to_an_exchange_of_another_type(worker, broker):
    Queue.declare.side_effect = PreconditionFailed
    broker.channel().queue_declare.side_effect = NotFound
    connected(worker, Queue("safe", queue_arguments={"x-max-length": 9}))
    broker.channel().queue_declare.assert_called_once_with("safe", passive=True)
    assert (Queue.queue_declare.call_count, Queue.queue_bind.call_count) == (1, 1)
    arguments = worker.app.amqp.queues["safe"].queue_arguments
    assert arguments == {"x-max-length": 9, "x-queue-type": "quorum"}


def test_a_running_worker_adds_no_queue_that_the_broker_refuses(worker, broker):
    consumer = connected(worker, Queue("refused"), Queue("mail"))
    Queue.declare.side_effect = [AccessRefused, None]
    for name in ("refused", "mail", "mail", "undeclared"):
        consumer.add_task_queue(name)
    assert (consumer.added, consumer.qos_global) == (["mail", "mail", "undeclared"], True)


def test_a_running_worker_leaves_global_qos_for_a_quorum_queue(worker, broker):
    consumer, orders = connected(worker), Queue("orders")
    consumer.task_consumer.queues = [orders, Queue("broadcasts", auto_delete=True)]
    worker.app.amqp.queues.add("safe")
    consumer.add_task_queue("safe")
    assert consumer.task_consumer.method_calls == [
        call.cancel_by_queue("orders"),
        call.add_queue(orders),
        call.qos(prefetch_count=0, apply_global=True),
        call.qos(prefetch_count=8),
        call.consume(),
    ]
    assert (consumer.added, consumer.qos_global) == (["safe"], False)


@pytest.mark.parametrize(
    ("variable", "names"),
    [("", "a"), ("no JSON", "a"), (json.dumps([{"name": "b"}, {"name": "c"}]), "abc")],
)
def test_other_brokers_get_the_declared_queues_untried(
    worker, broker, monkeypatch, variable, names
):
    broker.transport.driver_type = "redis"
    monkeypatch.setenv(queues.QUEUES_VARIABLE, variable)
    worker.app.amqp.queues.select(["a"])
    assert (connected(worker).qos_global, Queue.declare.called) == (None, False)
    assert list(worker.app.amqp.queues.consume_from) == list(names)


def test_a_declaration_keeps_the_type_of_its_exchange():
    queue = queues.declared_queue({"name": "a", "exchange": "shop", "exchange_type": "topic"})
    assert (queue.exchange.name, queue.exchange.type, queue.routing_key) == ("shop", "topic", "a")


def test_worn_messages_go_back_as_they_are_if_no_second_connection_opens(worker, broker, caplog):
    broker.ensure_connection.side_effect = OperationalError
    channel = double(amqp.Channel, connection=broker.connection)
    worn = double(Message, channel=channel, headers={"x-delivery-count": 1})
    cut_off = double(Message, channel=double(amqp.Channel, connection=None))
    rabbitmq.give_back(worker.app, [(worn, "orders"), (cut_off, "orders")])
    assert (channel.send_method.call_count, cut_off.requeue.call_count) == (1, 1)
    assert broker.ensure_connection.mock_calls == [NO_PAUSE]
    assert "OperationalError" in caplog.text


@pytest.mark.parametrize(
    ("found", "is_spare"),
    [
        (queue_declare_ok_t("pidbox", 0, consumer_count=0), False),
        (queue_declare_ok_t("pidbox", 0, consumer_count=1), True),
        (ResourceLocked, True),
    ],
)
def test_commands_come_by_a_spare_queue_while_another_connection_has_the_usual_one(
    worker, broker, found, is_spare
):
    Queue.queue_declare.side_effect = [found]
    worker.install(control.install)
    node = worker.app.control.mailbox.Node("w1@box")
    (queue,) = node.Consumer(double(amqp.Channel)).queues
    assert (queue.name != "w1@box.celery.pidbox", node.hostname) == (is_spare, "w1@box")


# --- reading ahead -------------------------------------------------------------------------------

FRAME = b"\3\0\2\0\0\0\4body\xce"


class Socket:
    def __init__(self):
        self.recv = double(socket.socket).recv
        self.recv.return_value = FRAME * 2 + FRAME[:3]
        self.gettimeout = lambda: None


@pytest.fixture
def reading(worker, monkeypatch):
    """The consumer's connection, on which two frames and a part of the third have arrived."""
    monkeypatch.setattr(read_ahead, "socket", SimpleNamespace(**vars(socket) | {"socket": Socket}))
    monkeypatch.setattr(amqp.Connection, "drain_events", lambda *_: "py-amqp reads")
    connection = double(amqp.Connection, on_inbound_frame=recorder(lambda _frame: None))
    worker.consumer = Consumer(worker.app)
    worker.consumer.task_consumer.channel = double(amqp.Channel, connection=connection)
    connection.transport = SimpleNamespace(sock=Socket(), _read_buffer=b"")
    worker.install(read_ahead.install)
    return connection


def test_one_read_handles_all_whole_frames(reading):
    with pytest.raises(TimeoutError):
        amqp.Connection.drain_events(reading, timeout=0)
    assert reading.on_inbound_frame.mock_calls == [call((3, 2, b"body"))] * 2
    assert reading.transport._read_buffer == FRAME[:3]


@pytest.mark.parametrize(
    "case", ["waits", "tls", "timeout", "other connection", "no consumer", "closed", "failed"]
)
def test_an_unusual_read_is_left_to_py_amqp(worker, reading, case):
    sock = reading.transport.sock
    if case == "tls":
        sock.__class__ = type("TlsSocket", (Socket,), {})
    elif case == "timeout":
        sock.gettimeout = lambda: 5
    elif case in {"other connection", "no consumer"}:
        other = double(TaskConsumer, channel=double(amqp.Channel))
        worker.consumer.task_consumer = None if case == "no consumer" else other
    elif case in {"closed", "failed"}:
        sock.recv.side_effect = [b"" if case == "closed" else OSError]
    assert amqp.Connection.drain_events(reading, int(case == "waits")) == "py-amqp reads"
