"""What Celery's beat would send becomes schedules."""

import json
from datetime import UTC, datetime

import pytest

from cyme.errors import InvalidRequest
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.prepared_tasks import BeatEntry, SendingPlan, plan_of, with_plan
from cyme.models.records import EPOCH_STAMP, AppName, Schedule, ScheduleName
from cyme.values import replace
from cyme.watching.schedules.rules.beat_entries import missed_run, names_of, schedule_of, sent_runs
from cyme.watching.schedules.rules.timetable import recurrence

NOON = 1_799_582_400.0  # 2027-01-10 12:00 UTC
MESSAGE = '{"headers": {}, "properties": {}}'
BLANK = Schedule(
    app=AppName("shop"), name=ScheduleName("s"), task="", stamp=EPOCH_STAMP, created_at=NOON
)


def entry(**fields):
    fields = {"every_s": None if "cron" in fields or "at" in fields else 60.0, **fields}
    return BeatEntry(name="s", task="shop.report", message=MESSAGE, **fields)


def taken(beat_entry, before=BLANK, *, source="django", is_followed=False, now=NOON):
    return schedule_of(beat_entry, before, source=source, is_followed=is_followed, now=now)


def iso(moment):
    return datetime.fromtimestamp(moment, UTC).isoformat()


@pytest.mark.parametrize(
    ("since", "is_followed", "counted_from"),
    [
        (NOON - 90, False, NOON - 90),
        (None, False, NOON),
        (NOON - 90, True, NOON - 30),
        (NOON + 900, True, NOON + 900),
    ],
    ids=["beat has stopped", "nobody knows", "Cyme has sent what was due", "it is to start later"],
)
def test_runs_go_on_from_where_beat_has_stopped(since, is_followed, counted_from):
    assert taken(entry(since=since), is_followed=is_followed).since == counted_from


def test_what_is_the_same_stays_as_it_is():
    known = taken(entry(), now=NOON - 600)
    assert taken(entry(), known) is known
    other = taken(entry(priority=3), known, is_followed=True)
    assert (other.priority, other.since) == (3, known.since)
    retimed = taken(entry(every_s=30.0), known, is_followed=True)
    assert (retimed.since, retimed.earlier[:2]) == (NOON, (NOON, NOON - 60))


def test_another_change_leaves_the_moment_of_what_runs_once():
    later = iso(NOON + 600)
    known = taken(entry(at=later))
    other = taken(entry(at=later, priority=3), known)
    assert (other.priority, other.since) == (3, known.since)


def next_run(schedule, now=NOON):
    return recurrence(schedule).after(max(now, schedule.since))


def test_an_interval_starts_as_its_row_specifies_also_if_that_is_changed_later():
    def starts(at, before=BLANK):
        beat_entry = entry(every_s=86_400.0, since=at - 86_400.0, starts_at=at)
        return taken(beat_entry, before, is_followed=True)

    evening = starts(NOON + 3600)
    assert next_run(evening) == NOON + 3600, "and not a day after the row was made"
    later = starts(NOON + 7200, evening)
    assert next_run(later) == NOON + 7200
    assert starts(NOON + 7200, later) is later
    next_week = starts(NOON + 7 * 86_400, later)
    assert next_run(next_week) == NOON + 7 * 86_400
    now = taken(entry(every_s=86_400.0, since=NOON - 60), next_week, is_followed=True)
    assert next_run(now) == NOON - 60 + 86_400


def test_no_run_comes_at_the_moment_when_an_entry_expires():
    beat_entry = entry(cron="0 13 * * *", since=NOON - 600, expires_at=NOON + 3600)
    assert not taken(beat_entry).is_enabled
    assert taken(replace(beat_entry, expires_at=NOON + 3601)).is_enabled


@pytest.mark.parametrize(("source", "is_enabled"), [("application", False), ("django", True)])
def test_who_pauses_what_stands_in_the_code_is_obeyed(source, is_enabled):
    paused = replace(taken(entry(), source=source), is_enabled=False)
    assert taken(entry(), paused, source=source).is_enabled is is_enabled


