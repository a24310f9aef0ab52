"""The settings that the reader reports of an application, and how it reports a failed load."""

import faulthandler
import math
import os
import sys
from datetime import UTC, timedelta
from pathlib import PurePath
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from celery.schedules import crontab
from kombu import Exchange, Queue

from cyme.inside.loading import Loaded
from cyme.inside.programs import data_paths, declared_queues, literals, periodic_tasks, reader
from cyme.inside.worker_command import UnusableCommand
from tests.doubles import double
from tests.programs.processes import Ended, ending_os, nothing


def described(app, **options):
    return reader.describe_application(Loaded(app, options))


def add_task(app, name, **options):
    app.task(name=name, shared=False, **options)(nothing)


def test_plain_values_have_literals():
    value = {"a": (None, True, 1, 1.5, b"x", PurePath("/ca.pem"))}
    assert repr(literals.plain(value)) == "{'a': [None, True, 1, 1.5, b'x', '/ca.pem']}"


@pytest.mark.parametrize("value", [math.inf, UTC])
def test_a_value_without_a_literal_is_refused(value):
    with pytest.raises(literals.NoLiteral):
        literals.plain(value)


@pytest.mark.parametrize(
    ("settings", "url"),
    [
        ({"broker_url": None}, None),
        ({"broker_url": ["amqp://a", "amqp://b"]}, "amqp://a;amqp://b"),
        ({"broker_url": "localhost", "broker_password": "x"}, "amqp://guest:x@localhost:5672//"),
        ({"broker_url": "http://localhost", "broker_transport": "memory"}, "memory://localhost"),
    ],
)
def test_each_way_to_name_a_broker_gives_one_url(app, settings, url):
    app.conf.update(settings)
    assert reader.broker_url(app) == url


def test_the_variable_that_only_the_command_reads_is_named(app):
    assert reader.broker_of_senders(app, {}) == {}
    assert reader.broker_of_senders(app, {"CELERY_BROKER": "redis://"}) == {
        "broker_variable": "CELERY_BROKER",
        "senders_url": "memory://",
    }


def test_a_declaration_has_only_the_unusual_options():
    queue = Queue("mail", Exchange("mail"), durable=False, no_ack=True)
    assert declared_queues.declaration(queue)["options"] == {"queue_durable": False, "no_ack": True}


@pytest.mark.filterwarnings("ignore::celery.exceptions.CDeprecationWarning")
def test_a_route_is_known_unless_a_function_or_a_key_chooses_it(app):
    for name in ("shop.mail", "shop.keyed"):
        add_task(app, name)
    add_task(app, "shop.own", queue="own")
    table = {"shop.mail": {"queue": "mail"}, "shop.keyed": {"routing_key": "key"}}
    app.conf.task_routes = [table, lambda *_, **__: {"queue": "chosen"}]
    assert declared_queues.routes(app) == {"shop.mail": "mail", "shop.own": "own"}
    assert declared_queues.destinations(app) == {"mail", "own"}


def test_only_what_the_application_has_added_is_listed(app):
    app.conf.task_acks_late = True
    add_task(app, "shop.batch", Strategy="shop:strategy")
    found = described(app)
    assert found["said"] == ["task_acks_late"]
    assert found["own_strategies"] == ["shop.batch"]
    assert found["routes"]["shop.pay"] == "celery"
    assert "celery.chord" not in [*found["tasks"], *found["routes"]]
    assert found["included"] == []


def test_only_the_data_that_django_keeps_in_files_has_a_path():
    databases = {
        "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": PurePath("/shop/db")},
        "other": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"},
    }
    settings = SimpleNamespace(DATABASES=databases, MEDIA_ROOT="/shop/media")
    paths = {"DATABASES['default']": "/shop/db", "MEDIA_ROOT": "/shop/media"}
    assert (data_paths.data_paths(settings), data_paths.data_paths(None)) == (paths, None)
    settings.STORAGES = {"default": {"BACKEND": "storages.backends.s3.S3Storage"}}
    assert [*data_paths.data_paths(settings)] == ["DATABASES['default']"]


def test_a_variable_of_the_command_wins_over_a_setting(app):
    app.conf.worker_concurrency = 7
    os.environ["CELERY_WORKER_CONCURRENCY"] = "977"
    found = described(app, concurrency=977, loglevel="INFO")
    assert found["concurrency"] == 977
    assert found["option_variables"] == ["concurrency"]


def test_a_result_backend_that_is_not_installed_fails_the_load(app):
    os.environ["CYME_SETS_RESULT_BACKEND"] = "1"
    app.conf.result_backend = "no_such_backend:Backend"
    with pytest.raises(LookupError, match="'no_such_backend:Backend' is not installed"):
        described(app)


@pytest.mark.parametrize(
    ("file", "error", "failure"),
    [
        ("shop.py", ValueError("no"), {"error": "ValueError: no", "where": "shop.py, line 1"}),
        ("shop.py", UnusableCommand("It is a script"), {"error": "It is a script"}),
        ("<frozen importlib>", ImportError("no"), {"error": "ImportError: no"}),
        (
            "importer.py",
            SyntaxError("no", ("tasks.py", 7, 1, "(")),
            {"error": "SyntaxError: no", "where": "tasks.py, line 7"},
        ),
    ],
)
def test_a_failure_names_the_line_that_is_at_fault(file, error, failure):
    with pytest.raises(type(error)) as raised:
        exec(compile("raise error", file, "exec"), {"error": error})
    assert reader.failure(raised.value) == failure


@pytest.mark.parametrize("stream", ["stdout", "stderr"])
def test_what_the_application_prints_is_written_before_the_end(monkeypatch, tmp_path, stream):
    monkeypatch.setattr(reader, "faulthandler", double(faulthandler))
    monkeypatch.setattr(reader, "answer", lambda name: getattr(sys, stream).write(name))
    answers = (tmp_path / "answers").open("w")
    monkeypatch.setattr(reader, "os", ending_os(fdopen=lambda *_, **__: answers))
    with (tmp_path / "output").open("w") as output, patch.object(sys, stream, output):
        with pytest.raises(Ended):
            reader.main("5", "shop")
        assert (tmp_path / "output").read_text() == "shop"


def test_periodic_tasks_are_told_apart_in_spite_of_a_malformed_entry(app):
    app.conf.beat_schedule = {
        "often": {"task": "sync", "schedule": timedelta(seconds=5)},
        "morning": {"task": "report", "schedule": crontab(hour=8)},
        "evening": {"task": "report", "schedule": crontab(hour=20)},
        "malformed": "sync",
    }
    assert periodic_tasks.interval_tasks(app) == ["sync"]
    assert periodic_tasks.single_beat_tasks(app) == ["sync"]


def test_a_beat_schedule_is_whole_unless_a_scheduler_may_have_other_entries(app, monkeypatch):
    for module in ("django_celery_beat", "redbeat"):
        monkeypatch.delitem(sys.modules, module, raising=False)
    assert not periodic_tasks.is_beat_schedule_whole(app)
    app.conf.beat_schedule = {"sync": {"task": "sync", "schedule": 60}}
    assert periodic_tasks.is_beat_schedule_whole(app)
    with monkeypatch.context() as imported:
        imported.setitem(sys.modules, "django_celery_beat", sys)
        assert not periodic_tasks.is_beat_schedule_whole(app)
    app.conf.beat_scheduler = "shop.Scheduler"
    assert not periodic_tasks.is_beat_schedule_whole(app)


def test_an_application_without_a_schedule_has_no_entries(app):
    app.conf.beat_schedule = None
    assert periodic_tasks.beat_entries(app) == {}
