"""HTTP/1.1 to one or several branches, over pooled connections.

Laws:

* A connection serves one request at a time. Each thread or greenlet takes its own from the pool.
* The client tries another branch only if the first cannot have received the request, or if the
  request is safe to repeat. It never does so after an answer, whatever its status.
* A read that is normally quick moves on to the next branch if the first stays silent for a while.
* Every wait ends at the deadline, however slowly the bytes arrive.
"""

from __future__ import annotations

import io
import logging
import os
import socket
import ssl
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, IncompleteRead
from pathlib import Path
from select import select
from typing import TYPE_CHECKING, Any, TypeVar

from cyme.base.runtime.windows import IS_WINDOWS
from cyme.base.text.urls import CLUSTER_SERVER_NAME
from cyme.client.addresses import BranchAddress
from cyme.client.chunks import ChunkDecoder
from cyme.client.errors import BadReply, ClientError, ConnectionFailed, Timeout, TooLarge
from cyme.client.messages import Deadline, Reply, Request
from cyme.errors import Remedy
from cyme.worker_protocol import system

if TYPE_CHECKING:
    from typing_extensions import Buffer

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 5.0
#: If a name has further addresses, each has this many seconds to accept the connection.
NEXT_RECORD_AFTER_S = 1.5
#: A quick read moves on to another branch, if there is one, after this many seconds of silence.
FAILOVER_AFTER_S = 8.0
#: TCP keepalive probes start after this many seconds of silence.
KEEPALIVE_IDLE_S = 60
IDLE_MAX = 8
#: Idle connections are reused only for this long, because a branch closes them later.
CONNECTION_IDLE_S_MAX = 20.0

REPLY_BYTES_MAX = 256 * 1024 * 1024
_PART_BYTES = 64 * 1024
#: Ctrl-C does not interrupt a read on Windows, so a read there returns this often, in seconds.
_WAKE_S = 0.25

_NOT_OF_CLUSTER = (
    "has a certificate that is not trusted ({}). Another program may use that address. If the "
    "cluster was restored with an earlier secret, log in with a new invitation."
)

T = TypeVar("T")


