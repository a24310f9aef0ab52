"""How long a schedule is reported as not sent."""

from types import SimpleNamespace

import pytest

from cyme.watching.schedules.rules.timetable import Run, key_of
from cyme.watching.schedules.unsent import REFUSAL_REPORTED_FOR_S, UnsentRuns
from tests.support import WALL_S, FakeClock
from tests.watching.schedules.test_broker_schedules import schedule


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def unsent(clock):
    return UnsentRuns(SimpleNamespace(record=lambda *_, **__: None), clock)


def test_a_refusal_is_reported_for_some_days_after_the_latest_one(unsent, clock):
    for _ in range(2):
        unsent.refused(Run(schedule=schedule(), due=clock.wall()), "no queue is bound to its route")
        clock.advance(REFUSAL_REPORTED_FOR_S - 1)
        assert [each.since for each in unsent.schedules()] == [WALL_S]
    clock.advance(2)
    assert unsent.schedules() == []


def test_a_run_by_hand_clears_a_refusal(unsent):
    unsent.refused(Run(schedule=schedule(), due=WALL_S), "no queue is bound to its route")
    unsent.forget_refusal(key_of(schedule()))
    assert unsent.schedules() == []


def test_a_schedule_without_usable_times_stays_unsent(unsent, clock):
    unsent.unusable(schedule(), "its time zone is unknown")
    unsent.forget_refusal(key_of(schedule()))
    clock.advance(2 * REFUSAL_REPORTED_FOR_S)
    assert len(unsent.schedules()) == 1


def test_only_the_apps_that_have_left_are_forgotten(unsent):
    for app in ("blog", "shop"):
        unsent.unusable(schedule(app=app), "its time zone is unknown")
    unsent.forget_apps({"blog"})
    assert [each.app for each in unsent.schedules()] == ["shop"]
