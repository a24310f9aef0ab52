"""The test for "fails more": how strongly counts show that an error has become more frequent.

The evidence is a Bayes factor. It divides the probability of the new runs at an arbitrary rate by
their probability at the rate that the usual runs predict. If nothing has changed, that ratio is a
martingale, so it *ever* reaches ``n`` with a probability of at most ``1 / n`` (Ville's inequality),
on average over the rates that the usual runs allow. A caller may therefore ask after every run,
which a p-value forbids. A caller that tests several kinds multiplies its threshold by their number.

That argument needs independent runs, and real errors come in episodes. Two things allow for that.
The errors of one second count as one, and ``outlasts`` asks for errors beyond the worst episode.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate
from math import exp, lgamma
from typing import Final, NamedTuple

#: The evidence for a doubt, for a rollback, and for an alert, which is tested all day.
SUGGESTIVE: Final = 10.0
STRONG: Final = 100.0
DECISIVE: Final = 100_000.0

#: The odds of an error must grow by this factor. Real rates drift, which many runs would prove.
ODDS_FACTOR: Final = 2.0

#: Fewer errors than this may be bad inputs, however many runs had none before.
ERRORS_MIN: Final = 3

#: An error that has never occurred is presumed to be as rare as this many runs without it show.
PRESUMED_RUNS: Final = 100

_JEFFREYS: Final = 0.5
_LOG_MAX: Final = 100.0


class Count(NamedTuple):
    """So many of some runs had an error."""

    errors: float = 0
    runs: float = 0

    @property
    def rate(self) -> float:
        return self.errors / self.runs if self.runs else 0.0


class Sample(NamedTuple):
    """The runs of a span of time. ``seconds`` counts the different seconds that had an error."""

    first_at: float
    last_at: float
    errors: int
    runs: int
    seconds: int


def total(samples: Iterable[Sample | Count]) -> Count:
    every = list(samples)
    return Count(sum(each.errors for each in every), sum(each.runs for each in every))


def presumed(usual: Count) -> Count:
    """Return the usual runs of a task that is expected to succeed, even if it is young."""
    return usual if usual.errors else Count(0, max(usual.runs, PRESUMED_RUNS))


def evidence(new: Count, usual: Count) -> float:
    """Return the evidence that the new runs have more errors; 0 if their rate is hardly higher."""
    clean, usual_clean = new.runs - new.errors, usual.runs - usual.errors
    if new.errors * usual_clean <= ODDS_FACTOR * usual.errors * clean:
        return 0.0
    bad, good = usual.errors + _JEFFREYS, usual_clean + _JEFFREYS
    at_any_rate = _log_beta(new.errors + 1, clean + 1)
    at_usual_rate = _log_beta(bad + new.errors, good + clean) - _log_beta(bad, good)
    return exp(min(at_any_rate - at_usual_rate, _LOG_MAX))


def independent(samples: Sequence[Sample]) -> Count:
    """Return a count of the same rate, in which the errors of one second weigh as much as one."""
    count, seconds = total(samples), sum(each.seconds for each in samples)
    return Count(seconds, seconds / count.rate) if count.errors else count


def outlasts(samples: Sequence[Sample], usual: Count, episode_s: float) -> bool:
    """Return whether some runs still have unusual errors without their worst episode."""
    starts = [each.first_at for each in samples]
    errors_before = [0, *accumulate(each.errors for each in samples)]
    windows = [(first, bisect_right(starts, at + episode_s)) for first, at in enumerate(starts)]
    first, end = max(windows, key=lambda each: errors_before[each[1]] - errors_before[each[0]])
    rest = independent([*samples[:first], *samples[end:]])
    return evidence(rest, usual) >= SUGGESTIVE if usual.errors else rest.errors > 0


def _log_beta(first: float, second: float) -> float:
    return lgamma(first) + lgamma(second) - lgamma(first + second)
