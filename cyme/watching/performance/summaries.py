"""Summaries of runs. They can be added, so each branch and each period keeps only its own part.

Laws:

* The summary of some runs is the same however the runs were split, apart from rounding.
* The size of a summary does not depend on the number of its runs.
* A percentile is within 5 % of a value that a run had.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from math import ceil, inf, sqrt
from operator import itemgetter, mul
from typing import Final, NamedTuple, TypeVar

from msgspec.structs import astuple

from cyme.watching.performance.run_times import RunTimes, add_buckets
from cyme.watching.performance.runs import Run

T = TypeVar("T", bound=tuple[float, float, str])

#: The figures of a run. They are fields of ``Run`` and of ``Totals``.
MEASURES: Final = ("wait_s", "run_s", "cpu_s", "peak_bytes", "kept_bytes")
#: These have a histogram. Kept memory can be negative, and only its mean shows a leak.
DISTRIBUTED: Final = ("wait_s", "run_s", "cpu_s", "peak_bytes")
#: A summary names the runs with the highest values of these, this many for each.
RANKED: Final = ("run_s", "peak_bytes")
EXTREMES_MAX: Final = 3

#: A histogram with one bucket: the runs whose wait includes the queue. Unlike a new field, it is
#: stored and added by an earlier Cyme too.
WHOLE_WAITS: Final = "whole_waits"

#: The bounds of the buckets, for seconds and bytes alike: eight for each doubling, from 8
#: microseconds to 16 TiB. The first bucket stands for zero. Histories store the buckets' numbers.
BUCKETS_PER_DOUBLING: Final = 8
BOUNDS: Final = tuple(
    2 ** (step / BUCKETS_PER_DOUBLING)
    for step in range(-17 * BUCKETS_PER_DOUBLING, 44 * BUCKETS_PER_DOUBLING)
)
_bucket_of: Final = partial(bisect, BOUNDS)


class Sums(NamedTuple):
    """The sums of one measure over the runs that have it."""

    samples: int = 0
    total: float = 0.0
    squares: float = 0.0
    largest: float | None = None

    @property
    def mean(self) -> float | None:
        return self.total / self.samples if self.samples else None

    @property
    def variance(self) -> float:
        """The variance of the samples, of which there must be two."""
        return max(0.0, self.squares - self.total**2 / self.samples) / (self.samples - 1)


_NO_SUMS: Final = Sums()


class Totals(NamedTuple):
    """The counts and the sums of some runs."""

    runs: int = 0
    failed: int = 0
    retried: int = 0
    wait_s: Sums = Sums()
    run_s: Sums = Sums()
    cpu_s: Sums = Sums()
    peak_bytes: Sums = Sums()
    kept_bytes: Sums = Sums()


class Extreme(NamedTuple):
    """A run with one of the highest values of a measure."""

    value: float
    at: float
    uuid: str


class Summary(NamedTuple):
    """Everything that is kept of some runs.

    Attributes:
        histograms: For each measure that a run had, the number of runs in each bucket.
        extremes: For each measure that a run had, the highest runs first.
    """

    totals: Totals
    histograms: Mapping[str, Mapping[int, int]]
    extremes: Mapping[str, Sequence[Extreme]]

    @property
    def partial_waits(self) -> int:
        """How many of the waits may lack the time in the queue."""
        return self.totals.wait_s.samples - sum(self.histograms.get(WHOLE_WAITS, {}).values())

    @property
    def run_times(self) -> RunTimes:
        times = RunTimes()
        for bucket, runs in self.histograms.get("run_s", {}).items():
            times.count(_middle_of(bucket), runs)
        return times

    def percentile(self, measure: str, share: float) -> float | None:
        """Return the value that a share of the runs does not exceed; None if none has one."""
        sums: Sums = getattr(self.totals, measure)
        left = ceil(share * sums.samples)
        for bucket, count in sorted(self.histograms.get(measure, {}).items()):
            left -= count
            if left <= 0:
                return min(_middle_of(bucket), sums.largest or 0.0)
        return None


class Details(NamedTuple):
    """The histograms and the extremes of a ``Summary`` while parts are added to them."""

    histograms: dict[str, dict[int, int]]
    extremes: dict[str, list[Extreme]]

    def add(self, part: Summary) -> None:
        for measure, counts in part.histograms.items():
            add_buckets(self.histograms.setdefault(measure, {}), counts)
        for measure, runs in part.extremes.items():
            self.extremes[measure] = _highest((*self.extremes.get(measure, ()), *runs))


class Bar(NamedTuple):
    """The runs whose value is at least ``low``, and below ``high``."""

    low: float
    high: float
    runs: int


def summary_of(runs: Sequence[Run]) -> Summary:
    columns = dict(zip(Run.__struct_fields__, zip(*map(astuple, runs), strict=True), strict=False))
    sums = []
    histograms: dict[str, dict[int, int]] = {}
    extremes: dict[str, list[Extreme]] = {}
    for measure in MEASURES:
        column = columns.get(measure, ())
        if column.count(None) == len(column):
            sums.append(_NO_SUMS)
            continue
        values = [value for value in column if value is not None]
        squares = sum(map(mul, values, values))
        sums.append(Sums(len(values), float(sum(values)), float(squares), float(max(values))))
        if measure in DISTRIBUTED:
            counts = histograms[measure] = {}
            for bucket in map(_bucket_of, values):
                counts[bucket] = counts.get(bucket, 0) + 1
        if measure in RANKED:
            each_run = zip(column, columns["at"], columns["uuid"], strict=True)
            highest = _highest(filter(itemgetter(0), each_run))
            extremes[measure] = list(map(Extreme._make, highest))
    if whole_waits := sum(columns.get("is_wait_whole", ())):
        histograms[WHOLE_WAITS] = {0: whole_waits}
    failed = sum(columns.get("has_failed", ()))
    retried = sum(columns.get("is_retried", ()))
    return Summary(Totals(len(runs), failed, retried, *sums), histograms, extremes)


def _highest(runs: Iterable[T]) -> list[T]:
    return sorted(runs, reverse=True)[:EXTREMES_MAX]


def added_totals(parts: Collection[Totals]) -> Totals:
    return Totals(
        sum(each.runs for each in parts),
        sum(each.failed for each in parts),
        sum(each.retried for each in parts),
        *(_added_sums(getattr(each, measure) for each in parts) for measure in MEASURES),
    )


def _added_sums(parts: Iterable[Sums]) -> Sums:
    samples = 0
    total = 0.0
    squares = 0.0
    largest = -inf
    for each in parts:
        if each.largest is not None:
            samples += each.samples
            total += each.total
            squares += each.squares
            largest = max(largest, each.largest)
    return Sums(samples, total, squares, largest if samples else None)


def added_summaries(parts: Collection[Summary]) -> Summary:
    details = Details({}, {})
    for part in parts:
        details.add(part)
    return Summary(added_totals([each.totals for each in parts]), *details)


def bars_of(counts: Mapping[int, int], bars_max: int) -> list[Bar]:
    """Return a histogram with few enough bars to draw. Their widths grow by an equal factor.

    A first bar from zero has the runs that were too small to measure, if there are any.
    """
    bars = [Bar(0.0, BOUNDS[0], counts[0])] if counts.get(0) else []
    buckets = [bucket for bucket in counts if 0 < bucket < len(BOUNDS)]
    if not buckets:
        return bars
    first = min(buckets)
    last = max(buckets)
    width = ceil((last - first + 1) / bars_max)
    for start in range(first, last + 1, width):
        end = min(start + width, len(BOUNDS))
        runs = sum(counts.get(bucket, 0) for bucket in range(start, end))
        bars.append(Bar(BOUNDS[start - 1], BOUNDS[end - 1], runs))
    return bars


def _middle_of(bucket: int) -> float:
    if bucket <= 0:
        return 0.0
    return BOUNDS[min(bucket, len(BOUNDS)) - 1] * sqrt(2 ** (1 / BUCKETS_PER_DOUBLING))
