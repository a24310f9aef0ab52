"""Serves one connection: reads requests, calls the application via pywsgi, writes replies."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable
from functools import lru_cache
from http import HTTPStatus
from typing import Any
from urllib.parse import quote, unquote_to_bytes

import gevent
import msgspec
from gevent.pywsgi import WSGIHandler, format_date_time

from cyme.api.http.connection import Body, Connection
from cyme.api.http.peers import PEER, Peer
from cyme.api.http.problems import MEDIA_TYPE, Problem, Refusal, internal_problem, problem_of
from cyme.api.http.request_head import Head, parse_head
from cyme.api.http.stream_client import SocketHandoff
from cyme.errors import CymeError, Unavailable

#: The WSGI environ key of a function that returns whether the client is gone or the branch stops.
MUST_END = "cyme.must_end"

logger = logging.getLogger(__name__)

_WITHOUT_BODY = frozenset({204, 304})

_QUEUE_SEGMENT = "/queue/"
_SEGMENTS_BEFORE_URL = 4


class RequestHandler(WSGIHandler):  # type: ignore[misc] # gevent is untyped
    """Serves the requests of one connection, one after the other.

    pywsgi's class calls the application and handles its errors. This class reads a request as one
    block with deadlines, and sends the head and the body of a reply in one piece.
    """

    wsgi_input: Body
    headers_sent: bool
    response_use_chunked: bool

    def __init__(self, sock: Any, address: Any, server: Any) -> None:
        # Skip the base class, which would open a file on the socket; that file has no deadlines.
        self.socket = sock
        self.client_address = address
        self.server = server
        self.origin = str(address[0])
        self.is_idle = True
        self.idle_since = time.monotonic()
        self._connection = Connection(sock, server.timeouts)
        self._peer = Peer(sock, server.socket_search)
        self._must_linger = False
        self._is_handed_off = False

    def mark_closing(self) -> None:
        """Note that the server closes this idle connection, so that it is not chosen again."""
        self.is_idle = False

    def handle(self) -> None:
        """Serve until the client has no further request, or must not send one."""
        try:
            while self._serve_one():
                self._connection.give_way()
            if self._must_linger and not self._is_handed_off:
                self._connection.linger()
        finally:
            if not self._is_handed_off:
                self.socket.close()

    def start_response(
        self, status: str, headers: list[tuple[str, str]], exc_info: Any = None
    ) -> Callable[[bytes], None]:
        """Take the status and the header fields from the application (PEP 3333)."""
        if exc_info and self.headers_sent:
            raise exc_info[1]
        self.code = int(status[:3])
        self._status = status
        self._headers = headers
        return self.write

    def write(self, data: bytes) -> None:
        """Send a piece of the body. The first piece leaves together with the head."""
        head = b"" if self.headers_sent else self._head()
        self.headers_sent = True
        if data and self.response_use_chunked:
            data = b"%x\r\n%b\r\n" % (len(data), data)
        self._sendall(head + data)

    def log_request(self) -> None:
        """Log the request at debug level, without its query or queued URL: both can be secret."""
        if logger.isEnabledFor(logging.DEBUG):
            logger.debug(
                "%s %s %s %s %d bytes %.1f ms",
                self.origin,
                self.command,
                path_without_url(self.environ["PATH_INFO"]),
                self.code,
                self.response_length,
                (self.time_finish - self.time_start) * 1e3,
            )

    def handle_error(self, kind: Any, error: Any, trace: Any) -> None:
        """Reply to an error that escaped the application, if no reply has started yet."""
        self.close_connection = True
        if issubclass(kind, OSError):
            # The application lets no OSError escape, so the client has disconnected.
            return
        if issubclass(kind, gevent.GreenletExit):
            detail = "The branch is stopping, or has too many connections; try again."
            reply = refusal_bytes(Unavailable(detail, 5.0))
        else:
            logger.error("HTTP request failed", exc_info=(kind, error, trace))
            reply = _reply_bytes(internal_problem("http-server"), {})
        if not self.response_length:
            with contextlib.suppress(OSError):
                self._connection.send(reply)

    def process_result(self) -> None:
        """Write the application's result. The head is sent even before the body has data.

        A ``SocketHandoff`` takes over the connection instead.
        """
        if isinstance(self.result, SocketHandoff):
            self._hand_off(self.result)
            return
        for data in self.result:
            if data or not self.headers_sent:
                self.write(data)
        if not self.headers_sent:
            self.write(b"")
        if self.response_use_chunked:
            self._sendall(b"0\r\n\r\n")

    def _hand_off(self, handoff: SocketHandoff) -> None:
        # End the body by closing the connection, as in HTTP/1.0. All clients of a stream can then
        # share the same bytes, which chunked encoding would prevent.
        self.request_version = "HTTP/1.0"
        self.close_connection = True
        self.write(b"")
        self._is_handed_off = True
        handoff.to(self.socket)

    def _serve_one(self) -> bool:
        self.is_idle = True
        self.idle_since = time.monotonic()
        try:
            block = self._connection.read_head()
            if block is None:
                return False
            self.is_idle = False
            self._take(parse_head(block))
        except Refusal as refusal:
            logger.debug("%s sent a bad request: %s", self.origin, refusal)
            with contextlib.suppress(OSError):
                self._connection.send(refusal_bytes(refusal))
                self._must_linger = True
            return False
        except OSError:
            return False
        self.handle_one_response()
        if self.server.is_stopping:  # it may have begun to stop during the reply
            return False
        return not self.close_connection and self.wsgi_input.is_finished

    def _take(self, head: Head) -> None:
        path, _, query = head.target.partition("?")
        self.command = head.method
        self.path = head.target
        self.request_version = head.version
        self.close_connection = not head.keeps_alive
        self.application = self.server.application
        fields = head.fields
        self.wsgi_input = Body(
            self._connection,
            head.content_length,
            expects_continue=head.version == "HTTP/1.1"
            and fields.get("HTTP_EXPECT", "").lower() == "100-continue",
        )
        environ: dict[str, Any] = self.server.get_environ()
        environ["REMOTE_ADDR"] = self.origin
        environ["REMOTE_PORT"] = str(self.client_address[1])
        for name in ("CONTENT_TYPE", "CONTENT_LENGTH"):  # CGI names these without the prefix
            if f"HTTP_{name}" in fields:
                environ[name] = fields.pop(f"HTTP_{name}")
        environ.update(fields)
        environ["REQUEST_METHOD"] = head.method
        environ["RAW_URI"] = head.target
        environ["PATH_INFO"] = (
            unquote_to_bytes(path.encode("latin-1")).decode("latin-1") if "%" in path else path
        )
        environ["QUERY_STRING"] = query
        environ["SERVER_PROTOCOL"] = head.version
        environ["wsgi.input"] = self.wsgi_input
        environ[PEER] = self._peer
        environ[MUST_END] = lambda: self.server.is_stopping or self._connection.is_left()
        self.environ = environ

    def _head(self) -> bytes:
        """Return the head of the response, with the fields that frame its body."""
        headers = self._headers
        given = {name.lower(): value for name, value in headers}
        self._must_linger |= not self.wsgi_input.is_finished
        if self._must_linger or self.server.is_stopping or given.get("connection") == "close":
            self.close_connection = True
        if self.command == "HEAD" and given.get("content-length") == "0":
            # falcon measured an empty body, but a GET would have one.
            headers = [each for each in headers if each[0].lower() != "content-length"]
        if "connection" in given:
            headers = [each for each in headers if each[0].lower() != "connection"]
        lines = [f"HTTP/1.1 {self._status}", *map(": ".join, headers)]
        if self.close_connection:
            lines.append("Connection: close")
        elif self.request_version == "HTTP/1.0":
            lines.append("Connection: keep-alive")
        lines.append(_date_field(int(time.time())))
        if "content-length" not in given and self.code not in _WITHOUT_BODY:
            if isinstance(self.result, list | tuple):
                lines.append(f"Content-Length: {sum(map(len, self.result))}")
            elif self.request_version != "HTTP/1.0":
                self.response_use_chunked = True
                lines.append("Transfer-Encoding: chunked")
        text = "".join(lines)
        if "\r" in text or "\n" in text:
            raise ValueError("a header field of the response contains a line break")
        return ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")

    def _sendall(self, data: bytes | bytearray) -> None:
        self._connection.send(data)
        self.response_length += len(data)


@lru_cache(maxsize=1)
def _date_field(second: int) -> str:
    return f"Date: {format_date_time(second).decode('ascii')}"


def path_without_url(path: str) -> str:
    """Return a decoded path that is safe to log: printable, and cut where a URL begins."""
    if _QUEUE_SEGMENT in path:
        path = "/".join(path.split("/", _SEGMENTS_BEFORE_URL)[:_SEGMENTS_BEFORE_URL]) + "/..."
    before, is_url, _ = path.partition(":/")
    if is_url:
        path = before.rpartition("/")[0] + "/..."
    return quote(path.encode("latin-1"), safe="/!:")


def refusal_bytes(error: CymeError) -> bytes:
    """Return a complete reply that reports an error and closes the connection."""
    return _reply_bytes(*problem_of(error))


def _reply_bytes(problem: Problem, headers: dict[str, str]) -> bytes:
    body = msgspec.json.encode(problem)
    lines = [
        f"HTTP/1.1 {problem.status} {HTTPStatus(problem.status).phrase}",
        _date_field(int(time.time())),
        f"Content-Type: {MEDIA_TYPE}",
        f"Content-Length: {len(body)}",
        "Cache-Control: no-store",
        "X-Content-Type-Options: nosniff",
        "Connection: close",
        *(f"{name}: {value}" for name, value in headers.items()),
    ]
    return "\r\n".join(lines).encode("latin-1") + b"\r\n\r\n" + body
