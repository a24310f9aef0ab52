"""Keeps a task from being doubled when its mover dies between the copy and the acknowledgement.

RabbitMQ cannot move a message in one step. A session publishes a copy, waits for the confirm, and
acknowledges the original. If it dies in between, RabbitMQ delivers the original again.

So a *record* follows the copies in the same write, and names their originals by a *fingerprint*. It
goes to a queue of the session, which holds it unacknowledged until the move is over. The record has
no time to live. So when the session ends, RabbitMQ dead-letters it to the queue ``INTERRUPTED``.
Whoever gets a redelivered message looks there, and drops the message if it has a record.

Why that loses no task:

1. A channel does its steps in order. So RabbitMQ has routed the copies if it has their record.
2. A session withdraws its records if a copy is refused or gets no confirm. After a refusal it
   writes none for a while, because it could die before it withdraws the next one.
3. A record is not persistent. It is gone after a restart of RabbitMQ, as an unconfirmed copy is.
4. No other message has that fingerprint. Each copy in a line gets a random token. A message that
   has not waited yet has a fingerprint only if its id is a random UUID.

A fault with the records never stops a move. The task may then run twice.
"""

from __future__ import annotations

import json
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from typing import Any
from uuid import uuid4

from amqp import Message
from amqp.exceptions import ChannelError

from cyme.worker_protocol.limits.amqp import LINE_IDLE_S_MAX, UNUSED_S
from cyme.worker_protocol.limits.amqp_publisher import Publisher
from cyme.worker_protocol.limits.backoff import pause
from cyme.worker_protocol.queue_arguments import EXPIRING

INTERRUPTED = "cyme.limit.interrupted"
#: That queue keeps so many records, for this many seconds.
INTERRUPTED_MAX = 200
INTERRUPTED_S = 24 * 3600

#: An acknowledgement on another connection may still be on its way. So a session holds the records
#: of so many moves, for this many seconds.
HELD_MAX = 3
HELD_S = 0.5

#: A session writes no records for this long after a refused copy, and after a fault with their
#: queues. In seconds.
AFTER_REFUSAL_S = 300.0
AFTER_FAULT_S = 10.0

#: A record may arrive this many seconds after the message that it names.
RECORD_DELAY_S = 0.1
#: Redelivered messages that follow each other within this many seconds share that wait.
SERIES_S = 1.0
#: A session waits this long for another one that reads the records, in seconds.
READER_WAIT_S = 1.0

_INTERRUPTED_ARGUMENTS = {
    **EXPIRING,
    "x-overflow": "drop-head",
    "x-max-length": INTERRUPTED_MAX,
    "x-message-ttl": INTERRUPTED_S * 1000,
    "x-expires": INTERRUPTED_S * 1000,
}
_OWN_ARGUMENTS = {
    **EXPIRING,
    "x-dead-letter-routing-key": INTERRUPTED,
    "x-message-ttl": 0,
    "x-expires": UNUSED_S * 1000,
}


