"""A baseline deviates only for many outliers, and returns to the usual when they end."""

from cyme.monitoring.baselines import Baseline, Tally


def series(pattern):
    baseline = Baseline(usual=Tally(1000))
    for sign in pattern:
        baseline.add(1.0, is_outlier=sign == "!")
    return baseline


def test_few_outliers_or_a_lower_rate_exceed_nothing():
    assert not Tally(4, 4).exceeds(Tally(1000, 0))
    assert not Tally(1000, 5).exceeds(Tally(1000, 500))


def test_an_excursion_lasts_until_its_rate_is_nearly_usual():
    assert series("!" + "." * 10).recent.count == 11
    assert series("!" + "." * 20).recent.count == 0


def test_values_that_come_together_have_the_sums_of_single_ones():
    together = Baseline(usual=Tally(10))
    together.measure_all([1.0, 1.0], 1.0)
    assert together == Baseline(usual=Tally(12))
