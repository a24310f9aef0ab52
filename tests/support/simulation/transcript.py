"""The log of a run: lines for the reader, and a digest that distinguishes runs."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from hashlib import blake2b

from cyme.hosting.cluster.protocol.messages import (
    Gossip,
    Items,
    Message,
    Ping,
    PingRequest,
    Pong,
    Welcome,
)
from cyme.models.records.sync_items import Item

#: Lines that are kept for the message of a violation.
LINES_MAX = 400


class Transcript:
    """The log of a run. ``write`` gets every line; ``messages`` adds lines for messages."""

    def __init__(self, write: Callable[[str], None] | None = None, *, messages: bool = False):
        self.messages = messages
        self._write = write
        self._hash = blake2b(digest_size=8)
        self._lines: deque[str] = deque(maxlen=LINES_MAX)

    @property
    def digest(self) -> str:
        """16 hexadecimal digits, which are equal for identical runs."""
        return self._hash.copy().hexdigest()

    @property
    def latest(self) -> list[str]:
        return list(self._lines)

    def record(self, now: float, who: str, what: str) -> None:
        line = f"{now:9.3f}  {who:<6} {what}"
        self._hash.update(line.encode())
        self._lines.append(line)
        if self._write is not None:
            self._write(line)

    def add_to_digest(self, now: float, who: str, what: str, number: int = 0) -> None:
        """Add an entry to the digest only, without a line."""
        self._hash.update(f"{now!r} {who} {what} {number}".encode())


def items_of(message: Message) -> Iterable[Item]:
    match message:
        case Gossip():
            return [gossip_item.item for gossip_item in message.gossip_items]
        case Items():
            return message.items
        case Welcome():
            return message.statements
        case Ping() | Pong() | PingRequest():
            return () if message.about is None else (message.about,)
    return ()