class Moves:
    """The records of one session, and those that it has read of sessions that have ended."""

    def __init__(self, connection: Any, publisher: Publisher) -> None:
        self._connection = connection
        self._publisher = publisher
        self._name = f"cyme.limit.moving.{uuid4().hex}"
        self._channel: Any = None
        self._declared_at = -inf
        self._held: deque[int] = deque()
        self._moved_at = self._paused_until = self._asked_at = -inf
        self._interrupted: set[str] = set()
        self._read_count = 0

    def publish(
        self,
        messages: Sequence[tuple[str, str, Any]],
        fingerprints: Sequence[str],
        on_late: Callable[[list[bool]], object],
    ) -> list[bool] | None:
        """Like ``Publisher.publish``, for copies of the messages with some fingerprints."""
        self._publisher.check()
        records = self._records_of([each for each in fingerprints if each])

        def settled(stored: list[bool]) -> list[bool]:
            self._moved_at = time.monotonic()
            if ("", self._name) in self._publisher.returned:  # somebody has deleted the queue
                self._publisher.returned.discard(("", self._name))
                self._close()
            if not all(stored[: len(messages)]):
                self._withdraw()
            return stored[: len(messages)]

        try:
            stored = self._publisher.publish(
                [*messages, *records], lambda it: on_late(settled(it)), at_once=bool(records)
            )
        except BaseException:  # a greenlet may be killed at any wait
            with suppress(Exception):
                self._withdraw()
            raise
        return None if stored is None else settled(stored)

    def keep_alive(self) -> None:
        if time.monotonic() - self._moved_at > HELD_S:
            self.finish()

    def finish(self) -> None:
        """Delete the records, because the originals are acknowledged."""
        if not self._publisher.is_blocked:
            with self._faults():
                self._acknowledge(kept=0)

    def has_copy(self, fingerprint: str) -> bool:
        """Return whether a session that has ended had copied a message."""
        if not fingerprint:
            return False
        is_first = time.monotonic() - self._asked_at > SERIES_S
        if is_first:
            threading.Event().wait(RECORD_DELAY_S)  # time.sleep fails under libfaketime
        with self._faults():
            self._read_if_changed(must_read=is_first)
        self._asked_at = time.monotonic()
        return fingerprint in self._interrupted

    def _records_of(self, fingerprints: Sequence[str]) -> list[tuple[str, str, Any]]:
        now = time.monotonic()
        if not fingerprints or now < self._paused_until:
            return []
        with self._faults():
            if now - self._declared_at > LINE_IDLE_S_MAX:
                self._declare(INTERRUPTED, _INTERRUPTED_ARGUMENTS)
                self._declare(self._name, _OWN_ARGUMENTS)
                if not self._channel.callbacks:
                    self._channel.basic_consume(self._name, callback=self._hold)
                self._declared_at = now
            self._acknowledge(kept=HELD_MAX - 1)
            return [("", self._name, Message(json.dumps(fingerprints).encode()))]
        return []

    def _hold(self, record: Any) -> None:
        self._held.append(record.delivery_tag)

    def _acknowledge(self, kept: int) -> None:
        while len(self._held) > kept:
            self._channel.basic_ack(self._held.popleft())

    def _withdraw(self) -> None:
        """Delete the session's queue, and so its records, also those that are on their way."""
        self._paused_until = time.monotonic() + AFTER_REFUSAL_S
        if self._channel is not None:
            with self._faults():
                self._channel.queue_delete(self._name)
            self._close()

    def _read_if_changed(self, *, must_read: bool) -> None:
        """A reader is a consumer, so one answer shows whether any record is out of sight."""
        deadline = time.monotonic() + READER_WAIT_S
        while time.monotonic() < deadline:
            _, count, readers = self._declare(INTERRUPTED, _INTERRUPTED_ARGUMENTS)
            # In a full queue, a new record replaces an old one.
            is_same = count == self._read_count < INTERRUPTED_MAX and not (must_read and count)
            if not readers and (is_same or self._read()):
                return
            pause()

    def _read(self) -> bool:
        """Read all records, unless another session does. The end of the channel puts them back."""
        records: list[Any] = []
        with self._connection.channel() as channel:
            channel.basic_consume(INTERRUPTED, callback=records.append)
            _, left, readers = channel.queue_declare(INTERRUPTED, passive=True)
            channel.queue_declare(INTERRUPTED, passive=True)  # its answer follows the deliveries
        if left or readers > 1:
            return False
        self._interrupted = {each for record in records for each in _fingerprints_in(record)}
        self._read_count = len(records)
        return True

    def _declare(self, queue: str, arguments: Any) -> Any:
        self._channel = self._channel or self._connection.channel()
        return self._channel.queue_declare(
            queue, durable=True, auto_delete=False, arguments=arguments
        )

    @contextmanager
    def _faults(self) -> Iterator[None]:
        try:
            yield
        except ChannelError:  # as while the node of a queue is down
            self._paused_until = max(self._paused_until, time.monotonic() + AFTER_FAULT_S)
            self._close()

    def _close(self) -> None:
        if self._channel is not None:
            self._channel.close()
        self._channel = None
        self._declared_at = -inf
        self._held.clear()


def _fingerprints_in(record: Any) -> list[str]:
    try:
        return [each for each in json.loads(record.body) if isinstance(each, str)]
    except (TypeError, ValueError):
        return []
