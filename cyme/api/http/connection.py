"""One client's connection: reads with deadlines, and the body of a request.

A client that sends a byte a second must not keep a connection forever. So every deadline covers a
whole head or body, never just the next byte.

A client that sends continuously must not block the process either. gevent switches only when a
socket has nothing to read, so this module yields explicitly. It yields with a timer, because
``sleep(0)`` returns up to fifty times before gevent checks any timer.
"""

from __future__ import annotations

import select
import socket
import time
from typing import Any

import gevent
from gevent.monkey import get_original
from msgspec import Struct

from cyme.api.http.problems import Refusal
from cyme.api.http.request_head import find_head_end

_RECEIVE_BYTES = 64 * 1024
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"

#: A chunk's size line, extensions included (RFC 9112, section 7.1).
_CHUNK_LINE_BYTES_MAX = 1024
_CHUNK_SIZE_DIGITS_MAX = 15
_TRAILER_LINES_MAX = 20

#: Each chunk has an overhead. This allows the largest accepted body in chunks of 256 bytes.
CHUNKS_MAX = 32 * 1024

#: Yield to other greenlets after this many chunks.
_CHUNKS_PER_BATCH = 128

#: A sleep of this many seconds lets the event loop run once.
_MOMENT_S = 1e-6

#: Twice the largest accepted body. A client that sends more may miss the reason for its refusal.
_LINGERED_BYTES_MAX = 16 * 1024 * 1024

#: The unpatched ``poll``, which is only used without waiting.
_Poll: Any = get_original("select", "poll")

#: The events that mean the peer has closed. Without POLLRDHUP, only hang-ups and errors show it.
_LEFT = getattr(select, "POLLRDHUP", 0) | select.POLLHUP | select.POLLERR


class Timeouts(Struct, frozen=True, kw_only=True):
    """How long a connection waits for its client, each in seconds.

    Attributes:
        idle_s: For the first byte of the next request.
        linger_s: For the client to read the reply to a request that was not read completely.
    """

    idle_s: float = 65.0
    head_s: float = 10.0
    body_s: float = 60.0
    send_s: float = 60.0
    linger_s: float = 2.0


class Connection:
    """Reads from a client with deadlines, and buffers pipelined data for the next request."""

    def __init__(self, sock: socket.socket, timeouts: Timeouts) -> None:
        self._socket = sock
        self._timeouts = timeouts
        self._buffer = bytearray()

    def read_head(self) -> bytes | None:
        """Return the next request's head, or None when the client has no further one."""
        buffer = self._buffer
        searched = 0
        deadline: float | None = None
        while True:
            if not searched:
                while buffer[:2] == b"\r\n":
                    del buffer[:2]
            if buffer:
                end = find_head_end(buffer, searched)
                if end >= 0:
                    head = bytes(buffer[:end])
                    del buffer[:end]
                    return head
                searched = len(buffer)
                if deadline is None:
                    deadline = time.monotonic() + self._timeouts.head_s
            try:
                piece = self._receive(deadline)
            except TimeoutError:
                if not buffer:
                    return None
                raise Refusal(408, "The request headers did not arrive in time.") from None
            if not piece:
                return None
            buffer += piece

    def read(self, size: int, deadline: float) -> bytes:
        """Return up to ``size`` bytes of the body, at least one."""
        if not self._buffer:
            self._fill(deadline)
        piece = bytes(self._buffer[:size])
        del self._buffer[:size]
        return piece

    def read_line(self, size_max: int, deadline: float) -> bytes:
        """Return a line of a chunked body's framing, without its CR LF."""
        while True:
            end = self._buffer.find(b"\n")
            if end > size_max or (end < 0 and len(self._buffer) > size_max):
                raise Refusal(400, "A line of the chunked body is too long.")
            if end >= 0:
                line = bytes(self._buffer[: end + 1])
                del self._buffer[: end + 1]
                if line[-2:] != b"\r\n" or b"\r" in line[:-2]:
                    raise Refusal(400, "The lines of a chunked body must end with CR LF.")
                return line[:-2]
            self._fill(deadline)

    def send(self, data: bytes | bytearray) -> None:
        deadline = time.monotonic() + self._timeouts.send_s
        self._socket.settimeout(self._timeouts.send_s)
        sent = self._socket.send(data)  # usually sends everything, and is cheaper than sendall
        if sent < len(data):
            self._socket.settimeout(max(deadline - time.monotonic(), _MOMENT_S))
            self._socket.sendall(memoryview(data)[sent:])

    def is_left(self) -> bool:
        """Return whether the client has closed the connection.

        A half-close counts too, because HTTP clients do not half-close while they wait.
        """
        poll = _Poll()
        poll.register(self._socket.fileno(), _LEFT)
        return bool(poll.poll(0))

    def body_deadline(self) -> float:
        """Return the deadline for a body that starts now."""
        return time.monotonic() + self._timeouts.body_s

    def give_way(self) -> None:
        """Yield to other greenlets if the client has already sent its next request."""
        if self._buffer:
            gevent.sleep(_MOMENT_S)

    def linger(self) -> None:
        """Drain the client's data for a while, because closing now would discard the reply."""
        deadline = time.monotonic() + self._timeouts.linger_s
        left = _LINGERED_BYTES_MAX
        try:
            self._socket.shutdown(socket.SHUT_WR)
            while left > 0 and (piece := self._receive(deadline)):
                left -= len(piece)
                gevent.sleep(_MOMENT_S)
        except OSError:
            pass

    def _fill(self, deadline: float) -> None:
        try:
            piece = self._receive(deadline)
        except TimeoutError:
            raise Refusal(408, "The request body did not arrive in time.") from None
        except OSError as exc:
            raise Refusal(400, "The connection broke within the request's body.") from exc
        if not piece:
            raise Refusal(400, "The request body is shorter than announced.")
        self._buffer += piece

    def _receive(self, deadline: float | None) -> bytes:
        left_s = self._timeouts.idle_s if deadline is None else deadline - time.monotonic()
        if left_s <= 0:
            raise TimeoutError
        self._socket.settimeout(left_s)
        return self._socket.recv(_RECEIVE_BYTES)


