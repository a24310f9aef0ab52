"""How the entries of ``beat_schedule`` are read, and which of them are refused."""

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from celery import beat as celery_beat
from celery import schedules, signals

from cyme.inside.programs.sender import beat, beat_hooks
from cyme.inside.programs.sender.beat_schedulers import beat_schedule
from cyme.inside.programs.sender.recording import TaskCall

PAY = {"task": "shop.pay", "args": [1], "schedule": 5}


class Clocked(schedules.BaseSchedule):
    __module__ = "django_celery_beat.clockedschedule"
    clocked_time = datetime(2030, 1, 2, tzinfo=UTC)


class InTokyo(schedules.crontab):
    """A crontab as Celery had it up to version 5.5."""

    __module__ = "django_celery_beat.tzcrontab"

    def remaining_delta(self, last_run_at):
        return last_run_at, timedelta(), last_run_at


def entry_of(app, schedule):
    app.conf.result_expires = None
    app.conf.beat_schedule = {"pay": {**PAY, "schedule": schedule}, "other": PAY}
    (entry,) = beat.entries_of(app, declares=False, besides={"other"})
    return entry


@pytest.mark.parametrize(
    ("make", "times"),
    [
        (lambda: 5, {"every_s": 5}),
        (lambda: schedules.schedule(60, relative=True), {"every_s": 60, "timezone": "UTC"}),
        (lambda: schedules.crontab("1, 2", {9, 8}), {"cron": "1,2 8,9 * * *", "timezone": "UTC"}),
        (lambda: schedules.solar("sunrise", 1, 2), {"solar": "sunrise 1 2"}),
        (Clocked, {"at": "2030-01-02T00:00:00+00:00", "timezone": "UTC"}),
        (
            lambda: InTokyo(0, nowfun=lambda: datetime.now(ZoneInfo("Asia/Tokyo"))),
            {"cron": "0 * * * *", "timezone": "Asia/Tokyo"},
        ),
    ],
)
def test_each_kind_of_schedule_gives_its_times(app, make, times):
    entry = entry_of(app, make())
    kinds = ("every_s", "cron", "solar", "at", "timezone", "why")
    assert {name: entry[name] for name in kinds if name in entry} == times


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        (PAY, ""),
        ("shop.pay", "it names no task"),
        ({"task": "shop.pay"}, "it names no schedule"),
        ({**PAY, "schedule": "5"}, "its schedule '5' is not a number, timedelta or crontab"),
        ({**PAY, "task": 7}, "its task is a int, not a name"),
        ({**PAY, "args": []}, "pay() missing 1 required positional argument: 'order'"),
    ],
)
def test_an_entry_that_cannot_be_sent_has_the_reason(app, fields, why):
    app.conf.beat_schedule = {"pay": fields}
    assert beat.refusals(app) == {"pay": why}


class Counting(celery_beat.Scheduler):
    def tick(self):
        """It only writes a file."""


class Deciding(celery_beat.Scheduler):
    def is_due(self, entry):
        """It has its own calendar."""


def read_with(app, scheduler):
    app.conf.beat_scheduler = scheduler
    return beat_schedule(app, "", is_new=True, is_dry_run=True)


def test_a_scheduler_that_sends_in_its_own_way_is_refused(app):
    schedule = read_with(app, Deciding)
    assert schedule["entries"] is None
    assert schedule["refusal"].endswith("Deciding decides how its entries are sent (is_due)")


def take_lock(**_):
    raise AssertionError("only a beat may call it")


def test_only_the_receivers_of_the_application_stop_with_beat(app):
    def set_up_sentry(**_):
        pass

    for receiver in (take_lock, set_up_sentry, celery_beat.Scheduler.__init__):
        signals.beat_init.connect(receiver)
    assert read_with(app, Counting)["stopping"] == [f"{__name__}.take_lock (receives beat_init)"]


def test_a_wrapper_of_sending_is_a_hook(app, monkeypatch):
    assert beat_hooks.beat_hooks() == []
    monkeypatch.setattr(celery_beat.Scheduler, "apply_entry", lambda *_: None)
    plan = json.loads(json.loads(entry_of(app, 5)["message"])["headers"]["cyme_plan"])
    assert plan["hook"] == "a library wraps beat's apply_entry"


def test_cron_monitors_are_set_up_once_and_no_other_receiver_is_called(app):
    called = []

    def set_up_sentry(**_):
        called.append("monitors")

    def lock(**_):
        called.append("lock")

    signals.beat_init.connect(set_up_sentry)
    signals.beat_init.connect(lock)
    for _ in range(2):
        beat_hooks.send_as_beat(app, TaskCall("shop.pay", [1], {}, {}), "pay", 5)
    assert called == ["monitors"]


def test_the_error_of_a_run_that_beat_only_logs_is_raised(app):
    with pytest.raises(TypeError, match="missing 1 required positional argument"):
        beat_hooks.send_as_beat(app, TaskCall("shop.pay", [], {}, {}), "pay", 5)
