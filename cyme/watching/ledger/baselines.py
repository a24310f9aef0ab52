"""A baseline: what is usual for a series of samples, and whether the latest ones deviate from it.

Each sample is ordinary or an *outlier*, such as a task that ran or waited far longer than
usual. An outlier begins an *excursion*, which lasts while outliers are more frequent than usual.
That is Page's CUSUM chart. An excursion is a *deviation* once chance cannot explain it.

Laws:

* the samples of a deviation never enter the reference, so a fault cannot become usual by lasting.
  Only a deviation of a whole day replaces the reference;
* all other samples enter it, and their weight halves each day;
* a series that always has outliers does not deviate, because they are usual for it;
* a sample takes constant time and no memory.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import exp, log
from typing import Final

from msgspec import Struct, field

DAY_S: Final = 86_400.0

#: A deviation has at least this many outliers. A reference needs as many samples to judge a value.
SAMPLES_MIN: Final = 5

#: A value is an outlier from this many times the typical one.
FACTOR: Final = 3.0

#: The rate of outliers must at least rise by this much.
RISE_MIN: Final = 0.1

#: The G-test statistic from which two rates differ. Chance exceeds it once in two million.
G_MIN: Final = 25.0

#: A deviation ends when so many of its outliers would have come, and none has.
MISSED_OUTLIERS: Final = 7.0

#: An excursion that is undecided after this many samples, and outweighs the reference, enters it.
UNDECIDED_MAX: Final = 20

#: A deviation is described by about this many of its latest samples.
RECENT_MAX: Final = 200

_LEAST: Final = 1e-4
_LOG_LEAST: Final = log(_LEAST)


class Tally(Struct):
    """The sums of some samples. They are fractions once older samples have lost weight."""

    count: float = 0.0
    outliers: float = 0.0
    log_sum: float = 0.0

    @property
    def rate(self) -> float:
        return self.outliers / self.count if self.count else 0.0

    @property
    def typical(self) -> float:
        """The geometric mean of the values, which a few huge ones hardly move."""
        return exp(self.log_sum / self.count) if self.count else 0.0

    def __add__(self, other: Tally) -> Tally:
        return Tally(
            self.count + other.count, self.outliers + other.outliers, self.log_sum + other.log_sum
        )

    def take(self, logarithm: float) -> None:
        self.count += 1
        self.log_sum += logarithm

    def halved(self) -> Tally:
        return Tally(self.count / 2, self.outliers / 2, self.log_sum / 2)

    def exceeds(self, usual: Tally) -> bool:
        """Return whether this has far more outliers than another tally, and not by chance."""
        if self.outliers < SAMPLES_MIN or self.rate < usual.unusual_rate:
            return False
        return 2 * (self.fit() + usual.fit() - (self + usual).fit()) >= G_MIN

    @property
    def unusual_rate(self) -> float:
        """Twice the rate of outliers, or half the rate of the others."""
        rate = self.rate
        return max(min(2 * rate, (1 + rate) / 2), rate + RISE_MIN)

    def fit(self) -> float:
        """Return the log-likelihood of the samples at their own rate."""
        parts = self.outliers, self.count - self.outliers
        return sum(each * log(each / self.count) for each in parts if each > 0)


class Baseline(Struct):
    """One series. Moments are seconds since 1970 UTC.

    Attributes:
        recent: The samples of the excursion that began at ``since``; empty without one.
        outlier_at: The moment of the latest outlier.
    """

    usual: Tally = field(default_factory=Tally)
    recent: Tally = field(default_factory=Tally)
    deviates: bool = False
    since: float = 0.0
    outlier_at: float = 0.0
    _ordinary: int = 0  # the samples since the latest outlier
    _aged_at: float = 0.0

    def measure(self, values: Iterable[float], now: float, margin: float = 0.0) -> None:
        """Add values. An outlier is several times the typical one, and ``margin`` more."""
        for value in values:
            usual = self.usual
            is_outlier = (
                value > margin
                and usual.count >= SAMPLES_MIN
                and value > FACTOR * usual.typical + margin
            )
            logarithm = log(value) if value > _LEAST else _LOG_LEAST
            if is_outlier or self.recent.count or now - self._aged_at > DAY_S:
                self.add(now, is_outlier=is_outlier, logarithm=logarithm)
            else:  # nearly all are ordinary
                usual.take(logarithm)

    def add(self, now: float, *, is_outlier: bool, logarithm: float = 0.0) -> None:
        if now - self._aged_at > DAY_S:
            self._age(now)
        tally = self.recent if is_outlier or self.recent.count else self.usual
        if is_outlier and not tally.count:
            self.since = now
        tally.take(logarithm)
        if is_outlier:
            tally.outliers += 1
            self.outlier_at = now
            self._ordinary = 0
            self.deviates = self.deviates or tally.exceeds(self.usual)
            if self.deviates and tally.count > RECENT_MAX:
                self.recent = tally.halved()
        elif tally is self.recent:
            self._ordinary += 1
            if self._has_ended():
                self._end(self.usual if self.deviates else self.usual + tally)

    def extend(self, earlier: Tally) -> None:
        """Add samples from before the first one to the reference."""
        self.usual += earlier
        self.deviates = self.recent.exceeds(self.usual)

    def _has_ended(self) -> bool:
        recent = self.recent
        usual = self.usual
        if recent.rate < (usual.rate + usual.unusual_rate) / 2:
            return True
        if not self.deviates:
            return recent.count > max(UNDECIDED_MAX, usual.count)
        missed = self._ordinary * recent.outliers / (recent.count - self._ordinary)
        return missed >= MISSED_OUTLIERS

    def _end(self, usual: Tally) -> None:
        self.usual = usual
        self.recent = Tally()
        self.deviates = False

    def _age(self, now: float) -> None:
        if self.deviates and now - self.since > DAY_S:
            self._end(self.recent)
        elif self.usual.count > 2 * UNDECIDED_MAX:  # a rare task needs its few samples
            self.usual = self.usual.halved()
        self._aged_at = now
