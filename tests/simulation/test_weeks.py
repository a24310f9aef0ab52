"""Two watches follow a week of rollouts, in set-ups where a node name says little."""

import os

import pytest

from tests.support.days.weeks import WORKLOADS, Flaw, Strategy, generate_week
from tests.support.playing.weeks.pipeline import play

#: A whole week, which is 604800, takes about three hours.
SOAKED_S = int(os.environ.get("CYME_TEST_WEEK_S", "3600"))


def mistakes_in(week, caplog, tell=id):
    """A loop that fails only logs its error, and its silence must not count as right."""
    mistakes = play(week, tell)
    return mistakes + [each.getMessage() for each in caplog.records if each.levelname == "ERROR"]


def test_a_week_has_each_flaw_with_each_strategy_in_each_watched_workload():
    rollouts = generate_week(0).rollouts
    assert {(each.flaw, each.strategy) for each in rollouts} == {
        (flaw, strategy) for flaw in Flaw for strategy in Strategy
    }
    assert {(each.flaw, each.workload) for each in rollouts} == {
        (flaw, workload) for flaw in Flaw for workload in WORKLOADS if not workload.database
    }
    assert any(each.has_new_watch for each in rollouts)


@pytest.mark.long
@pytest.mark.slow
def test_the_watches_are_right_in_the_first_minutes_of_a_week(caplog):
    week = generate_week(3, length_s=960)
    assert [each.flaw for each in week.rollouts] == [Flaw.NONE, Flaw.RAISES]
    answers = []
    assert mistakes_in(week, caplog, answers.append) == []
    assert not [each for each in answers if "celery@worker" in each or "celery@web" in each]


@pytest.mark.soak
@pytest.mark.parametrize("seed", [1, 10])
def test_the_watches_are_right_for_the_first_hour_of_a_week(seed, caplog):
    assert mistakes_in(generate_week(seed, SOAKED_S), caplog) == []
