"""Notices runs of schedules that come late, and schedules whose runs fail.

The branch that leads the events of a broker knows its tasks, so it looks at the runs that the
broker carries, and judges each a while after it was due. While nothing is due this costs nothing.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

import gevent

from cyme.greenlets.periodic_task import PeriodicTask
from cyme.lazy_dataclasses import dataclass
from cyme.models.clock import Clock
from cyme.models.prepared_tasks import countdown_of
from cyme.models.records import App, Record, Schedule
from cyme.models.tasks import TaskState
from cyme.monitoring.alerts.rules import AlertKey, AlertKind, Condition
from cyme.monitoring.measures import ScheduleMeasures
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.vitals import QueueVitals
from cyme.scheduler.timetable import Key, Run, Timetable, key_of, last_due, recurrence
from cyme.store.records import RecordStore

#: A run that no worker has taken so long after it was due is late, in seconds.
LATE_S: Final = 60.0
#: What waits in a queue for so much less was sent later, in seconds, whatever clocks say.
MARGIN_S: Final = 5.0
#: Runs that fail one after the other are told of from this many on.
FAILURES_MIN: Final = 3
#: Runs that were due within that time; of more the oldest are not judged.
DUE_MAX: Final = 10_000

#: What began before a branch looked counts for so long, in seconds: a run that holds up others, and
#: trouble that was told before a restart.
UNSEEN_S: Final = 3600.0

PERIOD_S: Final = 5.0
#: Schedules that have metrics of their own.
MEASURED_MAX: Final = 1_000
#: Schedules that are taken in without a pause.
TAKEN_IN_MAX: Final = 100
PAUSE_S: Final = 0.001


@dataclass(slots=True)
class WatchedRun:
    """A run, and what is known of it."""

    run: Run
    uuid: str
    #: When a worker may begin it at the earliest, seconds since 1970 UTC. Until then RabbitMQ keeps
    #: what goes to a quorum queue.
    begins_at: float
    #: Its task; None if nobody has heard of one. A busy broker has tasks forgotten within a minute,
    #: so this is kept from the start.
    task: SeenTask | None = None
    #: How long after the run was due a worker took it; None if none did.
    delay_s: float | None = None
    is_declined: bool = False  # whether a hook of the application decided to send nothing
    is_waited_for: bool = False  # whether another run was left out since, as this one had not ended

    @property
    def queue(self) -> str:
        """Where it was sent; empty if that is not known, or if it was not."""
        return "" if self.task is None else self.task.queue or self.run.schedule.queue or ""

    def look(self, find: Callable[[str], SeenTask | None]) -> None:
        """Take in what is known by now."""
        self.task = task = find(self.uuid) or self.task
        taken_at = None if task is None else task.received_at or task.started_at
        if self.delay_s is None and taken_at is not None:
            self.delay_s = taken_at - self.run.due


class RunWatch(PeriodicTask):
    """Looks at the runs of the brokers whose events this branch leads.

    Args:
        leads: Tells whether it leads the events of the broker of an app.
        find: Returns what is known of a task.
        task_of: Returns the id of a run's task, which its application may choose; empty where the
            application declined to send it.
        queues: Returns how the queues do on these brokers.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        clock: Clock,
        leads: Callable[[App], bool],
        find: Callable[[str], SeenTask | None],
        queues: Callable[[], Iterable[QueueVitals]],
        task_of: Callable[[str], str] = str,
    ) -> None:
        super().__init__(self.look, period_s=PERIOD_S, what="looking at schedules")
        self._records = records
        self._clock = clock
        self._leads = leads
        self._find: Callable[[str], SeenTask | None] = lambda run: find(task_of(run))
        self._task_of = task_of
        self._queues = queues
        self._apps: frozenset[str] = frozenset()
        self._began_at = 0.0
        self._timetable = Timetable(0.0)
        self._due: deque[WatchedRun] = deque(maxlen=DUE_MAX)  # those that are not judged yet
        self._judged: dict[Key, deque[WatchedRun]] = {}  # the last ones before them

    def start(self) -> None:
        self._records.listen(self._on_records)
        super().start()

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, Schedule) and record.app in self._apps:
                self._timetable.put(record)
                if record.deleted or not record.is_enabled:
                    self._judged.pop(key_of(record), None)

    def look(self) -> None:
        """Look at the runs that were due lately, and judge those that were due a while ago."""
        now = self._clock.wall()
        apps = frozenset(
            app.name
            for app in self._records.apps()
            if self._records.has_schedules(app.name) and self._leads(app)
        )
        if apps != self._apps:
            self._begin(apps, now)
        for run in self._timetable.due(now):
            begins_at = run.due + countdown_of(run.schedule.message)
            self._due.append(WatchedRun(run, run.id, begins_at))
        due, self._due = self._due, deque(maxlen=DUE_MAX)
        for each in due:
            if each.delay_s is None:
                each.look(self._find)
            if each.begins_at > now - LATE_S:
                self._due.append(each)
            else:
                self._judge(each)

    def _begin(self, apps: frozenset[str], now: float) -> None:
        """Look at the schedules of other apps from now on."""
        self._apps = apps
        self._began_at = now
        self._timetable = Timetable(now)
        self._judged = {key: runs for key, runs in self._judged.items() if key[0] in apps}
        schedules = (each for app in apps for each in self._records.schedules_of(app))
        for number, schedule in enumerate(schedules, 1):
            latest = self._records.schedule_or_tombstone(schedule.app, schedule.name)
            self._timetable.put(latest or schedule)  # it may have been changed in a pause
            if number % TAKEN_IN_MAX == 0:
                gevent.sleep(PAUSE_S)

    def _judge(self, watched: WatchedRun) -> None:
        schedule, due = watched.run.schedule, watched.run.due
        latest = self._records.schedule(schedule.app, schedule.name)
        if latest is None or latest.since != schedule.since or schedule.app not in self._apps:
            return  # it was deleted, paused or timed anew, or another branch looks at it
        runs = self._judged.get(key_of(schedule), ())
        watched.is_declined = not self._task_of(watched.uuid)
        if watched.is_declined:
            if runs and _was_running(runs[-1].task, due):
                return  # its lock does what it is there for
        elif watched.task is None and schedule.overlap == "skip":
            if runs and _was_running(runs[-1].task, due):
                runs[-1].is_waited_for = True
                return
            is_soon = due < self._began_at + UNSEEN_S
            if not runs and is_soon and last_due(schedule, due - 0.001, 1):
                return  # one may go on that began before this branch looked
        self._judged.setdefault(key_of(schedule), deque(maxlen=FAILURES_MIN)).append(watched)

    # --- what is known --------------------------------------------------------------------------

    def measures(self) -> Sequence[ScheduleMeasures]:
        """Return when the schedules ran last that this branch looks at, and when they run next."""
        now = self._clock.wall()
        return [
            ScheduleMeasures(
                app=app,
                name=name,
                due=last.run.due,
                delay_s=last.delay_s,
                next_at=recurrence(schedule).after(now),
            )
            for (app, name), (*_, last) in islice(self._judged.items(), MEASURED_MAX)
            if (schedule := self._records.schedule(app, name)) is not None
        ]

    def is_known(self, kind: AlertKind, schedule: Schedule) -> bool:
        """Tell whether a schedule has no such trouble if it is not among those that there are.

        After a restart that takes a run, or a few; those that come seldom are not waited for.
        """
        judged = self._judged.get(key_of(schedule), ())
        states = [each.task.state for each in judged if each.task is not None]
        needed = 1 if kind is AlertKind.SCHEDULE_LATE else FAILURES_MIN
        if len(states) >= needed or set(states) - {TaskState.FAILURE}:
            return True
        next_at = recurrence(schedule).after(self._began_at) if schedule.is_enabled else None
        return next_at is None or next_at > self._began_at + UNSEEN_S

    def troubles(self) -> Iterator[Condition]:
        now = self._clock.wall()
        queues = {(row.app, row.name): row for row in self._queues()} if self._judged else {}
        for (app, name), runs in self._judged.items():
            for each in runs:
                each.look(self._find)
            last = runs[-1]
            if why := _why_declined(runs) or _why_late(last, queues.get((app, last.queue)), now):
                yield Condition(AlertKey(AlertKind.SCHEDULE_LATE, name, app), why, last.run.due)
            states = [each.task.state for each in runs if each.task is not None]
            if len(states) >= FAILURES_MIN and set(states) == {TaskState.FAILURE}:
                why = f"its last {len(states)} runs failed"
                yield Condition(AlertKey(AlertKind.SCHEDULE_FAILING, name, app), why, last.run.due)


