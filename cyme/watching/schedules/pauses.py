"""Shares the pauses of schedules between the watches of an app, through a document at the broker.

``cyme.worker_protocol.stored_rules`` explains why the merge needs no lock. A policy keeps the last
pause or resume of each schedule, so the watch can store it again after an outage or a loss.

Laws:

* a stored pause or resume changes only an equal schedule (``rules.replicas``), and only once;
* a schedule that is created while it has a stored pause begins paused. A stored resume leaves a
  new schedule as its file declares it;
* the deletion of a schedule ends its stored pause, and changes no schedule of another watch.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from gevent.lock import BoundedSemaphore
from msgspec import Struct

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.brokers.surveys import OpenRules
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerUnavailable, CymeError, InvalidRequest
from cyme.models.access import Caller, Role
from cyme.models.policies import policy_name, value_of
from cyme.models.records import App, Policy, Record, Schedule
from cyme.values import asdict, replace
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.mirroring.loop import LOG_PERIOD_S, QUIET_MIRROR_PERIOD_S
from cyme.watching.mirroring.merging import MIRROR_TIMEOUT_S, can_store, update_document
from cyme.watching.schedules.rules.changes import changed_schedule
from cyme.watching.schedules.rules.replicas import fingerprint
from cyme.worker_protocol.stored_rules.documents import merged_pauses, milliseconds

logger = logging.getLogger(__name__)

SCHEDULE_PAUSE: Final = "schedule-pause"

_CALLER: Final = Caller(Role.ADMIN, "the broker's copy")


class SchedulePause(Struct, frozen=True, kw_only=True):
    """The last pause or resume of a schedule. Its fields are those of the stored entry."""

    schedule: str
    fingerprint: str  # empty after a deletion
    is_paused: bool
    at: int  # milliseconds since 1970 UTC
    revision: int = 0  # the merge of pauses requires it


def schedule_pauses_document(app: str) -> str:
    return f"cyme.rules.schedules.{app}"


class SchedulePauses(UseCases):
    def __init__(self, context: Context, watched_apps: WatchedApps, open_rules: OpenRules) -> None:
        super().__init__(context)
        self._watched_apps = watched_apps
        self._open_rules = open_rules
        self._merged: dict[str, tuple[object, float]] = {}  # each app's pauses then, and the time
        self._merging = BoundedSemaphore()
        self._log = RateLimitedLog(logger, self._clock, period_s=LOG_PERIOD_S)

    # --- this branch's changes -------------------------------------------------------------------

    def as_created(self, schedule: Schedule) -> Schedule:
        pause = self._last(schedule.app, schedule.name)
        is_paused = pause and pause.is_paused and pause.fingerprint == fingerprint(schedule)
        return replace(schedule, is_enabled=False) if is_paused else schedule

    def noting(self, schedule: Schedule) -> list[Policy]:
        """Return the records to commit with a schedule that is paused, resumed or deleted now."""
        before = self._last(schedule.app, schedule.name)
        if schedule.app not in self._watched_apps or (schedule.deleted and before is None):
            return []
        now = milliseconds(self._clock.wall())
        pause = SchedulePause(
            schedule=schedule.name,
            fingerprint="" if schedule.deleted else fingerprint(schedule),
            is_paused=not (schedule.is_enabled or schedule.deleted),
            at=max(now, before.at + 1 if before else 0),  # it wins with a slow clock too
        )
        return [self._policy(self._find.app(schedule.app), pause)]

    # --- the broker's copy -----------------------------------------------------------------------

    def step(self, has_replica: Callable[[str], bool]) -> None:
        """Merge the pauses of each app that may need it."""
        for name in self._watched_apps.names():
            app = self._records.app(name)
            is_led = app is not None and self._leaders.is_here(self._find.broker_of(app))
            if is_led and (has_replica(name) or self._is_due(name)):
                self.try_merge(name, MIRROR_TIMEOUT_S)

    def try_merge(self, app: str, timeout_s: float) -> None:
        """Merge now. After a failure, ``step`` tries again."""
        with suppress(BrokerUnavailable):  # the broker's monitor reports that
            self.merge(app, timeout_s)

    def merge(self, name: str, timeout_s: float) -> None:
        """Merge now, or raise ``BrokerUnavailable``."""
        app = self._records.app(name)
        if app is None or name not in self._watched_apps or not self._can_write():
            return
        if not can_store(broker := self._find.broker_of(app)):
            return
        document = schedule_pauses_document(name)
        own = self._entries(name)
        try:
            with self._open_rules(broker, timeout_s) as store, self._merging:
                is_used = own or store.exists(document)
                merged = update_document(store, document, own, merged_pauses) if is_used else {}
            self._take_over(name, merged, own)
        except BrokerUnavailable:
            raise
        except CymeError as exc:
            if own:
                self._log.warn("other watches miss the pauses of schedules", exc.detail)
        self._merged[name] = own, self._clock.monotonic()

    def _is_due(self, app: str) -> bool:
        if app not in self._merged:
            return True
        merged, at = self._merged[app]
        is_old = self._clock.monotonic() - at >= QUIET_MIRROR_PERIOD_S
        return self._entries(app) != merged or (is_old and self._records.has_schedules(app))

    def _take_over(self, name: str, merged: Mapping[str, Any], own: Mapping[str, Any]) -> None:
        for schedule, entry in merged.items():
            pause = SchedulePause(
                schedule=schedule,
                fingerprint=str(entry.get("fingerprint", "")),
                is_paused=entry["is_paused"],
                at=entry["at"],
            )
            if asdict(pause) != own.get(schedule):
                self._apply(name, pause)
        for schedule in own.keys() - merged.keys():  # the document has no room for it
            self._forget(name, schedule)

    def _apply(self, app: str, pause: SchedulePause) -> None:
        deadline = self._deadlines.after(MIRROR_TIMEOUT_S)
        name = pause.schedule
        with self._writes.holding("schedule", app, name, deadline):
            own = self._last(app, name)
            if own is not None and own.at > pause.at:
                return  # a caller has changed it since the merge
            changed: list[Record] = [self._policy(self._find.app(app), pause)]
            after = self._switched(self._records.schedule(app, name), pause)
            if after is not None:
                changed.append(self._writes.next_version(after))
            self._writes.commit(changed, deadline)
        if after is not None:
            action = f"schedule {name!r} {'paused' if pause.is_paused else 'resumed'}"
            self._writes.record("schedule.changed", _CALLER, action, app=app, schedule=name)

    def _switched(self, schedule: Schedule | None, pause: SchedulePause) -> Schedule | None:
        """Return a schedule after another watch's change; None if that does not affect it."""
        if schedule is None or schedule.is_enabled != pause.is_paused:
            return None
        if fingerprint(schedule) != pause.fingerprint:
            return None
        changes = {"is_enabled": not pause.is_paused}
        at = min(pause.at / 1000, self._clock.wall())  # so both watches have the same rhythm
        try:
            return changed_schedule(schedule, changes, timezone=schedule.timezone, now=at)
        except InvalidRequest:  # its single run is in the past
            return None

    def _forget(self, app: str, schedule: str) -> None:
        deadline = self._deadlines.after(MIRROR_TIMEOUT_S)
        with self._writes.holding("schedule", app, schedule, deadline):
            if record := self._records.policy(app, policy_name(SCHEDULE_PAUSE, schedule)):
                self._writes.commit([self._writes.tombstone(record)], deadline)

    def _last(self, app: str, schedule: str) -> SchedulePause | None:
        record = self._records.policy(app, policy_name(SCHEDULE_PAUSE, schedule))
        return None if record is None else value_of(record, SchedulePause)

    def _entries(self, app: str) -> dict[str, dict[str, Any]]:
        records = self._records.policies_of(app, SCHEDULE_PAUSE)
        pauses = (value_of(each, SchedulePause) for each in records)
        return {each.schedule: asdict(each) for each in pauses if each is not None}

    def _policy(self, app: App, pause: SchedulePause) -> Policy:
        return self._writes.policy_with(app, policy_name(SCHEDULE_PAUSE, pause.schedule), pause)
