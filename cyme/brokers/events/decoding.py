"""Decodes Celery's event messages into Cyme's events, for both kinds of event source.

Laws:

* arguments and results are decoded only if users may see them;
* the texts of a task are ``unmasked``, so they reach no record without passing the gate;
* any message yields either events or a ``ValueError``;
* an odd event costs no other event of its batch, and an odd field no other field of its event.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, TypeVar

import msgpack
import msgspec

from cyme.base.text.decoding import storable
from cyme.brokers.events.conversion import Senders, event_of, is_own_type
from cyme.brokers.events.own_states import own_fields
from cyme.brokers.events.raw_events import RawEvent, salvaged
from cyme.models.task_events import (
    TaskEvent,
    WorkerEvent,
)

T = TypeVar("T")

#: The maximum number of events read from one message.
BATCH_MAX: Final = 1_000

#: Larger messages are refused, because decoding one blocks the event loop. By default, Redis and
#: RabbitMQ 4 deliver none of this size.
MESSAGE_BYTES_MAX: Final = 32 * 1024 * 1024

#: The texts of a message that the strict decoder has refused are cut to this length.
TEXT_CHARS_MAX: Final = 64 * 1024


#: Stands for the content type of a message in kombu's envelope.
ENVELOPE: Final = "kombu's envelope"

_MSGPACK_TYPE: Final = "application/x-msgpack"
_ZERO_BYTE: Final = b"\\u0000"

#: A decoder raises the second for a message that is nested too deeply.
_REFUSALS: Final = (ValueError, RecursionError)


class _Properties(msgspec.Struct, gc=False):
    body_encoding: str | None = None


class Envelope(msgspec.Struct, gc=False, rename={"content_type": "content-type"}):
    """A message of kombu's virtual transports: body and headers in one JSON object."""

    body: msgspec.Raw
    content_type: str = "application/json"
    properties: _Properties = msgspec.field(default_factory=_Properties)


_envelope = msgspec.json.Decoder(Envelope)
_plain_body = msgspec.json.Decoder(str)
_base64_body = msgspec.json.Decoder(bytes)  # it takes half the time of ``binascii``

#: Two decoders: for an event or a list of events, and for a field that the first left raw.
_Decoders = tuple[Callable[[Any], RawEvent | list[RawEvent]], Callable[[Any], Any]]
_JSON: Final[_Decoders] = (
    msgspec.json.Decoder(RawEvent | list[RawEvent]).decode,
    msgspec.json.Decoder().decode,
)
_MSGPACK: Final[_Decoders] = (
    msgspec.msgpack.Decoder(RawEvent | list[RawEvent]).decode,
    msgspec.msgpack.Decoder().decode,
)


class Decoder:
    """Decodes the messages that are taken at one moment.

    Args:
        now: Seconds since 1970, UTC.
        on_unreadable: Called with the number of messages, or of items in one, that were left out.
    """

    def __init__(self, now: float, senders: Senders, on_unreadable: Callable[[int], None]) -> None:
        self._now = now
        self._senders = senders
        self._on_unreadable = on_unreadable

    def events_in_all(
        self, bodies: Iterable[Any], content_type: str | None
    ) -> list[TaskEvent | WorkerEvent]:
        events = []
        for body in bodies:
            try:
                events += self.events_in(body, content_type)
            except ValueError:
                # Only count it: any client can send such messages and could fill the log.
                self._on_unreadable(1)
        return events

    def events_in(self, body: Any, content_type: str | None) -> list[TaskEvent | WorkerEvent]:
        """Return the events of a message, omitting those of unknown kinds.

        Raises:
            ValueError: The message contains something other than events.
        """
        if content_type is ENVELOPE:
            body, content_type = _opened(body)
        data = body if isinstance(body, bytes) else _bytes_of(body)
        size = len(data)
        if size > MESSAGE_BYTES_MAX:
            raise ValueError(f"a message of {size} bytes")
        is_packed = content_type == _MSGPACK_TYPE
        decode, text = _MSGPACK if is_packed else _JSON
        try:  # the strict decoder is quick, and nearly all messages pass it
            decoded = decode(data)
            batch = decoded if isinstance(decoded, list) else [decoded]
            count = len(batch)
            # A task sends each of its own events in a message of its own.
            if count == 1 and is_own_type(batch[0].type) and size <= TEXT_CHARS_MAX:
                batch[0].cyme_fields = own_fields(text(data))
            events = self._events_of(batch, text)
        except _REFUSALS:
            return self._salvaged(data, is_packed=is_packed)
        if _ZERO_BYTE in (msgspec.json.encode(events) if is_packed else data):
            return self._salvaged(data, is_packed=is_packed)
        if count > BATCH_MAX:
            self._on_unreadable(count - BATCH_MAX)
        return events

    def _salvaged(self, data: bytes, *, is_packed: bool) -> list[TaskEvent | WorkerEvent]:
        decoded = _read_safely(_lenient_msgpack if is_packed else _lenient_json, data)
        items = decoded if isinstance(decoded, list) else [decoded]
        saved = list(filter(None, map(salvaged, items[:BATCH_MAX])))
        if not saved:
            raise ValueError("a message without events")
        if len(saved) < len(items):
            self._on_unreadable(len(items) - len(saved))
        return self._events_of(saved, partial(_read_safely, _JSON[1]))

    def _events_of(
        self, batch: list[RawEvent], text: Callable[[Any], Any]
    ) -> list[TaskEvent | WorkerEvent]:
        events = []
        for raw in batch[:BATCH_MAX]:
            # Only the first event of a message has the statement of its worker.
            sender = self._senders[raw.hostname, raw.pid, batch[0].cyme_statement]
            if event := event_of(raw, sender, self._now, text):
                events.append(event)
        return events


def _opened(data: bytes) -> tuple[bytes | str, str]:
    """Return the body and the content type of a message in kombu's envelope."""
    if len(data) > 2 * MESSAGE_BYTES_MAX:
        raise ValueError(f"a message of {len(data)} bytes")
    try:
        envelope = _envelope.decode(data)
    except _REFUSALS:  # its headers name the worker, and may have an odd character too
        envelope = _envelope.decode(msgspec.json.encode(_read_safely(_lenient_envelope, data)))
    decoder = _base64_body if envelope.properties.body_encoding == "base64" else _plain_body
    return decoder.decode(envelope.body), envelope.content_type


def _bytes_of(body: object) -> bytes:
    if isinstance(body, str):
        return body.encode(errors="surrogatepass")
    if isinstance(body, bytearray | memoryview):
        return bytes(body)
    raise ValueError(f"a message that is {type(body).__name__}")


def _read_safely(decode: Callable[[Any], T], data: object) -> T:
    """Decode data. Raises ``ValueError`` if it is nested too deeply."""
    try:
        return decode(data)
    except RecursionError as exc:
        raise ValueError("a message that is nested too deeply") from exc


def _lenient_envelope(data: bytes) -> Any:
    return storable(json.loads(data.decode(errors="replace")))


def _lenient_json(data: bytes) -> Any:
    return storable(json.loads(data.decode(errors="replace"), strict=False), TEXT_CHARS_MAX)


def _lenient_msgpack(data: bytes) -> Any:
    try:
        return storable(msgpack.unpackb(data, unicode_errors="replace"), TEXT_CHARS_MAX)
    except ValueError as exc:
        raise ValueError("a message that is no MessagePack") from exc
