"""Streaming replies: the connection leaves the WSGI server, and needs no greenlet.

A responder returns a ``SocketHandoff`` in place of a body. The server writes the reply's head,
hands the socket over and forgets the connection. A ``StreamClient`` then writes to the socket.

Laws:

* Nothing here switches greenlets, so one slow client cannot delay a write to a thousand.
* Clients share bytes without copying, and each client's buffer is bounded. Beyond the bound, whole
  frames are dropped and counted. A client that reads nothing for long is disconnected.
* A partly sent frame is always completed, so frames never interleave.
"""

from __future__ import annotations

import _socket
import socket
import ssl
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

import gevent

#: The most bytes that are buffered for one client, here and in the kernel.
WAITING_BYTES_MAX = 128 * 1024
KERNEL_BYTES = 64 * 1024

#: A client that reads nothing for this many seconds while data waits is disconnected.
STALLED_S_MAX = 30.0

#: A client that lost this many frames since its buffer was last empty is disconnected. Its state is
#: useless by then, and it learns more by reconnecting.
DROPPED_MAX = 5_000

#: A client that sends more than this many bytes after its request is disconnected.
HEARD_BYTES_MAX = 64 * 1024

_READ = 1
_WRITE = 2
_RECEIVE_BYTES = 4096


class SocketHandoff:
    """A reply whose body begins with ``first`` and is then written outside the server.

    ``take`` receives the socket. If the server does not hand it over, ``give_up`` is called.
    """

    def __init__(
        self, first: bytes, *, take: Callable[[Any], None], give_up: Callable[[], None]
    ) -> None:
        self._first = first
        self._take = take
        self._give_up = give_up
        self._is_settled = False

    def __iter__(self) -> Iterator[bytes]:
        """Yield only the beginning, for a server that does not support handoffs."""
        return iter((self._first,))

    def to(self, sock: Any) -> None:
        """Hand the socket over, after the head of the reply was sent."""
        self._is_settled = True
        self._take(sock)

    def close(self) -> None:
        """Give up unless the socket was handed over. WSGI servers call this after every reply."""
        if not self._is_settled:
            self._is_settled = True
            self._give_up()


class StreamClient:
    """Writes frames to one client without blocking. It owns the client's socket.

    ``on_gone`` is called once, when the client disconnects or is dropped. ``dropped_frame`` builds
    the frame that reports the number of lost events.
    """

    def __init__(
        self, sock: Any, on_gone: Callable[[], None], dropped_frame: Callable[[int], bytes]
    ) -> None:
        self._socket = _unblocked(sock)
        self._on_gone = on_gone
        self._dropped_frame = dropped_frame
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._sent = 0  # bytes already sent of the first waiting item
        self._dropped = 0
        self._heard = 0
        self._stalled_since = 0.0
        self.is_open = True
        loop = gevent.get_hub().loop
        number = self._socket.fileno()
        self._writing: Any = loop.io(number, _WRITE)
        self._reading: Any = loop.io(number, _READ)
        self._reading.start(self._listen)

    def push(self, frames: bytes, count: int = 1) -> None:
        """Send or buffer whole frames that contain ``count`` events."""
        if not self.is_open:
            return
        if self._waiting and self._is_beyond_hope():
            self._gone()
            return
        if self._waiting and self._waiting_bytes + len(frames) > WAITING_BYTES_MAX:
            self._dropped += count
            return
        self._waiting.append(frames)
        self._waiting_bytes += len(frames)
        if not self._writing.active:
            self._flush()

    def lose(self, count: int) -> None:
        """Report to the client that events were lost upstream."""
        self._dropped += count
        if not self._waiting:
            self._report_dropped()

    def close(self) -> None:
        """End the connection; ``on_gone`` is not called."""
        if not self.is_open:
            return
        self.is_open = False
        for watcher in (self._reading, self._writing):
            watcher.stop()
            watcher.close()
        self._waiting.clear()
        self._socket.close()

    # --- sending --------------------------------------------------------------------------------

    def _flush(self) -> None:
        """Send as much as the socket accepts, and the rest when it becomes writable."""
        try:
            while self._waiting:
                sent = self._send(memoryview(self._waiting[0])[self._sent :])
                if not sent:
                    break
                self._stalled_since = 0.0
                self._sent += sent
                if self._sent == len(self._waiting[0]):
                    self._waiting_bytes -= len(self._waiting.popleft())
                    self._sent = 0
        except OSError:
            self._gone()
            return
        if not self._waiting and self._dropped:
            self._report_dropped()
        if self._waiting:
            self._stalled_since = self._stalled_since or time.monotonic()
            if not self._writing.active:
                self._writing.start(self._flush)
        elif self.is_open:
            self._writing.stop()

    def _send(self, data: bytes | memoryview) -> int:
        """Return how many bytes were sent; 0 if the socket is full."""
        try:
            return int(self._socket.send(data))
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return 0

    def _is_beyond_hope(self) -> bool:
        if self._dropped > DROPPED_MAX:
            return True
        return time.monotonic() - self._stalled_since > STALLED_S_MAX

    def _report_dropped(self) -> None:
        frame = self._dropped_frame(self._dropped)
        self._dropped = 0
        self.push(frame)

    # --- receiving ------------------------------------------------------------------------------

    def _listen(self) -> None:
        """Detect a disconnect, and discard any data that the client sends."""
        try:
            piece = self._socket.recv(_RECEIVE_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            return
        except OSError:
            piece = b""
        self._heard += len(piece)
        if not piece or self._heard > HEARD_BYTES_MAX:
            self._gone()

    def _gone(self) -> None:
        if self.is_open:
            self.close()
            self._on_gone()


def _unblocked(sock: Any) -> Any:
    """Return a socket that never blocks or switches greenlets.

    Without TLS, this is a raw socket, which takes a fraction of the memory of gevent's.
    """
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, KERNEL_BYTES)
    if hasattr(sock, "pending"):  # TLS
        sock.settimeout(0.0)
        return sock
    plain = _socket.socket(fileno=sock.detach())
    plain.setblocking(False)
    return plain
