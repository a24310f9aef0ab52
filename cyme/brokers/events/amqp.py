"""Receives events through the branch's own queue, on every broker except Redis.

The broker deletes the queue with the connection. The queue is bounded, so a slow branch cannot fill
the broker. The branch reads into its own backlog (``intake``). If even that is too slow, the branch
purges the queue, and the broker reports the number of messages.

A policy of RabbitMQ may cover the queue too. Its lower limits apply, but the queue's own arguments
decide what happens at a limit. So no worker's event is rejected, and none reaches the operator's
dead letters. A dropped event goes to a second queue instead, and tells the branch of the gap.
"""

from __future__ import annotations

import time
from typing import Any, Final
from uuid import uuid4

from kombu import Consumer, Exchange, Queue
from kombu.transport import pyamqp

from cyme.brokers.connection.connections import CLOSE_TIMEOUT_S, connection_to, leave, open_channel
from cyme.brokers.events.amqp_protocol import Deliveries
from cyme.brokers.events.intake import FINISH_S, Intake
from cyme.brokers.events.time_slices import TimeSlices
from cyme.models.records import Broker

#: The heartbeat interval in seconds. A broker that misses two heartbeats counts as down.
AMQP_HEARTBEAT_S: Final = 20
HEARTBEAT_CHECK_PERIOD_S: Final = 5.0

#: How long a round waits for its first message, and for each further one, in seconds. The first
#: outlasts the pause between a worker's heartbeats, which saves a round. The second must be above
#: 0, because only then does a silence raise ``TimeoutError``.
FIRST_WAIT_S: Final = 2.4
NEXT_WAIT_S: Final = 1e-6

#: Messages that the broker sends before any of them is acknowledged.
WINDOW: Final = 1_000
#: A few messages, such as the heartbeats of idle workers, share one acknowledgement for this many
#: seconds. RabbitMQ's ``consumer_timeout`` is at least a minute.
ACKNOWLEDGE_PERIOD_S: Final = 30.0

#: The limits of the queue.
LENGTH_MAX: Final = 50_000
BYTES_MAX: Final = 64 * 1024 * 1024
EXPIRES_S: Final = 60.0

#: The queue is purged if it has more messages or bytes than this, because the broker does not count
#: the messages that it drops at the limits above. ``BACKLOG_POLL_S`` is the check's interval.
WAITING_MAX: Final = 40_000
WAITING_BYTES_MAX: Final = BYTES_MAX // 2
BACKLOG_POLL_S: Final = 0.5

#: The weight of the latest message in the moving average of their sizes. A message counts with at
#: most this many bytes, so that one long text does not make a short queue look full.
_LATEST: Final = 0.05
_COUNTED_BYTES_MAX: Final = 256 * 1024

#: The branch takes one dropped event in this many seconds, because each reports the same gap.
DROPS_PERIOD_S: Final = 0.5


