"""Sends events to the broker as Celery's dispatcher does, or into the local channel."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import nullcontext, suppress
from itertools import takewhile
from typing import Any

from amqp.exceptions import AccessRefused
from kombu import Producer, serialization
from kombu.exceptions import EncodeError

from cyme.inside.worker.announcement import statement
from cyme.inside.worker.hooks import Points
from cyme.inside.worker.outbox.backlog import Item, first_within
from cyme.inside.worker.outbox.connection import BrokerRoute, Routing, TooLarge
from cyme.inside.worker.outbox.events import event_of, is_of_task, with_short_texts
from cyme.inside.worker.redis_pools import pipelined
from cyme.inside.worker.storage.unread_events import UnreadEvents
from cyme.worker_protocol.additions import STATEMENT_FIELD
from cyme.worker_protocol.commands import PRIVATE_EVENT, TYPES_AT_BROKER

#: The bound of a batch, unless it is one event. Monitors decode a message in one piece.
EVENT_BATCH_BYTES = 128 * 1024

#: The texts of an event that RabbitMQ refuses for its size keep this many characters.
REFUSED_TEXT_CHARS = 2_000

#: Celery's routing key for a list of task events.
BATCH_KEY = "task.multi"

#: These types stand for task events, and travel with them.
_OWN_TYPES = frozenset({PRIVATE_EVENT, *TYPES_AT_BROKER.values()})


class EventsToBroker(BrokerRoute):
    """The route of events to RabbitMQ or Redis.

    Args:
        dispatcher: Has the exchange, the serializer and the headers of the worker's events.
        sends_lists: Whether task events travel in lists, and not each with its own routing key.
    """

    def __init__(self, dispatcher: Any, points: Points, *, sends_lists: bool) -> None:
        super().__init__(dispatcher.app)
        self._dispatcher = dispatcher
        self._sends_lists = sends_lists
        self._batch_bytes = EVENT_BATCH_BYTES
        self._routing: Routing | None = None
        self._in_doubt: set[int] = set()  # RabbitMQ may have had these items already
        self._unread = UnreadEvents()
        self._statement = statement(dispatcher.app, points)

    def open(self) -> None:
        super().open()
        with suppress(AccessRefused):  # the user may still be allowed to write to it
            self._dispatcher.exchange(self.channel).declare()
        self._routing = Routing(self) if self.is_amqp else None

    def batch_of(self, items: Iterable[Item]) -> list[Item]:
        return batch_of(items, self._batch_bytes)

    def send(self, batch: list[Item]) -> list[Item]:
        may_arrive = self._routing is not None and self._routing.is_known_to_work()
        try:
            unsendable = self._send(batch)
        except Exception as exc:
            if may_arrive and not self.is_refusal(exc):
                self._in_doubt.update(item.number for item in batch if is_of_task(item.kind))
            raise
        self._in_doubt = {number for number in self._in_doubt if number > batch[-1].number}
        return unsendable

    def _event_of(self, item: Item) -> dict[str, Any]:
        """Return an event with the type that it has at the broker."""
        event = event_of(item)
        if item.kind == PRIVATE_EVENT:
            return event
        if item.number in self._in_doubt or "cyme_type" in event:
            return {**event, "type": PRIVATE_EVENT, "cyme_type": item.kind}
        event["type"] = TYPES_AT_BROKER.get(item.kind, item.kind)
        return event

    def _send(self, batch: list[Item]) -> list[Item]:
        events = [self._event_of(item) for item in batch]
        try:
            self._publish(events)
        except EncodeError:
            return self._publish_mended(batch)
        except TooLarge:
            return self._send_smaller(batch)
        return []

    def _send_smaller(self, batch: list[Item]) -> list[Item]:
        """Send a batch in halves, or an event with shorter texts; return what is still refused."""
        if half := len(batch) // 2:
            self._batch_bytes = min(self._batch_bytes, sum(item.size for item in batch) // 2)
            return self._send(batch[:half]) + self._send(batch[half:])
        try:
            self._publish([with_short_texts(self._event_of(batch[0]), REFUSED_TEXT_CHARS)])
        except TooLarge:
            return batch
        return []

    def _publish_mended(self, batch: list[Item]) -> list[Item]:
        """Send what the serializer can write of a batch, and return the other items."""
        events = []
        unsendable = []
        for item in batch:
            event = {name: _mended(value) for name, value in self._event_of(item).items()}
            try:
                serialization.dumps(event, self._dispatcher.serializer)
            except EncodeError:
                unsendable.append(item)
            else:
                events.append(event)
        if events:
            self._publish(events)
        return unsendable

    def _publish(self, events: list[dict[str, Any]]) -> None:
        messages = self._messages_of(events)
        if self._routing is not None:
            with self._routing.awaited():
                self._write(messages)
            return
        with pipelined(self.channel) if len(messages) > 1 else nullcontext():
            self._write(messages)
        self._unread.on_sent(len(events), self.connection)

    def _messages_of(self, events: list[dict[str, Any]]) -> list[tuple[str, object]]:
        """Return the routing key and the body of each message."""
        kind = events[0]["type"]
        is_list = self._sends_lists and (is_of_task(kind) or kind in _OWN_TYPES)
        # A worker may end before it is asked, and others may answer under its node name.
        for each in events[:1] if is_list else events:
            each[STATEMENT_FIELD] = self._statement
        if is_list:
            return [(BATCH_KEY, events)]
        return [(each["type"].replace("-", "."), each) for each in events]

    def _write(self, messages: list[tuple[str, object]]) -> None:
        dispatcher = self._dispatcher
        producer = Producer(self.channel, exchange=dispatcher.exchange, auto_declare=False)
        # All bodies come first, so that no message is sent twice if the serializer refuses one.
        encoded = [serialization.dumps(body, dispatcher.serializer) for _, body in messages]
        for (key, _), (content_type, content_encoding, data) in zip(messages, encoded):  # noqa: B905 - Python 3.8
            producer.publish(
                data,
                routing_key=key,
                content_type=content_type,
                content_encoding=content_encoding,
                headers=dispatcher.headers,
                delivery_mode=dispatcher.delivery_mode,
            )


class EventsToFiles:
    """The route of events into the local channel.

    Args:
        write: Writes a list of events into a file.
    """

    idle_s = 60.0
    is_blocked = False

    def __init__(self, write: Callable[[list[dict[str, Any]]], None]) -> None:
        self._write = write

    def open(self) -> None:
        pass

    def batch_of(self, items: Iterable[Item]) -> list[Item]:
        return batch_of(items)

    def send(self, batch: list[Item]) -> list[Item]:
        self._write([event_of(item) for item in batch])
        return []

    def is_refusal(self, _error: Exception) -> bool:
        return True

    def close(self, *, has_failed: bool) -> None:
        pass


def batch_of(items: Iterable[Item], bytes_max: int = EVENT_BATCH_BYTES) -> list[Item]:
    """Return the first task events, or the first event if it is of another group."""
    batch = first_within(items, bytes_max)
    return list(takewhile(lambda item: is_of_task(item.kind), batch)) or batch[:1]


def _mended(value: object) -> object:
    """Replace the halves of surrogate pairs in a text, which msgpack cannot write."""
    if not isinstance(value, str):
        return value
    return value.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