class Connections:
    """Carries requests to the first of several branches that can be reached.

    Args:
        addresses: Where the branches are, the preferred one first.
        tokens: The token for each URL; there may be none.
        ca: A file with the certificates to trust instead of the system's.
        tls: A context to use in place of ``ca``.
        server_name: The name that certificates must have; by default the host of the address.
    """

    def __init__(
        self,
        addresses: Sequence[BranchAddress],
        tokens: Mapping[str, str],
        *,
        ca: str | Path | None = None,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> None:
        self._addresses = tuple(addresses)
        self._tokens = dict(tokens)
        self._ca = ca
        self._given_tls = tls
        self._server_name = server_name
        self._good = 0
        self._closings = 0  # how often ``close`` was called
        self._lock = threading.Lock()
        self._idle: defaultdict[BranchAddress, list[_BranchConnection]] = defaultdict(list)

    @property
    def url(self) -> str:
        """The branch that the next request goes to."""
        return self._addresses[self._good].url

    def send(self, request: Request, deadline: Deadline) -> Reply:
        return self._from_any(request, deadline, partial(self._whole, self._closings))

    def open(self, request: Request, deadline: Deadline) -> Streamed:
        return self._from_any(request, deadline, Streamed)

    def close(self) -> None:
        """Close the idle connections. Those in use are closed when their requests end."""
        with self._lock:
            self._closings += 1
            idle = [each for kept in self._idle.values() for each in kept]
            self._idle.clear()
        for connection in idle:
            connection.close()

    def _from_any(
        self,
        request: Request,
        deadline: Deadline,
        read: Callable[[_BranchConnection, HTTPResponse], T],
    ) -> T:
        """Return the answer of the first branch that answers. Quick reads skip a silent one."""
        first = self._good
        count = len(self._addresses)
        for offset in range(count):
            index = (first + offset) % count
            address = self._addresses[index]
            is_last = offset == count - 1
            deadline.check(request, address.url)
            begins = deadline
            if request.is_quick and not is_last:
                begins = Deadline(deadline.at_most_s(FAILOVER_AFTER_S))
            try:
                connection, response = self._ask(request, address, begins)
                connection.deadline = deadline
                answer = read(connection, response)
            except ConnectionFailed as exc:
                if is_last or (exc.was_sent and not request.is_idempotent):
                    raise
            except Timeout:
                if begins is deadline:
                    raise
                silence = "%s did not answer for %g s; trying the next branch"
                logger.warning(silence, address.url, begins.timeout_s)
            else:
                self._good = index
                return answer
        raise AssertionError("the last branch answers or raises")

    def _ask(
        self, request: Request, address: BranchAddress, deadline: Deadline
    ) -> tuple[_BranchConnection, HTTPResponse]:
        token = self._tokens.get(address.url)
        connection = self._kept(address)
        if connection is not None:
            try:
                return connection, connection.ask(request, deadline, token)
            except ConnectionFailed:
                # Most likely the branch has just closed it, and did not get the request.
                if not request.is_idempotent:
                    raise
        connection = _BranchConnection(address, self._server_name or address.host)
        connection.begin(request, deadline, self._tls if address.is_secure else None)
        return connection, connection.ask(request, deadline, token)

    def _whole(self, closings: int, connection: _BranchConnection, response: HTTPResponse) -> Reply:
        try:
            body = _read_all(connection, response)
        except BaseException:
            connection.close()
            raise
        finally:
            response.close()
        if not response.will_close:
            self._keep(connection, closings)
        return Reply(response.status, _fields(response), body, connection.address.url)

    def _kept(self, address: BranchAddress) -> _BranchConnection | None:
        while True:
            with self._lock:
                if not self._idle[address]:
                    return None
                connection = self._idle[address].pop()
            if connection.is_fresh():
                return connection
            connection.close()

    def _keep(self, connection: _BranchConnection, closings: int) -> None:
        """Pool a connection, unless ``close`` was called since its request began."""
        connection.idle_since = time.monotonic()
        with self._lock:
            kept = self._idle[connection.address]
            surplus: _BranchConnection | None = connection
            if closings == self._closings:
                kept.append(connection)
                surplus = kept.pop(0) if len(kept) > IDLE_MAX else None
        if surplus is not None:
            surplus.close()

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        try:
            return self._given_tls or ssl.create_default_context(cafile=self._ca)
        except OSError as exc:
            raise ConnectionFailed(f"{self._ca} has no certificates: {_reason(exc)}.") from exc


class _BranchConnection(HTTPConnection):
    """A connection to a branch, with its current request and that request's deadline."""

    def __init__(self, address: BranchAddress, server_name: str) -> None:
        super().__init__(address.host, address.port)
        self.address = address
        self._server_name = server_name
        self.request_served: Request
        self.deadline = Deadline(None)
        self.idle_since = 0.0
        self.answer: _AnswerBytes
        self._pid = os.getpid()
        self.auto_open = 0
        self.response_class = self._response  # type: ignore[assignment] # a factory is enough

    def is_fresh(self) -> bool:
        """Return whether the connection can be reused, as far as the client can know."""
        if self.sock is None or time.monotonic() - self.idle_since > CONNECTION_IDLE_S_MAX:
            return False
        if self._pid != os.getpid():
            return False  # the process was forked, and both would read each other's answers
        try:
            return not select([self.sock], [], [], 0)[0]
        except ValueError:
            return False  # the descriptor is too high for select()

    def begin(self, request: Request, deadline: Deadline, tls: ssl.SSLContext | None) -> None:
        """Connect, for a request."""
        self.request_served = request
        try:
            self._connect_to_any(deadline, tls)
        except OSError as exc:
            self.close()
            remedies = []
            why = f"cannot be reached: {_reason(exc)}. Is Cyme running there?"
            if isinstance(exc, ssl.SSLCertVerificationError):
                remedies = [Remedy("name-authority")]
                why = (
                    f"has a certificate that is not trusted ({exc.verify_message}). Name the "
                    f"authority that signed it {remedies[0]}."
                )
                if self._server_name == CLUSTER_SERVER_NAME:
                    remedies = []
                    why = _NOT_OF_CLUSTER.format(exc.verify_message)
            elif isinstance(exc, ssl.SSLError):
                why = f"cannot be reached: {_reason(exc)}. Does it use https, or http?"
            error = ConnectionFailed(f"{self.address.url} {why}", **self._about())
            raise error.suggesting(*remedies) from exc

    def _connect_to_any(self, deadline: Deadline, tls: ssl.SSLContext | None) -> None:
        """Try each address of the host, because an old record may lead to another's server."""
        hosts = hosts_of(self.address)
        errors = []
        for host in hosts:
            try:
                limit_s = CONNECT_TIMEOUT_S if host == hosts[-1] else NEXT_RECORD_AFTER_S
                self._connect_to(host, deadline, limit_s, tls)
            except OSError as exc:
                self.close()
                errors.append(exc)
            else:
                return
        raise next((each for each in errors if isinstance(each, ssl.SSLError)), errors[-1])

    def _connect_to(
        self, host: str, deadline: Deadline, limit_s: float, tls: ssl.SSLContext | None
    ) -> None:
        self.timeout = deadline.at_most_s(CONNECT_TIMEOUT_S)
        if not self.timeout:
            raise TimeoutError
        self.sock = socket.create_connection((host, self.port), min(self.timeout, limit_s))
        self.sock.settimeout(self.timeout)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # A log may be silent for days. Only keepalive detects that the other machine is gone.
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        with suppress(OSError):  # the system's default of hours then applies
            system.probe_when_idle(self.sock, KEEPALIVE_IDLE_S)
        if tls is not None:
            self.sock = tls.wrap_socket(self.sock, server_hostname=self._server_name)

    def ask(self, request: Request, deadline: Deadline, token: str | None) -> HTTPResponse:
        """Send a request, and return its answer once the headers have arrived."""
        self.request_served = request
        self.deadline = deadline
        headers = {"User-Agent": "cyme-client", "Accept": "application/json", **request.headers}
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        try:
            self.sock.settimeout(deadline.left_s())
            self.request(
                request.method, self.address.prefix + request.target, request.body, headers
            )
            return self.getresponse()
        except (OSError, HTTPException) as exc:
            self.close()
            raise self.failed(exc) from exc
        except BaseException:
            self.close()
            raise

    def failed(self, exc: OSError | HTTPException) -> ClientError:
        """Return the client error for an exception of the connection."""
        asked = self.request_served
        url = self.address.url
        if isinstance(exc, TimeoutError):
            is_read = asked.method in {"GET", "HEAD"}
            rest = (
                "It is busy, or it hangs." if is_read else "Cyme may still carry out the request."
            )
            within = f"within {self.deadline.timeout_s:g} s"
            return Timeout(f"{url} did not answer {asked} {within}. {rest}", **self._about())
        if isinstance(exc, OSError | IncompleteRead):
            return ConnectionFailed(
                f"{url} closed the connection before it answered {asked}: {_reason(exc)}.",
                was_sent=True,
                **self._about(),
            )
        return BadReply(
            f"The answer of {url} to {asked} is not from Cyme ({type(exc).__name__}). Check "
            "the port, and whether it uses http or https.",
            **self._about(),
        )

    def _about(self) -> dict[str, Any]:
        return {"request": str(self.request_served), "url": self.address.url}

    def _response(self, sock: socket.socket, **options: Any) -> HTTPResponse:
        self.answer = _AnswerBytes(self, sock)
        return _Response(self.answer, **options)  # type: ignore[arg-type] # it acts as a socket


class _Response(HTTPResponse):
    def flush(self) -> None:
        """Do nothing. The collector may have closed the file, which Python 3.13 would report."""


class _AnswerBytes(io.RawIOBase):
    """The bytes of an answer. No read waits beyond the deadline.

    This object keeps the socket open until it is closed, even if the connection closes first.
    """

    def __init__(self, connection: _BranchConnection, sock: socket.socket) -> None:
        self._connection = connection
        self._socket = sock
        self._reference = sock.makefile("rb", buffering=0)

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self, _PART_BYTES)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int | None:
        deadline = self._connection.deadline
        while (left_s := deadline.at_most_s(_WAKE_S) if IS_WINDOWS else deadline.left_s()) != 0:
            self._socket.settimeout(left_s)
            try:
                return self._socket.recv_into(buffer)
            except TimeoutError as exc:
                if exc.errno or not IS_WINDOWS:  # with a number, the connection itself is lost
                    raise
        raise TimeoutError

    def end(self) -> None:
        """Interrupt a waiting read."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._reference.close()
        super().close()


class Streamed:
    """A streamed answer with its own connection (``Opened``)."""

    def __init__(self, connection: _BranchConnection, response: HTTPResponse) -> None:
        self._connection = connection
        self._response = response
        self._is_closed = False
        self._is_read = False
        # ``HTTPResponse``'s own chunk reader loses received data on a timeout.
        self._chunks = ChunkDecoder() if response.chunked else None
        self.status = response.status
        self.headers: Mapping[str, str] = _fields(response)
        self.url = connection.address.url

    def read(self, timeout_s: float) -> bytes:
        self._connection.deadline = Deadline(timeout_s)
        self._is_read = True
        try:
            return b"" if self._is_closed else self._next_part()
        except TimeoutError as exc:
            raise self._connection.failed(exc) from exc
        except (OSError, IncompleteRead) as exc:
            if self._is_closed:
                return b""
            self.close()
            raise self._connection.failed(exc) from exc
        except BaseException:
            self.close()
            raise
        finally:
            self._is_read = False
            if self._is_closed:
                self._end()

    def _next_part(self) -> bytes:
        if self._chunks is None:
            part = self._response.read1()
            if not part and self._response.length:
                raise IncompleteRead(b"")
            return part
        while not self._chunks.has_ended:
            part = self._response.fp.read1()
            if not part:
                raise IncompleteRead(b"")
            if body := self._chunks.feed(part):
                return body
        return b""

    def close(self) -> None:
        # ``read`` sets ``_is_read`` and then checks ``_is_closed``; this does the reverse. So at
        # least one of two threads sees the other's flag, and closes the connection once it is
        # unused.
        self._is_closed = True
        self._connection.answer.end()
        if not self._is_read:
            self._end()

    def _end(self) -> None:
        self._response.close()
        self._connection.close()


def hosts_of(address: BranchAddress) -> list[str]:
    """Return the IP addresses to try for a branch; raise ``OSError`` if its name has none."""
    if address.via is not None or ":" in address.host:
        return [address.via or address.host]
    records = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    return list(dict.fromkeys(str(each[4][0]) for each in records))


def _read_all(connection: _BranchConnection, response: HTTPResponse) -> bytes:
    try:
        body = response.read(REPLY_BYTES_MAX + 1)
        if len(body) <= REPLY_BYTES_MAX and response.length:
            raise IncompleteRead(body, response.length)
    except (OSError, HTTPException) as exc:
        raise connection.failed(exc) from exc
    if len(body) > REPLY_BYTES_MAX:
        asked = str(connection.request_served)
        url = connection.address.url
        raise TooLarge(
            f"{url} answers {asked} with more than {REPLY_BYTES_MAX} bytes; ask for less.",
            request=asked,
            url=url,
        )
    return body


def _fields(response: HTTPResponse) -> dict[str, str]:
    return {name.lower(): value for name, value in response.getheaders()}


def _reason(exc: BaseException) -> str:
    if isinstance(exc, TimeoutError):
        return "it does not answer"
    if isinstance(exc, ssl.SSLError) and exc.reason:
        return exc.reason.replace("_", " ").lower()
    if isinstance(exc, OSError) and exc.strerror:
        return exc.strerror.lower()
    if isinstance(exc, IncompleteRead):
        return "the answer is truncated"
    return str(exc).lower() or type(exc).__name__
