"""Gives an attached worker the limits, pauses and cancelled ids that are stored at its broker.

``cyme.worker_protocol.stored_rules`` explains why that is safe. A thread follows the documents,
because the event loop stands still while a solo pool runs a task, and while a stopping worker
finishes tasks that a new limit must count.
"""

from __future__ import annotations

import logging
import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from itertools import chain
from math import inf
from typing import Any

from celery.worker import state

from cyme.inside.private_connections import connect, drop, new_connection
from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks, Points
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.life.sleeping import sleep
from cyme.worker_protocol.additions import APP_VARIABLE, RULES_ADDITION, missing_permission
from cyme.worker_protocol.limits.definitions import Limits
from cyme.worker_protocol.limits.session import BROKER_KINDS
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    DEFAULT_APP,
    STORED_IDS_MAX,
    limit_of,
    limits_document,
    merged_ids,
    merged_limits,
    merged_pauses,
    packed,
    pauses_document,
    unpacked,
)
from cyme.worker_protocol.stored_rules.opening import store_on
from cyme.worker_protocol.stored_rules.store import READER_HEARTBEAT_S, RuleStore

logger = logging.getLogger(__name__)

#: Without a notification, the worker checks the versions this often, in seconds.
RULES_POLL_S = 60.0
#: A random pause of up to this many seconds follows each check, so that readers rarely meet again.
CHECK_PAUSE_S_MAX = 0.5
#: The pauses after a failure, and after a refusal or while a node is down, in seconds.
FAILED_PAUSE_S = 1.0
REFUSED_PAUSE_S = 15.0
#: The worker reads a document this often although its version is the same, in seconds.
REREAD_PERIOD_S = 600.0

#: A new worker waits this many seconds for the rules. RabbitMQ ends a silent reader sooner.
FIRST_READ_TIMEOUT_S = 75.0
#: After a reconnect, it waits this many seconds for the cancels that it may have missed.
CATCH_UP_TIMEOUT_S = 5.0
_WAIT_STEP_S = 0.005


def install(hooks: Hooks) -> None:
    with hooks.app.connection_for_read() as connection:  # it is not opened
        if connection.get_transport_cls().driver_type not in BROKER_KINDS:
            return
    rules = StoredRules(hooks.app, os.environ.get(APP_VARIABLE) or DEFAULT_APP, hooks.points)
    hooks.on(LifecycleEvent.CONNECTED, lambda _connection: rules.await_current())
    hooks.after(lambda: vars(hooks.worker).update(cyme_rules=rules))


def rules_of(worker: Any) -> StoredRules | None:
    """Return the rules of a worker that has this addition."""
    return getattr(worker, "cyme_rules", None)


