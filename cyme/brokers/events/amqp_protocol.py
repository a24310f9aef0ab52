"""Reads the messages of one channel from a connection of py-amqp.

py-amqp makes nine system calls for a message, and decodes all its properties and headers. That
takes longer than all that a branch does with an event. The format is AMQP 0-9-1
(https://www.rabbitmq.com/amqp-0-9-1-protocol): a message is a method, a header and the parts of its
body, each in a frame. py-amqp handles all other frames.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any, Final

from msgspec import Struct

RECEIVED_BYTES_MAX: Final = 64 * 1024

#: A frame has a type, a channel and a size before its payload, and one byte after it.
_FRAME_HEAD: Final = struct.Struct(">BHI")
_FRAME_END: Final = 0xCE
_HEADER: Final = 2

#: The class and the method of ``basic.deliver``. The consumer's tag and the delivery's follow.
_DELIVER: Final = struct.pack(">HH", 60, 60)
_TAG: Final = struct.Struct(">Q")

#: A header has the size of the body, and flags for its properties. The content type is the first.
_HEADER_HEAD: Final = struct.Struct(">4xQH")
_HAS_CONTENT_TYPE: Final = 1 << 15

#: The type, the channel and the payload of a frame.
Frame = tuple[int, int, bytes]


class Delivery(Struct):
    """Those attributes of kombu's ``Message`` that a listener needs."""

    channel: Any
    delivery_tag: int
    content_type: str | None = None
    body: bytes = b""


class Deliveries:
    """Takes the place of py-amqp for the messages of a channel, also while that awaits a reply."""

    def __init__(self, channel: Any, on_message: Callable[[Delivery], None]) -> None:
        self._channel = channel
        self._on_message = on_message
        self._connection = channel.connection
        self._on_other_frame = self._connection.on_inbound_frame
        self._connection.on_inbound_frame = self._on_frame
        self._begun: Delivery | None = None
        self._parts: list[bytes] = []
        self._missing_bytes = 0

    def drain_events(self, timeout: float) -> None:
        """Read until a message or a method is complete, or raise ``TimeoutError`` at a silence."""
        while True:
            completed = list(map(self._on_frame, self._read(timeout)))
            if any(completed):
                return

    def _read(self, timeout_s: float) -> list[Frame]:
        transport = self._connection.transport
        with transport.having_timeout(timeout_s) as sock:
            data = sock.recv(RECEIVED_BYTES_MAX)
        if not data:
            raise ConnectionError("it closed the connection")
        # py-amqp's buffer has the beginning of a frame, so that either reader can go on.
        frames, transport._read_buffer = frames_in(transport._read_buffer + data)  # noqa: SLF001
        return frames

    def _on_frame(self, frame: Frame) -> bool:
        """Return whether a frame completes a message or a method, as py-amqp's handler does."""
        kind, channel, payload = frame
        message = self._begun
        if channel != self._channel.channel_id or not (message or payload.startswith(_DELIVER)):
            return bool(self._on_other_frame(frame))
        if message is None:
            self._connection.bytes_recv += 1  # py-amqp's check of heartbeats looks at it
            (tag,) = _TAG.unpack_from(payload, _end_of_text(payload, len(_DELIVER)))
            self._begun = Delivery(self._channel, tag)
            return False
        if kind == _HEADER:
            self._missing_bytes, flags = _HEADER_HEAD.unpack_from(payload)
            if flags & _HAS_CONTENT_TYPE:
                at = _HEADER_HEAD.size
                message.content_type = payload[at + 1 : _end_of_text(payload, at)].decode("latin-1")
        else:
            self._parts.append(payload)
            self._missing_bytes -= len(payload)
        if self._missing_bytes > 0:
            return False
        message.body = b"".join(self._parts)
        self._parts.clear()
        self._begun = None
        self._on_message(message)
        return True


def frames_in(data: bytes) -> tuple[list[Frame], bytes]:
    """Return the whole frames in some bytes, and the rest. A wrong end is a ``ValueError``."""
    frames = []
    at = 0
    size = len(data)
    while (first := at + _FRAME_HEAD.size) < size:
        kind, channel, payload_size = _FRAME_HEAD.unpack_from(data, at)
        end = first + payload_size
        if end >= size:
            break
        if data[end] != _FRAME_END:
            raise ValueError("a frame without its end")
        frames.append((kind, channel, data[first:end]))
        at = end + 1
    return frames, data[at:]


def _end_of_text(payload: bytes, at: int) -> int:
    """Return the end of a short string, whose first byte is its length."""
    return at + 1 + payload[at]
