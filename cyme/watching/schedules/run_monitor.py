"""Detects late runs of schedules, and schedules whose runs fail.

The event leader of a broker knows the broker's tasks, so it monitors the runs on that broker. It
checks each run a while after the run was due. This costs nothing while no run is due.

A run counts as not sent only if the branch has received the broker's events since it was due. A
branch that is cut off leads by itself, while the others send the runs.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

import gevent
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.models.catalogue import Cause
from cyme.models.figures.vitals import QueueVitals
from cyme.models.prepared_tasks import countdown_of
from cyme.models.records import App, Record, Schedule
from cyme.models.tasks import TaskState
from cyme.store.records import RecordStore
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.schedules.rules.timetable import (
    Key,
    Run,
    Timetable,
    key_of,
    last_due,
    recurrence,
)
from cyme.watching.schedules.unsent import ScheduleTrouble
from cyme.watching.vitals.measures import ScheduleMeasures

#: A run is late if no worker has received it this many seconds after it was due.
RUN_LATE_AFTER_S: Final = 60.0
#: Margin for clock differences, in seconds. A message that has waited this much less than a run was
#: sent after the run.
CLOCK_MARGIN_S: Final = 5.0
#: Report a schedule after this many consecutive failed runs.
FAILURES_MIN: Final = 3
#: Maximum number of runs that wait for their check. Beyond it, the oldest are not checked.
DUE_MAX: Final = 10_000

#: For this many seconds after it starts monitoring, a branch allows for things that began earlier:
#: a run that blocks later runs, and a problem that was reported before a restart.
UNSEEN_S: Final = 3600.0

RUN_CHECK_PERIOD_S: Final = 5.0
#: Maximum number of schedules that have their own metrics.
MEASURED_MAX: Final = 1_000
#: Yield to other greenlets after loading this many schedules.
TAKEN_IN_MAX: Final = 100
YIELD_S: Final = 0.001


class MonitoredRun(Struct):
    """A run and its observed state."""

    run: Run
    uuid: str
    #: The earliest time at which a worker may start it, in seconds since 1970 UTC. Until then,
    #: RabbitMQ holds back a message for a quorum queue.
    begins_at: float
    #: Its task, or None if no event was seen. On a busy broker, tasks are forgotten within a
    #: minute, so the run keeps this reference from the start.
    task: SeenTask | None = None
    #: Seconds from the due time until a worker received the run, or None if no worker did.
    delay_s: float | None = None
    is_declined: bool = False  # whether a hook of the application decided to send nothing
    is_waited_for: bool = False  # whether a later run was skipped because this one had not ended

    @property
    def queue(self) -> str:
        """The queue that it was sent to. Empty if that is unknown or the run was not sent."""
        return "" if self.task is None else self.task.queue or self.run.schedule.queue or ""

    def look(self, find: Callable[[str], SeenTask | None]) -> None:
        """Update the run from the latest task events."""
        self.task = task = find(self.uuid) or self.task
        taken_at = None if task is None else task.received_at or task.started_at
        if self.delay_s is None and taken_at is not None:
            self.delay_s = taken_at - self.run.due


class RunMonitor(PeriodicTask):
    """Monitors the runs on the brokers for which this branch is the event leader.

    Attributes:
        leads: Returns whether this branch is the event leader of an app's broker.
        heard_since: Returns since when this branch has received all events of an app's broker, in
            seconds since 1970 UTC; infinity while it receives none.
        find: Returns a task by its id, if it was seen.
        task_of: Returns the id of a run's task, which its application may choose; empty if the
            application declined to send it.
        queues: Returns the vitals of the queues on these brokers.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        clock: Clock,
        leads: Callable[[App], bool],
        heard_since: Callable[[App], float],
        find: Callable[[str], SeenTask | None],
        queues: Callable[[], Iterable[QueueVitals]],
        task_of: Callable[[str], str] = str,
    ) -> None:
        self.records = records
        self.clock = clock
        self.leads = leads
        self.heard_since = heard_since
        self.find = find
        self.queues = queues
        self.task_of = task_of
        super().__init__(self.look, period_s=RUN_CHECK_PERIOD_S, what="looking at schedules")
        self._find: Callable[[str], SeenTask | None] = lambda run: self.find(self.task_of(run))
        self._apps: frozenset[str] = frozenset()
        self._began_at = 0.0
        self._timetable = Timetable(0.0)
        self._due: deque[MonitoredRun] = deque(maxlen=DUE_MAX)  # runs that are not judged yet
        self._judged: dict[Key, deque[MonitoredRun]] = {}  # the latest judged runs of each schedule
        self._taken: set[Key] = set()  # the schedules with a received run that is not judged yet

    def start(self) -> None:
        self.records.listen(self._on_records)
        super().start()

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, Schedule) and record.app in self._apps:
                self._timetable.put(record)
                if record.deleted or not record.is_enabled:
                    self._judged.pop(key_of(record), None)

    def look(self) -> None:
        """Update the runs that were due recently, and judge those that are old enough."""
        now = self.clock.wall()
        apps = frozenset(
            app.name
            for app in self.records.apps()
            if self.records.has_schedules(app.name) and self.leads(app)
        )
        if apps != self._apps:
            self._begin(apps, now)
        for run in self._timetable.due(now):
            begins_at = run.due + countdown_of(run.schedule.message)
            self._due.append(MonitoredRun(run, run.id, begins_at))
        due = self._due
        self._due = deque(maxlen=DUE_MAX)
        for each in due:
            if each.delay_s is None:
                each.look(self._find)
            if each.begins_at > now - RUN_LATE_AFTER_S:
                self._due.append(each)
            else:
                self._judge(each)
        self._taken = {key_of(each.run.schedule) for each in self._due if each.delay_s is not None}

    def _begin(self, apps: frozenset[str], now: float) -> None:
        """Start monitoring the schedules of a new set of apps."""
        self._apps = apps
        self._began_at = now
        self._timetable = Timetable(now)
        self._judged = {key: runs for key, runs in self._judged.items() if key[0] in apps}
        schedules = (each for app in apps for each in self.records.schedules_of(app))
        for number, schedule in enumerate(schedules, 1):
            latest = self.records.schedule_or_tombstone(schedule.app, schedule.name)
            self._timetable.put(latest or schedule)  # it may have changed while this greenlet slept
            if number % TAKEN_IN_MAX == 0:
                gevent.sleep(YIELD_S)

    def _judge(self, monitored: MonitoredRun) -> None:
        schedule = monitored.run.schedule
        due = monitored.run.due
        latest = self.records.schedule(schedule.app, schedule.name)
        if latest is None or latest.since != schedule.since or schedule.app not in self._apps:
            return  # it was deleted, paused or retimed, or another branch monitors it
        runs = self._judged.get(key_of(schedule), ())
        monitored.is_declined = not self.task_of(monitored.uuid)
        if monitored.is_declined:
            if runs and _was_running(runs[-1].task, due):
                return  # the task's lock works as intended
        elif monitored.task is None and not self._has_heard(schedule, due):
            return
        elif monitored.task is None and schedule.overlap == "skip":
            if runs and _was_running(runs[-1].task, due):
                runs[-1].is_waited_for = True
                return
            is_soon = due < self._began_at + UNSEEN_S
            if not runs and is_soon and last_due(schedule, due - 0.001, 1):
                return  # a run from before this branch began to monitor it may still be running
        self._judged.setdefault(key_of(schedule), deque(maxlen=FAILURES_MIN)).append(monitored)

    def _has_heard(self, schedule: Schedule, since: float) -> bool:
        app = self.records.app(schedule.app)
        return app is not None and self.heard_since(app) <= since

    # --- results --------------------------------------------------------------------------------

    def measures(self) -> Sequence[ScheduleMeasures]:
        """Return the last and the next run of each schedule that this branch monitors."""
        now = self.clock.wall()
        return [
            ScheduleMeasures(
                app=app,
                name=name,
                due=last.run.due,
                delay_s=last.delay_s,
                next_at=recurrence(schedule).after(now),
            )
            for (app, name), (*_, last) in islice(self._judged.items(), MEASURED_MAX)
            if (schedule := self.records.schedule(app, name)) is not None
        ]

    def is_known(self, kind: str, schedule: Schedule) -> bool:
        """Return whether enough runs of a schedule were seen to rule out an alert.

        After a restart, that takes one or a few runs. Schedules that run rarely are not waited for.
        """
        if kind == Cause.SCHEDULE_LATE and key_of(schedule) in self._taken:
            return True
        judged = self._judged.get(key_of(schedule), ())
        states = [each.task.state for each in judged if each.task is not None]
        needed = 1 if kind == Cause.SCHEDULE_LATE else FAILURES_MIN
        if len(states) >= needed or set(states) - {TaskState.FAILURE}:
            return True
        next_at = recurrence(schedule).after(self._began_at) if schedule.is_enabled else None
        return next_at is None or next_at > self._began_at + UNSEEN_S

    def late(self) -> Iterator[ScheduleTrouble]:
        now = self.clock.wall()
        queues = {(row.app, row.name): row for row in self.queues()} if self._judged else {}
        for (app, name), runs in self._judged.items():
            if (app, name) in self._taken:
                continue
            last = runs[-1]
            last.look(self._find)
            if why := _why_declined(runs) or _why_late(last, queues.get((app, last.queue)), now):
                yield ScheduleTrouble(app=app, schedule=name, reason=why, since=last.run.due)

    def failing(self) -> Iterator[ScheduleTrouble]:
        for (app, name), runs in self._judged.items():
            for each in runs:
                each.look(self._find)
            states = [each.task.state for each in runs if each.task is not None]
            if len(states) >= FAILURES_MIN and set(states) == {TaskState.FAILURE}:
                why = f"its last {len(states)} runs failed"
                yield ScheduleTrouble(app=app, schedule=name, reason=why, since=runs[-1].run.due)


