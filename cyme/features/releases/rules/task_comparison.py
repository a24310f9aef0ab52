"""Counts the tasks of the workers that run a new release, and finds those that do not end.

``errors`` judges the tasks that raise an error.

Laws:

* Tasks are compared by name, because workers consume from different queues.
* A task that polls without end hangs. That needs no end of its name on the new workers, and far
  more time than the earlier code took without any retry.
* A long task is not a hung task. Tasks hang only if none of their name has ended on a new worker,
  and the other workers needed far less time. Events may be late or lost, so the driver also asks
  the worker before it accepts that verdict.
* One long run is a doubt. It is a fault only if it blocks its worker for the whole watch.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from cyme.features.releases.rules.errors import ErrorVerdict
from cyme.monitoring.accounts.evidence import DECISIVE, Count, has_risen

#: A list of tasks that are compared has at most this many, the latest.
COMPARED_MAX = 200

#: A worker awaits a task if it used to run it at least this often within the time of the watch.
USUAL_RUNS = 3

#: No task counts as hung before it has run this long, in seconds. After ``SLOW_S`` it delays the
#: verdict.
HUNG_S = 25.0
SLOW_S = 3.0

#: A hung task has run this many times longer than the longest of at least ``RUNTIMES_MIN`` others.
HUNG_FACTOR = 5.0
RUNTIMES_MIN = 3

#: A task polls without end after at least this many seconds.
ENDLESS_S = 150.0


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRun:
    """A task that a worker has started."""

    name: str
    instance: str = ""
    has_ended: bool = True
    error: str | None = None  # None unless it failed, was lost or is retried after an exception
    runtime_s: float = 0.0  # so far, if it has not ended
    is_retried: bool = False
    age_s: float = 0.0  # since its latest event
    has_recovered: bool = False  # whether it has succeeded after a retry


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """The tasks of one new worker."""

    ended: int = 0
    failed: int = 0
    running: int = 0
    retried: int = 0  # those that wait for another try
    awaited: tuple[str, ...] = ()  # the names of its usual tasks of which none has ended yet
    #: The tasks that have left it without an event, as after ``self.replace`` or ``Ignore``.
    unreported: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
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
        # A list has only the latest tasks, so frequent ones push the others out of it.
        explained = self.errors.succeeded | self.errors.work.missing
        awaited = tuple(name for name in tally.awaited if name not in explained)
        return replace(tally, awaited=awaited)

    def confirmed(self, hangs: bool | None) -> Comparison:
        """Apply the answer of the worker whose tasks seem to hang; None if it gave none."""
        tasks = replace(self, long_runs=(), is_undecided=True) if hangs is False else self
        return tasks if hangs else replace(tasks, fault="", hung="", hung_task="")

    @property
    def ended(self) -> int:
        return sum(each.ended for each in self.tallies.values())


_Runs = Mapping[str, Sequence[TaskRun]]


class _Hang(NamedTuple):
    """Tasks of one name that hang, or without a fault one long run."""

    fault: str = ""
    instance: str = ""
    task: str = ""


def compare(
    new: Sequence[TaskRun],
    beside: Sequence[TaskRun],
    earlier: Sequence[TaskRun],
    *,
    known_to_end: Collection[str] = (),
    counted: Mapping[str, Collection[str]] | None = None,
    polled_s: Mapping[str, float] | None = None,
    watch_s: float = 0.0,
) -> Comparison:
    """Compare the tasks of new workers with those of old workers, now and before the release.

    Tasks whose names are ``known_to_end`` do not hang, even if no event shows an end. ``polled_s``
    has how long one task of each name has polled. ``counted`` has the names of which each new
    worker has ended a task, by its own count.
    """
    waiting = [run for run in new if run.is_retried]
    new = [run for run in new if not run.is_retried]
    new_by = _by_name(new)
    old_by = _by_name([*beside, *earlier])

    may_hang = sorted(new_by.keys() - set(known_to_end))
    slow = [new_by[name] for name in may_hang if _is_slow(new_by[name], old_by[name])]
    hangs = (_hang(runs, old_by) for runs in slow if _do_hang(runs, new, watch_s))
    longest = [_longest(runs) for runs in slow]
    long = [run for run in longest if run.runtime_s >= HUNG_S]
    hang = next(hangs, _Hang("", long[0].instance, long[0].name) if long else _Hang())

    polling = frozenset(
        name
        for name, runs in _by_name(waiting).items()
        if len(runs) >= RUNTIMES_MIN and not _ended(new_by[name])
        if not any(run.is_retried or run.has_recovered for run in old_by[name])
    )
    endless = (_endless(it, old_by[it], (polled_s or {}).get(it, 0.0)) for it in sorted(polling))
    return Comparison(
        tallies=_tallies(new, waiting, earlier, counted or {}, watch_s=watch_s),
        has_baseline=bool(beside or earlier),
        is_undecided=bool(hang.fault) or any(it.runtime_s < max(HUNG_S, watch_s) for it in longest),
        fault=hang.fault or next(filter(None, endless), ""),
        hung=hang.instance,
        hung_task=hang.task,
        long_runs=tuple(f"{run.name} has not ended {_how_long(run, old_by)}" for run in long),
        polling=polling,
    )


def _do_hang(slow: Sequence[TaskRun], new: Sequence[TaskRun], watch_s: float) -> bool:
    """Return whether several tasks of a name are long, or one has stopped its worker."""
    longest = _longest(slow)
    if longest.runtime_s < HUNG_S:
        return False
    if sum(run.runtime_s >= HUNG_S / 2 for run in slow) > 1:
        return True
    others = (run for run in new if run.instance == longest.instance and run is not longest)
    works_on = any(run.age_s < longest.runtime_s for run in others)
    return longest.runtime_s >= watch_s and not works_on


def _hang(slow: Sequence[TaskRun], old_by: _Runs) -> _Hang:
    run = _longest(slow)
    fault = f"hangs in {run.name}: none of {len(slow)} has ended {_how_long(run, old_by)}"
    return _Hang(fault, run.instance, run.name)


def _how_long(run: TaskRun, old_by: _Runs) -> str:
    usual_s = _longest(old_by[run.name]).runtime_s
    return f"after {run.runtime_s:.0f} s on {run.instance} (before: at most {usual_s:.1f} s)"


def _longest(runs: Iterable[TaskRun]) -> TaskRun:
    return max(runs, key=lambda run: run.runtime_s)


def _endless(name: str, old: Sequence[TaskRun], polled_s: float) -> str:
    """Return in words that the tasks of a name poll without end; empty if they may yet succeed."""
    if len(_ended(old)) < RUNTIMES_MIN:
        return ""
    usual_s = max(run.runtime_s for run in old)
    if polled_s < max(ENDLESS_S, HUNG_FACTOR * usual_s):
        return ""
    return (
        f"only retries {name}: none has succeeded after {polled_s:.0f} s (before: at most "
        f"{usual_s:.1f} s). If that is intended, deploy with --skip-comparison"
    )


def _tallies(
    new: Sequence[TaskRun],
    waiting: Sequence[TaskRun],
    earlier: Sequence[TaskRun],
    counted: Mapping[str, Collection[str]],
    *,
    watch_s: float,
) -> dict[str, Tally]:
    reported = {run.name for run in (*_ended(new), *waiting)}
    unreported = {instance: set(names) - reported for instance, names in counted.items()}
    ended = {run.name for run in _ended(new)}.union(*unreported.values())
    tallies = {}
    for instance in {run.instance for run in (*new, *waiting, *earlier)}.union(counted):
        own = unreported.get(instance, set())
        runs = [run for run in new if run.instance == instance and run.name not in own]
        before = _by_name(run for run in earlier if run.instance == instance and run.name)
        awaited = [name for name in before.keys() - ended if _is_usual(before[name], watch_s)]
        tallies[instance] = Tally(
            ended=len(_ended(runs)),
            failed=sum(run.error is not None for run in runs),
            running=len(runs) - len(_ended(runs)),
            retried=sum(run.instance == instance for run in waiting),
            unreported=tuple(sorted(own)),
            awaited=tuple(sorted(awaited)),
        )
    return tallies


def _is_usual(runs: Sequence[TaskRun], watch_s: float) -> bool:
    """Return whether tasks came so often, until just now, that the watch should see one."""
    ages_s = [run.age_s for run in runs]
    gaps = len(runs) - 1
    span_s = max(ages_s) - min(ages_s)
    is_recent = min(ages_s) < 2 * watch_s
    is_frequent = gaps > 0 and gaps * watch_s >= USUAL_RUNS * span_s
    return is_recent and is_frequent


def _by_name(runs: Iterable[TaskRun]) -> defaultdict[str, list[TaskRun]]:
    by_name = defaultdict(list)
    for run in runs:
        by_name[run.name].append(run)
    return by_name


def _ended(runs: Iterable[TaskRun]) -> list[TaskRun]:
    return [run for run in runs if run.has_ended]


def _is_slow(new: Sequence[TaskRun], old: Sequence[TaskRun]) -> bool:
    """Return whether tasks of one name all run on, for much longer than is usual."""
    if _ended(new) or len(_ended(old)) < RUNTIMES_MIN:
        return False
    longest_s = max(run.runtime_s for run in new)
    old_longest_s = max(run.runtime_s for run in old)
    if longest_s >= max(SLOW_S, HUNG_FACTOR * old_longest_s):
        return True
    # Where a few tasks are always long, many long ones at once are unlikely.
    limit_s = min(HUNG_S, max(SLOW_S, longest_s / 2))
    long = sum(run.runtime_s >= limit_s for run in new)
    old_long = sum(run.runtime_s >= limit_s for run in old)
    # A task that has just begun may still become a long one, so it counts on neither side.
    old_short = sum(run.runtime_s < limit_s for run in _ended(old))
    return has_risen(Count(long, long), Count(old_long, old_long + old_short), DECISIVE)
