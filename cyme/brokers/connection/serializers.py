"""Serializes messages to workers as their application accepts them.

A branch reads only JSON and MessagePack, and never unpickles what comes from a broker. Any other
serializer runs in the application's interpreter (``cyme.controller.own_serializers``).
"""

from __future__ import annotations

import json
import pickle
import re
from collections.abc import Callable, Collection, Mapping
from typing import Any

import msgspec
from kombu.utils.json import loads
from msgspec import Struct

from cyme.base.text.decoding import may_be_unstorable, storable
from cyme.errors import NotSupported
from cyme.models.records import Broker

#: The oldest pickle protocol that Celery's workers receive.
_PICKLE_PROTOCOL = 2

_NOT_ASCII = re.compile(r"[^ -~]")


class Serialized(Struct, frozen=True):
    """The body of a message and its content type."""

    body: bytes
    content_type: str
    content_encoding: str


#: Serializes a body for the workers of a broker. It raises the errors of ``by_stock_serializer``,
#: or ``BrokerUnavailable`` if their application must serialize the body and cannot.
Serialize = Callable[[object, Broker], Serialized]


#: Reads a worker's reply, or raises ``ValueError``.
Decode = Callable[[Serialized], object]
#: Returns how the application of a broker's workers reads their replies; None if a branch does.
DecoderOf = Callable[[Broker], Decode | None]


def no_decoder(_broker: Broker) -> None:
    """A ``DecoderOf`` that knows no application."""


def read(message: Serialized) -> object:
    """Read MessagePack, or JSON under any content type, as many serializers of projects write."""
    try:
        if message.content_type == _FORMS["msgpack"][0]:
            return msgspec.msgpack.decode(message.body)
        has_own_types = b"__type__" in message.body  # those of kombu, such as a datetime
        value = loads(message.body) if has_own_types else json_in(message.body)
        return storable(value) if may_be_unstorable(message.body) else value
    except (TypeError, RecursionError) as exc:
        raise ValueError(str(exc)) from exc


def json_in(data: bytes) -> Any:
    """Read JSON as Python writes it."""
    try:
        return msgspec.json.decode(data)
    except ValueError:  # msgspec refuses NaN, and half of a surrogate pair
        return json.loads(data.decode())


def _as_yaml(body: object) -> bytes:
    """Write JSON, which YAML includes except for surrogate pairs."""
    text = json.dumps(body, ensure_ascii=False)
    return _NOT_ASCII.sub(lambda match: f"\\U{ord(match[0]):08x}", text).encode()


#: Content type, encoding and encoder of each serializer by name, the preferred one first.
_FORMS: Mapping[str, tuple[str, str, Callable[[Any], bytes]]] = {
    "json": ("application/json", "utf-8", lambda body: json.dumps(body).encode()),
    "msgpack": ("application/x-msgpack", "binary", msgspec.msgpack.encode),
    "yaml": ("application/x-yaml", "utf-8", _as_yaml),
    "pickle": (
        "application/x-python-serialize",
        "binary",
        lambda body: pickle.dumps(body, _PICKLE_PROTOCOL),
    ),
}


def written(body: object, accepts: Collection[str]) -> Serialized:
    """Serialize JSON-compatible data in the first format that the application accepts.

    Args:
        accepts: Serializer names or content types, as in ``accept_content``.

    Raises:
        NotSupported: The application accepts no format that Cyme can write.
    """
    for name, (content_type, encoding, write) in _FORMS.items():
        if name in accepts or content_type in accepts:
            return Serialized(write(body), content_type, encoding)
    raise NotSupported(
        f"The application accepts only {', '.join(sorted(accepts))} (accept_content), which Cyme "
        "cannot serialize. Add 'json' to accept_content."
    )


def by_stock_serializer(body: object, broker: Broker) -> Serialized:
    """Serialize a body as ``written`` does, for the workers of a broker."""
    return written(body, broker.options.accepts)


def serializer_for(broker: Broker, serialize: Serialize) -> Callable[[object], Serialized]:
    """Return the serializer of one broker, after trying it.

    That may load an application, which must not count as the time of the broker or of a worker.
    """
    serialize({}, broker)
    return lambda body: serialize(body, broker)
