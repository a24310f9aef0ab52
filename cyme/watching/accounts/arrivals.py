"""The arrivals of a task name over time."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate, pairwise
from math import inf

from msgspec import Struct

from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.record import Account


def last_arrival_at(record: Account) -> float:
    return next((each.last_at for each in reversed(record.periods) if each.work.arrived), -inf)


class Arrivals(Struct, frozen=True):
    """The periods that have arrivals, their starts, and the arrivals up to the end of each."""

    periods: Sequence[Period]
    starts: Sequence[float]
    totals: Sequence[int]

    @classmethod
    def of(cls, record: Account) -> Arrivals:
        periods = [each for each in record.periods if each.work.arrived]
        totals = accumulate([each.work.arrived for each in periods])
        return cls(periods, [each.first_at for each in periods], list(totals))

    @property
    def first_at(self) -> float:
        return self.periods[0].first_at

    @property
    def last_at(self) -> float:
        return self.periods[-1].last_at

    @property
    def span_s(self) -> float:
        return self.last_at - self.first_at

    def longest_gap_s(self, since: float) -> float:
        """Return the longest gap that has ended since some time. Joined periods hide short ones."""
        pairs = pairwise(self.periods)
        gaps_s = [later.first_at - it.last_at for it, later in pairs if later.first_at >= since]
        return max(gaps_s, default=0.0)

    def per_s(self, first_at: float, last_at: float) -> float:
        return self.between(first_at, last_at) / (last_at - first_at)

    def between(self, first_at: float, last_at: float) -> float:
        return self._until(last_at) - self._until(first_at)

    def _until(self, moment: float) -> float:
        position = bisect_right(self.starts, moment) - 1
        if position < 0:
            return 0.0
        period = self.periods[position]
        if moment >= period.last_at:
            return self.totals[position]
        later_part = (period.last_at - moment) / max(1.0, period.last_at - period.first_at)
        return self.totals[position] - later_part * period.work.arrived
