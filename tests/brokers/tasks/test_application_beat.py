"""An application's own interpreter reports what it would send again and again, and when."""

import json
import shelve
import sqlite3
import subprocess
import sys
import time
from base64 import b64decode
from contextlib import closing
from datetime import UTC, datetime

import pytest
from celery.beat import ScheduleEntry

from cyme.errors import BrokerUnavailable
from cyme.models.prepared_tasks import plan_of, prepared_task_of
from cyme.models.tasks import TaskRequest

APPLICATION = """
import datetime, os
from celery import Celery
from celery.schedules import crontab, schedule

class OfficeHours(schedule): pass

class Holidays(crontab):
    def is_due(self, last_run_at): return False, 60

app = Celery("shop", broker=os.environ["BROKER"], set_as_current=False)
app.conf.update(
    timezone="Europe/Vienna",
    task_always_eager=True,
    task_routes={"shop.report": {"queue": "reports"}},
    beat_schedule={
        "nightly": {
            "task": "shop.report",
            "schedule": crontab(minute="*/30", hour={2, 1}, day_of_week="mon - fri"),
            "args": [datetime.date(2027, 1, 2)],
            "options": {"priority": 3, "expires": 60},
        },
        "often": {"task": "elsewhere.tick", "schedule": datetime.timedelta(minutes=1)},
        "delayed": {"task": "shop.report", "schedule": 5, "args": [1], "options": {"countdown": 9}},
        "dated": {
            "task": "shop.report",
            "schedule": 5,
            "args": [1],
            "options": {"eta": datetime.datetime(2100, 1, 2, tzinfo=datetime.timezone.utc)},
        },
        "office": {"task": "shop.report", "schedule": OfficeHours(5), "args": [1]},
        "holidays": {"task": "shop.report", "schedule": Holidays(), "args": [1]},
        "misspelt": {"task": "shop.report", "shedule": 5},
        "text": {"task": "shop.report", "schedule": "5", "args": [1]},
        "wrong": {"task": "shop.report", "schedule": 5},
    },
)

@app.task(name="shop.report")
def report(day): raise SystemExit("it ran here")
"""

DJANGO = """
import os
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
import django
django.setup()
"""
SETTINGS = """
USE_TZ = True
SECRET_KEY = "s"
INSTALLED_APPS = ["django_celery_beat"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "beat.sqlite"}}
"""
ROWS = """
from datetime import UTC, datetime, timedelta
from django.core.management import call_command
from django_celery_beat.models import ClockedSchedule, IntervalSchedule, PeriodicTask as Row
call_command("migrate", verbosity=0)
now = datetime.now(UTC)
five = IntervalSchedule.objects.create(every=5, period="seconds")
noon = ClockedSchedule.objects.create(clocked_time=datetime(2100, 12, 24, 12, tzinfo=UTC))
usual = {"task": "shop.report", "args": "[1]"}
Row.objects.create(name="tick", interval=five, **usual)
Row.objects.create(name="over", interval=five, expires=now, **usual)
Row.objects.create(name="later", interval=five, start_time=now + timedelta(hours=1), **usual)
daily = IntervalSchedule.objects.create(every=1, period="days")
Row.objects.create(name="tonight", interval=daily, start_time=now + timedelta(hours=1), **usual)
Row.objects.create(name="once", interval=five, one_off=True, **usual)
Row.objects.create(name="noon", clocked=noon, one_off=True, **usual)
"""


@pytest.fixture
def django(tmp_path):
    """Return what makes the tables of django-celery-beat, and changes them."""

    def run(rows, settings=SETTINGS):
        (tmp_path / "settings.py").write_text(settings)
        subprocess.run([sys.executable, "-c", DJANGO + rows], cwd=tmp_path, check=True)

    return run


def entries_of(schedule):
    return {each.name: each for each in schedule.entries}


