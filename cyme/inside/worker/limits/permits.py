"""A worker's session at the broker, and the permits of its running tasks.

A thread keeps the session alive, because the worker's event loop stands still while a solo pool
runs a task, while the worker reconnects, and while it finishes its last tasks.

A permit whose task has ended is *spare* for a moment, and the worker's next task of that limit
takes it. So a stream of short tasks needs few calls of the broker. A worker keeps no spare permit
while it knows of waiting tasks, and asks the broker anew after ``REUSE_S``.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, NamedTuple

from cyme.inside.private_connections import CONNECT_TIMEOUT_S, connect, drop, new_connection
from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.life.sleeping import sleep
from cyme.worker_protocol.additions import LIMITS_ADDITION, missing_permission
from cyme.worker_protocol.limits import awaited
from cyme.worker_protocol.limits.definitions import Limit, Limits, key_of
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.session import SESSION_TIMEOUT_S, NotParked, Session

logger = logging.getLogger(__name__)

#: How often the thread checks the session, or tries to open one, in seconds.
SESSION_CHECK_PERIOD_S = 0.25
#: A new session grants no permit for this long, in seconds.
NEW_SESSION_DELAY_S = 2.0
#: A permit serves further tasks for this long after the broker has granted it, in seconds.
REUSE_S = 0.25
#: A missing permission is reported for this many seconds. A held task meets it again sooner.
REFUSAL_REPORTED_S = 5.0


class NoSession(Exception):
    """The worker has no session at the moment."""


class _Permit(NamedTuple):
    limit: Limit
    key: str
    handle: object
    reusable_until: float = 0.0


class Permits:
    """Safe to use from any thread. It reports a missing permission in ``refusals``."""

    def __init__(self, app: Any, limits: Limits, refusals: dict[str, str]) -> None:
        self._app = app
        self._limits = limits
        self._refusals = refusals
        self._refused_at = 0.0
        self._lock = threading.RLock()
        self._thread: threading.Thread | None = None
        self._close: Callable[[], object] | None = None  # the connections of the session
        self._session: Session | None = None
        self._grants_from = 0.0
        self._is_outdated = False  # whether the session may be at an earlier server
        self._is_fault_logged = False
        self._permits: dict[Any, _Permit] = {}
        self._spares: list[_Permit] = []
        #: All running tasks, limited or not: a new limit counts those that run already.
        self.running: set[Any] = set()

    def start(self) -> None:
        """Open a session, and keep one for as long as the app has limits."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="cyme-limits", daemon=True)
            self._thread.start()

    def reconnect(self) -> None:
        """Replace the session, because the consumer may have moved to another server."""
        self._is_outdated = self._session is not None

    @contextmanager
    def session(self) -> Iterator[Session]:
        """Lend the session. Raises ``NoSession`` if there is none, or if it fails meanwhile."""
        with self._lock:
            if self._session is None:
                raise NoSession
            try:
                yield self._session
            except NotParked as exc:
                self._note_refusal(exc)
                raise
            except BaseException as exc:  # a killed greenlet leaves an answer unread, too
                self._session = None
                self._log_fault(exc)
                if isinstance(exc, Exception):
                    raise NoSession from exc
                raise

    @property
    def may_grant(self) -> bool:
        return not self._is_outdated and time.monotonic() >= self._grants_from

    def await_grants(self) -> None:
        """Wait until the first session grants permits, or has failed."""
        deadline = time.monotonic() + CONNECT_TIMEOUT_S + NEW_SESSION_DELAY_S
        while time.monotonic() < deadline and not self._is_fault_logged:
            if self._session is not None and self.may_grant:
                return
            sleep(SESSION_CHECK_PERIOD_S / 5)

    def acquire(self, request: Any, limit: Limit, key: str) -> bool:
        """Return whether a task may start now."""
        with suppress(NoSession, NotParked), self.session() as session:
            permit = self._ask(session, limit, key) if self.may_grant else None
            if permit is not None:
                self._permits[request] = permit
                self.running.add(request)
            return permit is not None
        return False

    def release(self, request: Any, *, may_keep: bool) -> None:
        """Note that a task has ended."""
        self.running.discard(request)
        if request in self._permits:
            with suppress(NoSession), self.session() as session:
                permit = self._permits.pop(request, None)
                if permit and may_keep and time.monotonic() < permit.reusable_until:
                    self._spares.append(permit)
                elif permit:
                    session.release(permit.handle)

    def _ask(self, session: Session, limit: Limit, key: str) -> _Permit | None:
        now = time.monotonic()
        usable = [
            each for each in self._spares if each.limit == limit and now < each.reusable_until
        ]
        if usable:
            spare = next((each for each in usable if each.key == key), usable[0])
            self._spares.remove(spare)
            handle = session.acquire(limit, key, spare.handle)
            until = spare.reusable_until
        else:
            self._release_spares(session, limit)
            handle = session.acquire(limit, key)
            until = now + REUSE_S
        if handle is None and self._release_spares(session, limit):  # they may be in its way
            return self._ask(session, limit, key)
        return None if handle is None else _Permit(limit, key, handle, until)

    def _release_spares(self, session: Session, limit: Limit | None = None) -> bool:
        """Release the spare permits of a limit's task, or all; return whether there were any."""
        spares = [each for each in self._spares if limit is None or each.limit.task == limit.task]
        for each in spares:
            self._spares.remove(each)
            session.release(each.handle)
        return bool(spares)

    def _run(self) -> None:
        while True:
            try:
                self._check()
            except Exception as exc:  # noqa: BLE001 - the top of a thread; it tries again
                self._log_fault(exc)
            sleep(SESSION_CHECK_PERIOD_S)

    def _check(self) -> None:
        if time.monotonic() - self._refused_at > REFUSAL_REPORTED_S:
            self._refusals.pop(LIMITS_ADDITION, None)
        if not self._limits.read():
            self._replace(None, None)
            return
        with suppress(NoSession), self.session() as session:
            session.keep_alive()
            self._release_spares(session)
            self._count_running(session)
            if not self._is_outdated:
                return
        self._replace(*open_session(self._app))

    def _replace(self, session: Session | None, close: Callable[[], object] | None) -> None:
        """Count the running tasks in a new session, and only then end the old one."""
        with self._lock:
            close_old = self._close
            self._close = close
            self._session = session
            self._is_outdated = False
            self._permits = {}
            self._spares = []
            self._grants_from = time.monotonic() + NEW_SESSION_DELAY_S
            with suppress(NoSession), self.session() as new:
                self._count_running(new)
                self._is_fault_logged = False
        if close_old is not None:
            close_old()

    def _count_running(self, session: Session) -> None:
        """Make the permits match the running tasks, under the limits as they are now."""
        limits = self._limits.read()
        running = self.running.copy()
        for request in self._permits.keys() - running:
            session.release(self._permits.pop(request).handle)
        for request in running:
            limit = limits.get(request.task.name)
            if limit is None:
                continue
            key = key_of_request(limit, request)
            before = self._permits.get(request)
            if before is None or _names(before.limit, before.key) != _names(limit, key):
                with suppress(NotParked):  # no worker can use that counter; the next check asks
                    self._permits[request] = _Permit(limit, key, session.register(limit, key))
                    if before is not None:
                        session.release(before.handle)

    def _note_refusal(self, exc: BaseException) -> None:
        # The tasks that a release awaits are no limit, and can also wait in the worker.
        has_limit = any(task != awaited.TASK for task in self._limits.read())
        if has_limit and (refusal := missing_permission(exc)):
            self._refused_at = time.monotonic()
            self._refusals[LIMITS_ADDITION] = refusal

    def _log_fault(self, exc: BaseException) -> None:
        self._note_refusal(exc)
        if not self._is_fault_logged:
            self._is_fault_logged = True
            logger.warning(
                "Tasks with a limit wait until the broker can count them again: %s", error_text(exc)
            )


def open_session(app: Any) -> tuple[Session, Callable[[], None]]:
    """Return a new session, and the function that ends it."""
    with ExitStack() as connections:

        def open_connection() -> Any:
            connection = new_connection(app, SESSION_TIMEOUT_S // 2)
            connections.callback(drop, connection)
            connect(connection)
            return connection

        session = session_on(open_connection(), open_connection)
        return session, connections.pop_all().close


def key_of_request(limit: Limit, request: Any) -> str:
    cached_keys = vars(request).setdefault("limit_keys", {})
    terms = limit.per, limit.paused_for
    if terms not in cached_keys:
        cached_keys[terms] = key_of(limit, request.task.run, request.args, request.kwargs)
    return str(cached_keys[terms])


def _names(limit: Limit, key: str) -> list[str]:
    return [each.name for each in limit.counters(key)]
