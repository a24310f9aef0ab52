"""The test for "fails more" keeps its error rate although it is asked after every run."""

from random import Random

import pytest

from cyme.watching.accounts.evidence import STRONG, Bin, Count, bayes_factor, effective


def ever_strong(random, usual_rate, rate, runs):
    usual, errors = Count(sum(random.random() < usual_rate for _ in range(300)), 300), 0
    for run in range(1, runs + 1):
        errors += random.random() < rate
        if bayes_factor(Count(errors, run), usual) >= STRONG:
            return True
    return False


@pytest.mark.parametrize("rate", [0.01, 0.1, 0.5, 1.0])
def test_an_unchanged_rate_seldom_reaches_the_threshold_at_any_look(rate):
    random = Random(1)
    assert sum(ever_strong(random, rate, rate, 200) for _ in range(500)) <= 500 / STRONG


def test_a_new_error_in_one_run_of_five_shows_within_forty_runs():
    random = Random(1)
    assert sum(ever_strong(random, 0.0, 0.2, 40) for _ in range(500)) >= 0.95 * 500


def test_the_evidence_of_one_error_is_the_ratio_of_its_two_probabilities():
    assert bayes_factor(Count(1, 1), Count(0, 99)) == pytest.approx(0.5 / (0.5 / 100))


def test_a_small_drift_is_no_evidence_however_many_runs_show_it():
    assert bayes_factor(Count(30_000, 10**6), Count(20_000, 10**6)) == 0


def test_the_errors_of_one_second_weigh_as_one():
    assert effective([Bin(0, 1, 6, 10, 1), Bin(1, 9, 0, 50, 0)]) == Count(1, 10)