def beat(sender, known="", is_new=False, is_dry_run=False):
    return sender.beat_schedule(known, is_new=is_new, is_dry_run=is_dry_run, timeout_s=60)


def test_tasks_are_written_down_as_the_application_sends_them(load):
    requests = [
        TaskRequest(id="t", name=name, arguments=arguments)
        for name, arguments in [
            ("shop.report", "[[1], {}]"),
            ("shop.report", "[[], {}]"),
            ("shop.other", "[[], {}]"),
        ]
    ]
    sent, wrong, unknown = load(APPLICATION, BROKER="memory://").prepare(requests, timeout_s=60)
    message = prepared_task_of(sent.message)
    assert (message.routing_key, message.headers["task"]) == ("reports", "shop.report")
    assert json.loads(message.body)[:2] == [[1], {}]
    assert (wrong.message, wrong.parameter) == (None, "args")
    assert (unknown.message, unknown.parameter) == (None, "name")


def test_what_beat_would_send_is_reported_with_when_it_did_last(load, tmp_path):
    ran_at = datetime(2027, 1, 1, 2, tzinfo=UTC)
    with shelve.open(str(tmp_path / "celerybeat-schedule")) as kept:
        kept["entries"] = {"often": ScheduleEntry("often", last_run_at=ran_at, schedule=60)}
    schedule = beat(load(APPLICATION, BROKER="memory://"))
    assert (schedule.source, schedule.version) == ("application", "")
    entries = entries_of(schedule)
    nightly, often = entries["nightly"], entries["often"]
    assert (nightly.cron, nightly.timezone) == ("*/30 1,2 * * mon-fri", "Europe/Vienna")
    message = prepared_task_of(nightly.message)
    assert (message.routing_key, message.priority, message.expires_s) == ("reports", 3, 60)
    assert message.headers["celery_beat_task"] is True, "as beat marks its tasks"
    [day], _, _ = json.loads(b64decode(json.loads(nightly.message)["body"]))
    assert day["__type__"] == "date", "a worker gets the same type as from beat"
    assert (often.every_s, often.since) == (60, ran_at.timestamp())
    assert {name: each.why for name, each in entries.items() if each.why} == {
        "office": "Cyme does not know schedules of the kind OfficeHours",
        "misspelt": "it names no schedule",
        "text": "its schedule '5' is not a number, timedelta or crontab",
        "holidays": "Cyme does not know schedules of the kind Holidays",
        "wrong": "report() missing 1 required positional argument: 'day'",
    }


def test_a_countdown_begins_with_each_run_and_an_eta_is_the_same_for_all(load):
    entries = entries_of(beat(load(APPLICATION, BROKER="memory://")))
    now = datetime(2099, 1, 2, tzinfo=UTC).timestamp()
    delayed, dated = (
        prepared_task_of(entries[name].message).as_run(
            "r", schedule="s", due=now - 1, expires_s=None, now=now
        )
        for name in ("delayed", "dated")
    )
    assert delayed.headers["eta"] == "2099-01-02T00:00:09+00:00"
    assert dated.headers["eta"] == "2100-01-02T00:00:00+00:00"


@pytest.mark.long
def test_a_broker_that_is_away_is_no_fault_of_the_entries(load):
    with pytest.raises(BrokerUnavailable, match="refused"):
        beat(load(APPLICATION, BROKER="redis://127.0.0.1:1/"))


