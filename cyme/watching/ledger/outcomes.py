"""Feeds the ``baselines`` of each name, and notes the tasks that never ran, died or were lost.

The list of recent tasks forgets within a minute on a busy broker. These figures and tasks stay for
as long as the diagnosis needs them.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from math import log
from typing import Final, NamedTuple

from msgspec import Struct, field

from cyme.models.latest import Latest
from cyme.models.task_events import (
    EXPIRED,
    REFUSALS,
    UNKNOWN,
    WAITS,
    TaskEventKind,
    death_in,
    exception_class,
)
from cyme.watching.attempts.heard import HeardAttempt
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.ledger.baselines import UNDECIDED_MAX, Baseline, Tally
from cyme.watching.performance.run_times import RunTimes

NAMES_MAX: Final = 1_000
NOT_RUN_MAX: Final = 2_000
FAILED_MAX: Final = 10_000
REVOKED_MAX: Final = 9
CASUALTIES_MAX: Final = 200

#: A task that seems lost may return within this many seconds, because it was not acknowledged.
RETURN_S: Final = 45.0

#: Maximum number of combinations of a name, a queue and a worker, and the runs kept of each.
WORKERS_MAX: Final = 10_000
RUNS_MAX: Final = 30

#: A retry counts as a problem once its task has been retried this often before.
RETRIES_MIN: Final = 2

#: A run or a wait is an outlier only if it is also this many seconds longer.
RUN_MARGIN_S: Final = 0.05
WAIT_MARGIN_S: Final = 30.0

#: Stands for a failure among run times.
FAILED: Final = -1.0

#: Arrivals within this many seconds are one sample of the pace, so that a flood costs little.
PACE_S: Final = 0.1


class Casualty(NamedTuple):
    """A task whose process has ended by ``death``. That is empty if its whole worker has ended.

    Attributes:
        may_have_ended: Whether it may have ended just before its worker.
    """

    uuid: str
    worker: str
    at: float
    death: str = ""
    may_have_ended: bool = False


class NameOutcomes(Struct):
    """The tasks of one name; moments are seconds since 1970 UTC.

    Attributes:
        pace: Of the arrivals, in tasks per second.
        arrivals: How many tasks workers have received from ``first_at`` to ``arrived_at``.
        longest_gap_s: The longest time between two of those.
        latest: The task that arrived last.
        last: The task that failed or was retried last, at ``failed_at``.
        revoked: The latest tasks that were revoked, the newest last.
        casualties: By id, those that have died or are lost, and have not run again since.
        silent_ends: By id, those that a running worker has ended without an event.
        died: How many have died with their process, and ``cured`` how many a retry has cured.
    """

    run_s: Baseline = field(default_factory=Baseline)
    wait_s: Baseline = field(default_factory=Baseline)
    pace: Baseline = field(default_factory=Baseline)
    arrivals: int = 0
    first_at: float = 0.0
    arrived_at: float = 0.0
    longest_gap_s: float = 0.0
    succeeded: int = 0
    died: int = 0
    cured: int = 0
    succeeded_at: float = 0.0
    failed_at: float = 0.0
    latest: SeenTask | None = None
    last: SeenTask | None = None
    revoked: tuple[SeenTask, ...] = ()
    casualties: Latest[str, Casualty] = field(default_factory=lambda: Latest(CASUALTIES_MAX))
    silent_ends: Latest[str, SeenTask] = field(default_factory=lambda: Latest(CASUALTIES_MAX))
    _paced: int = 0  # the arrivals until the latest sample of the pace
    _paced_at: float = 0.0

    def arrive(self, task: SeenTask, now: float) -> None:
        self.arrivals += 1
        if self.arrivals == 1:
            self.first_at = now
            self._paced = 1
            self._paced_at = now
        elif abs(now - self._paced_at) >= PACE_S:  # the clock may have been set back
            self.pace.measure([(self.arrivals - self._paced) / abs(now - self._paced_at)], now)
            self._paced = self.arrivals
            self._paced_at = now
            self.longest_gap_s = max(self.longest_gap_s, now - self.arrived_at)
        self.arrived_at = now
        self.latest = task


class WorkerRuns(Struct, gc=False):
    """The latest run times of a name in one process of a worker, the newest last."""

    worker_id: str
    at: float = 0.0
    runs_s: array[float] = field(default_factory=lambda: array("f"))


class Outcomes:
    """The outcomes on one broker.

    Attributes:
        by_worker: The keys are a task's name, its queue and the worker's node name.
        not_run: By id, the tasks that were refused or had expired, and the failed tasks that
            others were to follow, with the successes of their names by then, the newest last.
        failed: By id, the tasks that have failed and not run again, the newest last. Each has its
            name, the time of its failure, and the successes of its name by then.
        unheard: By id, the tasks that have ended while their events did not arrive.
        began_at: When the first task was seen; None before.
        lost_at: When a task was last found lost, for the node name of each such worker.
        is_extended: Whether the references include the accounts.
    """

    def __init__(self) -> None:
        self.by_name: Latest[str, NameOutcomes] = Latest(NAMES_MAX)
        self.by_worker: Latest[tuple[str, str, str], WorkerRuns] = Latest(WORKERS_MAX)
        self.not_run: Latest[str, tuple[SeenTask, int]] = Latest(NOT_RUN_MAX)
        self.failed: Latest[str, tuple[str, float, int]] = Latest(FAILED_MAX)
        self.unheard: Latest[str, SeenTask] = Latest(NOT_RUN_MAX)
        self.began_at: float | None = None
        self.lost_at: Latest[str, float] = Latest(WORKERS_MAX)
        self.is_extended = False
        self._counters = {
            TaskEventKind.RECEIVED: self._received,
            TaskEventKind.STARTED: self._started,
            TaskEventKind.SUCCEEDED: self._succeeded,
            TaskEventKind.FAILED: self._failed,
            TaskEventKind.RETRIED: self._retried,
            TaskEventKind.REVOKED: self._revoked,
        }

    def take(
        self, task: SeenTask, kind: TaskEventKind, now: float, run: SeenTask | None = None
    ) -> None:
        """Record an event of a task. ``run`` is the copy of a broadcast that the event is about."""
        if self.not_run:
            self.not_run.pop(task.uuid, None)
        if self.failed and task.kind is not TaskEventKind.FAILED:
            self.failed.pop(task.uuid, None)
        if task.exception == WhyUnknown.UNHEARD:
            self.unheard[task.uuid] = task
        if task.exception or task.followers:
            is_refused = exception_class(task.exception) in REFUSALS
            is_broken = bool(task.followers) and task.kind is not TaskEventKind.SUCCEEDED
            if (is_refused or is_broken or task.exception == EXPIRED) and task.is_over:
                stats = self.by_name.get(task.name)
                self.not_run[task.uuid] = task, stats.succeeded if stats else 0
            if is_refused:
                return
        if task.name:
            self._follow_casualty(task, now)
            self._follow_silent_end(task)
            if task.attempts and _is_cured(task.attempts) and not _is_cured(task.attempts_before):
                self._of(task.name).cured += 1
        if task.name and (count := self._counters.get(kind)):
            count(self.by_name.get(task.name) or self._of(task.name), run or task, now)

    def take_successes(self, tasks: Sequence[SeenTask], now: float) -> None:
        """Record the receipts, the starts and the successes of tasks that are ``alike``."""
        for task in tasks:
            if task.uuid in self.not_run or task.uuid in self.failed:
                self.not_run.pop(task.uuid, None)
                self.failed.pop(task.uuid, None)
        if name := tasks[0].name:
            stats = self.by_name.get(name) or self._of(name)
            for task in tasks if stats.casualties else ():
                stats.casualties.pop(task.uuid, None)
            self._received(stats, tasks[-1], now)
            stats.arrivals += len(tasks) - 1
            self._all_started(stats, tasks, now)
            self._all_succeeded(stats, tasks, now)

    def note_sent_anew(self, task: SeenTask) -> None:
        """Record that a new task does the work of a failed or lost one."""
        if stats := self.by_name.get(task.name):
            stats.casualties.pop(task.uuid, None)

    def lost_since(self, moment: float) -> list[str]:
        """Return the node names of the workers that have lost a task since some time."""
        return [node for node, at in self.lost_at.items() if at >= moment]

    def extend(self, earlier: Iterable[tuple[str, RunTimes]]) -> None:
        """Add the run times of some names from before ``began_at`` to their references."""
        self.is_extended = True
        for name, times in earlier:
            if times.runs:
                # They may include a fault, so they get little weight.
                count = min(times.runs, UNDECIDED_MAX)
                self._of(name).run_s.extend(Tally(count, 0, count * log(times.typical_s)))

    def _follow_casualty(self, task: SeenTask, now: float) -> None:
        death = death_in(task.exception) if task.kind is TaskEventKind.FAILED else ""
        if death or task.has_died:
            stats = self._of(task.name)
            casualties = stats.casualties
            if task.uuid not in casualties or casualties[task.uuid].death != death:
                is_unknown = task.kind is UNKNOWN
                casualties[task.uuid] = Casualty(task.uuid, task.worker, now, death, is_unknown)
                stats.died += bool(death)
                if not death:
                    self.lost_at[task.worker] = now
        elif (known := self.by_name.get(task.name)) and known.casualties:
            known.casualties.pop(task.uuid, None)

    def _follow_silent_end(self, task: SeenTask) -> None:
        if task.kind is UNKNOWN and task.exception == WhyUnknown.SILENT:
            self._of(task.name).silent_ends[task.uuid] = task
        elif (known := self.by_name.get(task.name)) and known.silent_ends:
            known.silent_ends.pop(task.uuid, None)  # it has replaced itself, or the event was late

    def _received(self, stats: NameOutcomes, task: SeenTask, now: float) -> None:
        self.began_at = self.began_at or now
        self.by_name.move_to_end(task.name)
        stats.arrive(task, now)

    def _started(self, stats: NameOutcomes, task: SeenTask, now: float) -> None:
        self._all_started(stats, [task], now)

    def _all_started(self, stats: NameOutcomes, tasks: Sequence[SeenTask], now: float) -> None:
        waits_s = []
        for task in tasks:
            since = task.sent_at or task.received_at
            if since and task.started_at and not (task.has_eta or task.retries or task.parked_at):
                waits_s.append(task.started_at - since)
        stats.wait_s.measure(waits_s, now, WAIT_MARGIN_S)

    def _succeeded(self, stats: NameOutcomes, task: SeenTask, now: float) -> None:
        self._all_succeeded(stats, [task], now)

    def _all_succeeded(self, stats: NameOutcomes, tasks: Sequence[SeenTask], now: float) -> None:
        stats.succeeded += len(tasks)
        stats.succeeded_at = now
        if runs_s := [task.runtime_s for task in tasks if task.runtime_s is not None]:
            stats.run_s.measure(runs_s, now, RUN_MARGIN_S)
            self._add_runs(tasks[0], runs_s, now)

    def _failed(self, stats: NameOutcomes, task: SeenTask, now: float) -> None:
        self.failed[task.uuid] = task.name, now, stats.succeeded
        stats.last = task
        stats.failed_at = now
        self._add_runs(task, [FAILED], now)

    def _retried(self, stats: NameOutcomes, task: SeenTask, now: float) -> None:
        if task.retries >= RETRIES_MIN and task.exception not in {"", WAITS}:
            stats.last = task
            stats.failed_at = now

    def _revoked(self, stats: NameOutcomes, task: SeenTask, _now: float) -> None:
        if task.exception != EXPIRED:
            stats.revoked = (*stats.revoked, task)[-REVOKED_MAX:]

    def _add_runs(self, task: SeenTask, runs_s: Sequence[float], now: float) -> None:
        key = task.name, task.queue, task.worker
        runs = self.by_worker.get(key)
        if runs is None or runs.worker_id != task.worker_id:  # a restart may have cured the worker
            runs = self.by_worker[key] = WorkerRuns(task.worker_id)
        self.by_worker.move_to_end(key)
        runs.at = now
        runs.runs_s.extend(runs_s)
        del runs.runs_s[:-RUNS_MAX]

    def _of(self, name: str) -> NameOutcomes:
        if name not in self.by_name:
            self.by_name[name] = NameOutcomes()
        return self.by_name[name]


def _is_cured(attempts: Sequence[HeardAttempt]) -> bool:
    """Return whether a task has succeeded, and has asked for a retry with an exception."""
    ends = [each.last for each in attempts]
    errors = {each.exception for each in ends if each.kind is TaskEventKind.RETRIED} - {"", WAITS}
    return bool(errors) and any(each.kind is TaskEventKind.SUCCEEDED for each in ends)
