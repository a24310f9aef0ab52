"""Merges one document at a broker with the branch's own rules, and updates both sides."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from math import inf
from typing import Any, Final

from gevent.lock import BoundedSemaphore
from msgspec import Struct, field

from cyme.base.greenlets.threads import in_thread
from cyme.controller.use_cases import Context, UseCases
from cyme.models.access import Caller, Role
from cyme.models.limits import TaskLimit
from cyme.models.policies import content_of, policy_name, value_of
from cyme.models.records import Broker, Policy
from cyme.values import replace
from cyme.watching.cancelling.file import CANCEL_AHEAD_S_MAX, CANCELLED_RETENTION_S, CancelledTasks
from cyme.watching.limits.rules import KIND
from cyme.watching.mirroring.entries import (
    declaration_of,
    entries_of,
    entry_of_pause,
    fitting,
    is_part_of,
    pause_of,
    task_limit_of,
)
from cyme.watching.watch.stored_pauses import StoredPauses
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    limits_document,
    merged_ids,
    merged_limits,
    merged_pauses,
    milliseconds,
    packed,
    pauses_document,
    unpacked,
)
from cyme.worker_protocol.stored_rules.store import RuleStore

#: The time for the documents of one broker, in seconds.
MIRROR_TIMEOUT_S: Final = 10.0
#: The branch reads a document this often although nothing seems to have changed, in seconds.
COMPARE_PERIOD_S: Final = 300.0

_CALLER: Final = Caller(Role.ADMIN, "the broker's copy")

_Entries = dict[str, dict[str, Any]]


class Mirror(Struct):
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


class DocumentMerger(UseCases):
    """Each merge skips a document if neither side has changed since the last one."""

    def __init__(
        self, context: Context, workers: Workers, cancelled: CancelledTasks, pauses: StoredPauses
    ) -> None:
        super().__init__(context)
        self._workers = workers
        self._cancelled = cancelled
        self._pauses = pauses

    def merge_limits(self, store: RuleStore, mirror: Mirror, app: str, *, takes_over: bool) -> None:
        document = limits_document(app)
        own = entries_of(self._records.policies_of(app, KIND))
        takes_over &= self._can_write()
        state = (store.version(document), own, takes_over)
        now = self._clock.monotonic()
        if mirror.is_current(document, state, now):
            return
        merged = update_document(store, document, own, merged_limits)
        if takes_over:
            for task, entry in merged.items():
                if entry != own.get(task):
                    self._take_over_limit(app, task, entry)
        mirror.merged[document] = state, now

    def _take_over_limit(self, app: str, task: str, entry: Mapping[str, Any]) -> None:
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
            if own and (own["at"] > entry["at"] or is_part_of(own, entry)):
                return
            policy = self._writes.policy_with(self._find.app(app), name, limit)
            policy = replace(policy, content=content_of(declaration, policy))
            self._writes.commit([replace(policy, updated_at=entry["at"] / 1000)], deadline)
        self._record_events(app, before, limit)

    def _record_events(self, app: str, before: Policy | None, limit: TaskLimit) -> None:
        task = limit.task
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

    def merge_pauses(self, store: RuleStore, mirror: Mirror, app: str, *, takes_over: bool) -> None:
        document = pauses_document(app)
        own = {queue: entry_of_pause(it) for queue, it in self._pauses.current(app).items()}
        takes_over &= self._can_write()
        state = store.version(document), own, takes_over
        now = self._clock.monotonic()
        if mirror.is_current(document, state, now):
            return
        merged = update_document(store, document, own, merged_pauses)
        if takes_over:
            self._take_over_pauses(app, merged, own)
        mirror.merged[document] = state, now

    def _take_over_pauses(self, app: str, merged: _Entries, own: _Entries) -> None:
        for queue, entry in merged.items():
            pause = pause_of(queue, entry)
            if pause is not None and entry_of_pause(pause) != own.get(queue):
                self._pauses.take_over(app, pause, caller=_CALLER)
                self._workers.expire(self._workers.watched_broker)  # its workers may lack the queue

    def merge_ids(self, store: RuleStore, mirror: Mirror, *, takes_over: bool) -> None:
        version = store.version(CANCELLED_DOCUMENT)
        moments = self._cancelled.moments
        state = (version, moments)
        now = self._clock.monotonic()
        if mirror.is_current(CANCELLED_DOCUMENT, state, now):
            return
        snapshots = store.read(CANCELLED_DOCUMENT)
        wall = self._clock.wall()
        earliest = milliseconds(wall - CANCELLED_RETENTION_S)
        latest = milliseconds(wall + CANCEL_AHEAD_S_MAX)
        valid = range(earliest, latest)
        own = {each: milliseconds(at) for each, at in moments.items()}
        stored = in_thread(lambda: _within(valid, merged_ids(unpacked(snapshots))))
        merged = in_thread(lambda: merged_ids([stored, _within(valid, own)]))
        kept = merged
        if merged != stored:
            stored_bytes = max(map(len, snapshots.values()), default=0)
            room_bytes = store.room_bytes(stored_bytes)
            kept, snapshot = in_thread(lambda: fitting(merged, room_bytes))
            if is_part_of(kept, stored):
                kept = stored
            else:
                store.replace(CANCELLED_DOCUMENT, snapshots, snapshot)
        news = {each: at / 1000 for each, at in merged.items() if at > own.get(each, 0)}
        if takes_over and news:
            self._cancelled.add(news, renews=True)
        mirror.left_out = len(merged.keys() - kept.keys())
        mirror.merged[CANCELLED_DOCUMENT] = state, now


def can_store(broker: Broker) -> bool:
    """Return whether a kind of broker can have documents."""
    return broker.kind.has_limits and broker.kind.has_remote_control


def update_document(
    store: RuleStore,
    document: str,
    own: _Entries,
    merge: Callable[[Iterable[Mapping[str, Any]]], _Entries],
) -> _Entries:
    """Add the own entries that a document lacks, and return all its entries."""
    snapshots = store.read(document)
    stored = merge(unpacked(snapshots))
    # A stored entry of the same change may have fields of a later Cyme.
    news = {key: entry for key, entry in own.items() if not is_part_of(entry, stored.get(key, {}))}
    merged = merge([stored, news])
    if merged != stored:
        store.replace(document, snapshots, packed(merged))
    return merged


def _within(times: range, ids: Mapping[str, int]) -> dict[str, int]:
    return {each: at for each, at in ids.items() if at in times}
