"""Finds the messages in the byte stream of a Redis subscription.

The format is RESP version 2 (https://redis.io/docs/latest/develop/reference/protocol-spec/): each
reply is an array of byte strings and integers. Finding messages costs a tenth of the time of
redis-py's parser, so even a branch with no time to decode events can skip them.
"""

from __future__ import annotations

import re
from typing import Final

#: By default, Redis itself ends a subscription for a message of 32 MiB.
REPLY_BYTES_MAX: Final = 64 * 1024 * 1024
ELEMENTS_MAX: Final = 16

_END: Final = b"\r\n"

#: A message begins so: its pattern, its channel, and the size of its data.
_MESSAGE_HEAD: Final = re.compile(
    rb"\*4\r\n\$8\r\npmessage\r\n\$\d+\r\n[^\r]*\r\n\$\d+\r\n[^\r]*\r\n\$(\d+)\r\n"
)


class ErrorReply(ValueError):
    """The server has refused a command."""


class Replies:
    """Reads replies, and buffers an incomplete reply for the next call."""

    def __init__(self) -> None:
        self._left = bytearray()

    def messages_in(self, data: bytes) -> list[bytes]:
        """Return the data of the messages that end in these bytes, and skip other replies.

        Raises:
            ValueError: A reply is malformed, too long, or an error.
        """
        left = self._left
        left += data
        last_end = len(left) - len(_END)
        messages = []
        at = 0
        while True:
            if head := _MESSAGE_HEAD.match(left, at):
                first = head.end()
                end = first + int(head[1])
                if end > last_end:
                    break
                messages.append(bytes(left[first:end]))
                at = end + len(_END)
            elif end := _end_of_reply(left, at):
                at = end
            else:
                break
        del left[:at]
        if len(left) > REPLY_BYTES_MAX:
            raise ValueError(f"a reply has more than {REPLY_BYTES_MAX} bytes")
        return messages


def _end_of_reply(data: bytearray, at: int) -> int:
    """Return the end of the reply that starts at an offset; 0 if it is incomplete."""
    line = _line(data, at)
    if line is None:
        return 0
    head, at = line
    if head[:1] != b"*":
        error = ErrorReply if head[:1] == b"-" else ValueError
        raise error(head[1:201].decode("utf-8", "replace") or "an empty reply")
    count = int(head[1:])
    if not 0 <= count <= ELEMENTS_MAX:
        raise ValueError(f"a reply of {count} elements")
    for _ in range(count):
        line = _line(data, at)
        if line is None:
            return 0
        head, at = line
        if head[:1] not in {b"$", b":"}:
            raise ValueError("a reply that does not belong to a subscription")
        if head[:1] == b"$" and (size := int(head[1:])) >= 0:
            at += size + len(_END)
    return at if at <= len(data) else 0


def _line(data: bytearray, at: int) -> tuple[bytes, int] | None:
    end = data.find(_END, at)
    return None if end < 0 else (bytes(data[at:end]), end + len(_END))
