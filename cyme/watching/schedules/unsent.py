"""Which schedules are not being sent, since when, and why."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final

from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.models.records import Schedule
from cyme.store.journal.log import Journal
from cyme.watching.schedules.rules.timetable import Key, Run, key_of

#: Rate limit for the events about unsent runs: the burst size and the events per second.
EVENTS_AT_ONCE: Final = 50
EVENTS_PER_S: Final = 0.1

#: Maximum number of schedules that are remembered as not sent.
UNSENT_MAX: Final = 1_000

#: A refused run is reported for this long, in seconds: the next run may be far off, or never come.
REFUSAL_REPORTED_FOR_S: Final = 3 * 86_400.0


class ScheduleTrouble(Struct, frozen=True, kw_only=True):
    """A schedule whose runs are not sent, are late, or fail."""

    app: str
    schedule: str  # empty for all schedules of the app
    reason: str  # a clause
    since: float  # when the first such run was due, seconds since 1970 UTC
    until: float | None = None  # when the runs resume, if that is known


class UnsentRuns:
    """Records an event for each run that is not sent, and remembers the schedules."""

    def __init__(self, journal: Journal, clock: Clock) -> None:
        self._journal = journal
        self._clock = clock
        self._rate_limit = RateLimit(EVENTS_AT_ONCE, EVENTS_PER_S)
        self._unsent: dict[Key, ScheduleTrouble] = {}
        self._refused_at: dict[Key, float] = {}

    def schedules(self) -> Sequence[ScheduleTrouble]:
        oldest = self._clock.monotonic() - REFUSAL_REPORTED_FOR_S
        for key, at in list(self._refused_at.items()):
            if at < oldest or key not in self._unsent:
                self.forget_refusal(key)
        return list(self._unsent.values())

    def refused(self, run: Run, reason: str) -> None:
        """Record a run that could not be sent."""
        self._remember(run.schedule, reason, run.due)
        if key_of(run.schedule) in self._unsent:
            self._refused_at[key_of(run.schedule)] = self._clock.monotonic()
        self._record(
            run.schedule, "schedule.refused", f"was not sent: {reason}", due=run.due, why=reason
        )

    def skipped(self, run: Run, reason: str) -> None:
        """Record a run that was skipped on purpose."""
        self._record(
            run.schedule, "schedule.skipped", f"was not sent: {reason}", due=run.due, why=reason
        )

    def unusable(self, schedule: Schedule, reason: str) -> None:
        """Record a schedule whose times this branch cannot compute."""
        self._remember(schedule, reason, self._clock.wall())
        self._refused_at.pop(key_of(schedule), None)
        self._record(schedule, "schedule.refused", f"is not sent from this branch: {reason}")

    def forget(self, schedule: Schedule) -> None:
        """Forget a schedule, because a run was sent or the schedule has changed."""
        self._unsent.pop(key_of(schedule), None)

    def forget_refusal(self, key: Key) -> None:
        """Forget a refused run. A schedule whose times cannot be computed stays unsent."""
        if self._refused_at.pop(key, None) is not None:
            self._unsent.pop(key, None)

    def forget_apps(self, apps: Collection[str]) -> None:
        """Forget the schedules of apps that another branch or broker sends."""
        self._unsent = {key: each for key, each in self._unsent.items() if each.app not in apps}

    def _remember(self, schedule: Schedule, reason: str, since: float) -> None:
        earlier = self._unsent.get(key_of(schedule))
        if earlier is not None or len(self._unsent) < UNSENT_MAX:
            self._unsent[key_of(schedule)] = ScheduleTrouble(
                app=schedule.app,
                schedule=schedule.name,
                reason=reason,
                since=since if earlier is None else earlier.since,
            )

    def _record(self, schedule: Schedule, kind: str, what: str, **data: Any) -> None:
        if self._rate_limit.take(self._clock.monotonic()):
            reason = f"a run of {schedule.name!r} {what}"
            self._journal.record(kind, reason, app=schedule.app, schedule=schedule.name, **data)
