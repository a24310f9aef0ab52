"""On RabbitMQ, a document is a queue, and each snapshot is a message.

A reader consumes the messages, and closes its channel to put them back. Other readers cannot see
them meanwhile. So a read counts only if the queue reports one consumer and no waiting message:
that consumer has them all. Otherwise the reader withdraws, and tries again.

A writer publishes while it has no messages, because a broker that is short of memory blocks it.
It also adds an empty message to ``<document>:changes``. The lengths of both queues are the version,
so a worker takes messages only after a change. Notifications pass a fanout exchange.
"""

from __future__ import annotations

import random
import socket
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any
from uuid import uuid4

from amqp import Message
from amqp.exceptions import AccessRefused, MessageNacked, NotFound, PreconditionFailed

from cyme.worker_protocol.limits.session import ANSWER_S
from cyme.worker_protocol.rabbitmq import is_absent
from cyme.worker_protocol.stored_rules.store import (
    DOCUMENT_RETENTION_S,
    INTERRUPT_CHECK_S,
    NOTIFICATIONS,
    SNAPSHOT_BYTES_MAX,
    SNAPSHOTS_MAX,
)

#: The count of changes begins anew at this number.
CHANGES_COUNTED_MAX = 100
#: The longest pause of a reader that has met another one, in seconds.
READER_PAUSE_S_MAX = 0.1

_PERSISTENT = 2
_ARGUMENTS = {
    "x-queue-type": "classic",  # a quorum queue would drop a message after twenty reads
    "x-expires": DOCUMENT_RETENTION_S * 1000,
    "x-max-length": SNAPSHOTS_MAX,
}


class AmqpRules:
    """A ``RuleStore``."""

    def __init__(self, connection: Any) -> None:
        connection.connection.sock.settimeout(ANSWER_S)
        self._connection = connection
        self._channel = connection.channel()
        self._is_notified = False

    def exists(self, document: str) -> bool:
        try:
            with self._connection.channel() as channel:
                channel.queue_declare(document, passive=True)
        except NotFound as exc:
            if is_absent(exc):
                return False
            raise
        return True

    def version(self, document: str) -> object:
        changes = _declare(self._channel, _changes_of(document))
        queue = _declare(self._channel, document)
        return None if queue.consumer_count else (changes.message_count, queue.message_count)

    def read(self, document: str) -> Mapping[str, bytes]:
        return self._read(document, removed=())

    def replace(self, document: str, ids: Collection[str], snapshot: bytes) -> None:
        _declare(self._channel, document)
        self._publish(document, snapshot)
        self._count_change(_changes_of(document))
        if ids:
            self._read(document, removed=ids)
        self.notify()

    def notify(self) -> None:
        self._declare_exchange()
        self._channel.basic_publish_confirm(Message(b""), NOTIFICATIONS, timeout=ANSWER_S)

    def subscribe(self) -> None:
        queue = f"{NOTIFICATIONS}.{uuid4().hex}"
        self._declare_exchange()
        self._channel.queue_declare(queue, exclusive=True, arguments=_ARGUMENTS)
        self._channel.queue_bind(queue, NOTIFICATIONS)
        self._channel.basic_consume(queue, no_ack=True, callback=self._on_notification)

    def wait(self, timeout_s: float, is_interrupted: Callable[[], bool]) -> None:
        deadline = time.monotonic() + timeout_s
        while not (self._is_notified or is_interrupted()) and time.monotonic() < deadline:
            with suppress(socket.timeout):
                self._connection.drain_events(timeout=INTERRUPT_CHECK_S)
            self._connection.heartbeat_check()
        self._is_notified = False

    def room_bytes(self, own_bytes: int) -> int:  # noqa: ARG002 - the messages are on a disk
        return SNAPSHOT_BYTES_MAX

    def is_refusal(self, error: BaseException) -> bool:
        return isinstance(error, (AccessRefused, PreconditionFailed))

    def is_out_of_reach(self, error: BaseException) -> bool:
        return isinstance(error, NotFound) and not is_absent(error)

    def _count_change(self, changes: str) -> None:
        """Change the length of a queue. A policy may bound that length, and drop or refuse."""
        before = _declare(self._channel, changes).message_count
        if before < CHANGES_COUNTED_MAX:
            with suppress(MessageNacked):
                self._publish(changes, b"")
        if _declare(self._channel, changes).message_count == before:
            self._channel.queue_purge(changes)

    def _on_notification(self, _message: Any) -> None:
        self._is_notified = True

    def _declare_exchange(self) -> None:
        self._channel.exchange_declare(NOTIFICATIONS, "fanout", durable=True, auto_delete=False)

    def _publish(self, queue: str, body: bytes) -> None:
        message = Message(body, message_id=uuid4().hex, delivery_mode=_PERSISTENT)
        self._channel.basic_publish_confirm(message, routing_key=queue, timeout=ANSWER_S)

    def _read(self, document: str, removed: Collection[str]) -> Mapping[str, bytes]:
        deadline = time.monotonic() + ANSWER_S
        while time.monotonic() < deadline:
            if not _declare(self._channel, document).consumer_count:
                channel = self._connection.channel()
                messages = _take_all(channel, document, deadline)
                for each in messages or ():
                    if _id_of(each) in removed:
                        channel.basic_ack(each.delivery_tag)
                channel.close()  # after an error, the end of the connection does that
                if messages is not None:
                    return {_id_of(each): bytes(each.body or b"") for each in messages}
            time.sleep(random.uniform(0, READER_PAUSE_S_MAX))  # noqa: S311 - spreads the readers
        raise TimeoutError(f"another client keeps reading the queue {document}")


def _take_all(channel: Any, name: str, deadline: float) -> list[Any] | None:
    """Return all messages of a queue; None if another consumer may have some."""
    messages: list[Any] = []
    channel.auto_decode = False
    channel.basic_qos(0, SNAPSHOTS_MAX, a_global=False)  # a server may have a lower default
    channel.basic_consume(name, callback=messages.append)
    while time.monotonic() < deadline:
        queue = _declare(channel, name)
        if queue.consumer_count != 1:
            return None
        if not queue.message_count:
            _declare(channel, name)  # an answer may overtake the deliveries, and the next cannot
            return list(messages)
    return None


def _declare(channel: Any, name: str) -> Any:
    return channel.queue_declare(name, durable=True, auto_delete=False, arguments=_ARGUMENTS)


def _changes_of(document: str) -> str:
    return f"{document}:changes"  # no name of an app has a colon


def _id_of(message: Any) -> str:
    return str(message.properties.get("message_id"))
