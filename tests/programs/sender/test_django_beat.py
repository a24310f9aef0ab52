"""How the rows of django-celery-beat are read. Django itself is not set up."""

import json
import sys
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from celery import schedules
from django.core.exceptions import ValidationError

from cyme.inside.programs.sender import django_beat
from tests.programs.processes import module


def at(seconds):
    return datetime.fromtimestamp(seconds, UTC)


def row(**columns):
    empty = "queue exchange routing_key priority expire_seconds headers kwargs crontab solar"
    empty += " clocked clocked_id expires one_off last_run_at start_time"
    usual = {"name": "pay", "task": "shop.pay", "args": "[1]", "enabled": True}
    times = {"interval": 1, "interval_id": 1, "schedule": schedules.schedule(60)}
    fields = {**dict.fromkeys(empty.split()), **usual, **times, "date_changed": at(100)}
    return SimpleNamespace(**{**fields, **columns})


class Rows:
    """A query. It has by name a row, the error of reading it, or None if it was just deleted."""

    def __init__(self, rows):
        self._rows = rows

    def __iter__(self):
        for each in self._rows.values():
            if isinstance(each, Exception):
                raise each
            yield each

    def filter(self, name=None, **_):
        return Rows({name: self._rows[name]} if name else {})

    def select_related(self, *_):
        return self

    def values_list(self, *_):
        return [(name, True) for name in self._rows]

    def first(self):
        return next(iter(self))

    def count(self):
        return len(self._rows)

    exists = count


@pytest.fixture
def read(app, monkeypatch):
    def read(known="", **rows):
        tables = module(
            "models",
            PeriodicTask=SimpleNamespace(objects=Rows(rows)),
            PeriodicTasks=SimpleNamespace(last_change=lambda: 1),
        )
        monkeypatch.setitem(sys.modules, "django_celery_beat.models", tables)
        return django_beat.read_tables(app, known, is_new=False, is_dry_run=True)

    connections = SimpleNamespace(close_all=lambda: None)
    monkeypatch.setitem(sys.modules, "django.db", module("db", connections=connections))
    monkeypatch.setitem(sys.modules, "django.utils.timezone", module("timezone", now=lambda: at(0)))
    app.conf.result_expires = None
    return read


def test_the_entries_of_a_known_version_are_not_read_again(read):
    version = read(pay=row())["version"]
    assert read(version, pay=row())["entries"] is None


def test_empty_columns_are_no_options(read):
    (entry,) = read(pay=row(queue="mail", exchange=""))["entries"]
    plan = json.loads(json.loads(entry["message"])["headers"]["cyme_plan"])
    assert json.loads(plan["options"]).keys() == {"queue", "headers"}


@pytest.mark.parametrize(
    ("wrong", "why"),
    [
        (row(interval=None), "it has no interval, crontab, solar or clocked schedule"),
        (row(args='{"a": 1}'), "its args are not a JSON list"),
        (row(kwargs="[1]"), "its kwargs are not a JSON object"),
    ],
)
def test_a_wrong_row_is_reported(read, wrong, why):
    assert read(pay=wrong)["entries"] == [{"name": "pay", "why": why}]


def test_an_unreadable_row_fails_no_other(read):
    entries = read(odd=ValidationError("Invalid timezone"), gone=None, pay=row())["entries"]
    assert {each["name"]: each.get("why") for each in entries} == {
        "odd": "Invalid timezone",
        "pay": None,
    }


@pytest.mark.parametrize(
    ("columns", "since"),
    [
        ({}, 100),
        ({"start_time": at(500)}, 440),
        ({"start_time": at(500), "interval_id": None}, 500),
    ],
)
def test_runs_are_due_from_the_change_or_the_start_of_a_row(read, columns, since):
    assert read(pay=row(**columns))["entries"][0]["since"] == since
