"""Finds the moment from which a larger share of a task's runs leaves its work undone.

The caller decides what a hit is, such as a revoked run. Each boundary between two periods is a
candidate for the change point, and the one with the greatest likelihood is tested.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from math import inf, log, sqrt
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.watching.accounts.evidence import DECISIVE, STRONG, Count, bayes_factor, total
from cyme.watching.accounts.periods import FINE_PERIODS, Period
from cyme.watching.accounts.work_changes import SHARE_RISE_MIN

#: A change needs this many misses before it, and this many hits after it.
RUNS_MIN: Final = 5

#: So many of the latest periods show whether a change goes on.
LATEST_PERIODS: Final = 30

#: Hits belong to the usual behaviour of a task from this share.
USUAL_SHARE_MIN: Final = 0.1


class Sample(NamedTuple):
    period: Period
    counted: Count


class ShareChange(Struct, frozen=True):
    """The samples on both sides of a change point. Neither side is empty."""

    before: Sequence[Sample]
    after: Sequence[Sample]

    @property
    def baseline(self) -> Count:
        return _sum(self.before)

    @property
    def count(self) -> Count:
        return _sum(self.after)

    @property
    def latest(self) -> Count:
        return _sum(self.after[-LATEST_PERIODS:])

    @property
    def usual_until(self) -> float:
        return self.before[-1].period.last_at

    @property
    def since(self) -> float:
        return self.after[0].period.first_at

    @property
    def baseline_s(self) -> float:
        return _span_s(self.before)

    def is_decisive(self, lasting_s: float, since: float = -inf) -> bool:
        """Return whether the runs since some time prove the change, and span some seconds."""
        samples = [each for each in self.after if each.period.first_at > since]
        candidates = len(self.before) + len(self.after)
        evidence = bayes_factor(_sum(samples), self.baseline)
        return evidence >= DECISIVE * candidates and _span_s(samples) >= lasting_s

    @property
    def is_surplus(self) -> bool:
        """Whether the hits are additional runs, while the misses keep their rate per second."""
        usual = _misses_per_s(self.before[-FINE_PERIODS:])
        kept_share = self.count.complement.rate / self.baseline.complement.rate
        # The geometric mean of the two rates that a surplus and a loss would predict.
        return _misses_per_s(self.after) > usual * sqrt(kept_share)

    @property
    def has_precedent(self) -> bool:
        """Whether hits are usual, and have come in a burst of at least half this size before."""
        middle = (self.baseline.rate + self.count.rate) / 2
        excess = largest = 0.0
        for _, count in self.before:  # a CUSUM
            excess = max(0.0, excess + count.hits - middle * count.runs)
            largest = max(largest, excess)
        present = self.count.hits - middle * self.count.runs
        return self.baseline.rate >= USUAL_SHARE_MIN and 2 * largest >= present


def higher_share(periods: Sequence[Period], count: Callable[[Period], Count]) -> ShareChange | None:
    """Return since when the share of hits is higher, if there is strong evidence that it is."""
    latest = _sum(_samples(periods[-LATEST_PERIODS:], count))
    if latest.rate < SHARE_RISE_MIN / 2:
        return None  # as for most tasks, which then cost little
    samples = _samples(periods, count)
    _, position = max(_candidates(samples), default=(0.0, 0))
    if not position:
        return None
    change = _split(samples, position)
    baseline = change.baseline
    goes_on = change.latest.rate > baseline.rate + (change.count.rate - baseline.rate) / 3
    # A share that varies anyway offers many candidates.
    threshold = DECISIVE if baseline.hits else STRONG
    return change if goes_on and bayes_factor(change.count, baseline) >= threshold else None


def _samples(periods: Iterable[Period], count: Callable[[Period], Count]) -> list[Sample]:
    return [Sample(each, counted) for each in periods if any(counted := count(each))]


def _candidates(samples: Sequence[Sample]) -> Iterator[tuple[float, int]]:
    """Yield the log-likelihood and the position of each split with a large enough rise."""
    whole = total(each.counted for each in samples)
    hits = runs = 0.0
    for position, (_, count) in enumerate(samples):
        if count.hits > 0 and min(runs - hits, whole.hits - hits) >= RUNS_MIN:
            before = Count(max(0.0, hits), runs)
            after = Count(whole.hits - hits, whole.runs - runs)
            if after.rate >= before.rate + SHARE_RISE_MIN:
                yield _log_likelihood(before) + _log_likelihood(after), position
        hits += count.hits
        runs += count.runs


def _split(samples: Sequence[Sample], position: int) -> ShareChange:
    """Leave out a joined period next to the change point. It may have runs of both sides."""
    before = samples[:position]
    after = samples[position:]
    if _span_s(before[-1:]) > 1 and _sum(before[:-1]).misses >= _sum(before[-1:]).runs > 0:
        before = before[:-1]
    if _span_s(after[:1]) > 1 and after[1:]:
        after = after[1:]
    return ShareChange(before, after)


def _log_likelihood(count: Count) -> float:
    return sum(each * log(each / count.runs) for each in (count.hits, count.misses) if each > 0)


def _sum(samples: Iterable[Sample]) -> Count:
    """A period has negative hits if it makes up for an earlier one, as when a send counts late."""
    count = total(each.counted for each in samples)
    return Count(max(0, count.hits), count.runs)


def _span_s(samples: Sequence[Sample]) -> float:
    return samples[-1].period.last_at - samples[0].period.first_at


def _misses_per_s(samples: Sequence[Sample]) -> float:
    return _sum(samples).misses / max(1.0, _span_s(samples))
