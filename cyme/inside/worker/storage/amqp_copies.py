"""Publishes the copies of failed messages to RabbitMQ.

A full queue drops its oldest messages, whichever task they belong to. So each task has an allowance
in the first queue, and its further copies go to the overflow queue.

``cyme.worker_protocol.failed_tasks`` explains why there are two pairs of these queues.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import Any

from amqp.exceptions import AccessRefused, ChannelError, NotFound

from cyme.inside.worker.outbox.backlog import Item, first_within
from cyme.inside.worker.outbox.connection import BrokerRoute, Confirms, TooLarge
from cyme.inside.worker.outbox.copies import COPY_BATCH_BYTES
from cyme.worker_protocol.failed_tasks import (
    AGE_S_MAX,
    BYTES_MAX,
    COUNT_MAX,
    EARLIER_QUEUES,
    PRESENT_QUEUES,
    READER_MARK,
    QueuePair,
)

#: A worker sends the first queue this much of one task, in the time for which copies are kept.
ALLOWANCE_BYTES = 1024 * 1024

#: A worker that uses the earlier queues looks for the mark again after this many seconds.
READER_MARK_PERIOD_S = 5.0

#: These cannot change, because RabbitMQ refuses to declare an existing queue with others.
_BOUNDS = {
    "x-queue-type": "classic",
    "x-max-length": COUNT_MAX,
    "x-max-length-bytes": BYTES_MAX,
    "x-message-ttl": AGE_S_MAX * 1000,
}
#: These win over a policy. A full queue takes the newest copy, and what it drops goes to no queue.
_WHATEVER_THE_POLICY = {
    "x-overflow": "drop-head",
    "x-dead-letter-exchange": "",
    "x-dead-letter-routing-key": "cyme.nowhere",
}
_ARGUMENTS = {PRESENT_QUEUES: {**_BOUNDS, **_WHATEVER_THE_POLICY}, EARLIER_QUEUES: _BOUNDS}
#: Without this, RabbitMQ before 3.12 also has the messages in memory, whose alarm blocks senders.
_ON_DISK = {"x-queue-mode": "lazy"}


class AmqpCopies(BrokerRoute):
    """The route of copies to RabbitMQ. The content of each item is the body of its message."""

    _queues: QueuePair
    _confirms: Confirms

    def __init__(self, app: Any) -> None:
        super().__init__(app)
        self._looks_for_mark_at = 0.0
        self._sent_bytes: Counter[str] = Counter()
        self._counts_until = 0.0

    def open(self) -> None:
        super().open()
        self._queues = self._present_queues() or self._declared(EARLIER_QUEUES)
        self._confirms = Confirms(self)

    def batch_of(self, items: Iterable[Item]) -> list[Item]:
        return first_within(items, COPY_BATCH_BYTES)

    def send(self, batch: list[Item]) -> list[Item]:
        try:
            return self._store(batch)
        except TooLarge:
            if len(batch) == 1:
                return batch
        return [refused for item in batch for refused in self.send([item])]

    def _store(self, batch: list[Item]) -> list[Item]:
        if (
            self._queues.first == EARLIER_QUEUES.first
            and time.monotonic() > self._looks_for_mark_at
        ):
            self._queues = self._present_queues() or self._queues
        rejected = self._publish(batch)
        if rejected and self._queues.first == EARLIER_QUEUES.first:
            self._queues = self._present_queues() or self._queues  # a policy may have rejected them
            rejected = self._publish(rejected)
        if rejected and self._queues.first == PRESENT_QUEUES.first:
            raise ConnectionError(f"the node that has the queue {PRESENT_QUEUES.first} has failed")
        return rejected

    def _publish(self, batch: list[Item]) -> list[Item]:
        """Return the items that RabbitMQ has rejected. Raises if their queue is gone."""
        are_taken = self._confirms.publish([partial(self._publish_one, item) for item in batch])
        return [item for item, is_taken in zip(batch, are_taken) if not is_taken]  # noqa: B905 - Python 3.8

    def _publish_one(self, item: Item, channel: Any) -> None:
        message = channel.prepare_message(
            item.content,
            content_type="application/octet-stream",
            content_encoding="binary",
            properties={"delivery_mode": 2},
        )
        channel.basic_publish(message, "", self._queue_for(item), mandatory=True)

    def _queue_for(self, item: Item) -> str:
        if time.monotonic() >= self._counts_until:
            self._sent_bytes.clear()
            self._counts_until = time.monotonic() + AGE_S_MAX
        if self._sent_bytes[item.kind] >= ALLOWANCE_BYTES:
            return self._queues.overflow
        self._sent_bytes[item.kind] += len(item.content)
        return self._queues.first

    def _present_queues(self) -> QueuePair | None:
        """Declare the present queues; None if no branch reads them, or the user may not."""
        self._looks_for_mark_at = time.monotonic() + READER_MARK_PERIOD_S
        try:
            with self.connection.channel() as channel:
                channel.exchange_declare(READER_MARK, "fanout", passive=True)
        except (AccessRefused, NotFound):
            return None
        with suppress(AccessRefused):
            return self._declared(PRESENT_QUEUES)
        return None

    def _declared(self, queues: QueuePair) -> QueuePair:
        """Declare two queues. If the user may have only the first, it takes the overflow too."""
        arguments = _ARGUMENTS[queues]
        self._declare(queues.first, arguments)
        for each in ({**arguments, **_ON_DISK}, arguments):
            with suppress(ChannelError):
                self._declare(queues.overflow, each)
                return queues
        return QueuePair(queues.first, queues.first)

    def _declare(self, queue: str, arguments: dict[str, Any]) -> None:
        # The broker closes a channel when it refuses something.
        with self.connection.channel() as channel:
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments=dict(arguments))
