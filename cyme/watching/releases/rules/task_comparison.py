"""Counts the tasks of the workers that run a new release.

``errors`` judges the tasks that raise an error, and ``hangs`` those that do not end.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from math import inf

from msgspec import Struct, field

from cyme.values import replace
from cyme.watching.accounts.worker_counts import INTERVAL_S, INTERVALS_MAX, WorkerCounts
from cyme.watching.releases.rules import hangs
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.hangs import HUNG_S, TaskRun
from cyme.watching.releases.rules.task_sides import EARLIER_S, TaskSides, of_workers

#: A worker awaits a task if it used to run it at least this often within the time of the watch.
USUAL_RUNS = 3


class Tally(Struct, frozen=True, kw_only=True):
    """The tasks of one new worker."""

    ended: int = 0
    failed: int = 0
    running: int = 0
    retried: int = 0  # those that have asked for another try
    awaited: tuple[str, ...] = ()  # the names of its usual tasks of which none has ended yet
    #: The tasks that have left it without an event, as after ``self.replace`` or ``Ignore``.
    unreported: tuple[str, ...] = ()

    @property
    def is_idle(self) -> bool:
        return not (self.ended or self.running or self.retried or self.unreported)


class Comparison(Struct, frozen=True, kw_only=True):
    """How the tasks of the new workers went."""

    tallies: Mapping[str, Tally] = field(default_factory=dict)  # by instance
    has_baseline: bool = False  # whether the app ran any other tasks lately
    is_undecided: bool = False  # whether some tasks may turn out to hang
    errors: ErrorVerdict = field(default_factory=ErrorVerdict)
    fault: str = ""  # which tasks do not end, as it reads after 'release 43'; empty if all do
    hung: str = ""  # the instance whose tasks hang, or that has the first of ``long_runs``
    hung_task: str = ""  # their name
    long_runs: tuple[str, ...] = ()  # the doubts about single tasks that take unusually long
    polling: frozenset[str] = frozenset()  # tasks that only retry, and did not before
    lagging: frozenset[str] = frozenset()  # the workers on trial that end fewer tasks (``pace``)
    #: Why a worker on trial that was busy gets no task, as ``fault``; empty if it gets some.
    starved: str = ""
    has_gaps: bool = False  # whether the event leader has dropped tasks meanwhile

    def of(self, instance: str) -> Tally:
        tally = self.tallies.get(instance, Tally())
        explained = self.errors.succeeded | self.errors.work.missing
        awaited = tuple(name for name in tally.awaited if name not in explained)
        return replace(tally, awaited=awaited)

    def confirmed(self, do_hang: bool | None) -> Comparison:
        """Apply the answer of the worker whose tasks seem to hang; None if it gave none."""
        tasks = replace(self, long_runs=(), is_undecided=True) if do_hang is False else self
        return tasks if do_hang else replace(tasks, fault="", hung="", hung_task="")

    @property
    def ended(self) -> int:
        return sum(each.ended for each in self.tallies.values())


class TrialWork(Struct, frozen=True, kw_only=True):
    """What a trial knows of the tasks at one moment.

    Attributes:
        running: The tasks that run on new workers, and ``beside`` those on old ones.
        known_to_end: The names that do not hang, even if no event shows an end.
        counted: The names of which each new worker has ended a task, by its own count.
    """

    tasks: Sequence[TaskSides]
    now: float
    watch_s: float
    running: Sequence[TaskRun] = ()
    beside: Sequence[TaskRun] = ()
    known_to_end: Collection[str] = ()
    counted: Mapping[str, Collection[str]] = field(default_factory=dict)

    def slow_tasks(self) -> list[hangs.SlowTask]:
        may_hang = (each for each in self.tasks if each.name not in self.known_to_end)
        slow = (hangs.slow_task(each, self.running, self.beside) for each in may_hang)
        return sorted(filter(None, slow), key=lambda each: each.longest.name)


def compare(work: TrialWork) -> Comparison:
    """Compare the tasks of new workers with those of old workers, now and before the release."""
    slow = work.slow_tasks()
    long = [each for each in slow if each.longest.runtime_s >= HUNG_S]
    hung = [it for it in slow if it.hangs(idle_s=_idle_s(work, it.longest), watch_s=work.watch_s)]
    may_yet_hang = any(each.longest.runtime_s < max(HUNG_S, work.watch_s) for each in slow)
    suspect = next((each.longest for each in (*hung, *long)), TaskRun(name=""))
    polling = [each for each in work.tasks if hangs.only_retries(each)]
    faults = [each.fault for each in hung] + sorted(map(hangs.endless_poll, polling))
    periods = (period for each in work.tasks for period in each.baseline)
    has_run_lately = any(each.last_at >= work.now - EARLIER_S for each in periods)
    return Comparison(
        tallies=_tallies(work),
        has_baseline=has_run_lately or bool(work.beside),
        is_undecided=bool(hung) or may_yet_hang,
        fault=next(filter(None, faults), ""),
        hung=suspect.instance,
        hung_task=suspect.name,
        long_runs=tuple(each.doubt for each in long),
        polling=frozenset(each.name for each in polling),
    )


def _idle_s(work: TrialWork, run: TaskRun) -> float:
    """Return for how long the worker of a run has neither begun nor ended another task."""
    others = (it for it in work.running if it.instance == run.instance and it is not run)
    ages_s = [each.runtime_s for each in others]
    for task in work.tasks:
        ages_s += (work.now - each.last_at for each in of_workers(task.new, {run.instance}))
    return min(ages_s, default=inf)


def _tallies(work: TrialWork) -> dict[str, Tally]:
    ended = {each.name for each in work.tasks if each.has_ended}
    reported = ended | {each.name for each in work.tasks if each.retried}
    unreported = {worker: set(names) - reported for worker, names in work.counted.items()}
    ended.update(*unreported.values())
    workers = {each.worker for task in work.tasks for each in (*task.new, *task.old)}
    workers.update(work.counted, (run.instance for run in work.running))
    return {each: _tally(work, each, ended, unreported.get(each, set())) for each in workers}


def _tally(work: TrialWork, worker: str, ended: set[str], unreported: set[str]) -> Tally:
    totals = []
    awaited = []
    for task in work.tasks:
        totals += [each.within(task.since) for each in of_workers(task.new, {worker})]
        is_missing = task.name and task.name not in ended
        if is_missing and _is_usual(of_workers(task.old, {worker}), work):
            awaited.append(task.name)
    return Tally(
        ended=sum(each.ended for each in totals),
        failed=sum(each.failed for each in totals),
        retried=sum(each.retried for each in totals),
        running=sum(run.instance == worker and run.name not in unreported for run in work.running),
        unreported=tuple(sorted(unreported)),
        awaited=tuple(sorted(awaited)),
    )


def _is_usual(counts: Sequence[WorkerCounts], work: TrialWork) -> bool:
    """Return whether tasks came so often, until just now, that the watch should see one."""
    # A longer interval is a joined one, and may span days.
    fine = [it for each in counts for it in each.intervals if it.last_at - it.first_at < INTERVAL_S]
    recent = sorted(fine, key=lambda each: each.first_at)[-INTERVALS_MAX:]
    gaps = sum(each.ended + each.retried for each in recent) - 1
    if gaps <= 0 or work.now - recent[-1].last_at >= 2 * work.watch_s:
        return False
    span_s = recent[-1].last_at - recent[0].first_at
    return gaps * work.watch_s >= USUAL_RUNS * span_s
