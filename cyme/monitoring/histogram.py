"""A histogram of durations, with counts by upper bound as in Prometheus."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate


class Histogram:
    """Counts observations in buckets with ascending upper bounds, plus an overflow bucket."""

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = tuple(bounds)
        self.total = 0.0
        self._counts = [0] * (len(self.bounds) + 1)

    def observe(self, *values: float) -> None:
        for value in values:
            self._counts[bisect_left(self.bounds, value)] += 1
        self.total += sum(values)

    def up_to(self) -> list[int]:
        """Return the cumulative count for each bound, followed by the total count."""
        return list(accumulate(self._counts))

    def __add__(self, other: Histogram) -> Histogram:
        """Return the observations of two histograms with the same bounds."""
        both = Histogram(self.bounds)
        both.total = self.total + other.total
        both._counts = [a + b for a, b in zip(self._counts, other._counts, strict=True)]
        return both
