"""Use cases of scheduled runs: the next ones, the past ones and those that are under way.

Only the task of a run is stored. Its due time is computed, and its id is derived from that.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import gevent
from msgspec import Struct

from cyme.brokers.keys import broker_key
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.inspection import TASKS_MAX
from cyme.models.prepared_tasks import fields_of
from cyme.models.records import Broker, Schedule
from cyme.models.task_events import SentTask
from cyme.models.tasks import TaskState
from cyme.store.journal.event import EventFilter
from cyme.store.journal.feed import Feed
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.running_tasks.use_cases import RunningTasks
from cyme.watching.schedules.rules.timetable import (
    Key,
    Run,
    is_run_id,
    key_of,
    last_due,
    recurrence,
    run_id,
)
from cyme.watching.tasks.use_cases import TaskReports

#: Number of next and of last runs that are reported.
RUNS_SHOWN: Final = 5

#: Thousands of schedules take seconds, so yield to other greenlets after this many, for this many
#: seconds.
BATCH: Final = 20
YIELD_S: Final = 0.0005

#: Timeout for finding out which runs have ended, in seconds. All runs of the broker wait meanwhile.
OVERLAP_TIMEOUT_S: Final = 1.0

#: After this many seconds without an event of a run, its worker is asked whether it still runs.
CHECK_AFTER_SILENCE_S: Final = 60.0

#: Maximum number of schedules whose last run the sending branch remembers.
SENT_MAX: Final = 10_000

#: Number of earlier runs that are checked for an overlap if this branch did not send the last one.
OVERLAP_RUNS: Final = 20

#: The search for a schedule's last success checks this many successes of its task.
SUCCESSES_CHECKED: Final = 200

#: Timeout for the events of the runs that operators have sent, in seconds.
EVENTS_TIMEOUT_S: Final = 1.0


class NextRun(Struct, frozen=True, kw_only=True):
    """A future run."""

    at: float
    note: str = ""  # anything unusual, such as a daylight saving time change; usually empty


class PastRun(Struct, frozen=True, kw_only=True):
    """A run that was due."""

    due: float
    uuid: str
    task: TaskSnapshot | None  # None if no branch knows the task, or not any more


class ScheduleRuns(UseCases):
    def __init__(
        self,
        context: Context,
        feed: Feed,
        running_tasks: RunningTasks,
        task_reports: TaskReports,
        telemetry: TaskMonitor,
    ) -> None:
        super().__init__(context)
        self._feed = feed
        self._running_tasks = running_tasks
        self._task_reports = task_reports
        self._telemetry = telemetry
        self._sent: dict[Key, Run] = {}  # the last runs of schedules that must not overlap

    def next(
        self, schedule: Schedule, count: int = RUNS_SHOWN, after: float = 0.0
    ) -> list[NextRun]:
        """Return the next runs of a schedule; none while it is paused."""
        runs: list[NextRun] = []
        times = recurrence(schedule)
        after = max(after, self._clock.wall(), schedule.since)
        at = times.after(after) if schedule.is_enabled else None
        while at is not None and len(runs) < count:
            runs.append(NextRun(at=at, note=times.note(at)))
            at = times.after(at)
        return runs

    def last(
        self, schedules: Sequence[Schedule], count: int = RUNS_SHOWN
    ) -> Mapping[tuple[str, str], Sequence[PastRun]]:
        """Return the last runs of schedules, the latest first, by app and name.

        Their ids are computed from the timetable, and then looked up on all branches.
        """
        now = self._clock.wall()
        due: dict[tuple[str, str], list[tuple[float, str]]] = {}
        for number, each in enumerate(schedules, start=1):
            runs = last_due(each, now, count)
            due[each.app, each.name] = [(at, run_id(each, at)) for at in runs]
            if number % BATCH == 0:
                gevent.sleep(YIELD_S)
        snapshots = self._task_reports.snapshots(
            [uuid for runs in due.values() for _, uuid in runs]
        )
        return {
            key: [PastRun(due=at, uuid=uuid, task=snapshots.get(uuid)) for at, uuid in runs]
            for key, runs in due.items()
        }

    def last_success(self, schedule: Schedule, last: Sequence[PastRun]) -> PastRun | None:
        """Return the latest run that has succeeded; ``last`` are the schedule's last runs."""
        runs = filter(None, [self._last_due_success(schedule, last), *self._by_hand(schedule)])
        successes = (run for run in runs if run.task and run.task.state == TaskState.SUCCESS)
        return max(successes, key=lambda run: run.due, default=None)

    def _by_hand(self, schedule: Schedule) -> list[PastRun]:
        """Return the extra runs that operators have sent. Only their events have their ids."""
        sent = EventFilter(apps=(schedule.app,), kinds=("tasks.sent",), since=schedule.created_at)
        events = self._feed.history(sent, SUCCESSES_CHECKED, timeout_s=EVENTS_TIMEOUT_S).events
        own = (each for each in events if each.data.get("schedule") == schedule.name)
        moments = {str(each.data.get("uuid")): each.at for each in own}
        tasks = self._task_reports.snapshots(list(moments)) if moments else {}
        return [PastRun(due=moments[uuid], uuid=uuid, task=task) for uuid, task in tasks.items()]

    def _last_due_success(self, schedule: Schedule, last: Sequence[PastRun]) -> PastRun | None:
        """Return the latest run of the timetable that has succeeded.

        A schedule may have failed thousands of times since. So this starts at the successes of its
        task, and checks whether one has the id of a run that was due just before it was sent.
        """
        for run in last:
            if run.task is not None and run.task.state == TaskState.SUCCESS:
                return run
        if len(last) < RUNS_SHOWN:
            return None
        successes = TaskFilter(
            apps=(schedule.app,),
            names=(schedule.task,),
            states=(str(TaskState.SUCCESS),),
            limit=SUCCESSES_CHECKED,
        )
        for task in self._task_reports.recent(successes):
            if is_run_id(task.uuid) and (found := _run_of(schedule, task)):
                return found
            gevent.sleep(YIELD_S)
        return None

    def note_sent(self, broker: Broker, runs: Sequence[Run]) -> None:
        """Report to the event leader that this branch has sent runs."""
        for run in runs:
            if run.schedule.overlap == "skip":
                self._sent[key_of(run.schedule)] = run
        while len(self._sent) > SENT_MAX:
            del self._sent[next(iter(self._sent))]
        key = broker_key(broker)
        now = self._clock.wall()
        self._telemetry.note_all_sent(
            broker,
            [
                SentTask(
                    broker=key,
                    uuid=run.id,
                    name=run.schedule.task,
                    app=run.schedule.app,
                    queue=queue_of(run.schedule),
                    url="",
                    at=now,
                )
                for run in runs
            ],
        )

    def overlapping(self, runs: Sequence[Run]) -> frozenset[str]:
        """Return the ids of the runs whose previous run is known not to have ended.

        The previous run is the last one that was sent. Runs that were skipped since have no task.
        """
        before = {run.id: self._before(run) for run in runs}
        ids = [uuid for earlier in before.values() for uuid in earlier]
        snapshots = self._task_reports.snapshots(ids, timeout_s=OVERLAP_TIMEOUT_S)
        going = {uuid for uuid, task in snapshots.items() if self._goes_on(task)}
        return frozenset(run for run, earlier in before.items() if going.intersection(earlier))

    def _goes_on(self, task: TaskSnapshot) -> bool:
        """Return whether a run is unfinished. The event of its end may have been missed."""
        if TaskState(task.state).is_final:
            return False
        is_quiet = self._clock.wall() - task.at > CHECK_AFTER_SILENCE_S
        if task.state != TaskState.STARTED or task.instance is None or not is_quiet:
            return True
        try:
            (worker,) = self._running_tasks.running(
                instance=task.instance, timeout_s=OVERLAP_TIMEOUT_S
            )
        except CymeError:
            return True
        is_known = worker.answers and len(worker.tasks) < TASKS_MAX
        return not is_known or task.uuid in {each.uuid for each in worker.tasks}

    def _before(self, run: Run) -> list[str]:
        """Return the ids of the last run from here, and of later ones that others may have sent."""
        sent = self._sent.get(key_of(run.schedule))
        if sent and recurrence(run.schedule).after(sent.due) == run.due:
            return [sent.id]
        due = last_due(run.schedule, run.due - 0.001, OVERLAP_RUNS)
        later = [run_id(run.schedule, at) for at in due if sent is None or at > sent.due]
        return [sent.id, *later] if sent else later


def _run_of(schedule: Schedule, task: TaskSnapshot) -> PastRun | None:
    # The clock of a worker may be a little behind.
    sent_at = (task.sent_at or task.received_at or task.at) + 1.0
    for due in last_due(schedule, sent_at, RUNS_SHOWN):
        if run_id(schedule, due) == task.uuid:
            return PastRun(due=due, uuid=task.uuid, task=task)
    return None


def queue_of(schedule: Schedule) -> str:
    """Return the queue of a schedule, which the application may choose; empty if unknown."""
    if schedule.queue is not None:
        return schedule.queue
    message = fields_of(schedule.message) or {}
    return "" if message.get("exchange") else str(message.get("routing_key", ""))
