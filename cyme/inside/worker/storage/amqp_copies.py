"""Publishes the copies of failed messages to RabbitMQ.

A full queue drops its oldest messages, whichever task they belong to. So each task has an allowance
in the first queue, and its further copies go to the overflow queue.
"""

from __future__ import annotations

import time
from collections import Counter
from contextlib import suppress
from typing import Any

from amqp.exceptions import ChannelError

from cyme.worker_protocol.failed_tasks import AGE_S_MAX, BYTES_MAX, COUNT_MAX, OVERFLOW_QUEUE, QUEUE

#: A worker sends the first queue this much of one task, in the time for which copies are kept.
ALLOWANCE_BYTES = 1024 * 1024

#: These cannot change, because RabbitMQ refuses to declare an existing queue with others.
QUEUE_ARGUMENTS = {
    "x-queue-type": "classic",
    "x-max-length": COUNT_MAX,
    "x-max-length-bytes": BYTES_MAX,
    "x-message-ttl": AGE_S_MAX * 1000,
}
#: Without this, RabbitMQ before 3.12 also has the messages in memory, whose alarm blocks senders.
_ON_DISK = {"x-queue-mode": "lazy"}


class AmqpCopies:
    def __init__(self) -> None:
        self._channel: Any = None
        self._is_blocked = False
        self._overflow = QUEUE
        self._sent_bytes: Counter[str] = Counter()
        self._counts_until = 0.0

    def connect(self, connection: Any) -> None:
        """Declare the queues over a new connection."""
        self._channel, self._is_blocked = None, False
        # Use a separate channel, because the broker closes a channel when it refuses something.
        channel = connection.channel()
        _declare(channel, QUEUE, QUEUE_ARGUMENTS)
        self._overflow = _declare_overflow(channel)
        connection.connection.on_blocked = self._on_blocked
        connection.connection.on_unblocked = self._on_unblocked
        self._channel = channel

    def add(self, name: str, data: bytes) -> None:
        channel = self._channel
        if channel is None or self._is_blocked:
            return  # publishing to a blocked broker would block the worker
        message = channel.prepare_message(
            data,
            content_type="application/octet-stream",
            content_encoding="binary",
            properties={"delivery_mode": 2},
        )
        # With ``confirm_publish``, the channel replaces this method with one that waits.
        type(channel).basic_publish(channel, message, "", self._queue_for(name, len(data)))

    def _queue_for(self, name: str, size: int) -> str:
        if time.monotonic() >= self._counts_until:
            self._sent_bytes.clear()
            self._counts_until = time.monotonic() + AGE_S_MAX
        if self._sent_bytes[name] >= ALLOWANCE_BYTES:
            return self._overflow
        self._sent_bytes[name] += size
        return QUEUE

    def _on_blocked(self, _reason: str) -> None:
        self._is_blocked = True

    def _on_unblocked(self) -> None:
        self._is_blocked = False


def _declare_overflow(channel: Any) -> str:
    """Return the queue for the overflow. It is the first one if the user may have no other."""
    for arguments in ({**QUEUE_ARGUMENTS, **_ON_DISK}, QUEUE_ARGUMENTS):
        with suppress(ChannelError):
            _declare(channel, OVERFLOW_QUEUE, arguments)
            return OVERFLOW_QUEUE
    return QUEUE


def _declare(channel: Any, queue: str, arguments: dict[str, Any]) -> None:
    channel.queue_declare(queue, durable=True, auto_delete=False, arguments=dict(arguments))