def _was_running(task: SeenTask | None, moment: float) -> bool:
    return task is not None and (task.ended_at is None or task.ended_at > moment)


def _why_declined(runs: Sequence[MonitoredRun]) -> str:
    """Return a reason if the application declines all runs though none is running, else ""."""
    if len(runs) < FAILURES_MIN or not all(each.is_declined for each in runs):
        return ""
    return f"its application sent none of the last {len(runs)} runs; a stale lock may be the cause"


def _why_late(monitored: MonitoredRun, queue: QueueVitals | None, now: float) -> str:
    """Return why a run is late or blocks later runs, or an empty string."""
    if monitored.delay_s is not None or monitored.is_declined:
        return ""
    if monitored.task is None:
        return "its last run was not sent"
    if not _is_gone(queue, now - monitored.begins_at):
        subject = monitored.queue or monitored.run.schedule.app
        return f"no worker has received its last run; 'cyme why {subject}' shows why"
    if monitored.is_waited_for and not monitored.task.is_over:
        return "its runs are skipped, because no worker reports whether the previous run has ended"
    return ""


def _is_gone(queue: QueueVitals | None, after_s: float) -> bool:
    """Return whether the message of a run is known to have left its queue.

    Some workers receive tasks without sending events (``worker_send_task_events``).
    """
    if queue is None or queue.depth is None or queue.hidden:
        return False
    return queue.depth == 0 or (
        queue.oldest_s is not None and queue.oldest_s < after_s - CLOCK_MARGIN_S
    )
