"""A worker's session at the broker, and the permits of its running tasks.

A thread keeps the session alive, because the worker's event loop stands still while a solo pool
runs a task, while the worker reconnects, and while it finishes its last tasks.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from cyme.worker_protocol.limits.definitions import Counter, Limit, LimitsFile, key_of
from cyme.worker_protocol.limits.session import ANSWER_S, SILENCE_S, NotParked, Session, session_on

logger = logging.getLogger(__name__)

#: How often the thread checks the session, or tries to open one, in seconds.
CHECK_S = 0.25
#: A new session grants no permit for this long, in seconds.
GRACE_S = 2.0
CONNECT_S = 2.0


class NoSession(Exception):
    """The worker has no session at the moment."""


class Permits:
    """Safe to use from any thread."""

    def __init__(self, app: Any, limits: LimitsFile) -> None:
        self._app = app
        self._limits = limits
        self._lock = threading.RLock()
        self._thread: threading.Thread | None = None
        self._connection: Any = None
        self._session: Session | None = None
        self._grants_from = 0.0
        self._is_fault_logged = False
        self._permits: dict[Any, tuple[tuple[Counter, ...], object]] = {}
        #: All running tasks, limited or not: a new limit counts those that run already.
        self.running: set[Any] = set()

    def start(self) -> None:
        """Open a session, and keep one for as long as the app has limits."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="cyme-limits", daemon=True)
            self._thread.start()

    @contextmanager
    def session(self) -> Iterator[Session]:
        """Lend the session. Raises ``NoSession`` if there is none, or if it fails meanwhile."""
        with self._lock:
            if self._session is None:
                raise NoSession
            try:
                yield self._session
            except NotParked:
                raise
            except BaseException as exc:  # a killed greenlet leaves an answer unread, too
                self._session = None
                self._log_fault(exc)
                if isinstance(exc, Exception):
                    raise NoSession from exc
                raise

    def is_current(self, session: Session) -> bool:
        return session is self._session

    def acquire(self, request: Any, limit: Limit, key: str) -> bool:
        """Return whether a task may start now."""
        with suppress(NoSession), self.session() as session:
            permit = session.acquire(limit, key) if self._may_grant() else None
            if permit is not None:
                self._permits[request] = (limit.counters(key), permit)
                self.running.add(request)
            return permit is not None
        return False

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        with self.session() as session:
            return session.free(limit, key, wanted) if self._may_grant() else 0

    def release(self, request: Any) -> None:
        """Note that a task has ended."""
        self.running.discard(request)
        if request in self._permits:
            with suppress(NoSession), self.session() as session:
                if request in self._permits:
                    session.release(self._permits.pop(request)[1])

    def _may_grant(self) -> bool:
        return time.monotonic() >= self._grants_from

    def _run(self) -> None:
        while True:
            try:
                self._check()
            except Exception as exc:  # noqa: BLE001 - the top of a thread; it tries again
                self._log_fault(exc)
            time.sleep(CHECK_S)

    def _check(self) -> None:
        # A task of a retired limit may still run with a message that belongs to the session.
        if not self._limits.read() and not (self._session and self.running):
            self._replace(None, None)
            return
        with suppress(NoSession), self.session() as session:
            session.keep_alive()
            self._count_running(session)
            return
        connection = self._new_connection()
        try:
            connection.ensure_connection(
                max_retries=len(connection.alt), interval_start=0, interval_step=0
            )
            session = session_on(connection)
        except BaseException:
            _drop(connection)
            raise
        self._replace(connection, session)

    def _replace(self, connection: Any, session: Session | None) -> None:
        """Count the running tasks in a new session, and only then end the old one."""
        with self._lock:
            old, self._connection, self._session = self._connection, connection, session
            self._permits = {}
            self._grants_from = time.monotonic() + GRACE_S
            with suppress(NoSession), self.session() as new:
                self._count_running(new)
                self._is_fault_logged = False
        if old is not None:
            _drop(old)

    def _count_running(self, session: Session) -> None:
        """Make the permits match the running tasks, under the limits as they are now."""
        limits, running = self._limits.read(), self.running.copy()
        for request in self._permits.keys() - running:
            session.release(self._permits.pop(request)[1])
        for request in running:
            limit = limits.get(request.task.name)
            if limit is None:
                continue
            key, before = key_of_request(limit, request), self._permits.get(request)
            if before is None or _names(before[0]) != _names(limit.counters(key)):
                self._permits[request] = (limit.counters(key), session.register(limit, key))
                if before is not None:
                    session.release(before[1])

    def _new_connection(self) -> Any:
        timeouts = {"socket_timeout": ANSWER_S, "socket_connect_timeout": CONNECT_S}
        return self._app.connection_for_read(
            connect_timeout=CONNECT_S, heartbeat=SILENCE_S // 2, transport_options=timeouts
        )

    def _log_fault(self, exc: BaseException) -> None:
        if not self._is_fault_logged:
            self._is_fault_logged = True
            logger.warning("Tasks with a limit wait until the broker can count them again: %r", exc)


def key_of_request(limit: Limit, request: Any) -> str:
    known = vars(request).setdefault("limit_keys", {})
    if limit.per not in known:
        known[limit.per] = key_of(limit, request.task.run, request.args, request.kwargs)
    return str(known[limit.per])


def _names(counters: tuple[Counter, ...]) -> list[str]:
    return [each.name for each in counters]


def _drop(connection: Any) -> None:
    """Close a connection without waiting for the broker."""
    with suppress(Exception):
        pool = getattr(connection._default_channel, "_pool", None)  # noqa: SLF001 - Redis has one
        if pool is not None:
            pool.disconnect()
    with suppress(Exception):
        connection.collect()
