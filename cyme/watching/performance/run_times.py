"""The run times of a task, and the one definition of "slower".

The *typical* run time is the geometric mean, which a few huge runs hardly move. A task is *slower*
if its typical run time has risen by half, and by 20 ms. Whoever acts on that may demand a larger
rise (the thresholds below), and brings its own evidence that the rise is no chance.

The history's minutes and summaries, and the histograms for Prometheus, keep buckets of their own,
because earlier releases and users' dashboards read those. ``Summary.run_times`` converts them.

Laws:

* the sum of some parts does not depend on how the runs were split;
* the typical time is exact. For a part of an earlier Cyme, it is right within a fifth.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import exp2, floor, log2
from typing import Final, NamedTuple

from msgspec import Struct, field

#: The histogram has this many buckets for each doubling, between two bounds. Accounts store the
#: numbers of the buckets.
BUCKETS_PER_DOUBLING: Final = 2
_RUN_S_MIN: Final = 0.001
_RUN_S_MAX: Final = 1e6


class Rise(NamedTuple):
    """A rise by a factor, and by at least so many seconds."""

    factor: float
    least_s: float

    def is_reached(self, before_s: float, after_s: float) -> bool:
        return after_s >= self.factor * before_s and after_s >= before_s + self.least_s


SLOWER: Final = Rise(1.5, 0.02)

#: The thresholds for acting, of which one rise must be reached. In a deploy, a short task needs the
#: larger factor, because workers that start take the processor from it.
FOR_A_DOUBT: Final = (Rise(2.0, 0.5), Rise(3.0, 0.02))
FOR_A_FINDING: Final = (Rise(3.0, 0.05),)
FOR_A_WORKER: Final = (Rise(5.0, 1.0),)


def is_slower(before_s: float, after_s: float, threshold: Iterable[Rise] = (SLOWER,)) -> bool:
    """Compare two typical run times."""
    rises = (each.is_reached(before_s, after_s) for each in threshold)
    return SLOWER.is_reached(before_s, after_s) and any(rises)


def place_of(run_s: float) -> float:
    """Return the bucket of a run time, with its place in that bucket as a fraction."""
    if run_s < _RUN_S_MIN:
        run_s = _RUN_S_MIN
    elif run_s > _RUN_S_MAX:
        run_s = _RUN_S_MAX
    return BUCKETS_PER_DOUBLING * log2(run_s)


def seconds_at(place: float) -> float:
    return exp2(place / BUCKETS_PER_DOUBLING)


def bucket_of(run_s: float) -> tuple[int, float]:
    """Return the bucket of a run, and what it adds to the ``offset`` of a histogram."""
    place = place_of(run_s)
    bucket = floor(place)
    return bucket, place - bucket - 0.5


def add_buckets(buckets: dict[int, int], others: Mapping[int, int]) -> None:
    for bucket, runs in others.items():
        buckets[bucket] = buckets.get(bucket, 0) + runs


class RunTimes(Struct):
    """A histogram. ``offset`` is the sum of the runs' distances from the middles of its buckets."""

    buckets: dict[int, int] = field(default_factory=dict)
    offset: float = 0.0

    @classmethod
    def of(cls, runs_s: Iterable[float]) -> RunTimes:
        times = cls()
        for run_s in runs_s:
            times.count(run_s)
        return times

    @classmethod
    def together(cls, parts: Iterable[RunTimes]) -> RunTimes:
        times = cls()
        for each in parts:
            add_buckets(times.buckets, each.buckets)
            times.offset += each.offset
        return times

    def count(self, run_s: float, runs: int = 1) -> None:
        bucket, offset = bucket_of(run_s)
        self.buckets[bucket] = self.buckets.get(bucket, 0) + runs
        self.offset += runs * offset

    @property
    def runs(self) -> int:
        return sum(self.buckets.values())

    @property
    def typical_s(self) -> float:
        """The typical run time; 0 without a run."""
        middles = sum((bucket + 0.5) * runs for bucket, runs in self.buckets.items())
        return seconds_at((middles + self.offset) / self.runs) if self.buckets else 0.0

    def longer_than(self, limit_s: float) -> int:
        """Return how many runs were certainly that long."""
        limit = place_of(limit_s)
        return sum(runs for bucket, runs in self.buckets.items() if bucket >= limit)

    def may_reach(self, limit_s: float) -> int:
        """Return how many runs may have been that long."""
        limit = place_of(limit_s)
        return sum(runs for bucket, runs in self.buckets.items() if bucket + 1 >= limit)

    @property
    def least_of_longest_s(self) -> float:
        """The length that the longest run has certainly had; 0 without a run."""
        return seconds_at(max(self.buckets)) if self.buckets else 0.0

    def longest_s(self, *, without: int = 0) -> float:
        """Return a bound for all runs, ``without`` some of the longest; 0 if none is left."""
        for bucket in sorted(self.buckets, reverse=True):
            without -= self.buckets[bucket]
            if without < 0:
                return seconds_at(bucket + 1)
        return 0.0
