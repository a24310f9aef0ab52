"""The test for a changed rate: a sequential Bayes factor for a binomial proportion.

The factor divides the probability of a count at an arbitrary rate (a uniform prior) by its
probability at the rate that the baseline predicts (the posterior of Jeffreys' prior). If nothing
has changed, that ratio is a martingale. So it *ever* reaches ``n`` with a probability of at most
``1 / n`` (Ville's inequality), on average over the rates that the baseline allows. A caller may
therefore test after every run, which a p-value forbids. A caller with several tests multiplies its
threshold by their number (Bonferroni's correction).

The caller decides what a hit is: a run that fails, that takes longer than some limit, or that sends
a certain task. The argument needs independent runs. ``effective`` and ``outlasts_burst`` allow for
hits that come in bursts.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate
from math import exp, lgamma, log
from typing import Final, NamedTuple

#: The thresholds for a doubt, for a rollback, and for an alert, which is tested all day.
SUGGESTIVE: Final = 10.0
STRONG: Final = 100.0
DECISIVE: Final = 100_000.0

#: Below this factor, the baseline explains a count better than a change does.
EVEN: Final = 1.0

#: The least effect size: the odds of a hit must grow by this factor. Real rates drift, which many
#: runs would prove.
ODDS_RATIO_MIN: Final = 2.0

#: Fewer errors than this may be bad inputs, however many runs had none before.
ERRORS_MIN: Final = 3

#: The prior for an error that has never occurred is as strong as this many runs without it.
CLEAN_PRIOR_RUNS: Final = 100

_UNIFORM: Final = 1.0
_JEFFREYS: Final = 0.5
_LOG_MAX: Final = 100.0


class Count(NamedTuple):
    hits: float = 0
    runs: float = 0

    @property
    def misses(self) -> float:
        return self.runs - self.hits

    @property
    def complement(self) -> Count:
        return Count(self.misses, self.runs)

    @property
    def rate(self) -> float:
        return self.hits / self.runs if self.runs else 0.0


class Bin(NamedTuple):
    """The count of a span of time. ``seconds`` counts the different seconds that had a hit."""

    first_at: float
    last_at: float
    hits: int
    runs: int
    seconds: int


def total(counts: Iterable[Bin | Count]) -> Count:
    hits: float = 0
    runs: float = 0
    for each in counts:
        hits += each.hits
        runs += each.runs
    return Count(hits, runs)


def within(bins: Iterable[Bin], first_at: float, last_at: float) -> Count:
    """Return the count of the bins that overlap a span of time."""
    return total([each for each in bins if each.last_at >= first_at and each.first_at <= last_at])


def bayes_factor(count: Count, baseline: Count) -> float:
    """Return the evidence that a count has a higher rate; 0 if its rate is hardly higher."""
    if count.hits * baseline.misses <= ODDS_RATIO_MIN * baseline.hits * count.misses:
        return 0.0
    at_any_rate = _log_likelihood(count, _UNIFORM, _UNIFORM)
    return exp(min(at_any_rate - _log_predicted(count, baseline), _LOG_MAX))


def has_risen(count: Count, baseline: Count, threshold: float) -> bool:
    return bayes_factor(count, baseline) >= threshold


def has_changed(one: Count, other: Count, threshold: float) -> bool:
    """The two-sided test."""
    return has_risen(one, other, threshold) or has_risen(other, one, threshold)


def has_stopped(runs: float, baseline: Count, threshold: float) -> bool:
    """The test for some runs without a hit. Its alternative is a rate of 0, and not any rate."""
    return -_log_predicted(Count(0, runs), baseline) >= log(threshold)


def with_clean_prior(baseline: Count) -> Count:
    """Return the baseline of a task that is expected to succeed, even if it has had few runs."""
    if baseline.hits:
        return baseline
    return Count(0, max(baseline.runs, CLEAN_PRIOR_RUNS))


def effective(bins: Sequence[Bin]) -> Count:
    """Return the count at its effective sample size: the hits of one second weigh as one."""
    count = total(bins)
    if not count.hits:
        return count
    seconds = sum(each.seconds for each in bins)
    return Count(seconds, seconds / count.rate)


def outlasts_burst(bins: Sequence[Bin], baseline: Count, burst_s: float) -> bool:
    """Return whether a rate is still high without the span of ``burst_s`` that has most hits."""
    starts = [each.first_at for each in bins]
    ends = [bisect_right(starts, at + burst_s) for at in starts]
    hits_before = [0, *accumulate(each.hits for each in bins)]
    worst = max(range(len(bins)), key=lambda first: hits_before[ends[first]] - hits_before[first])
    rest = effective([*bins[:worst], *bins[ends[worst] :]])
    if not baseline.hits:
        return rest.hits > 0
    return has_risen(rest, baseline, SUGGESTIVE)


def _log_predicted(count: Count, baseline: Count) -> float:
    return _log_likelihood(count, baseline.hits + _JEFFREYS, baseline.misses + _JEFFREYS)


def _log_likelihood(count: Count, alpha: float, beta: float) -> float:
    """Return the marginal likelihood of a sequence of runs, if its rate has a beta distribution."""
    return _log_beta(alpha + count.hits, beta + count.misses) - _log_beta(alpha, beta)


def _log_beta(alpha: float, beta: float) -> float:
    return lgamma(alpha) + lgamma(beta) - lgamma(alpha + beta)
