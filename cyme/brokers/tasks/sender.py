"""Publishes to one broker, over a connection of its own.

Laws:

* one message at a time: brokers confirm in order, and a hung broker blocks only the callers that
  send to it;
* an existing queue is not declared, because a declaration that differs from the application's ends
  the application's connections. The broker has confirmed the message when ``send`` returns;
* a message that may have been published is never published again; a dead connection is replaced
  only if that is detected before publishing;
* during an alarm, RabbitMQ accepts messages and delivers them later. So after the first task, the
  sender sends no others until RabbitMQ reports that the alarm is over.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from amqp.exceptions import ChannelError, MessageNacked, NotFound
from gevent.lock import BoundedSemaphore
from kombu import Connection, Producer
from kombu import Queue as Declaration
from kombu.transport.native_delayed_delivery import calculate_routing_key, level_name

from cyme.base.clock import Clock
from cyme.brokers.connection.calls import BLOCKED, answering, unavailable
from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    DROP_S,
    connection_to,
    leave,
    open_channel,
    take_in,
)
from cyme.brokers.connection.declarations import declare, is_broadcast
from cyme.brokers.moments import moment_of
from cyme.brokers.tasks.messages import FANOUT
from cyme.errors import BrokerRefused, BrokerUnavailable, CymeError, FailureKind
from cyme.models.broker import RABBITMQ
from cyme.models.prepared_tasks import TTL_PROPERTY, PreparedTask
from cyme.models.records import Broker
from cyme.values import replace

#: The exchange for messages that the broker delivers later.
DELAYING = level_name(27)
#: AMQP's reply code for a queue that does not exist.
NOT_FOUND = 404

#: How long a declaration is cached. On AMQP, a deleted queue is noticed when a message returns.
DECLARED_S = 15.0
#: With kombu's virtual transports, a connection remembers its declarations forever. So the sender
#: replaces the connection after this many declarations.
DECLARED_MAX = 1024
#: A connection that was idle for this long is replaced, because the network may have dropped it.
CONNECTION_IDLE_S_MAX = 60.0
#: A connection that was idle for this long is first checked for a close by the broker.
CHECK_AFTER_IDLE_S = 1.0


class TaskSender:
    """Publishes to one broker."""

    def __init__(self, broker: Broker, connection_name: str, clock: Clock) -> None:
        self._broker = broker
        self._name = connection_name
        self._is_amqp = broker.kind is RABBITMQ
        self._clock = clock
        self._turn = BoundedSemaphore(1)
        self._connection: Connection | None = None
        self._producer: Any = None
        self._returned = False
        self._is_blocked = False
        self._used_at = 0.0
        self._declared: dict[str, float] = {}

    def send(self, task: PreparedTask, *queues: Declaration, timeout_s: float) -> None:
        """Publish a task; the broker has it when this returns. ``TaskGateway`` lists the errors.

        Args:
            queues: Declared first unless they exist: the task's queue, and the reply queue for its
                result.
        """
        with self._in_turn(timeout_s):
            self._prepare(queues)
            task = self._delayed(task, *queues[:1])
            self._publish(task)
            if self._returned and queues:
                # The queue was deleted. No queue got the message, so it is safe to resend.
                self._declared.clear()
                self._declare(queues)
                self._publish(task)
            if self._returned:
                why = ", and its options allow only a consuming worker to create it"
                raise BrokerRefused(
                    f"No queue receives messages sent to {task.routing_key!r}: the queue does not "
                    f"exist{why if queues else ''}."
                )

    def declare(self, queue: Declaration, *, timeout_s: float) -> None:
        """Declare a queue unless it exists. Raises the errors of ``send``."""
        with self._in_turn(timeout_s):
            self._prepare([queue])

    @contextmanager
    def _in_turn(self, timeout_s: float) -> Iterator[None]:
        deadline = self._clock.monotonic() + timeout_s
        if not self._turn.acquire(timeout=timeout_s):
            raise unavailable(self._broker.url, "earlier tasks are still being sent to it")
        try:
            left_s = deadline - self._clock.monotonic()
            with answering(self._broker, left_s, self._let_go):
                yield
        finally:
            self._turn.release()

    @property
    def is_idle(self) -> bool:
        return not self._turn.locked()

    def stop(self) -> None:
        self._hang_up(CLOSE_TIMEOUT_S if self.is_idle else DROP_S)

    # --- before publishing -----------------------------------------------------------------------

    def _prepare(self, queues: Sequence[Declaration]) -> None:
        """Make sure that the sender is connected and the queues exist."""
        now = self._clock.monotonic()
        quiet_s = now - self._used_at
        if quiet_s > CONNECTION_IDLE_S_MAX or len(self._declared) >= DECLARED_MAX:
            self._hang_up()
        is_fresh = self._connection is None
        try:
            if self._is_blocked or quiet_s > CHECK_AFTER_IDLE_S:
                self._listen()
            self._connect()
            self._declare(queues)
        except CymeError:
            raise
        except Exception:
            if is_fresh:
                raise
            self._hang_up()
            self._connect()
            self._declare(queues)
        self._used_at = now

    def _listen(self) -> None:
        """Raise if the broker has closed the connection, or blocks publishers."""
        if self._is_amqp and self._connection is not None:
            take_in(self._connection)
        if self._is_blocked:
            raise self._blocked("The task was not sent; try again later.")

    def _connect(self) -> None:
        if self._connection is None:
            self._connection = connection_to(self._broker, self._name, confirms=True)
            if self._is_amqp:
                callbacks = {"on_blocked": self._on_blocked, "on_unblocked": self._on_unblocked}
                self._connection.transport_options |= callbacks
            self._open_channel()

    def _open_channel(self) -> None:
        if self._connection is not None:
            # Only AMQP returns unroutable messages.
            on_return = self._take_back if self._is_amqp else None
            channel = open_channel(self._connection)
            self._producer = Producer(channel, auto_declare=False, on_return=on_return)

    def _declare(self, queues: Sequence[Declaration]) -> None:
        """Declare only missing queues; the application may have declared others differently."""
        now = self._clock.monotonic()
        for queue in queues:
            key = repr(queue.as_dict(recurse=True))
            if is_broadcast(queue):
                queue.exchange(self._producer.channel).declare()
            elif now - self._declared.get(key, -DECLARED_S) >= DECLARED_S and not queue.exclusive:
                # An exclusive queue is the worker's: only the declaring connection may use it.
                if queue.exchange.type == FANOUT or not self._exists(queue):
                    declare(queue, self._producer.channel)
                self._declared[key] = now

    def _exists(self, queue: Declaration) -> bool:
        """Return whether a queue exists.

        On Redis, any queue that workers can declare counts, since its first message creates it.
        """
        channel = self._producer.channel
        try:
            channel.queue_declare(queue=queue.name, passive=True)
        except ChannelError as exc:
            if self._is_amqp:
                self._open_channel()  # the failed declaration closed the channel
                return bool(exc.code != NOT_FOUND)
        return self._is_amqp or queue.exchange.type in channel.exchange_types

    # --- publishing ------------------------------------------------------------------------------

    def _delayed(self, task: PreparedTask, queue: Declaration | None = None) -> PreparedTask:
        """Route a task with an ETA through the broker's delayed delivery, if that is available.

        On a quorum queue, tasks with an ETA fill a worker's prefetch window, until it takes no
        others. So Celery's workers declare exchanges through which the broker delays such tasks.
        """
        if queue is None or (queue.queue_arguments or {}).get("x-queue-type") != "quorum":
            return task
        delay_s = round((moment_of(task.headers["eta"]) or 0.0) - self._clock.wall())
        if delay_s < 1 or queue.exchange.type != "topic":
            return task
        try:
            self._producer.channel.exchange_declare(DELAYING, "topic", passive=True)
        except NotFound:
            self._open_channel()
            return task
        key = calculate_routing_key(delay_s, queue.routing_key)
        return replace(task, exchange=DELAYING, routing_key=key)

    def _publish(self, task: PreparedTask) -> None:
        self._returned = False
        properties = {"delivery_mode": 2, **task.properties}
        if TTL_PROPERTY in properties:  # kombu takes seconds
            properties[TTL_PROPERTY] = int(properties[TTL_PROPERTY]) / 1000
        try:
            self._producer.publish(
                task.body,
                exchange=task.exchange,
                routing_key=task.routing_key,
                headers=dict(task.headers),
                priority=task.priority or 0,
                content_type=task.content_type,
                content_encoding=task.content_encoding,
                mandatory=True,
                retry=False,
                **properties,
            )
        except MessageNacked as exc:
            raise BrokerRefused(
                f"The broker refuses a message for the queue {task.routing_key!r}: the queue is "
                "full, or cannot be written."
            ) from exc

    def _take_back(self, *_: object) -> None:
        """Note that the broker has found no queue for a message."""
        self._returned = True

    def _on_blocked(self, _reason: str) -> None:
        self._is_blocked = True
        raise self._blocked("The task will be delivered when the broker recovers.")

    def _on_unblocked(self) -> None:
        # The broker will confirm earlier messages on this connection, so use a new one.
        raise ConnectionError("it was blocked")

    def _blocked(self, what_follows: str) -> BrokerUnavailable:
        url = self._broker.masked_url
        detail = f"The broker {url}: {BLOCKED}. {what_follows}"
        return BrokerUnavailable(detail, reason=BLOCKED, kind=FailureKind.ALARM)

    def _let_go(self) -> None:
        """Drop the connection after a failure, unless it must report the end of an alarm."""
        if not self._is_blocked:
            self._hang_up()

    def _hang_up(self, timeout_s: float = DROP_S) -> None:
        self._is_blocked = False
        connection = self._connection
        self._connection = None
        self._producer = None
        self._declared.clear()
        if connection is not None:
            leave(connection, timeout_s)