def _was_running(task: SeenTask | None, moment: float) -> bool:
    return task is not None and (task.ended_at is None or task.ended_at > moment)


def _why_declined(runs: Sequence[WatchedRun]) -> str:
    """Name a schedule whose application sends no run though none goes on; else return nothing."""
    if len(runs) < FAILURES_MIN or not all(each.is_declined for each in runs):
        return ""
    return f"its application sent none of the last {len(runs)} runs; a stale lock may be the cause"


def _why_late(watched: WatchedRun, queue: QueueVitals | None, now: float) -> str:
    """Say why a run is late, or holds others up; nothing if neither is known."""
    if watched.delay_s is not None or watched.is_declined:
        return ""
    if watched.task is None:
        return "its last run was not sent"
    if not _is_gone(queue, now - watched.begins_at):
        subject = watched.queue or watched.run.schedule.app
        return f"no worker has received its last run; 'cyme why {subject}' shows why"
    if watched.is_waited_for and not watched.task.is_over:
        return "its runs are skipped, because no worker reports whether the previous run has ended"
    return ""


def _is_gone(queue: QueueVitals | None, after_s: float) -> bool:
    """Tell whether the message of a run has left its queue, as far as is known.

    Some workers take tasks and do not tell (``worker_send_task_events``).
    """
    if queue is None or queue.depth is None:
        return False
    return queue.depth == 0 or (queue.oldest_s is not None and queue.oldest_s < after_s - MARGIN_S)
