"""Changes of schedules: what goes together, and from when on runs count."""

import pytest

from cyme.errors import InvalidRequest
from cyme.models.records import EPOCH_STAMP, AppName, Schedule, ScheduleName
from cyme.watching.schedules.rules.changes import changed_schedule

NOON = 1_799_582_400.0  # 2027-01-10 12:00 UTC
NEW = Schedule(app=AppName("shop"), name=ScheduleName("s"), task="", stamp=EPOCH_STAMP)


def changed(before, /, now=NOON, **changes):
    return changed_schedule(before, changes, timezone="Europe/Vienna", now=now)


def test_runs_count_from_the_last_change_of_when_they_come():
    made = changed(NEW, task="t", every_s=60.0, now=NOON - 600)
    assert (made.since, made.earlier) == (NOON - 600, ())
    assert changed(made, kwargs={"a": 1}).since == made.since
    daily = changed(made, cron="0 3 * * *", timezone=None)
    assert (daily.since, daily.every_s, daily.timezone) == (NOON, None, "Europe/Vienna")
    assert daily.earlier == tuple(NOON - 60 * number for number in range(5))
    paused = changed(daily, is_enabled=False, now=NOON + 5)
    assert (paused.since, paused.earlier) == (NOON + 5, daily.earlier)


@pytest.mark.parametrize(
    ("changes", "parameter", "why"),
    [
        ({"every_s": 5.0}, "task", "missing"),
        ({"task": "t"}, "cron", "missing"),
        ({"task": "t", "every_s": 5.0, "at": "2100-01-01"}, "every", "cannot be combined"),
        ({"task": "t", "cron": "0 0 30 2 *"}, "cron", "no such day"),
        ({"task": "t", "at": "2001-01-01"}, "at", "past"),
        ({"task": "t", "every_s": 5.0, "args": ["x" * 40_000]}, "args", "more than"),
    ],
)
def test_what_could_never_run_is_refused(changes, parameter, why):
    with pytest.raises(InvalidRequest, match=why) as refused:
        changed(NEW, **changes)
    assert refused.value.faults[0].parameter == parameter


def test_what_has_run_once_can_be_paused_and_not_resumed():
    made = changed(NEW, task="t", at="2027-01-10 14:00")
    paused = changed(made, is_enabled=False, now=NOON + 7300)
    assert paused.earlier == (NOON + 7200,)
    with pytest.raises(InvalidRequest, match="past"):
        changed(paused, is_enabled=True, now=NOON + 7300)
