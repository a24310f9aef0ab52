"""The HTTP server: gevent's ``pywsgi`` with a stricter reader and limits on everything.

pywsgi only calls the application. Its own reader waits for ever for a slow client, answers bad
requests in HTML or not at all, and guesses where two servers could read a request differently.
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

from cyme.errors import AddressUnavailable, Overloaded, SettingsError
from cyme.http.connection import Connection, Timeouts
from cyme.http.requests import RequestHandler, refusal_bytes
from cyme.lazy_dataclasses import dataclass

logger = logging.getLogger(__name__)

_BACKLOG = 512
_HANDSHAKE_S = 10.0
_KILL_S = 1.0

#: After so much silence a client's machine is asked whether it is still there, in seconds.
SILENCE_S = 60

#: So many refusals wait at a time for their clients to read them; further ones are not told why.
_TURNED_AWAY_MAX = 32

#: So many connections are accepted beyond the limit, until it is decided about them.
_UNDECIDED_MAX = 32

#: A WSGI application, as PEP 3333 describes it.
Application = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionLimits:
    """How many connections are open at a time.

    At a limit the connection that has idled longest gives way; a new one is refused only where
    all are at work.

    Attributes:
        total_max: From everywhere together; half of the files that the process may open is never
            exceeded, since workers and brokers need the others.
        per_address_max: From one address.
    """

    total_max: int = 512
    per_address_max: int = 256


class HttpServer(WSGIServer):  # type: ignore[misc] # gevent is untyped
    """Serves a WSGI application on one address; port 0 is any free one, which ``start`` tells.

    With ``tls``, which ``tls_context`` returns, it speaks nothing else. ``listening`` is a socket
    that ``listen`` returned for the address before; without it ``start`` listens.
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
            # While it is full, connections wait in the kernel, where they cost no file.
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
        host, port = self.address = self.address[:2]
        self.environ |= {"SERVER_NAME": host, "SERVER_PORT": str(port)}
        super().start()
        logger.info("HTTP server listens on %s://%s:%d", self.scheme, host, port)

    def stop(self, timeout_s: float) -> None:
        """Take no more connections, give requests under way ``timeout_s``, then close all."""
        self.is_stopping = True
        self.close()
        for handler, greenlet in list(self._handlers.items()):
            if handler.is_idle:
                greenlet.kill(block=False)
        self.pool.join(timeout=timeout_s)
        self.pool.kill(timeout=_KILL_S)

    def handle(self, sock: Any, address: tuple[Any, ...]) -> None:
        """Serve one connection; pywsgi calls it in a greenlet of its own."""
        origin = str(address[0])
        reason = self._why_not_admitted(origin)
        if reason is not None:
            self._turn_away(sock, reason)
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
        """End the connection that has idled longest, from anywhere or from one address."""
        idle = (each for each in self._handlers if each.is_idle and origin in {None, each.origin})
        longest = min(idle, key=attrgetter("idle_since"), default=None)
        if longest is None:
            return False
        longest.is_idle = False
        self._handlers[longest].kill(block=False)
        return True

    def _turn_away(self, sock: Any, reason: str) -> None:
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
    """Return what makes connections TLS, from PEM files; it takes them up when they are renewed.

    The one with the certificate chain may hold the private key, too.
    """
    context = latest = _context_of(certificate, key)
    files = [each for each in (certificate, key) if each is not None]
    known = [each.stat().st_mtime for each in files]

    def show_latest(connection: ssl.SSLSocket, _name: str | None, _: ssl.SSLContext) -> None:
        nonlocal known, latest
        written_at = known
        with suppress(OSError):  # they are being replaced, or the branch has become another user
            written_at = [each.stat().st_mtime for each in files]
        if written_at != known:
            known = written_at
            try:
                latest = _context_of(certificate, key)
            except SettingsError as exc:
                logger.warning("%s Until then, the previous certificate is used.", exc)
        connection.context = latest

    context.sni_callback = show_latest  # type: ignore[assignment] # it is called without a name too
    return context


def _context_of(certificate: Path, key: Path | None) -> ssl.SSLContext:
    # gevent's own class: the standard library's would block the whole process.
    from gevent.ssl import SSLContext  # noqa: PLC0415 - loaded only where TLS is spoken

    context: ssl.SSLContext = SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        # An empty password, where OpenSSL would ask for one on the terminal and wait.
        context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as exc:
        raise SettingsError(
            f"The TLS certificate {certificate} with the key {key or certificate} cannot be used "
            f"({getattr(exc, 'strerror', None) or exc}). "
            "Name PEM files of a certificate and its unencrypted key in --tls-cert, --tls-key."
        ) from exc
    return context


def listen(address: tuple[str, int]) -> socket.socket:
    """Return a socket that listens on ``address``."""
    host, port = address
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
        # They also notice that a client's machine is gone while there is nothing to send to it.
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, SILENCE_S)
        if family == socket.AF_INET6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        listening.bind(target)
        listening.listen(_BACKLOG)
    except OSError as exc:
        listening.close()
        raise AddressUnavailable(_why_not_bound(f"{host or '*'}:{port}", exc)) from exc
    listening.setblocking(False)
    return listening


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
