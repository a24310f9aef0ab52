"""A baseline deviates only for many outliers, and returns to the usual when they end."""

import tracemalloc

from cyme.watching.ledger.baselines import DAY_S, Baseline, Tally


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
    together.measure([1.0, 1.0], 1.0)
    assert together == Baseline(usual=Tally(12))


def test_the_samples_of_a_deviation_never_become_usual():
    assert series("!" * 10).deviates
    ended = series("!" * 10 + "." * 7)
    assert (ended.deviates, ended.usual) == (False, Tally(1000))


def test_usual_samples_lose_half_of_their_weight_each_day():
    baseline = series("")
    baseline.add(DAY_S + 1, is_outlier=False)
    assert baseline.usual.count == 501


def test_a_series_that_always_has_outliers_does_not_deviate():
    baseline = Baseline(usual=Tally(1000, 500))
    for _ in range(6):
        baseline.add(1.0, is_outlier=True)
    assert not baseline.deviates


def test_samples_take_no_memory():
    baseline = series("")
    tracemalloc.start()
    try:
        for number in range(1000):
            baseline.measure([number % 7], 1.0)
        kept = tracemalloc.take_snapshot().filter_traces(
            [tracemalloc.Filter(True, "*baselines.py")]
        )
    finally:
        tracemalloc.stop()
    assert sum(each.size for each in kept.traces) < 4000
