"""Which runs of schedules are due.

Laws:

* a run is identified by its schedule and its due time, and it is returned once;
* runs are returned in the order in which they are due. If all runs up to a moment were sent,
  another timetable can begin at that moment without repeating or omitting a run;
* a run that is more than ``LATE_S_MAX`` late was missed. The latest missed run of a schedule is
  still returned if the schedule asks for that and no later run is due anyway;
* a run that is past its application's starting deadline is skipped, as in beat.
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final
from uuid import UUID, uuid5

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.models.prepared_tasks import plan_of
from cyme.models.records import Schedule
from cyme.watching.schedules.rules.recurrence import EVERY_S_MIN, Recurrence, recurrence_of

#: Upper bound for the time between two runs of a schedule, in seconds.
_LONGEST_S: Final = 2.0**31

#: A run that is not sent within this many seconds was missed.
LATE_S_MAX: Final = 15.0

#: Minimum starting deadline, in seconds. A shorter one would skip runs that are on time.
DEADLINE_S_MIN: Final = 1.0

_RUNS: Final = UUID("6ad1b8f4-3f6e-4f38-9e0c-6d0a4a1f27c5")

Key = tuple[str, str]


def key_of(schedule: Schedule) -> Key:
    return schedule.app, schedule.name


def recurrence(schedule: Schedule) -> Recurrence:
    return recurrence_of(
        cron=schedule.cron,
        every=schedule.every_s,
        solar=schedule.solar,
        at=schedule.at,
        timezone=schedule.timezone,
        anchor=schedule.since if schedule.every_s is not None else 0.0,
        is_relative=plan_of(schedule.message).is_relative,
    )


def is_past_deadline(schedule: Schedule, due: float, now: float) -> bool:
    """Return whether a run is later than ``beat_cron_starting_deadline`` allows."""
    deadline_s = plan_of(schedule.message).deadline_s
    return deadline_s is not None and now - due > max(deadline_s, DEADLINE_S_MIN)


def run_id(schedule: Schedule, due: float) -> str:
    """Return the task id of a run. Every branch computes the same id."""
    name = f"{schedule.app}/{schedule.name}/{schedule.created_at:.3f}/{due:.3f}"
    return str(uuid5(_RUNS, name))


def is_run_id(uuid: str) -> bool:
    """Return whether an id can be that of a run: a UUID of version 5. Celery's have version 4."""
    return uuid[13:15] == "-5"


class Run(Struct, frozen=True):
    """A run that is due."""

    schedule: Schedule
    due: float  # seconds since 1970 UTC

    @property
    def id(self) -> str:
        return run_id(self.schedule, self.due)

    @property
    def needs_application(self) -> bool:
        """Whether the application must send it. Otherwise the stored message is published."""
        plan = plan_of(self.schedule.message)
        return bool(plan.hook) and self.due > plan.stored_until


class _Entry(Struct):
    """An active schedule and its next run."""

    schedule: Schedule
    recurrence: Recurrence
    due: float


class Timetable:
    """The next runs of schedules."""

    def __init__(
        self,
        since: float,  # all runs that were due until then have been sent, seconds since 1970 UTC
    ) -> None:
        self.since = since
        self._entries: dict[Key, _Entry] = {}
        self._last: dict[Key, float] = {}
        self._heap: list[tuple[float, Key]] = []

    def put(self, schedule: Schedule, since: float = 0.0) -> str:
        """Add or update a schedule. A deleted or paused schedule does not run.

        Runs that were due up to ``since`` are left to other senders. Returns an empty string, or
        why the schedule cannot run here: a machine may lack a time zone, or ephem.
        """
        key = key_of(schedule)
        old_entry = self._entries.pop(key, None)
        if schedule.deleted or not schedule.is_enabled:
            return ""
        try:
            runs = recurrence(schedule)
        except InvalidRequest as exc:
            return exc.detail
        if (
            old_entry is not None
            and old_entry.recurrence is runs
            and old_entry.schedule.since == schedule.since
        ):
            old_entry.schedule = schedule
            self._entries[key] = old_entry
            return ""
        # No runs of a schedule were sent before it was created.
        sent = (each for each in (since, self.since) if each > schedule.created_at)
        due = runs.after(max(schedule.since, self._last.get(key, 0.0), *sent))
        if due is not None:
            self._add(key, _Entry(schedule, runs, due))
        return ""

    @property
    def next_at(self) -> float | None:
        """When the next run is due; None if there is none."""
        while self._heap:
            due, key = self._heap[0]
            entry = self._entries.get(key)
            if entry is not None and entry.due == due:
                return due
            heappop(self._heap)
        return None

    def due(self, now: float) -> list[Run]:
        """Return the runs that are due, and move on to the next ones."""
        runs: list[Run] = []
        while (due := self.next_at) is not None and due <= now:
            _, key = heappop(self._heap)
            entry = self._entries[key]
            sent, following = _sent_now(entry, now)
            runs += [Run(entry.schedule, each) for each in sent]
            self._last[key] = now
            if following is None:
                del self._entries[key]
            else:
                self._add(key, _Entry(entry.schedule, entry.recurrence, following))
        return sorted(runs, key=lambda run: run.due)

    def withheld(self, now: float) -> set[str]:
        """Return the apps that skip a coming run, because it counts as sent."""
        return {
            app
            for (app, _), entry in self._entries.items()
            if (entry.recurrence.after(now) or entry.due) < entry.due
        }

    def _add(self, key: Key, entry: _Entry) -> None:
        self._entries[key] = entry
        heappush(self._heap, (entry.due, key))


def _sent_now(entry: _Entry, now: float) -> tuple[list[float], float | None]:
    """Return the runs of a schedule that are not too late, and the next one.

    If all are too late, return the latest missed run if the schedule asks for that.
    """
    in_time = now - LATE_S_MAX
    runs = entry.recurrence
    sent: list[float] = []
    run = entry.due if entry.due > in_time else runs.after(in_time)
    while run is not None and run <= now:
        sent.append(run)
        run = runs.after(run)
    if not sent and entry.schedule.missed == "once":
        sent = [last_run(runs, in_time)]
    return [due for due in sent if not is_past_deadline(entry.schedule, due, now)], run


def last_due(schedule: Schedule, moment: float, count: int) -> list[float]:
    """Return when the last runs of a schedule up to a moment were due, the latest first."""
    due_times: list[float] = []
    if schedule.is_enabled:  # a paused schedule has had no runs after ``since``
        times = recurrence(schedule)
        first = times.after(schedule.since)
        while first is not None and first <= moment and len(due_times) < count:
            due_times.append(last_run(times, moment))
            moment = due_times[-1] - 0.001
    return [*due_times, *schedule.earlier][:count]


def last_run(runs: Recurrence, moment: float) -> float:
    """Return the last run up to a moment. Such a run must exist."""
    step_s = _LONGEST_S
    run = moment
    before = moment - step_s
    while step_s > EVERY_S_MIN / 4:
        step_s /= 2
        next_run = runs.after(before + step_s)
        if next_run is not None and next_run <= moment:
            run = next_run
            before = before + step_s
    return run
