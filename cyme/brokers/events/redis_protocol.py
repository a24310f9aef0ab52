"""Splits the byte stream of a Redis subscription into replies.

The format is RESP version 2 (https://redis.io/docs/latest/develop/reference/protocol-spec/): each
reply is an array of byte strings and integers. Splitting costs a tenth of the time of redis-py's
parser, so even a branch with no time to decode events can skip them.
"""

from __future__ import annotations

import re
from typing import Final

#: By default, Redis itself ends a subscription for a message of 32 MiB.
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
ELEMENTS_MAX: Final = 16

_END: Final = b"\r\n"

#: Nearly all replies begin so: a message's pattern, its channel, and the size of its data.
_MESSAGE_HEAD: Final = re.compile(
    rb"\*4\r\n\$8\r\n(pmessage)\r\n\$\d+\r\n([^\r]*)\r\n\$(\d+)\r\n([^\r]*)\r\n\$(\d+)\r\n"
)


class ErrorReply(ValueError):
    """The server has refused a command."""


class Replies:
    """Splits bytes into replies, and buffers an incomplete reply for the next call."""

    def __init__(self) -> None:
        self._left = bytearray()

    def take(self, data: bytes) -> list[list[bytes]]:
        """Return the replies that end in these bytes.

        Raises:
            ValueError: A reply is malformed, too long, or an error.
        """
        self._left += data
        replies = []
        at = 0
        while parsed := _message(self._left, at) or _reply(self._left, at):
            reply, at = parsed
            replies.append(reply)
        del self._left[:at]
        if len(self._left) > REPLY_BYTES_MAX:
            raise ValueError(f"a reply has more than {REPLY_BYTES_MAX} bytes")
        return replies


def _message(data: bytearray, at: int) -> tuple[list[bytes], int] | None:
    """Return a complete message as ``_reply`` does, but faster; else None."""
    if head := _MESSAGE_HEAD.match(data, at):
        kind, pattern, channel_size, channel, data_size = head.groups()
        end = head.end() + int(data_size)
        if len(channel) == int(channel_size) and end + len(_END) <= len(data):
            return [kind, pattern, channel, bytes(data[head.end() : end])], end + len(_END)
    return None


def _reply(data: bytearray, at: int) -> tuple[list[bytes], int] | None:
    """Return the reply that starts at an offset, and its end; None if it is incomplete."""
    line = _line(data, at)
    if line is None:
        return None
    head, at = line
    if head[:1] != b"*":
        error = ErrorReply if head[:1] == b"-" else ValueError
        raise error(head[1:201].decode("utf-8", "replace") or "an empty reply")
    count = int(head[1:])
    if not 0 <= count <= ELEMENTS_MAX:
        raise ValueError(f"a reply of {count} elements")
    elements = []
    for _ in range(count):
        line = _line(data, at)
        if line is None:
            return None
        head, at = line
        element = head[1:]
        if head[:1] == b"$":
            size = int(element)
            end = at + size
            if size >= 0 and end + len(_END) > len(data):
                return None
            element, at = (bytes(data[at:end]), end + len(_END)) if size >= 0 else (b"", at)
        elif head[:1] != b":":
            raise ValueError("a reply that does not belong to a subscription")
        elements.append(element)
    return elements, at


def _line(data: bytearray, at: int) -> tuple[bytes, int] | None:
    end = data.find(_END, at)
    return None if end < 0 else (bytes(data[at:end]), end + len(_END))