@pytest.mark.long
def test_tables_of_django_are_read_where_they_have_changed_and_updated_with_runs(load, django):
    django(ROWS)
    sender = load(DJANGO + APPLICATION, BROKER="memory://")
    schedule = beat(sender, is_dry_run=True)
    entries = entries_of(schedule)
    now = time.time()
    tick = entries["tick"]
    assert (schedule.source, tick.every_s, tick.is_enabled, tick.once) == ("django", 5, True, False)
    assert now - 60 < tick.since < now
    for each in (entries["later"], entries["tonight"]):
        assert 3500 < each.since + each.every_s - now < 3600, "beat sends the first as it starts"
    assert (entries["over"].is_enabled, entries["once"].once) == (False, True)
    assert (entries["noon"].at, entries["noon"].once) == ("2100-12-24T13:00:00+01:00", False)
    assert entries["nightly"].cron, "beat will write what is new in the code into the tables"
    assert beat(sender, schedule.version).entries is None

    sender.note_runs({"tick": 1e9}, timeout_s=60)
    assert beat(sender, schedule.version).entries is None, "that is no change"
    sender.note_runs({"once": 1e9}, timeout_s=60)
    entries = entries_of(beat(sender, schedule.version))
    assert (entries["once"].is_enabled, entries["tick"].since) == (False, 1e9)


@pytest.mark.long
def test_what_changes_in_the_code_is_written_into_the_tables_of_django_as_by_beat(load, django):
    django(ROWS)
    sender = load(DJANGO + APPLICATION, BROKER="memory://")
    first = beat(sender)
    assert "periodic_task_name" in entries_of(first)["often"].message
    change = "PeriodicTask.objects.filter(name='often').update(priority=9, enabled=False)"
    model = "from django_celery_beat.models import PeriodicTask"
    django(f"{model}\n{change}")
    often = entries_of(beat(sender, first.version, is_new=True))["often"]
    assert (often.priority, often.is_enabled) == (9, False), "the code is the same"
    load((DJANGO + APPLICATION).replace("minutes=1", "minutes=2"))
    often = entries_of(beat(sender, first.version, is_new=True))["often"]
    assert (often.every_s, often.priority, often.is_enabled) == (120, None, False)


@pytest.mark.long
def test_tables_with_times_without_a_zone_are_read_by_the_clock_of_django(load, django):
    local = "USE_TZ = DJANGO_CELERY_BEAT_TZ_AWARE = False\nTIME_ZONE = 'Asia/Tokyo'\n"
    rows = ROWS.replace("datetime.now(UTC)", "datetime.now()").replace(", tzinfo=UTC", "")
    django(rows, SETTINGS.replace("USE_TZ = True", local))
    entries = entries_of(beat(load(DJANGO + APPLICATION, BROKER="memory://")))
    now = time.time()
    assert now - 60 < entries["tick"].since < now
    assert 3500 < entries["later"].starts_at - now < 3600
    assert not entries["over"].is_enabled


WRONG_ROWS = """
from django_celery_beat.models import CrontabSchedule
for name, wrong in {
    "quotes": {"args": "['a']"}, "text": {"args": '"abc"'}, "listed": {"kwargs": "[1]"},
    "headers": {"headers": "{a}"}, "never": {"interval": None},
}.items():
    Row.objects.create(name=name, interval=five, **usual)
    Row.objects.filter(name=name).update(**wrong)
Row.objects.create(name="nowhere", crontab=CrontabSchedule.objects.create(), **usual)
from django.db import connection
connection.cursor().execute("update django_celery_beat_crontabschedule set timezone = 'Mars/Base'")
"""


@pytest.mark.long
def test_a_wrong_row_is_named_and_left_as_it_is_and_the_others_are_read(load, django, tmp_path):
    def tables():
        with closing(sqlite3.connect(tmp_path / "beat.sqlite")) as database:
            return set(database.iterdump())

    django(ROWS + WRONG_ROWS)
    before = tables()
    sender = load(DJANGO + APPLICATION, BROKER="memory://")
    for is_dry_run in (True, False):
        entries = entries_of(beat(sender, is_dry_run=is_dry_run))
        wrong = ("quotes", "text", "listed", "headers", "never", "nowhere")
        assert [entries[name].why.partition(":")[0] for name in wrong] == [
            "its args are not JSON",
            "its args are not a JSON list",
            "its kwargs are not a JSON object",
            "its headers are not JSON",
            "it has no interval, crontab, solar or clocked schedule",
            "Invalid timezone 'Mars/Base'",
        ]
        assert entries["tick"].every_s == 5
        assert not is_dry_run or tables() == before
    assert {line for line in before if '_periodictask" VALUES' in line} <= tables()