class Body:
    """The body of one request; without a length it is chunked.

    It serves as ``wsgi.input``, but lacks the methods for reading lines, which are never used.
    """

    def __init__(
        self, connection: Connection, content_length: int | None, *, expects_continue: bool
    ) -> None:
        self._connection = connection
        self._chunked = content_length is None
        self._left = content_length or 0
        self._chunks = 0
        self._expects_continue = expects_continue
        self._deadline: float | None = None
        self.is_finished = content_length == 0

    def read(self, size: int | None = -1) -> bytes:
        """Return ``size`` bytes, or fewer at the end; all bytes if it is None or negative."""
        left = -1 if size is None or size < 0 else size
        pieces: list[bytes] = []
        while left and not self.is_finished:
            piece = self._piece(left if left > 0 else _RECEIVE_BYTES)
            pieces.append(piece)
            if left > 0:
                left -= len(piece)
        return b"".join(pieces)

    def _discard(self) -> None:
        """Do nothing. pywsgi calls this after the reply, but an unread body ends the connection."""

    def _piece(self, size: int) -> bytes:
        if self._deadline is None:
            self._deadline = self._connection.body_deadline()
            if self._expects_continue:
                self._expects_continue = False
                try:
                    self._connection.send(_CONTINUE)
                except OSError as exc:
                    raise Refusal(400, "The connection broke before the request's body.") from exc
        if self._chunked and not self._left:
            self._left = self._chunk_size(self._deadline)
            if not self._left:
                self._skip_trailers(self._deadline)
                self.is_finished = True
                return b""
        piece = self._connection.read(min(size, self._left), self._deadline)
        self._left -= len(piece)
        if not self._left:
            if self._chunked:
                if self._connection.read_line(_CHUNK_LINE_BYTES_MAX, self._deadline):
                    raise Refusal(400, "The chunked body has a chunk that is longer than its size.")
            else:
                self.is_finished = True
        return piece

    def _chunk_size(self, deadline: float) -> int:
        self._chunks += 1
        if self._chunks > CHUNKS_MAX:
            raise Refusal(413, "The chunked body has too many small chunks; send larger ones.")
        if not self._chunks % _CHUNKS_PER_BATCH:
            gevent.sleep(_MOMENT_S)
        line = self._connection.read_line(_CHUNK_LINE_BYTES_MAX, deadline)
        digits = line.split(b";")[0].rstrip(b" \t")
        if not digits or digits.strip(b"0123456789abcdefABCDEF"):
            raise Refusal(400, "The chunked body has a chunk without a size.")
        if len(digits) > _CHUNK_SIZE_DIGITS_MAX:
            raise Refusal(413, "The chunked body has a chunk that is too large.")
        return int(digits, 16)

    def _skip_trailers(self, deadline: float) -> None:
        for _ in range(_TRAILER_LINES_MAX):
            if not self._connection.read_line(_CHUNK_LINE_BYTES_MAX, deadline):
                return
        raise Refusal(400, "The chunked body has too many trailers.")
