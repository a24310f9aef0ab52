"""A connection to Redis on which the sender does not wait for the replies.

redis-py opens it, with the application's login, TLS and Sentinel. Any thread or greenlet may send.
The event loop reads, and passes each reply to the callback of its command.
"""

from __future__ import annotations

import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha1
from math import inf
from typing import Any, NamedTuple

from cyme.inside.worker.fetching.replies import Push, Refused, Replies, encoded

#: A call that must wait for Redis fails after this many seconds.
LINK_TIMEOUT_S = 30.0

_READ_BYTES = 64 * 1024

#: These refusals say nothing about what Redis allows.
_PASSING = ("BUSY", "LOADING", "MASTERDOWN", "ERR max number of clients")


def ignore(_reply: object) -> None:
    """The callback of a command whose failure does no harm."""


class _Sent(NamedTuple):
    words: Sequence[object]
    on_reply: Callable[[Any], object]
    at: float


class Link:
    """Its methods raise ``ConnectionError`` if the connection fails.

    Args:
        pool: A pool of redis-py, which knows how to connect.

    Attributes:
        id: Redis's id of the connection.
    """

    def __init__(self, pool: Any, on_push: Callable[[Push], object] = ignore) -> None:
        self._connection = pool.connection_class(**pool.connection_kwargs)
        self._on_push = on_push
        self._socket: Any = None
        self._replies = Replies()
        self._lock = threading.RLock()  # a signal handler may send too
        self._unsent: list[bytes] = []
        self._unanswered: deque[_Sent] = deque()
        self._digests: dict[object, str] = {}  # of the scripts that Redis has
        self._heard_at = -inf
        self.fd = self.id = -1
        self._has_pushed = False

    @property
    def silent_since(self) -> float:
        """Since when Redis owes a reply and has sent nothing; infinite if it owes none."""
        return max(self._unanswered[0].at, self._heard_at) if self._unanswered else inf

    def open(self, *commands: Sequence[object]) -> None:
        """Connect, and run some commands. Raises ``Refused`` if Redis refuses one."""
        replies: list[Any] = []
        try:
            self._connection.connect()
            self._socket = self._connection._sock  # noqa: SLF001 - as Kombu polls it
            self._socket.settimeout(LINK_TIMEOUT_S)
            self.fd = self._socket.fileno()
            for words in (("HELLO", 3), *commands):
                self.send(words, replies.append)
            self.flush()
            while self._unanswered:
                self.read(self.receive())
        except BaseException:
            self.close()
            raise
        for reply in replies:
            if isinstance(reply, Refused):
                self.close()
                raise ConnectionError(str(reply)) if str(reply).startswith(_PASSING) else reply
        self.id = dict(zip(replies[0][::2], replies[0][1::2])).get("id", -1)  # noqa: B905 - Python 3.8

    def is_notified(
        self, reading: Sequence[object], change: Callable[[], object], timeout_s: float
    ) -> bool:
        """Run a command, let another client change what it has read, and wait for a push."""
        self.send(reading)
        self.flush()
        self.drain(LINK_TIMEOUT_S)
        change()
        while not self._has_pushed and self.is_readable(timeout_s):
            self.read(self.receive())
        return self._has_pushed

    def close(self) -> None:
        self._connection.disconnect()

    def send(self, words: Sequence[object], on_reply: Callable[[Any], object] = ignore) -> None:
        """Add a command to the next ``flush``. An error reaches the callback as a ``Refused``."""
        with self._lock:
            self._unanswered.append(_Sent(words, on_reply, time.monotonic()))
            self._unsent.append(encoded(self._shortened(words)))

    def post(self, words: Sequence[object], on_reply: Callable[[Any], object]) -> None:
        """Send a command at once, and leave a failure of the connection to its reader."""
        self.send(words, on_reply)
        with suppress(ConnectionError):
            self.flush()

    def flush(self) -> None:
        if not self._unsent:
            return
        with self._lock:
            unsent = self._unsent
            self._unsent = []
            try:
                self._socket.sendall(b"".join(unsent))
            except OSError as exc:  # Celery would ignore a timeout
                with suppress(OSError):  # nothing may follow half a command
                    self._socket.shutdown(socket.SHUT_RDWR)
                raise ConnectionError(f"Error while writing to Redis: {exc}") from exc

    def is_readable(self, timeout_s: float = 0.0) -> bool:
        if not hasattr(select, "poll"):  # eventlet removes it
            return bool(select.select([self.fd], [], [], timeout_s)[0])
        poller = select.poll()
        poller.register(self.fd, select.POLLIN)
        return bool(poller.poll(timeout_s * 1000))

    def receive(self) -> bytes:
        try:
            with self._lock:  # two threads must not use a connection with TLS at once
                data: bytes = self._socket.recv(_READ_BYTES)
        except OSError as exc:
            raise ConnectionError(f"Error while reading from Redis: {exc}") from exc
        if not data:
            raise ConnectionError("Connection closed by server.")
        self._heard_at = time.monotonic()
        return data

    def read(self, data: bytes) -> None:
        """Pass on the replies that some received bytes complete."""
        for reply in self._replies.feed(data):
            if isinstance(reply, Push):
                self._has_pushed = True
                self._on_push(reply)
                continue
            if not self._unanswered:  # a proxy may explain why it closes the connection
                raise ConnectionError(f"Redis has sent {reply!r} unasked.")
            sent = self._unanswered.popleft()
            if isinstance(reply, Refused) and str(reply).startswith("NOSCRIPT"):
                self._digests.clear()
                self.send(sent.words, sent.on_reply)
                self.flush()
            else:
                sent.on_reply(reply)

    def drain(self, timeout_s: float) -> None:
        """Read the outstanding replies, unless Redis is silent for so long."""
        while self._unanswered and self.is_readable(timeout_s):
            self.read(self.receive())

    def _shortened(self, words: Sequence[object]) -> Sequence[object]:
        """Name a script by its digest from its second use on."""
        if words[0] != "EVAL":
            return words
        if digest := self._digests.get(words[1]):
            return ("EVALSHA", digest, *words[2:])
        self._digests[words[1]] = sha1(str(words[1]).encode()).hexdigest()  # noqa: S324 - Redis's choice
        return words
