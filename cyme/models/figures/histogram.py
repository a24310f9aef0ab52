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

    def observe(self, value: float) -> None:
        self._counts[bisect_left(self.bounds, value)] += 1
        self.total += value

    def up_to(self) -> list[int]:
        """Return the cumulative count for each bound, followed by the total count."""
        return list(accumulate(self._counts))

    def add(self, other: Histogram) -> None:
        """Add the observations of a histogram with the same bounds."""
        self.total += other.total
        self._counts = [a + b for a, b in zip(self._counts, other._counts, strict=True)]
