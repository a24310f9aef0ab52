"""Keeps commands at RabbitMQ that reach the workers without a publish, as dead letters.

During an alarm, RabbitMQ stops reading each connection that publishes, and a dead watch publishes
nothing at all. RabbitMQ still routes dead letters then. So a command takes this way::

    the watch's own queue ──▶ the queue of all watches ──▶ the workers' control exchange

A connection that never publishes consumes both queues, and acknowledges nothing. A message that a
consumer holds does not expire. It moves on when the consumer rejects it or ends. So another watch
inherits the commands of one that has ended, and the workers get them only if there is no other.

All names begin with ``celeryev``, so the permissions for events cover them.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple
from uuid import uuid4

from amqp.exceptions import NotFound
from kombu import Producer

from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    connection_to,
    leave,
    open_channel,
    take_in,
)
from cyme.brokers.connection.serializers import Serialized
from cyme.brokers.control.mailbox import control_exchange
from cyme.models.records import Broker

#: RabbitMQ gives up on a watch whose machine is lost after two or three times so many seconds.
HEARTBEAT_S: Final = 10

#: Without a consumer, a command stays in the first and in the second queue for so many seconds.
#: The second wait lets a watch reconnect. The two are part of the queues' declarations.
OWN_WAIT_S: Final = 0.5
HANDOVER_S: Final = 2.0
QUEUE_EXPIRES_S: Final = 60.0

#: A wait for one connection looks at the other this often, in seconds.
WAIT_STEP_S: Final = 0.05

#: Cyme cannot read each serializer, so this header repeats the destination of a command.
_NODES: Final = "cyme_nodes"
_ECHO: Final = Serialized(b"", "application/x-cyme-echo", "binary")


class HeldCommand(NamedTuple):
    message: Serialized
    nodes: Sequence[str]


class HeldCommands:
    """Two connections to RabbitMQ. Any method may raise any exception, and wait without a limit.

    Attributes:
        is_blocked: Whether RabbitMQ has reported an alarm that has not ended.
        reply_queue: Where workers are to answer a broadcast.
    """

    def __init__(self, broker: Broker, name: str) -> None:
        self.broker = broker
        self.is_blocked = False
        self._exchange = control_exchange(broker)
        self._own_queue = f"celeryev.{name}.{uuid4().hex[:8]}"
        self._shared_queue = f"celeryev.cyme-switch.{broker.options.control_exchange}"
        self.reply_queue = f"{self._own_queue}.replies"
        self._holder = connection_to(broker, name, heartbeat_s=HEARTBEAT_S)
        self._publisher = connection_to(broker, name, heartbeat_s=HEARTBEAT_S)
        self._held: list[Any] = []
        self._arrivals = 0  # in the own queue
        self._inherited: list[str] = []
        self._replies: list[Serialized] = []
        self._has_echo = False

    def open(self) -> None:
        self._open_holder()
        callbacks = {"on_blocked": self._on_blocked, "on_unblocked": self._on_unblocked}
        self._publisher.transport_options.update(callbacks)
        channel = open_channel(self._publisher)
        channel.auto_decode = False
        channel.queue_declare(
            self.reply_queue, exclusive=True, arguments={"x-queue-type": "classic"}
        )
        channel.basic_consume(self.reply_queue, no_ack=True, callback=self._on_reply)
        self._producer = Producer(channel, auto_declare=False)

    def _open_holder(self) -> None:
        self._exchange(open_channel(self._holder)).declare()
        to_workers = {"x-dead-letter-exchange": self._exchange.name}
        onward = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": self._shared_queue}
        try:
            self._consume(self._shared_queue, HANDOVER_S, to_workers, self._on_inherited)
        except NotFound:  # the node of that queue is down
            onward = to_workers
        self._consume(self._own_queue, OWN_WAIT_S, onward, self._on_own)

    def _consume(self, queue: str, ttl_s: float, onward: dict[str, str], callback: Any) -> None:
        arguments = {
            "x-queue-type": "classic",
            "x-message-ttl": int(ttl_s * 1000),
            "x-expires": int(QUEUE_EXPIRES_S * 1000),
            **onward,
        }
        channel = self._holder.channel()
        channel.auto_decode = False
        # The deletion of a queue makes no dead letters, so the queue outlives its consumer.
        channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)
        channel.basic_qos(0, 0, a_global=False)  # a server may have a default limit
        channel.basic_consume(queue, callback=callback)

    def close(self) -> None:
        """Disconnect, which passes the held commands on."""
        leave(self._holder, CLOSE_TIMEOUT_S)
        leave(self._publisher, CLOSE_TIMEOUT_S)

    def take_in(self) -> None:
        for connection in (self._holder, self._publisher):
            take_in(connection)
            connection.heartbeat_check()

    def pop_replies(self) -> list[Serialized]:
        replies = self._replies
        self._replies = []
        return replies

    def pop_inherited(self) -> list[str]:
        """Return the nodes of the commands that have come from other watches."""
        nodes = self._inherited
        self._inherited = []
        return nodes

    def probe(self) -> None:
        """Update ``is_blocked``. RabbitMQ reports an alarm only to a connection that publishes."""
        if self.is_blocked:
            return
        self._has_echo = False
        self._publish(_ECHO, "", self.reply_queue)
        while not (self._has_echo or self.is_blocked):
            self._publisher.drain_events()

    def broadcast(self, message: Serialized) -> None:
        self._publish(message, self._exchange.name, "")

    def hold(self, commands: Sequence[HeldCommand]) -> None:
        """Replace all held commands. If an alarm begins meanwhile, the earlier ones stay."""
        earlier = len(self._held)
        expected = self._arrivals + len(commands)
        for each in commands:
            self._publish(each.message, "", self._own_queue, **{_NODES: list(each.nodes)})
        while self._arrivals < expected:
            with suppress(TimeoutError):
                self._holder.drain_events(timeout=WAIT_STEP_S)
            take_in(self._publisher)
            if self.is_blocked:
                return
        for message in self._held[:earlier]:
            message.channel.basic_ack(message.delivery_tag)
        del self._held[:earlier]

    def release(self) -> None:
        """Send the held commands on, also those that come back through the shared queue."""
        while self._held:
            message = self._held.pop(0)
            message.channel.basic_reject(message.delivery_tag, requeue=False)
            if not self._held:
                with suppress(TimeoutError):
                    self._holder.drain_events(timeout=WAIT_STEP_S)

    def _publish(self, message: Serialized, exchange: str, key: str, **headers: object) -> None:
        self._producer.publish(
            message.body,
            exchange=exchange,
            routing_key=key,
            delivery_mode="transient",
            headers={"clock": 0, "expires": 0, **headers},
            content_type=message.content_type,
            content_encoding=message.content_encoding,
        )

    def _on_own(self, message: Any) -> None:
        self._held.append(message)
        self._arrivals += 1

    def _on_inherited(self, message: Any) -> None:
        self._held.append(message)
        self._inherited += (message.headers or {}).get(_NODES, ())

    def _on_reply(self, message: Any) -> None:
        content_type = message.properties.get("content_type", "")
        if content_type == _ECHO.content_type:
            self._has_echo = True
        else:
            encoding = message.properties.get("content_encoding", "")
            self._replies.append(Serialized(bytes(message.body), content_type, encoding))

    def _on_blocked(self, _reason: str) -> None:
        self.is_blocked = True

    def _on_unblocked(self) -> None:
        self.is_blocked = False
