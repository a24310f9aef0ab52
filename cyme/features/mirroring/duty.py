"""Merges the limits, pauses and cancelled ids of a branch with the documents at its brokers.

``cyme.worker_protocol.stored_rules`` explains why that is safe. Laws:

* A broker without attached workers gets no cancelled ids, and no periodic call. It gets the limits
  and pauses of an app, for the first such worker.
* A branch takes over the limits and pauses of the watched apps, and of apps that workers announce.
* It takes over cancelled ids only from the watched broker, because they apply to all its apps.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf
from typing import Any, Final

from gevent.lock import BoundedSemaphore

from cyme.brokers.surveys import OpenRules
from cyme.controller.use_cases import UseCases
from cyme.errors import BrokerRefused, CymeError, NotSupported
from cyme.features.cancelling.file import CANCELLED_RETENTION_S, CancelledTasks
from cyme.features.limits.rules import KIND
from cyme.features.mirroring.entries import (
    declaration_of,
    entries_of,
    entry_of_pause,
    fitting,
    milliseconds,
    pause_of,
    task_limit_of,
)
from cyme.features.watching.stored_pauses import StoredPauses
from cyme.features.workers.unmanaged_workers import UnmanagedWorkers
from cyme.greenlets.gather import for_all
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.greenlets.rate_limited_log import RateLimitedLog
from cyme.greenlets.threads import in_thread
from cyme.models.access import Caller, Role
from cyme.models.limits import TaskLimit
from cyme.models.policies import content_of, policy_name, value_of
from cyme.models.records import App, Broker, Policy, Record
from cyme.runtime.timers import timer_s
from cyme.store.pauses import QUEUE_PAUSE
from cyme.text.words import counted
from cyme.worker_protocol.additions import RULES_ADDITION
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    DEFAULT_APP,
    limits_document,
    merged_ids,
    merged_limits,
    merged_pauses,
    packed,
    pauses_document,
    unpacked,
)
from cyme.worker_protocol.stored_rules.store import RuleStore

logger = logging.getLogger(__name__)

#: The pause between two rounds, and the time for one broker, in seconds.
MIRROR_PERIOD_S: Final = timer_s(5.0)
MIRROR_TIMEOUT_S: Final = 10.0
#: While its rules and its workers are the same, a branch connects only this often, in seconds.
QUIET_MIRROR_PERIOD_S: Final = timer_s(60.0)
#: The branch reads a document this often although nothing seems to have changed, in seconds.
COMPARE_PERIOD_S: Final = 300.0
#: The pause between equal warnings, in seconds.
LOG_PERIOD_S: Final = 600.0
#: An id from further in the future would push out all later cancels. In seconds.
CANCEL_AHEAD_S_MAX: Final = 24 * 3600.0

_CALLER: Final = Caller(Role.ADMIN, "the broker's copy")


@dataclass(slots=True)
class _Mirror:
    """What a branch knows about the documents at one broker."""

    has_attached: bool | None = None  # None until the broker has answered
    #: For each document: its version and the branch's rules at the last merge, and the time.
    merged: dict[str, tuple[object, float]] = field(default_factory=dict)
    #: What the last complete merge began with, and its time.
    inputs: object = None
    merged_at: float = -inf
    left_out: int = 0  # cancelled ids that have no room
    lock: BoundedSemaphore = field(default_factory=BoundedSemaphore)

    def is_current(self, document: str, state: object, now: float) -> bool:
        known, at = self.merged.get(document, (None, -inf))
        return state == known and now - at < COMPARE_PERIOD_S


class Mirroring(UseCases):
    _workers: UnmanagedWorkers
    _cancelled: CancelledTasks
    _open_rules: OpenRules
    _pauses: StoredPauses

    def __post_init__(self) -> None:
        super().__post_init__()
        self._mirrors: dict[Broker, _Mirror] = {}
        self._changed: set[str] = set()  # apps with a changed rule that is not stored yet
        self._log = RateLimitedLog(logger, self._clock, period_s=LOG_PERIOD_S)
        self._rounds = PeriodicTask(
            self.step, period_s=MIRROR_PERIOD_S, is_due=True, what="mirroring limits and cancels"
        )

    def start(self) -> None:
        self._records.listen(self._on_records)
        self._rounds.start()

    def stop(self, timeout_s: float) -> None:
        self._rounds.stop(timeout_s)

    def step(self) -> None:
        """Merge at each broker that this branch leads and that may need it."""
        apps = {it: on for it, on in self._apps_by_broker().items() if self._leaders.is_here(it)}
        self._mirrors = {each: self._mirrors.get(each) or _Mirror() for each in apps}
        self._changed &= {name for names in apps.values() for name in names}
        due = [broker for broker, names in apps.items() if self._is_due(broker, names)]
        for warning in for_all(due, self.store, timeout_s=2 * MIRROR_TIMEOUT_S).values():
            if warning:
                self._log.warn("cannot store all rules", warning)

    def store(self, broker: Broker) -> str:
        """Merge now; return a warning if attached workers will miss something."""
        try:
            left_out = self.merge(broker, MIRROR_TIMEOUT_S)
        except CymeError as exc:
            return f"An attached worker that starts now misses the latest changes. {exc.detail}"
        if not left_out:
            return ""
        return (
            f"The broker {broker.masked_url} has no room for {counted(left_out, 'cancelled id')}. "
            "An attached worker that starts later may run their tasks."
        )

    def merge(self, broker: Broker, timeout_s: float) -> int:
        """Merge now, and return how many cancelled ids have no room.

        It raises the error of a broker only if that has attached workers.
        """
        if not _can_store(broker):
            return 0
        mirror = self._mirrors.setdefault(broker, _Mirror())
        announced = self._announced(broker)
        apps = self._apps_by_broker().get(broker, [])
        changed = self._changed.intersection(apps)
        self._changed -= changed
        if (inputs := self._inputs(broker, apps)) != mirror.inputs:
            mirror.merged.clear()  # a version may come again after a loss
        mirror.inputs = None
        try:
            with self._open_rules(broker, timeout_s) as store, mirror.lock:
                mirror.has_attached = bool(
                    mirror.has_attached or announced or store.exists(CANCELLED_DOCUMENT)
                )
                for app in apps:
                    takes_over = app in announced or self._workers.is_watched_app(app)
                    if app in announced or self._is_stored(store, mirror, app):
                        self._merge_limits(store, mirror, app, takes_over=takes_over)
                    if self._has_pauses(app) or (takes_over and store.exists(pauses_document(app))):
                        self._merge_pauses(store, mirror, app, takes_over=takes_over)
                if mirror.has_attached:
                    self._merge_ids(store, mirror, takes_over=self._workers.is_watched(broker))
            mirror.inputs = inputs
            mirror.merged_at = self._clock.monotonic()
        except CymeError as exc:
            if isinstance(exc, BrokerRefused | NotSupported):
                mirror.has_attached = bool(mirror.has_attached)
            else:
                self._changed |= changed
            if mirror.has_attached or announced:
                raise
        return mirror.left_out

    def has_asked(self, broker: Broker) -> bool:
        """Return whether a broker has said if it has a copy, or can have none."""
        mirror = self._mirrors.get(broker, _Mirror())
        return mirror.has_attached is not None or not _can_store(broker)

    def catch_up(self, broker: Broker) -> bool:
        """Merge now, and return whether the broker has answered since this branch started."""
        with suppress(CymeError):  # the rounds report that
            self.merge(broker, MIRROR_TIMEOUT_S)
        return self.has_asked(broker)

    # --- where the rules are needed --------------------------------------------------------------

    def _on_records(self, records: Sequence[Record], _is_own: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind in {KIND, QUEUE_PAUSE}:
                self._changed.add(record.app)
                self._rounds.wake()
            elif isinstance(record, App) and self._pauses.is_behind(record):
                self._changed.add(record.name)
                self._rounds.wake()
            elif isinstance(record, App) and self._workers.is_watched_app(record.name):
                self._rounds.wake()

    def _apps_by_broker(self) -> Mapping[Broker, Sequence[str]]:
        apps: dict[Broker, list[str]] = {}
        for app in self._records.apps():
            apps.setdefault(self._find.broker_of(app), []).append(app.name)
        return {broker: names for broker, names in apps.items() if _can_store(broker)}

    def _announced(self, broker: Broker) -> set[str]:
        """Return the apps whose rules the workers on a broker read."""
        announcements = self._workers.announcements(broker).values()
        return {it.app or DEFAULT_APP for it in announcements if RULES_ADDITION in it.additions}

    def _inputs(self, broker: Broker, apps: Sequence[str]) -> object:
        """Return what calls for a merge when it changes. A new worker may have met a loss."""
        return apps, self._workers.announcements(broker), self._cancelled.moments, self._can_write()

    def _is_due(self, broker: Broker, apps: Sequence[str]) -> bool:
        mirror = self._mirrors[broker]
        if self._changed.intersection(apps):
            return True
        if mirror.has_attached or self._announced(broker):
            is_old = self._clock.monotonic() - mirror.merged_at >= QUIET_MIRROR_PERIOD_S
            return is_old or mirror.inputs != self._inputs(broker, apps)
        return mirror.has_attached is None and any(
            self._workers.is_watched_app(app)
            or self._records.policies_of(app, KIND)
            or self._has_pauses(app)
            for app in apps
        )

    def _is_stored(self, store: RuleStore, mirror: _Mirror, app: str) -> bool:
        """Return whether the branch or the broker may have limits of an app."""
        return bool(self._records.policies_of(app, KIND)) or (
            self._workers.is_watched_app(app)
            and (mirror.has_attached or store.exists(limits_document(app)))
        )

    # --- limits ----------------------------------------------------------------------------------

    def _merge_limits(
        self, store: RuleStore, mirror: _Mirror, app: str, *, takes_over: bool
    ) -> None:
        document = limits_document(app)
        own = entries_of(self._records.policies_of(app, KIND))
        takes_over &= self._can_write()
        state = (store.version(document), own, takes_over)
        now = self._clock.monotonic()
        if mirror.is_current(document, state, now):
            return
        snapshots = store.read(document)
        stored = merged_limits(unpacked(snapshots))
        # A stored entry of the same change may have fields of a later Cyme.
        news = {k: it for k, it in own.items() if not it.items() <= stored.get(k, {}).items()}
        merged = merged_limits([stored, news])
        if merged != stored:
            store.replace(document, snapshots, packed(merged))
        for task, entry in merged.items() if takes_over else ():
            if entry != own.get(task):
                self._take_over(app, task, entry)
        mirror.merged[document] = state, now

    def _take_over(self, app: str, task: str, entry: Mapping[str, Any]) -> None:
        """Record a stored limit with the time of its change, so that it is no new change."""
        limit = task_limit_of(task, entry)
        name = policy_name(KIND, task)
        declaration = declaration_of(entry)
        deadline = self._deadlines.after(MIRROR_TIMEOUT_S)
        with self._writes.holding(KIND, app, task, deadline):
            before = self._records.policy(app, name)
            if limit is None or not (before or limit.has_effect or declaration.declared):
                return
            own = entries_of([before]).get(task) if before else None
            if own and (own["at"] > entry["at"] or own.items() <= entry.items()):
                return
            policy = self._writes.policy_with(self._find.app(app), name, limit)
            policy = replace(policy, content=content_of(declaration, policy))
            self._writes.commit([replace(policy, updated_at=entry["at"] / 1000)], deadline)
        earlier = (before and value_of(before, TaskLimit)) or TaskLimit(task=task)
        if earlier.without_numbers() != limit.without_numbers():
            kind = "limit.paused" if limit.has_pause else "limit.resumed"
            action = f"{task} {limit.pause_text or 'resumed'}"
            self._writes.record(kind, _CALLER, action, app=app, task=task)
        if str(earlier) == str(limit):
            return  # its numbers are the same
        kind = "limit.changed" if before else "limit.created"
        action = f"{task} limited to {limit}"
        if limit.is_removed:
            kind = "limit.deleted"
            action = f"the limit of {task} deleted"
        self._writes.record(kind, _CALLER, action, app=app, task=task)

    # --- pauses ----------------------------------------------------------------------------------

    def _has_pauses(self, name: str) -> bool:
        app = self._records.app(name)
        return bool(app and app.paused_queues) or bool(self._records.policies_of(name, QUEUE_PAUSE))

    def _merge_pauses(
        self, store: RuleStore, mirror: _Mirror, app: str, *, takes_over: bool
    ) -> None:
        document = pauses_document(app)
        own = {queue: entry_of_pause(it) for queue, it in self._pauses.current(app).items()}
        takes_over &= self._can_write()
        state = store.version(document), own, takes_over
        now = self._clock.monotonic()
        if mirror.is_current(document, state, now):
            return
        snapshots = store.read(document)
        stored = merged_pauses(unpacked(snapshots))
        # A stored entry of the same change may have fields of a later Cyme.
        news = {k: it for k, it in own.items() if not it.items() <= stored.get(k, {}).items()}
        merged = merged_pauses([stored, news])
        if merged != stored:
            store.replace(document, snapshots, packed(merged))
        for queue, entry in merged.items() if takes_over else ():
            pause = pause_of(queue, entry)
            if pause is not None and entry_of_pause(pause) != own.get(queue):
                self._pauses.take_over(app, pause, caller=_CALLER)
                self._workers.expire(self._workers.watched_broker)  # its workers may lack the queue
        mirror.merged[document] = state, now

    # --- cancelled ids ---------------------------------------------------------------------------

    def _merge_ids(self, store: RuleStore, mirror: _Mirror, *, takes_over: bool) -> None:
        version = store.version(CANCELLED_DOCUMENT)
        moments = self._cancelled.moments
        state = (version, moments)
        now = self._clock.monotonic()
        if mirror.is_current(CANCELLED_DOCUMENT, state, now):
            return
        snapshots = store.read(CANCELLED_DOCUMENT)
        wall = self._clock.wall()
        valid = range(*map(milliseconds, (wall - CANCELLED_RETENTION_S, wall + CANCEL_AHEAD_S_MAX)))
        own = {each: milliseconds(at) for each, at in moments.items()}
        stored = in_thread(lambda: _within(valid, merged_ids(unpacked(snapshots))))
        kept = merged = in_thread(lambda: merged_ids([stored, _within(valid, own)]))
        if merged != stored:
            room_bytes = store.room_bytes(max(map(len, snapshots.values()), default=0))
            kept, snapshot = in_thread(lambda: fitting(merged, room_bytes))
            if kept.items() <= stored.items():
                kept = stored
            else:
                store.replace(CANCELLED_DOCUMENT, snapshots, snapshot)
        news = {each: at / 1000 for each, at in merged.items() if at > own.get(each, 0)}
        if takes_over and news:
            self._cancelled.add(news, renews=True)
        mirror.left_out = len(merged.keys() - kept.keys())
        mirror.merged[CANCELLED_DOCUMENT] = state, now


def _can_store(broker: Broker) -> bool:
    return broker.kind.has_limits and broker.kind.has_remote_control


def _within(times: range, ids: Mapping[str, int]) -> dict[str, int]:
    return {each: at for each, at in ids.items() if at in times}
