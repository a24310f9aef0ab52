from uuid import UUID

import pytest

from cyme.models.prepared_tasks import SendingPlan, with_plan
from cyme.models.records import AppName, Schedule, ScheduleName, Stamp
from cyme.values import replace
from cyme.watching.schedules.rules.timetable import (
    LATE_S_MAX,
    Run,
    Timetable,
    is_run_id,
    last_run,
    recurrence,
    run_id,
)

NOON = 1_799_582_400.0  # 2027-01-10 12:00 UTC


def schedule(name="s", **fields):
    fields = {"every_s": 60.0, "since": NOON, **fields}
    return Schedule(
        app=AppName("shop"), name=ScheduleName(name), task="tick", stamp=Stamp(1, 0, "b1"), **fields
    )


def timetable(*schedules, since=NOON):
    made = Timetable(since)
    for each in schedules:
        made.put(each)
    return made


def due(made, now):
    return [(run.schedule.name, run.due - NOON) for run in made.due(NOON + now)]


def test_each_run_is_returned_once_and_in_the_order_in_which_they_are_due():
    made = timetable(schedule("a", every_s=4.0), schedule("b", every_s=6.0))
    assert made.next_at == NOON + 4
    assert due(made, 3.9) == []
    assert due(made, 12.0) == [("a", 4.0), ("b", 6.0), ("a", 8.0), ("a", 12.0), ("b", 12.0)]
    assert due(made, 12.0) == []
    assert made.next_at == NOON + 16


def test_what_was_sent_up_to_a_moment_does_not_come_again_from_another_timetable():
    one, schedules = [], [schedule("a", every_s=4.0), schedule("b", every_s=7.0)]
    for begin, end in ((0, 9), (9, 14), (14, 28)):
        one += due(timetable(*schedules, since=NOON + begin), end)
    assert one == due(timetable(*schedules), 14) + due(timetable(*schedules, since=NOON + 14), 28)
    assert len(set(one)) == len(one) == 28 // 4 + 28 // 7


def test_of_missed_runs_the_latest_is_made_up_for_or_none():
    hourly = {"cron": "0 * * * *", "every_s": None}
    once, skip = schedule("once", **hourly), schedule("skip", **hourly, missed="skip")
    made = timetable(once, skip)
    assert due(made, 5 * 3600 + 1800) == [("once", 5 * 3600)]
    assert made.next_at == NOON + 6 * 3600


def test_a_missed_run_is_not_made_up_for_where_a_later_one_is_due_anyway():
    made = timetable(schedule(every_s=10.0))
    assert due(made, 100.0) == [("s", 90.0), ("s", 100.0)]


def test_a_run_that_is_a_little_late_is_no_missed_one():
    made = timetable(schedule(every_s=3600.0, missed="skip"))
    assert due(made, 3600 + LATE_S_MAX - 1) == [("s", 3600.0)]


def test_a_schedule_that_was_made_since_counts_from_its_own_beginning():
    daily = {"cron": "0 9 * * *", "every_s": None, "since": NOON - 4 * 3600}
    new = schedule("new", **daily, created_at=NOON - 10)
    old = schedule("old", **daily, created_at=NOON - 86_400)
    assert due(timetable(new, old, since=NOON - 60), 0.0) == [("new", -3 * 3600.0)]


def test_another_broker_has_sent_no_runs_of_a_schedule_that_was_made_since():
    daily = {"cron": "0 9 * * *", "every_s": None, "since": NOON - 4 * 3600}
    made = timetable(since=NOON - 60)
    made.put(schedule("new", **daily, created_at=NOON - 10), since=NOON - 20)
    made.put(schedule("old", **daily, created_at=NOON - 30), since=NOON - 20)
    assert due(made, 0.0) == [("new", -3 * 3600.0)]


def test_a_change_of_the_task_leaves_its_runs_as_they_are():
    every = schedule(every_s=10.0)
    made = timetable(every)
    due(made, 10.0)
    made.put(replace(every, task="other"))
    [run] = made.due(NOON + 20)
    assert (run.schedule.task, run.due) == ("other", NOON + 20)


def test_another_timing_counts_from_when_it_was_set_and_never_for_what_was_sent():
    made = timetable(schedule(every_s=10.0))
    due(made, 10.0)
    made.put(schedule(every_s=5.0, since=NOON + 3))  # by a clock that is behind
    assert due(made, 14.0) == [("s", 13.0)]


def test_what_is_paused_deleted_or_over_does_not_run():
    every = schedule(every_s=10.0)
    made = timetable(every, schedule("never", cron="0 0 30 2 *", every_s=None))
    made.put(replace(every, is_enabled=False))
    assert made.next_at is None
    made.put(every)
    made.put(replace(every, deleted=True))
    assert due(made, 100.0) == []