def test_the_settings_of_beat_are_in_the_plan(load):
    more = """
app.conf.beat_cron_starting_deadline = 30
app.conf.beat_schedule["often"]["relative"] = True

@app.on_after_finalize.connect
def plan(sender, **_): sender.add_periodic_task(7, report.s(1), name="late")
"""
    entries = entries_of(beat(load(APPLICATION + more, BROKER="memory://")))
    nightly, often = (plan_of(entries[name].message) for name in ("nightly", "often"))
    assert (nightly.deadline_s, nightly.is_relative) == (30, False)
    assert (often.deadline_s, often.is_relative) == (None, True)
    assert (entries["often"].timezone, entries["late"].every_s) == ("Europe/Vienna", 7)


@pytest.mark.long
@pytest.mark.parametrize(
    ("setting", "why"),
    [
        ("beat_scheduler='redbeat.RedBeatScheduler'", "RedBeat keeps entries in Redis"),
        ("redbeat_redis_url='redis://'", "RedBeat keeps entries in Redis"),
        ("beat_scheduler='mongobeat:Scheduler'", "mongobeat.Scheduler may keep entries of its own"),
        ("beat_scheduler='celery.beat:PersistentScheduler'", None),
    ],
)
def test_a_scheduler_with_entries_of_its_own_is_named(load, setting, why):
    sender = load(f"{APPLICATION}app.conf.update({setting})", BROKER="memory://")
    entries = entries_of(beat(sender, is_dry_run=True))
    named = entries.get("beat_scheduler")
    assert (named and named.why.partition(",")[0]) == why
    assert entries["often"].every_s == 60


SCHEDULERS = """
from celery import beat

class EachTenant:
    def apply_entry(self, entry, producer=None): pass

class Tenants(EachTenant, beat.Scheduler): pass

class Picky(beat.Scheduler):
    class Entry(beat.ScheduleEntry):
        def is_due(self): return False, 60
"""


@pytest.mark.parametrize(
    ("named", "method"),
    [("'shop:Tenants'", "apply_entry"), pytest.param("Picky", "is_due", marks=pytest.mark.long)],
)
def test_a_scheduler_that_sends_in_its_own_way_is_refused(load, named, method):
    code = f"{APPLICATION}{SCHEDULERS}app.conf.beat_scheduler = {named}"
    found = beat(load(code, BROKER="memory://"))
    assert found.entries is None
    assert found.refusal.endswith(f"decides how its entries are sent ({method})")


@pytest.mark.long
@pytest.mark.parametrize(
    ("scheduler", "is_named", "has_rows"),
    [
        ("redbeat.RedBeatScheduler", True, False),
        ("celery.beat:PersistentScheduler", False, False),
        ("shop:Files", True, False),
        ("shop:Tables", True, True),
        ("django", False, True),
    ],
)
def test_tables_are_read_only_for_a_scheduler_that_reads_them(
    load, django, scheduler, is_named, has_rows
):
    django(ROWS, SETTINGS + f"CELERY_BEAT_SCHEDULER = {scheduler!r}")
    configured = (
        "app.config_from_object('django.conf:settings', namespace='CELERY')\napp.conf.update("
    )
    code = DJANGO + APPLICATION.replace("app.conf.update(", configured)
    code += """
from django_celery_beat.schedulers import DatabaseScheduler, Scheduler
class Files(Scheduler): pass
class Tables(DatabaseScheduler): pass
"""
    entries = entries_of(beat(load(code, BROKER="memory://"), is_dry_run=True))
    assert ("beat_scheduler" in entries, "tick" in entries) == (is_named, has_rows)