class EventQueue:
    """The event source for all brokers except Redis: the branch's own queue.

    Any method may raise any exception. The source can be opened again after ``close``.
    """

    def __init__(self, broker: Broker, name: str, intake: Intake, slices: TimeSlices) -> None:
        self._broker = broker
        self._name = name
        self._intake = intake
        self._slices = slices
        self._connection: Any = None
        self._reader: Any = None
        self._queue: Any = None
        self._unacknowledged: Any = None  # the latest such message
        self._unacknowledged_count = 0
        self._acknowledged_at = 0.0
        self._message_bytes = 0.0  # a moving average
        self._checked_at = 0.0
        self._observed_at = 0.0
        self._unobserved = 0  # the messages since then; a quiet queue needs no check
        self._dropped: Any = None  # the last dropped message, until it is acknowledged
        self._dropped_at = 0.0

    def open(self) -> None:
        connection = connection_to(self._broker, self._name, heartbeat_s=AMQP_HEARTBEAT_S)
        self._connection = connection
        channel = open_channel(connection)
        # As in ``celery.events.event.get_exchange``, whose import would load most of Celery.
        is_fanout = connection.transport.driver_type in {"redis", "gcpubsub"}
        name = f"celeryev.{self._name}.{uuid4().hex[:8]}"
        is_rabbitmq = connection.transport.driver_type == "amqp"
        self._queue = Queue(
            name,
            exchange=Exchange(
                self._broker.options.event_exchange, "fanout" if is_fanout else "topic"
            ),
            routing_key="#",
            durable=False,
            exclusive=True,
            auto_delete=True,
            expires=EXPIRES_S,
            max_length=LENGTH_MAX,
            max_length_bytes=BYTES_MAX,
            queue_arguments=self._receive_drops(name) if is_rabbitmq else None,
        )(channel)
        is_pyamqp = isinstance(channel, pyamqp.Channel)
        self._reader = Deliveries(channel, self._on_message) if is_pyamqp else connection
        consumer = Consumer(
            channel,
            [self._queue],
            on_message=self._on_message,
            # A body that kombu could not unpack stays packed, and counts as unreadable.
            on_decode_error=lambda message, _: self._on_message(message),
            prefetch_count=WINDOW,
        )
        consumer.consume()
        self._checked_at = time.monotonic()

    def _receive_drops(self, name: str) -> dict[str, str]:
        """Consume what the broker drops from a queue, and return the arguments of that queue.

        All names begin with the queue's, so that the same permissions cover them.
        """
        dropped = f"{name}.dropped"
        channel = self._connection.channel()
        queue = Queue(
            dropped,
            exchange=Exchange(dropped, "fanout", durable=False, auto_delete=True),
            durable=False,
            exclusive=True,
            auto_delete=True,
            max_length=1,
            queue_arguments=_overflowing_into(f"{name}.nowhere"),  # no such exchange exists
        )
        Consumer(channel, [queue], on_message=self._on_dropped, prefetch_count=1).consume()
        return _overflowing_into(dropped)

    def receive(self) -> bool:
        """Wait for messages, process them for one time slice, and return whether more wait."""
        self._slices.wait()
        self._check()
        has_more = self._drain(NEXT_WAIT_S if self._intake.has_backlog else FIRST_WAIT_S)
        with self._slices.take() as ends_at:
            while has_more and not self._slices.is_over(ends_at):
                has_more = self._drain(NEXT_WAIT_S)
        self._throw_away()
        self._acknowledge()
        self._intake.work(self._slices, has_unread=has_more)
        return self._intake.has_backlog

    def close(self) -> None:
        self._unacknowledged = None
        self._dropped = None
        self._reader = None
        self._queue = None
        connection = self._connection
        self._connection = None
        if connection is not None:
            leave(connection, CLOSE_TIMEOUT_S)

    # --- one round ------------------------------------------------------------------------------

    def _drain(self, timeout_s: float) -> bool:
        """Receive the next messages, and return whether any arrived."""
        before = self._unacknowledged
        try:
            self._reader.drain_events(timeout=timeout_s)
        except TimeoutError:
            return False
        return self._unacknowledged is not before

    def _on_message(self, message: Any) -> None:
        self._unacknowledged = message
        self._unacknowledged_count += 1
        self._unobserved += 1
        self._intake.put([message.body], message.content_type)
        size = min(len(message.body), _COUNTED_BYTES_MAX)
        self._message_bytes += (size - self._message_bytes) * _LATEST

    def _on_dropped(self, message: Any) -> None:
        self._dropped = message
        self._dropped_at = time.monotonic()
        self._intake.put_gap()

    def _acknowledge(self) -> None:
        now = time.monotonic()
        last = self._unacknowledged
        if self._dropped is not None and now - self._dropped_at >= DROPS_PERIOD_S:
            self._dropped.ack()
            self._dropped = None
        is_old = now - self._acknowledged_at >= ACKNOWLEDGE_PERIOD_S
        if last is not None and (is_old or self._unacknowledged_count >= WINDOW / 10):
            self._unacknowledged = None
            self._unacknowledged_count = 0
            self._acknowledged_at = now
            last.channel.basic_ack(last.delivery_tag, multiple=True)

    def _check(self) -> None:
        """Send a heartbeat if one is due. Raises if the broker's heartbeats have stopped."""
        now = time.monotonic()
        if now - self._checked_at >= HEARTBEAT_CHECK_PERIOD_S:
            self._checked_at = now
            if self._connection.supports_heartbeats:
                self._connection.heartbeat_check()

    def _throw_away(self) -> None:
        """Purge the queue if its backlog is too large."""
        now = time.monotonic()
        if self._unobserved < WINDOW / 10 or now - self._observed_at < BACKLOG_POLL_S:
            return
        self._observed_at = now
        self._unobserved = 0
        _, waiting, _ = self._queue.queue_declare(passive=True)
        if waiting > WAITING_MAX or waiting * self._message_bytes > WAITING_BYTES_MAX:
            self._intake.finish(self._slices, FINISH_S, missed=self._queue.purge() or 0)


def _overflowing_into(exchange: str) -> dict[str, str]:
    """Return the arguments that win over a policy, and over the default type of queues."""
    return {
        "x-queue-type": "classic",
        "x-overflow": "drop-head",
        "x-dead-letter-exchange": exchange,
    }
