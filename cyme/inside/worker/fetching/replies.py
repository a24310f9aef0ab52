"""Encodes commands, and splits the bytes from Redis into replies in linear time.

The format is RESP 3 (https://redis.io/docs/latest/develop/reference/protocol-spec/). The parser of
redis-py cannot serve here. It reads that format only from version 5 on, which Celery before 5.4
does not always have. It also blocks the event loop until a reply is whole.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from typing import Any, NamedTuple

_END = b"\r\n"


def encoded(command: Sequence[object]) -> bytes:
    words = [each if isinstance(each, bytes) else str(each).encode() for each in command]
    return b"".join([b"*%d\r\n" % len(words), *[b"$%d\r\n%b\r\n" % (len(it), it) for it in words]])


class Refused(Exception):
    """An error reply of Redis."""


class Push(NamedTuple):
    """A message that answers no command, such as a notification."""

    items: list[Any]


class Replies:
    """A text is read as ``str``, and a map as a list of its keys and values."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._parsing = self._parse()

    def feed(self, data: bytes) -> Iterator[Any]:
        """Yield the replies that these bytes complete."""
        self._unread += data
        while self._unread:
            try:
                next(self._parsing)
            except StopIteration as parsed:
                self._parsing = self._parse()
                yield parsed.value
            else:
                return

    def _parse(self) -> Generator[None, None, Any]:
        """Return the next value, and pause whenever bytes are missing."""
        while (end := self._unread.find(_END)) < 0:
            yield
        line = self._cut(end)
        kind = line[0]
        head = line[1:]
        if kind == "$":
            while len(self._unread) < int(head) + len(_END):
                yield
            return self._cut(int(head))
        if kind in "*%>":  # an array, a map and a push
            items = []
            for _ in range(int(head) * (2 if kind == "%" else 1)):
                item = yield from self._parse()
                items.append(item)
            return Push(items) if kind == ">" else items
        if kind == "-":
            return Refused(head)
        if kind == ":":
            return int(head)
        return None if kind == "_" else head

    def _cut(self, length: int) -> str:
        text = self._unread[:length].decode(errors="replace")
        del self._unread[: length + len(_END)]
        return text
