"""The HTTP server: gevent's ``pywsgi`` with a stricter reader and limits on everything.

pywsgi only calls the application. Its own reader waits forever for a slow client, answers bad
requests in HTML or not at all, and guesses when a request is ambiguous.
"""

from __future__ import annotations

import errno
import logging
import resource
import socket
import ssl
import sys
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from operator import attrgetter
from pathlib import Path
from typing import Any

import gevent
from gevent.pool import Pool
from gevent.pywsgi import WSGIServer
from msgspec import Struct

from cyme.api.http.connection import Connection, Timeouts
from cyme.api.http.peers import SocketSearch
from cyme.api.http.requests import RequestHandler, refusal_bytes
from cyme.base.text.urls import authority_of
from cyme.errors import AddressUnavailable, Overloaded, SettingsError
from cyme.worker_protocol import system

logger = logging.getLogger(__name__)

_BACKLOG = 512
_HANDSHAKE_S = 10.0
_KILL_S = 1.0

#: The idle time before TCP keepalive probes a client, in seconds.
KEEPALIVE_IDLE_S = 60

#: The most refusals that may wait for their clients to read them. Further clients get no reason.
_TURNED_AWAY_MAX = 32

#: The most connections that are accepted beyond the limit while their admission is decided.
_UNDECIDED_MAX = 32

#: The address of both ends of a Unix socket.
_UNIX_PEER = ("unix", 0)

#: A WSGI application, as PEP 3333 describes it.
Application = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


class ConnectionLimits(Struct, frozen=True, kw_only=True):
    """The limits on open connections.

    At a limit, the connection that has been idle longest is closed. A new connection is refused
    only if all are busy.

    Attributes:
        total_max: The limit for all addresses together. It is capped at half of the process's limit
            of open files, because workers and brokers need the rest.
        per_address_max: The limit for one address.
    """

    total_max: int = 512
    per_address_max: int = 256