def test_of_what_runs_once_the_first_run_is_sent():
    first = taken(entry(once=True, since=NOON - 45, timezone="Europe/Vienna"))
    assert (first.at, first.every_s) == ("2027-01-10T13:00:15+01:00", None)
    with pytest.raises(InvalidRequest, match="never runs"):
        taken(entry(cron="0 0 30 2 *", once=True, since=NOON))


def test_what_runs_once_is_sent_though_its_time_is_over_but_not_again():
    late = taken(entry(at=iso(NOON - 7)), is_followed=True)
    assert missed_run(late, NOON) == NOON - 7
    assert taken(entry(at=iso(NOON - 7)), late, now=NOON + 60) is late
    over = taken(entry(at=iso(NOON - 7), is_enabled=False), late, now=NOON + 60)
    assert missed_run(over, NOON + 60) is None
    again = taken(entry(at=iso(NOON - 7)), over, now=NOON + 90)
    assert (again.since, again.created_at) == (NOON - 8, NOON + 90)


def test_what_cyme_cannot_send_explains_why():
    with pytest.raises(InvalidRequest, match="computed for each run"):
        taken(BeatEntry(name="s", why="its arguments are computed for each run"))
    with pytest.raises(InvalidRequest, match="already has a schedule 's'"):
        taken(entry(), replace(BLANK, task="mine"))


def test_a_run_that_beat_did_not_send_is_reported():
    assert missed_run(taken(entry(since=NOON - 130)), NOON) == NOON - 10
    assert missed_run(taken(entry(since=NOON - 10)), NOON) is None


def test_names_of_any_characters_become_names_of_schedules():
    names = names_of(["Each day", "a b", "a  b", "ä", "x" * 500])
    assert names["Each day"] == "Each-day"
    assert len(set(names.values())) == 5
    assert all(0 < len(each) <= NAME_CHARS_MAX for each in names.values())


def planned(body="", **plan):
    return with_plan(
        json.dumps({"headers": {}, "properties": {}, "body": body}), SendingPlan(**plan)
    )


@pytest.mark.parametrize(
    ("dues", "arrivals", "sent"),
    [
        ([0], [0.2], ["0"]),
        ([0], [-60, 20], []),
        ([0], [0.2, 3, 7], []),  # ordinary traffic
        ([0, 0], [0.2], []),  # either of them
        ([0, 0], [0.2, 0.3], ["0", "1"]),
        ([0, 30], [0.2], ["0"]),
    ],
)
def test_a_run_that_beat_has_not_saved_counts_if_its_task_arrived(dues, arrivals, sent):
    missed = [(BeatEntry(name=str(at), every_s=60.0), NOON + due) for at, due in enumerate(dues)]
    assert sent_runs(missed, [NOON + each for each in arrivals]) == sent


def test_a_missed_run_past_the_starting_deadline_is_not_announced():
    beat_entry = replace(entry(cron="0 * * * *", since=NOON - 7200), message=planned(deadline_s=60))
    assert missed_run(taken(beat_entry), NOON + 59) == NOON
    assert missed_run(taken(beat_entry), NOON + 61) is None


@pytest.mark.parametrize("stored", [MESSAGE, "null", '{"sent": ""}'])
def test_one_more_stored_run_releases_the_lock_that_an_earlier_version_took(stored):
    before = replace(taken(entry(since=NOON)), message=stored)
    locking = replace(entry(since=NOON), message=planned(hook="a lock", may_lock=True))
    after = taken(locking, before, now=NOON + 70)
    assert plan_of(after.message) == SendingPlan(
        hook="a lock", may_lock=True, stored_until=NOON + 120
    )
    assert taken(locking, after, now=NOON + 500) is after
    assert plan_of(taken(locking).message).stored_until == 0, "a new schedule has no such lock"
    for other in (planned(hook="a signal"), planned(None, hook="a lock", may_lock=True)):
        assert taken(replace(locking, message=other), before).message == other


def test_a_schedule_that_has_started_keeps_its_rhythm_whatever_its_last_run_was():
    known = taken(entry(), now=NOON - 600)
    assert taken(entry(since=NOON + 25), known, now=NOON + 30) is known


def test_a_start_time_does_not_retime_a_paused_single_run():
    paused = entry(at=iso(NOON + 600), is_enabled=False)
    known = taken(paused)
    assert taken(replace(paused, starts_at=NOON + 900, since=NOON + 900), known) is known