def test_a_timing_that_comes_to_its_end_is_dropped(monkeypatch):
    class Twice:
        def after(self, moment):
            return next((at for at in (NOON + 1, NOON + 2) if at > moment), None)

    monkeypatch.setattr("cyme.watching.schedules.rules.timetable.recurrence", lambda _: Twice())
    made = timetable(schedule())
    assert due(made, 5.0) == [("s", 1.0), ("s", 2.0)]
    assert made.next_at is None


def test_a_schedule_that_runs_no_more_after_a_change_is_dropped():
    made = timetable(schedule())
    made.put(schedule(cron="0 0 30 2 *", every_s=None))
    assert made.next_at is None


def test_a_run_has_the_same_id_on_every_branch_and_no_two_runs_have_one():
    one = schedule(created_at=NOON)
    assert Run(one, NOON).id == run_id(replace(one, task="other", version=2), NOON)
    others = [run_id(one, NOON + 1), run_id(replace(one, created_at=NOON + 1), NOON)]
    assert UUID(run_id(one, NOON)).version == 5
    assert is_run_id(run_id(one, NOON))
    assert not is_run_id(str(UUID(int=1, version=4)))
    assert len({run_id(one, NOON), *others}) == 3


@pytest.mark.parametrize(
    ("timing", "after", "last"),
    [
        ({"every_s": 7.0}, 100.0, 98.0),
        ({"cron": "0 3 * * *", "every_s": None}, 40 * 86_400.0, 39 * 86_400 + 15 * 3600.0),
        ({"cron": "*/20 12 * * *", "every_s": None}, 20 * 3600.0, 2400.0),
        ({"cron": "0 12 11 1 *", "every_s": None}, 86_400.0, 86_400.0),
        ({"cron": "0 13 10 1 *", "every_s": None}, 40 * 86_400.0, 3600.0),
        ({"cron": "* * * 1 *", "every_s": None}, 300 * 86_400.0, 21.5 * 86_400 - 60),
    ],
)
def test_the_last_run_up_to_a_moment_is_found_without_looking_at_all_before_it(
    timing, after, last, monkeypatch
):
    times = recurrence(schedule(**timing))
    looked_at, find = [], type(times).after
    monkeypatch.setattr(type(times), "after", lambda *a: looked_at.append(a) or find(*a))
    assert last_run(times, NOON + after) == NOON + last
    assert len(looked_at) < 50


def test_a_schedule_that_this_machine_cannot_read_is_left_out_with_its_reason():
    made = Timetable(NOON)
    assert "Nowhere" in made.put(schedule(cron="0 3 * * *", every_s=None, timezone="Nowhere"))
    assert made.next_at is None


def planned(**plan):
    return with_plan('{"headers": {}, "properties": {}}', SendingPlan(**plan))


def test_a_run_past_the_starting_deadline_is_left_out():
    hourly = schedule(every_s=None, cron="0 * * * *", message=planned(deadline_s=600))
    assert due(timetable(hourly), 3600 + 599) == [("s", 3600.0)]
    late = timetable(hourly)
    assert due(late, 3600 + 601) == []
    assert due(late, 7200.5) == [("s", 7200.0)]
    strict = replace(hourly, message=planned(deadline_s=0))
    assert due(timetable(strict), 3600.01) == [("s", 3600.0)], "no run is sent at the very moment"


def test_a_relative_interval_runs_by_the_clock():
    hourly = schedule(every_s=3600.0, since=NOON + 1000, message=planned(is_relative=True))
    assert timetable(hourly).next_at == NOON + 3600


def test_a_run_needs_its_application_where_a_hook_takes_part():
    hooked = schedule(message=planned(hook="a lock", stored_until=NOON + 60))
    assert [Run(hooked, NOON + due).needs_application for due in (60, 120)] == [False, True]
    assert not Run(schedule(message=planned()), NOON + 120).needs_application


@pytest.mark.parametrize(("every_s", "apps"), [(60.0, {"shop"}), (86_400.0, set())])
def test_runs_are_withheld_if_they_count_as_sent_before_their_time(every_s, apps):
    timetable = Timetable(0.0)
    timetable.put(schedule(every_s=every_s), NOON + 600)
    assert timetable.withheld(NOON + 1) == apps
    assert timetable.withheld(NOON + 601) == set()


def test_a_change_of_the_task_keeps_the_run_that_is_due_next():
    every = schedule(every_s=10.0)
    made = timetable(every)
    made.put(replace(every, task="other"), since=NOON + 15)
    assert made.next_at == NOON + 10