class HttpServer(WSGIServer):  # type: ignore[misc] # gevent is untyped
    """Serves a WSGI application on one address. With port 0, ``start`` picks a free port.

    With ``tls``, a result of ``tls_context``, the server accepts only TLS. ``listening`` is a
    socket that ``listen`` has already bound to the address; without it, ``start`` binds one.
    """

    address: tuple[str, int]

    def __init__(
        self,
        app: Application,
        address: tuple[str, int],
        *,
        tls: ssl.SSLContext | None = None,
        timeouts: Timeouts | None = None,
        limits: ConnectionLimits | None = None,
        listening: socket.socket | None = None,
    ) -> None:
        self.timeouts = timeouts or Timeouts()
        self.is_stopping = False
        self.socket_search = SocketSearch()
        self._tls = tls
        self._limits = limits or ConnectionLimits()
        self._total_max = min(self._limits.total_max, open_files_max() // 2)
        self._turning_away = 0
        self._handlers: dict[RequestHandler, gevent.Greenlet] = {}
        #: How many connections are open, by address.
        self._open_from: Counter[str] = Counter()
        super().__init__(
            listening or address,
            app,
            # While the pool is full, connections wait in the kernel and use no descriptor.
            spawn=Pool(self._total_max + _TURNED_AWAY_MAX + _UNDECIDED_MAX),
            log=None,
            error_log=None,
            environ={"wsgi.url_scheme": self.scheme, "wsgi.input_terminated": True},
        )

    @property
    def scheme(self) -> str:
        return "https" if self._tls else "http"

    @property
    def connections(self) -> int:
        """How many connections are open."""
        return self._open_from.total()

    def start(self) -> None:
        if self.closed:
            self.set_listener(listen(self.address))
        if self.family == socket.AF_UNIX:
            host, port = _UNIX_PEER
            place = str(self.address)
        else:
            host, port = self.address = self.address[:2]
            place = f"{self.scheme}://{authority_of(host, port)}"
        self.environ |= {"SERVER_NAME": host, "SERVER_PORT": str(port)}
        super().start()
        logger.info("HTTP server listens on %s", place)

    def stop(self, timeout_s: float) -> None:
        """Stop accepting, wait up to ``timeout_s`` for active requests, then close everything."""
        self.is_stopping = True
        self.close()
        for handler, greenlet in list(self._handlers.items()):
            if handler.is_idle:
                greenlet.kill(block=False)
        self.pool.join(timeout=timeout_s)
        self.pool.kill(timeout=_KILL_S)

    def handle(self, sock: Any, address: tuple[Any, ...]) -> None:
        """Serve one connection; pywsgi calls it in a greenlet of its own."""
        if self.family == socket.AF_UNIX:
            address = _UNIX_PEER
        origin = str(address[0])
        reason = self._why_not_admitted(origin)
        if reason is not None:
            self._reject(sock, reason)
            return
        self._open_from[origin] += 1
        try:
            self._serve(sock, address)
        finally:
            self._open_from[origin] -= 1
            if not self._open_from[origin]:
                del self._open_from[origin]

    def _serve(self, sock: Any, address: tuple[Any, ...]) -> None:
        stream = sock if self._tls is None else self._secured(self._tls, sock)
        if stream is None:
            return
        handler = RequestHandler(stream, address, self)
        self._handlers[handler] = gevent.getcurrent()
        try:
            handler.handle()
        finally:
            del self._handlers[handler]

    def _secured(self, tls: ssl.SSLContext, sock: Any) -> Any:
        with gevent.Timeout(_HANDSHAKE_S, False):
            try:
                return tls.wrap_socket(sock, server_side=True)
            except OSError as exc:
                logger.debug("TLS handshake failed: %s", exc)
        return None

    def _why_not_admitted(self, origin: str) -> str | None:
        of_one_max = self._limits.per_address_max
        if self._open_from[origin] >= of_one_max and not self._end_idle(origin):
            return f"{origin} has reached the limit of {of_one_max} active connections."
        if self._open_from.total() >= self._total_max and not self._end_idle():
            return f"The branch has reached its limit of {self._total_max} connections."
        return None

    def _end_idle(self, origin: str | None = None) -> bool:
        """Close the longest-idle connection, of ``origin`` if given; return whether one existed."""
        idle = (each for each in self._handlers if each.is_idle and origin in {None, each.origin})
        longest = min(idle, key=attrgetter("idle_since"), default=None)
        if longest is None:
            return False
        longest.mark_closing()
        self._handlers[longest].kill(block=False)
        return True

    def _reject(self, sock: Any, reason: str) -> None:
        logger.debug("Connection refused: %s", reason)
        if self._tls is not None or self._turning_away >= _TURNED_AWAY_MAX:
            return
        connection = Connection(sock, self.timeouts)
        self._turning_away += 1
        try:
            connection.send(refusal_bytes(Overloaded(reason + " Close some, or try later.")))
            connection.linger()
        except OSError as exc:
            logger.debug("The refused client had already disconnected: %s", exc)
        finally:
            self._turning_away -= 1


def tls_context(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Return a TLS context from PEM files. It reloads the files when they change.

    The file with the certificate chain may also contain the private key.
    """
    context = latest = context_of(certificate, key)
    files = [each for each in (certificate, key) if each is not None]
    loaded_mtimes = [each.stat().st_mtime for each in files]

    def show_latest(connection: ssl.SSLSocket, _name: str | None, _: ssl.SSLContext) -> None:
        nonlocal loaded_mtimes, latest
        written_at = loaded_mtimes
        with suppress(OSError):  # the files are being replaced, or the branch has changed its user
            written_at = [each.stat().st_mtime for each in files]
        if written_at != loaded_mtimes:
            loaded_mtimes = written_at
            try:
                latest = context_of(certificate, key)
            except SettingsError as exc:
                logger.warning("%s Until then, the previous certificate is used.", exc)
        connection.context = latest

    context.sni_callback = show_latest  # type: ignore[assignment] # it is called without a name too
    return context


def context_of(certificate: Path, key: Path | None) -> ssl.SSLContext:
    """Return a TLS context from PEM files, which it reads once."""
    # gevent's own class: the standard library's would block the whole process.
    from gevent.ssl import SSLContext  # noqa: PLC0415 - only needed with TLS

    context: ssl.SSLContext = SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        # Without a password, OpenSSL would prompt for one on the terminal and wait.
        context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as exc:
        raise SettingsError(
            f"The TLS certificate {certificate} with the key {key or certificate} cannot be used "
            f"({getattr(exc, 'strerror', None) or exc}). "
            "Name PEM files of a certificate and its unencrypted key in --tls-cert, --tls-key."
        ) from exc
    return context


def listen(address: tuple[str, int]) -> socket.socket:
    """Return a socket that listens on ``address``. ``::`` means all addresses of both families."""
    host, port = address
    if host == "::" and not _has_ipv6():
        host = "0.0.0.0"  # noqa: S104 - the caller has asked for all addresses
    try:
        family, kind, protocol, _, target = socket.getaddrinfo(
            host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
    except OSError as exc:
        raise AddressUnavailable(
            f"{host!r} does not resolve to an address; use a name or address of this machine."
        ) from exc
    listening = socket.socket(family, kind, protocol)
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # Accepted sockets inherit it. Without it a reply waits 40 ms for the client's
        # delayed acknowledgement.
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Accepted sockets also detect a dead client machine while they have nothing to send.
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        system.probe_when_idle(listening, KEEPALIVE_IDLE_S)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listening.bind(target)
        listening.listen(_BACKLOG)
    except OSError as exc:
        listening.close()
        raise AddressUnavailable(_why_not_bound(f"{host or '*'}:{port}", exc)) from exc
    listening.setblocking(False)
    return listening


def _has_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as trial:
            trial.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            trial.bind(("::", 0))
    except OSError:
        return False
    return True


def listen_at_path(path: Path) -> socket.socket:
    """Return a Unix socket that all users can connect to. It replaces that of an ended server."""
    listening = socket.socket(socket.AF_UNIX)
    try:
        if path.is_socket() and not _answers(path):
            path.unlink()
        listening.bind(str(path))
        path.chmod(0o666)
        listening.listen(_BACKLOG)
    except OSError as exc:
        listening.close()
        raise AddressUnavailable(f"Cannot listen on {path} ({exc.strerror or exc}).") from exc
    listening.setblocking(False)
    return listening


def _answers(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(_KILL_S)
        return client.connect_ex(str(path)) != errno.ECONNREFUSED


def _why_not_bound(address: str, error: OSError) -> str:
    match error.errno:
        case errno.EADDRINUSE:
            return (
                f"{address} is in use by another program. Choose another port "
                "(cyme-branch :PORT), or stop that program."
            )
        case errno.EACCES:
            return f"{address} needs privileges that this user lacks. Choose a port over 1023."
        case errno.EADDRNOTAVAIL:
            return f"{address} is not an address of this machine. Use one of its addresses."
        case _:
            return f"Cannot listen on {address} ({error.strerror or error})."


def open_files_max() -> int:
    """Return how many files this process may have open at this moment."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft
