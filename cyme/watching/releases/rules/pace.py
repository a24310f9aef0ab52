"""Finds the workers on trial that end far fewer tasks than they did with the earlier code.

That alone is no fault, because fewer tasks may arrive. It shows whether a backlog that the
diagnosis finds is the fault of the release, or of a surge that any code would have had.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from math import sqrt

from msgspec import Struct

from cyme.watching.accounts.worker_counts import WorkerCounts
from cyme.watching.releases.rules.task_sides import TaskSides, of_workers

#: A pace is that of the shortest of these windows, in seconds, that has so many runs.
WINDOWS_S = (10.0, 30.0, 60.0, 120.0)
RUNS_ENOUGH = 100

#: Fewer tasks than this show no pace. They may be one burst of a quiet app.
RUNS_MIN = 5

#: A few tasks just before a release are spread over at least this many seconds.
SPAN_MIN_S = 10.0

#: A pace is lower if it is below this part of the earlier one, by so many standard deviations.
PART = 0.9
DEVIATIONS = 2.0


class Pace(Struct, frozen=True):
    """So many tasks have ended within so many seconds."""

    ended: int
    span_s: float

    def is_below(self, usual: Pace) -> bool:
        if usual.ended < RUNS_MIN:
            return False
        expected = usual.ended * self.span_s / usual.span_s
        return self.ended < PART * expected - DEVIATIONS * sqrt(expected)


def lagging(
    tasks: Sequence[TaskSides],
    up_s: Mapping[str, float],
    old: Collection[str],
    *,
    began_at: float,
    now: float,
) -> frozenset[str]:
    """Return the instances of ``up_s`` that lag, unless the ``old`` ones that work lag too.

    Args:
        up_s: For each worker on trial, how long it has run the release.
        began_at: The start of the release.
    """
    of_new_code = [each for task in tasks for each in task.new]
    of_old_code = [each for task in tasks for each in task.old]

    def lags(counts: Sequence[WorkerCounts], workers: Collection[str], span_s: float) -> bool:
        usual = _usual(of_workers(of_old_code, workers), began_at)
        return _pace(of_workers(counts, workers), now, span_s).is_below(usual)

    if lags(of_old_code, at_work(tasks, old, since=began_at), now - began_at):
        return frozenset()
    return frozenset(name for name, span_s in up_s.items() if lags(of_new_code, {name}, span_s))


def at_work(tasks: Sequence[TaskSides], old: Collection[str], *, since: float) -> set[str]:
    """Return those of some old workers that have ended a run since some time."""
    counts = (each for task in tasks for each in of_workers(task.old, old))
    return {each.worker for each in counts if each.last_at >= since}


def _pace(counts: Sequence[WorkerCounts], until: float, longest_s: float) -> Pace:
    for window_s in WINDOWS_S:
        span_s = max(0.0, min(window_s, longest_s))
        totals = [each.within(until - span_s, until) for each in counts]
        runs = sum(each.ended + each.retried for each in totals)
        if runs >= RUNS_ENOUGH:
            break
    return Pace(runs, span_s)


def _usual(counts: Sequence[WorkerCounts], began_at: float) -> Pace:
    """Return the pace before the release. The tasks may have begun within the window."""
    ages_s = [began_at - each.first_at for each in counts]
    return _pace(counts, began_at, max([SPAN_MIN_S, *ages_s]))
