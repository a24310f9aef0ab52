"""Decides whether the tasks of a name have become clearly slower or larger.

A mean has clearly risen if it is much higher, if the difference matters in itself, and if the
spread of the runs cannot explain it. One huge run raises the spread as much as the mean, so it is
no change. For the run time, that is only the evidence, and ``run_times`` has the definition.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import sqrt
from typing import Final, NamedTuple

from cyme.base.text.words import listed
from cyme.watching.performance.run_times import SLOWER
from cyme.watching.performance.summaries import Sums, Totals

#: Each side of a comparison needs this many runs.
SAMPLES_MIN: Final = 5

#: The difference must be this many standard errors.
ERRORS_MIN: Final = 4.0

#: The measures that are compared, and the least difference that matters. The wait is not among
#: them, because it depends on the other tasks of the queue.
RISES_MIN: Final = {
    "run_s": SLOWER.least_s,
    "cpu_s": SLOWER.least_s,
    "peak_bytes": 16 * 1024**2,
    "kept_bytes": 256 * 1024,
}


class Change(NamedTuple):
    """The means of a measure that has clearly risen."""

    measure: str
    before: float
    after: float

    @property
    def weight(self) -> float:
        """The factor of the rise, counted from the least amount that matters. It orders changes."""
        return self.after / max(self.before, RISES_MIN[self.measure])


def clear_changes(before: Totals, after: Totals) -> list[Change]:
    changes = []
    for measure, rise_min in RISES_MIN.items():
        old = getattr(before, measure)
        new = getattr(after, measure)
        if _has_risen(old, new, rise_min):
            changes.append(Change(measure, old.mean, new.mean))
    return changes


def _has_risen(before: Sums, after: Sums, rise_min: float) -> bool:
    if min(before.samples, after.samples) < SAMPLES_MIN:
        return False
    old = before.total / before.samples
    new = after.total / after.samples
    # Memory that a task frees is no credit for the memory that it keeps later.
    if new - max(0.0, old) < rise_min or new < SLOWER.factor * old:
        return False
    # A few new runs may be alike by chance, so they count as no steadier than the old ones.
    spread = max(before.variance, after.variance)
    error = sqrt(before.variance / before.samples + spread / after.samples)
    return new - old >= ERRORS_MIN * error


def factor_of(before: Sums, after: Sums) -> float | None:
    """Return how many times the earlier mean the later one is; None with too few runs."""
    if min(before.samples, after.samples) < SAMPLES_MIN or before.total <= 0:
        return None
    return (after.total / after.samples) / (before.total / before.samples)


def described(changes: Sequence[Change]) -> str:
    """Return what a task does now, to follow its name: ``takes 3 s instead of 1 s``."""
    return listed([_clause(each) for each in changes])


def _clause(change: Change) -> str:
    before = change.before
    after = change.after
    match change.measure:
        case "run_s":
            return f"takes {_seconds(after)} instead of {_seconds(before)}"
        case "cpu_s":
            return f"computes for {_seconds(after)} instead of {_seconds(before)}"
        case "peak_bytes":
            return f"peaks at {_size(after)} instead of {_size(before)}"
    return f"keeps {_size(after)} on each run"


def _seconds(duration_s: float) -> str:
    if duration_s < 1:
        return f"{1000 * duration_s:.{1 if duration_s < 0.01 else 0}f} ms"  # noqa: PLR2004
    return f"{duration_s:.{1 if duration_s < 100 else 0}f} s"  # noqa: PLR2004


def _size(count: float) -> str:
    mebibytes = count / 1024**2
    return f"{mebibytes:.{1 if mebibytes < 10 else 0}f} MB"  # noqa: PLR2004
