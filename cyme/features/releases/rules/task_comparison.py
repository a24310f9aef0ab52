"""Compares the tasks of workers that run a new release with the tasks of the other workers.

Laws:

* Tasks are compared by name, because workers consume from different queues.
* Chance does not fail a release. More failures count only if Fisher's exact test makes chance less
  likely than ``CHANCE_MAX``. The threshold is strict because the test is repeated every second.
* An outage does not fail a release: failures do not count while the old workers have them too.
* A long task is not a hung task. Tasks hang only if none of their name has ended on a new worker,
  and the other workers needed far less time. Events may be late or lost, so the driver also asks
  the worker before it accepts that verdict.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import comb

CHANCE_MAX = 0.001

#: Fewer failures than this never fail a release.
FAILURES_MIN = 3

#: A deploy treats a task that never failed as if it had succeeded at least this often.
ASSUMED_SUCCESSES = 20

#: No task counts as hung before it has run this long, in seconds. After ``SLOW_S`` it delays the
#: verdict.
HUNG_S = 25.0
SLOW_S = 3.0

#: A hung task has run this many times longer than the longest of at least ``RUNTIMES_MIN`` others.
HUNG_FACTOR = 5.0
RUNTIMES_MIN = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRun:
    """A task that a worker has started."""

    name: str
    instance: str = ""
    has_ended: bool = True
    error: str | None = None  # None unless it failed, was lost or is being retried
    runtime_s: float = 0.0  # so far, if it has not ended


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """How the tasks of the new workers went."""

    ended: int = 0  # how many of their tasks have ended
    failed: int = 0
    running: int = 0
    has_baseline: bool = False  # whether the app ran any other tasks lately
    is_undecided: bool = False  # whether some tasks may turn out to hang
    fault: str = ""  # why they are worse, as it reads after 'release 43'; empty if they are not
    hung: str = ""  # the instance whose tasks hang
    hung_task: str = ""  # their name


def compare(
    new: Sequence[TaskRun],
    beside: Sequence[TaskRun],
    earlier: Sequence[TaskRun],
    *,
    is_strict: bool,
    known_to_end: Collection[str] = (),
) -> Comparison:
    """Compare the tasks of new workers with those of old workers, now and before the release.

    With ``is_strict``, a task that has no history is expected to succeed. Tasks whose names are
    ``known_to_end`` do not hang, even if no event shows an end.
    """
    new_by, beside_by, old_by = _by_name(new), _by_name(beside), _by_name([*beside, *earlier])
    groups = [[name] for name in sorted(new_by)]
    # A fault that all tasks share may show only a few times for each name.
    groups.append([name for name in new_by if not _failed(old_by[name])])
    faults = (
        _more_failures(
            _of(new_by, names), _of(beside_by, names), _of(old_by, names), is_strict=is_strict
        )
        for names in groups
    )
    fault, hung, hung_task = next(filter(None, faults), ""), "", ""
    doubtful = sorted(new_by.keys() - set(known_to_end))
    slow = [new_by[name] for name in doubtful if _is_slow(new_by[name], old_by[name])]
    for runs in slow:
        longest = max(runs, key=lambda run: run.runtime_s)
        if not fault and longest.runtime_s >= HUNG_S:
            usual_s = max(run.runtime_s for run in old_by[longest.name])
            hung, hung_task = longest.instance, longest.name
            fault = (
                f"hangs in {longest.name}: none of {len(runs)} has ended after "
                f"{longest.runtime_s:.0f} s on {hung} (before: at most {usual_s:.1f} s)"
            )
    return Comparison(
        ended=len(_ended(new)),
        failed=len(_failed(new)),
        running=len(new) - len(_ended(new)),
        has_baseline=bool(beside or earlier),
        is_undecided=bool(slow),
        fault=fault,
        hung=hung,
        hung_task=hung_task,
    )


def _by_name(runs: Iterable[TaskRun]) -> defaultdict[str, list[TaskRun]]:
    by_name = defaultdict(list)
    for run in runs:
        by_name[run.name].append(run)
    return by_name


def _of(by_name: Mapping[str, Sequence[TaskRun]], names: Iterable[str]) -> list[TaskRun]:
    return [run for name in names for run in by_name[name]]


def _ended(runs: Iterable[TaskRun]) -> list[TaskRun]:
    return [run for run in runs if run.has_ended]


def _failed(runs: Iterable[TaskRun]) -> list[TaskRun]:
    return [run for run in runs if run.error is not None]


def _rate(runs: Sequence[TaskRun]) -> float:
    return len(_failed(runs)) / max(1, len(_ended(runs)))


def _more_failures(
    new: Sequence[TaskRun], beside: Sequence[TaskRun], old: Sequence[TaskRun], *, is_strict: bool
) -> str:
    """Return in words that the new tasks fail more often than the old ones; empty if not."""
    failed, ended = _failed(new), len(_ended(new))
    old_failed, old_ended = len(_failed(old)), len(_ended(old))
    assumed = max(old_ended, ASSUMED_SUCCESSES) if is_strict and not old_failed else old_ended
    if len(failed) < FAILURES_MIN or _rate(beside) >= _rate(new) / 2:
        return ""
    if chance_of(len(failed), ended, old_failed, assumed) >= CHANCE_MAX:
        return ""
    names = {run.name for run in failed}
    what = names.pop() if len({run.name for run in new}) == 1 else "tasks"
    before = f"{100 * _rate(old):.1f} %" if old_ended else "none ran"
    [(error, _)] = Counter(run.error for run in failed).most_common(1)
    return f"failed {len(failed)} of {ended} {what} (before: {before}): {error}"


def _is_slow(new: Sequence[TaskRun], old: Sequence[TaskRun]) -> bool:
    """Return whether tasks of one name all run on, for much longer than is usual."""
    if _ended(new) or len(_ended(old)) < RUNTIMES_MIN:
        return False
    longest_s = max(run.runtime_s for run in new)
    if longest_s >= max(SLOW_S, HUNG_FACTOR * max(run.runtime_s for run in old)):
        return True
    # Where a few tasks are always long, many long ones at once are unlikely.
    limit_s = min(HUNG_S, max(SLOW_S, longest_s / 2))
    long, old_long = (sum(run.runtime_s >= limit_s for run in runs) for runs in (new, old))
    # A task that has just begun may still become a long one, so it counts on neither side.
    old_short = sum(run.runtime_s < limit_s for run in _ended(old))
    return chance_of(long, long, old_long, old_long + old_short) < CHANCE_MAX**2


def chance_of(hits: int, tries: int, other_hits: int, other_tries: int) -> float:
    """Return how likely at least this many hits are if both groups are alike (Fisher's test)."""
    all_hits, all_tries = hits + other_hits, tries + other_tries
    ways = sum(
        comb(tries, count) * comb(other_tries, all_hits - count)
        for count in range(hits, min(tries, all_hits) + 1)
    )
    return ways / comb(all_tries, all_hits)
