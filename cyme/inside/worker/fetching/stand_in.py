"""Renews a worker's marks while a task blocks all greenlets, and so the keeper too.

It runs in a native thread, which may call no library (``native_threads``). So a greenlet lets
redis-py connect once, and notes where that has led: the address behind DNS and Sentinel, the
settings of TLS, and the login. The thread writes its few commands to a socket of the system.

If the broker moves while the task blocks the worker, the worker counts as dead.
"""

from __future__ import annotations

import _socket
import _thread
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from math import inf
from typing import Any, NamedTuple

from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.fetching.replies import Refused, Replies, encoded
from cyme.inside.worker.native_threads import native
from cyme.inside.worker.redis_pools import POOL_CONNECT_TIMEOUT_S
from cyme.worker_protocol.sessions.scripts import MARK_S
from cyme.worker_protocol.sessions.store import SessionStore

#: The thread steps in when the last renewal, or its own last try, is this many seconds old.
STAND_IN_AFTER_S = 13.0

_READ_BYTES = 64 * 1024


class _Socket(_socket.socket):
    """gevent and eventlet do not replace this base. TLS needs a subclass, for a weak reference."""


class _Server(NamedTuple):
    """``tls`` is an ``SSLContext``, or None."""

    family: int
    address: Any
    tls: Any
    hostname: str | None


class StandIn:
    """Owns the thread, which lasts as long as the process. Greenlets call the public methods."""

    def __init__(self, messages: Messages) -> None:
        self._messages = messages
        self._target: tuple[SessionStore, _Server] | None = None
        self._login: list[Sequence[object]] = []
        self._tried_at = -inf

    def follow(self, store: SessionStore, pool: Any) -> None:
        """Use the server that a pool leads to now. The first call starts the thread."""
        server = _server_of(pool)
        self.refresh_login(pool)
        is_running = self._target is not None
        self._target = (store, server)
        if not is_running:
            native(_thread, "start_new_thread")(self._run, (native(time, "sleep"),))

    def refresh_login(self, pool: Any) -> None:
        """Ask for the password again, because a provider's tokens expire."""
        options = pool.connection_kwargs
        provider = options.get("credential_provider")
        words = (options.get("username"), options.get("password"))
        credentials = [each for each in (provider.get_credentials() if provider else words) if each]
        login: list[Sequence[object]] = [("AUTH", *credentials)] if credentials else []
        self._login = [*login, ("SELECT", options["db"])] if options.get("db") else login

    # In the thread

    def _run(self, sleep: Any) -> None:
        while True:
            sleep(self.step())

    def step(self) -> float:
        """Renew the marks if that is due, and return the seconds until it may be."""
        now = time.monotonic()
        due_at = max(self._messages.reached_at, self._tried_at) + STAND_IN_AFTER_S
        if now < due_at:
            return due_at - now
        self._tried_at = now
        with suppress(Exception):  # the top of a thread; the keeper meets the same error
            self._renew()
        return 0.0

    def _renew(self) -> None:
        assert self._target is not None
        store, server = self._target
        tags = self._messages.tags_to_extend(store)
        renewal = store.renewal(self._messages.open_sessions(), tags or ())
        replies = _replies_to([*self._login, *renewal], server) if renewal else []
        if tags is not None and not any(isinstance(each, Refused) for each in replies):
            self._messages.note_extended()


def _server_of(pool: Any) -> _Server:
    connection = pool.connection_class(**pool.connection_kwargs)
    try:
        connection.connect()
        sock = connection._sock  # noqa: SLF001 - as Kombu polls it
        tls = getattr(sock, "context", None)
        hostname = getattr(sock, "server_hostname", None)
        return _Server(int(sock.family), sock.getpeername(), tls, hostname)
    finally:
        connection.disconnect()


def _replies_to(commands: Sequence[Sequence[object]], server: _Server) -> list[Any]:
    with closing(_Socket(server.family)) as sock:
        sock.settimeout(POOL_CONNECT_TIMEOUT_S)
        sock.connect(server.address)
        # A Redis that stands still later counts each abandoned connection against ``maxclients``.
        sock.settimeout(MARK_S)
        write, read = _ends_of(sock, server)
        unsent = b"".join(map(encoded, commands))
        while unsent:
            unsent = unsent[write(unsent) :]
        parser = Replies()
        replies: list[Any] = []
        while len(replies) < len(commands):
            data = read(_READ_BYTES)
            if not data:
                raise ConnectionError("Connection closed by server.")
            replies += parser.feed(data)
        return replies


def _ends_of(sock: Any, server: _Server) -> tuple[Any, Any]:
    """Return the functions that write to a socket, and that read from it."""
    if server.tls is None:
        return sock.send, sock.recv
    secure = server.tls._wrap_socket(sock, False, server.hostname)  # noqa: SLF001 - as ``ssl`` does
    secure.do_handshake()
    return secure.write, secure.read