class StoredRules:
    """A worker's copy of the rules. It owns one thread, which ends with the process."""

    def __init__(self, celery_app: Any, app: str, points: Points) -> None:
        self.limits = Limits()
        self.cancelled: Mapping[str, int] = {}
        self.paused: frozenset[str] = frozenset()
        self.on_pauses: list[Callable[[], None]] = []  # the thread calls these after a change
        self._pauses: Mapping[str, Any] = {}  # in their stored form, with the resumes
        self._celery_app = celery_app
        self._app = app
        self._faults = points.faults
        self._refusals = points.refusals
        self._entries: Mapping[str, Any] = {}  # the limits in their stored form
        self._unstored: deque[tuple[str, int]] = deque(maxlen=STORED_IDS_MAX)  # own tombstones
        self._versions: dict[str, tuple[object, float]] = {}  # each with the time of its read
        self._checked_at = -inf  # the start of the last check that the broker has answered
        self._is_fault_logged = self._has_asked_others = False
        self._is_unsure = False  # whether another reader has hidden a version from the last check
        self._wanted = threading.Event()
        self._thread: threading.Thread | None = None

    def await_current(self) -> None:
        """Wait until the copy is as new as this call, or the broker has refused the read."""
        asked_at = time.monotonic()
        timeout_s = FIRST_READ_TIMEOUT_S if self._checked_at == -inf else CATCH_UP_TIMEOUT_S
        self._wanted.set()
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="cyme-rules", daemon=True)
            self._thread.start()
        while self._checked_at < asked_at and time.monotonic() < asked_at + timeout_s:
            state.maybe_shutdown()
            sleep(_WAIT_STEP_S)
        if not self._versions and RULES_ADDITION in self._faults:
            logger.warning("Cyme: the worker consumes without the stored limits and cancels.")

    def add_cancelled(self, name: str, at: int) -> None:
        """Have the thread add an entry to the document of cancelled ids."""
        self._unstored.append((name, at))

    def _run(self) -> None:
        while True:
            self._wanted.wait(self._follow())

    def _follow(self) -> float:
        """Follow the documents on one connection, and return the pause before the next.

        It ends when the consumer reconnects, because the same fault may have left it half open.
        """
        connection = store = None
        self._wanted.clear()
        self._versions = {}
        try:
            connection = new_connection(self._celery_app, READER_HEARTBEAT_S)
            connect(connection)
            store = store_on(connection)
            store.subscribe()
            while not self._wanted.is_set():
                self._check(store)
                self._is_fault_logged = False
                self._wanted.wait(random.uniform(0, CHECK_PAUSE_S_MAX))  # noqa: S311 - no secret
                if not (self._is_unsure or self._unstored):
                    store.wait(RULES_POLL_S, lambda: self._wanted.is_set() or bool(self._unstored))
                    if self._unstored:  # an interruption ends the store
                        break
        except Exception as exc:  # noqa: BLE001 - the top of a thread; it tries again
            is_refused = store is not None and (store.is_refusal(exc) or store.is_out_of_reach(exc))
            self._note_fault(exc, is_refused=is_refused)
            return REFUSED_PAUSE_S if is_refused else FAILED_PAUSE_S
        finally:
            drop(connection)
        return 0.0

    def _check(self, store: RuleStore) -> None:
        began_at = time.monotonic()
        document = limits_document(self._app)
        self._is_unsure = False
        if limits := self._read_if_changed(store, document):
            self._apply(merged_limits([self._entries, *unpacked(limits)]))
        if pauses := self._read_if_changed(store, pauses_document(self._app)):
            self._apply_pauses(merged_pauses([self._pauses, *unpacked(pauses)]))
        if cancelled := self._read_if_changed(store, CANCELLED_DOCUMENT):
            self.cancelled = merged_ids(chain([self.cancelled], unpacked(cancelled)))
        self._faults.pop(RULES_ADDITION, None)
        self._refusals.pop(RULES_ADDITION, None)
        self._checked_at = began_at
        # The writes come last, because a full broker must not keep a worker from emptying it.
        if limits is not None and merged_limits(unpacked(limits)) != self._entries:
            store.replace(document, limits, packed(self._entries))
            logger.warning("Cyme: the broker had lost limits. The worker has stored them again.")
        if pauses is not None and merged_pauses(unpacked(pauses)) != self._pauses:
            store.replace(pauses_document(self._app), pauses, packed(self._pauses))
            logger.warning("Cyme: the broker had lost pauses. The worker has stored them again.")
        if cancelled is not None and not cancelled:
            store.replace(CANCELLED_DOCUMENT, (), packed({}))
        if self._unstored:
            self._store_cancelled(store)
        if not (self._entries or self._pauses or self._has_asked_others):
            self._has_asked_others = True
            store.notify()  # running workers may have rules that the broker has lost

    def _store_cancelled(self, store: RuleStore) -> None:
        entries = self._unstored.copy()
        snapshots = store.read(CANCELLED_DOCUMENT)
        merged = merged_ids(chain(unpacked(snapshots), [dict(entries)]))
        store.replace(CANCELLED_DOCUMENT, snapshots, packed(merged))
        for _ in entries:  # other threads add at the end meanwhile
            self._unstored.popleft()

    def _read_if_changed(self, store: RuleStore, document: str) -> Mapping[str, bytes] | None:
        version = store.version(document)
        now = time.monotonic()
        self._is_unsure |= version is None
        known, read_at = self._versions.get(document, (None, -inf))
        if version in {known, None} and now - read_at < REREAD_PERIOD_S:
            return None
        snapshots = store.read(document)
        self._versions[document] = version, now
        return snapshots

    def _apply(self, entries: Mapping[str, Any]) -> None:
        if entries != self._entries:
            limits = [limit_of(self._app, *each) for each in entries.items()]
            self._entries = entries
            self.limits.replace(limits)
            tasks = ", ".join(sorted(each.task for each in limits if not each.is_removed))
            logger.info("Cyme: the app %s limits %s.", self._app, tasks or "no task")

    def _apply_pauses(self, entries: Mapping[str, Any]) -> None:
        self._pauses = entries
        paused = frozenset(queue for queue, entry in entries.items() if entry["is_paused"])
        if paused != self.paused:
            self.paused = paused
            for listener in self.on_pauses:
                listener()

    def _note_fault(self, exc: Exception, *, is_refused: bool) -> None:
        if CANCELLED_DOCUMENT not in self._versions:  # this connection has not read them all
            self._faults[RULES_ADDITION] = f"reading cyme.rules.* raised {type(exc).__name__}"
            if refusal := missing_permission(exc):
                self._refusals[RULES_ADDITION] = refusal
        if not self._is_fault_logged:
            self._is_fault_logged = True
            logger.warning(
                "Cyme: the worker cannot use cyme.rules.* at its broker: %s", error_text(exc)
            )
        if is_refused:
            self._checked_at = time.monotonic()
