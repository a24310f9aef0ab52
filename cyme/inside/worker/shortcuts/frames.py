"""Decodes a task's headers from RabbitMQ, and encodes its acknowledgement."""

from __future__ import annotations

from functools import partial
from struct import Struct
from typing import Any

from amqp import serialization, spec
from amqp.channel import Channel
from vine import promise

from cyme.inside.worker.hooks import Hooks

_METHOD_FRAME = 1
_VOID, _TEXT = b"VS"
_size_at = Struct(">I").unpack_from
_ack_arguments = Struct(">Q?").pack


def shorten_frames(hooks: Hooks) -> None:
    sent = promise()
    sent()
    hooks.wrap(serialization, "loads", read_headers)
    hooks.wrap(Channel, "basic_ack", partial(acknowledge, sent))


def read_headers(loads: Any, format: str, buf: Any, offset: int) -> Any:  # noqa: A002 - py-amqp's name
    """Decode a table. A task has twenty headers, and nearly all are a text or void.

    py-amqp makes two or three calls for each, and tries seventeen other types before void.
    """
    if format != "F" or type(buf) is not bytes:
        return loads(format, buf, offset)
    table: dict[str, Any] = {}
    at = offset + 4
    end = at + _size_at(buf, offset)[0]
    try:
        # An entry is the size of its name in one byte, the name, a letter for its type, the value.
        while at < end:
            type_at = at + 1 + buf[at]
            name, letter = buf[at + 1 : type_at].decode(), buf[type_at]
            if letter == _VOID:
                table[name], at = None, type_at + 1
            elif letter == _TEXT:
                at = type_at + 5 + _size_at(buf, type_at + 1)[0]
                table[name] = buf[type_at + 5 : at].decode()
            else:
                table[name], at = serialization._read_item(buf, type_at)  # noqa: SLF001 - any value
    except (IndexError, UnicodeDecodeError):
        return loads(format, buf, offset)
    return [table], at


def acknowledge(
    sent: Any, basic_ack: Any, channel: Any, delivery_tag: int, multiple: bool = False
) -> Any:
    """Send ``basic.ack`` without py-amqp's general encoder, and return a fulfilled promise."""
    if channel.connection is None or type(delivery_tag) is not int:
        return basic_ack(channel, delivery_tag, multiple)
    arguments = _ack_arguments(delivery_tag, multiple)
    channel.connection.frame_writer(
        _METHOD_FRAME, channel.channel_id, spec.Basic.Ack, arguments, None
    )
    return sent
