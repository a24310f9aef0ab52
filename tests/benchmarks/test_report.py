from statistics import quantiles

import pytest
from hypothesis import given
from hypothesis import strategies as st

from benchmarks.questions import QUESTIONS
from benchmarks.report import Report, comparison, meets, number, quantile


@given(st.lists(st.floats(-1e9, 1e9), min_size=2, max_size=40), st.integers(1, 99))
def test_a_quantile_is_that_of_the_standard_library(samples, percent):
    expected = quantiles(samples, n=100, method="inclusive")[percent - 1]
    assert quantile(samples, percent / 100) == pytest.approx(expected, abs=1e-3)


@pytest.mark.parametrize(
    ("value", "text"),
    [(0.0, "0"), (0.01234, "0.0123"), (1.234, "1.23"), (12.34, "12.3"), (12345.6, "12,300")],
)
def test_a_number_has_three_digits_that_count(value, text):
    assert number(value) == text


@pytest.mark.parametrize(
    ("bar", "is_met"),
    [("median <= 3", True), ("median >= 3", True), ("median >= 4", False), ("max <= 8", False)],
)
def test_samples_meet_or_miss_a_bar(bar, is_met):
    assert meets(bar, [1.0, 9.0, 3.0]) == is_met


def test_every_bar_can_be_read():
    for bars in QUESTIONS.values():
        assert all(meets(bar, [1.0]) in {True, False} for bar in bars.values())


@pytest.mark.parametrize(
    ("before", "after", "figure", "verdict"),
    [
        ([1.0, 1.1], [2.0, 2.1], "time, ms", "worse"),
        ([1.0, 1.1], [2.0, 2.1], "reads/s", "better"),
        ([2.0, 2.1], [1.0, 1.1], "time, ms", "better"),
        ([2.0, 2.1], [1.0, 1.1], "reads/s", "worse"),
        ([1.0, 2.0], [1.5, 2.5], "time, ms", "same"),
    ],
)
def test_a_change_has_a_verdict_where_it_is_more_than_noise(before, after, figure, verdict):
    one = Report({"python": "3.12", "system": "6"}, {"read": {figure: before, "old": [1.0]}})
    other = Report({"python": "3.13", "system": "6"}, {"read": {figure: after}})
    columns = [list(column.cells) for column in comparison(one, other).columns]
    assert columns[1] == ["python", figure]
    assert columns[2][0], columns[3][0] == ("3.12", "3.13")
    assert columns[-1] == ["", verdict]
