"""Does with the tasks of a Celery application what only the application can.

It runs in the application's own interpreter (``cyme/tasks/bin/celery --program``) and works on
Python 3.8. It imports the standard library, Celery, and those modules of Cyme that do the same. Its
arguments are those of ``cyme.loading.load``.

Each line that it reads is a question in JSON, each line that it writes the answer, or
``{"error": why}``. What the application prints goes to standard error.

``{"ids": [id]}``
    ``{"found": {id: what the result backend holds}}``, with a ``note`` where none are kept.
``{"names": [name]}``
    ``{"late": [name]}``: the tasks that are acknowledged only when they are done.
``{"send": {...}}``
    ``{"sent": id}``, or ``{"refused": parameter, "why": why}``; fields as of ``TaskRequest``.
``{"prepare": [{...}]}``
    ``{"prepared": [...]}``: for each of such requests the message that it would be sent as, fields
    as of ``PreparedTask``, or why it is refused. Its queue is declared.
``{"beat": {"known": version, "is_new": ..., "is_dry_run": ...}}``
    ``{"source": ..., "version": ..., "entries": [{...}]}``: what Celery's beat would run, or why
    Cyme cannot; entries are null where their version is known and nothing else is new. What has
    changed in ``beat_schedule`` is written into the tables of django-celery-beat, as beat does.
``{"ran": {name: seconds}}``
    ``{}``: rows of django-celery-beat have it written down when each ran last, as beat does.

It ends when nobody has asked for a while, and with the branch that started it.
"""

# ruff: noqa: PLC0415, UP017 - Celery may be missing, and Python may be an old one

from __future__ import annotations

import json
import os
import re
import select
import shelve
import sys
import time
import traceback
from base64 import b64encode
from collections.abc import Callable, Collection
from datetime import datetime, timedelta, timezone
from difflib import get_close_matches
from functools import partial
from typing import Any, TextIO
from zlib import crc32

from cyme.loading import load

#: After so many seconds without a question it ends.
IDLE_S = 60.0

#: Rows of django-celery-beat that expire so soon are read each time.
EXPIRES_SOON = timedelta(seconds=30)

#: How a message is published, which is said for each run.
PUBLISHING = (
    *("confirm_timeout", "expiration", "immediate", "mandatory", "retry", "retry_policy"),
    "timeout",
)


def plain(value: Any) -> Any:
    """Return what JSON has no form for as text."""
    if isinstance(value, (set, frozenset, tuple)):
        return list(value)
    if isinstance(value, (bytes, bytearray)):
        return bytes(value).decode("utf-8", "replace")
    return str(value)


def told(meta: Any) -> Any:
    """Return what a backend holds of a task as JSON can tell it."""
    result = meta.get("result")
    if isinstance(result, BaseException):
        message = [str(part) for part in result.args]
        result = {"exc_type": type(result).__name__, "exc_message": message}
    try:
        json.dumps(result, default=plain)
    except (TypeError, ValueError, RecursionError):  # keys that are no text, or a circle
        result = repr(result)
    return {
        "status": str(meta.get("status")),
        "result": result,
        "traceback": None if meta.get("traceback") is None else str(meta["traceback"]),
    }


def loaded(name: str, arguments: list[str]) -> Any:
    """Return the application as a worker loads it."""
    app = load(name, arguments).app
    app.conf.task_always_eager = False  # tasks are to be sent, not to run here
    return app


def why_not_kept(app: Any) -> str:
    """Return why nobody but who sent a task can read its result, in words; empty if one can."""
    from celery.backends.base import DisabledBackend
    from celery.backends.rpc import RPCBackend

    if isinstance(app.backend, DisabledBackend):
        return "the application has no result_backend, so results are not kept"
    if isinstance(app.backend, RPCBackend):
        return "the application sends results back to who sent the task (rpc://) and keeps none"
    return ""


def meta_of(app: Any, task_id: str) -> Any:
    """Return what the backend holds of a task; what is unreadable is a failure of that task."""
    from kombu.exceptions import KombuError

    try:
        return app.backend.get_task_meta(task_id, cache=False)
    except KombuError as exc:
        unreadable = {"exc_type": "ResultUnreadable", "exc_message": [str(exc)]}
        return {"status": "FAILURE", "result": unreadable}


def results(app: Any, ids: list[str]) -> dict[str, Any]:
    note = why_not_kept(app)
    if note:
        return {"found": {}, "note": note}
    metas = {each: meta_of(app, each) for each in ids}
    return {
        "found": {
            each: told(meta) for each, meta in metas.items() if meta.get("status") != "PENDING"
        }
    }


def late(app: Any, names: list[str]) -> dict[str, Any]:
    return {"late": [each for each in names if each in app.tasks and app.tasks[each].acks_late]}


def sent(app: Any, request: dict[str, Any], producer: Any = None) -> dict[str, Any]:
    """Send a task as the application does, with whatever its settings and the task itself say."""
    from kombu.exceptions import EncodeError

    name = request["name"]
    if name not in app.tasks:
        same = [each for each in app.tasks if each.endswith(f".{name.rpartition('.')[2]}")]
        near = same or get_close_matches(name, app.tasks, 1)
        meant = f"; did you mean {near[0]}?" if near else ""
        return {"refused": "name", "why": f"the application has no such task{meant}"}
    args, kwargs = json.loads(request["arguments"])
    options = {each: request[each] for each in ("queue", "priority") if request[each] is not None}
    for each in ("eta", "expires"):
        if request[each] is not None:
            options[each] = datetime.fromtimestamp(request[each], timezone.utc)
    try:
        app.tasks[name].apply_async(
            args, kwargs, task_id=request["id"], producer=producer, **options
        )
    except (TypeError, EncodeError) as exc:  # the task takes others
        return {"refused": "args", "why": str(exc)}
    return {"sent": request["id"]}


def recorded(app: Any, send: Callable[[Any], Any]) -> dict[str, Any] | None:
    """Return the message that something sends by a producer: its queue is declared, no more."""
    from kombu.common import maybe_declare
    from kombu.compression import compress
    from kombu.serialization import dumps

    kept: list[dict[str, Any]] = []

    def publish(body: Any, **told: Any) -> None:
        if kept:
            return  # the event that tells of the task comes after it
        exchange, headers = told.pop("exchange", None) or "", dict(told.pop("headers", None) or {})
        content_type, content_encoding, data = dumps(body, serializer=told.pop("serializer", None))
        compression = told.pop("compression", None)
        if compression:
            data, headers["compression"] = compress(data, compression)
        declared = [each for each in told.pop("declare", None) or () if each is not None]
        for each in declared:
            maybe_declare(each, producer.channel)
        for each in PUBLISHING:
            told.pop(each, None)
        types = [each.exchange.type for each in declared if hasattr(each, "exchange")]
        kept.append(
            {
                "exchange": getattr(exchange, "name", exchange),
                "exchange_type": (types or ["direct"])[0],
                "routing_key": told.pop("routing_key", None) or "",
                "content_type": content_type,
                "content_encoding": content_encoding,
                "headers": headers,
                "priority": told.pop("priority", None),
                "expires_s": seconds_until(headers.get("expires")),
                "properties": {name: each for name, each in told.items() if each is not None},
                "body": b64encode(data if isinstance(data, bytes) else data.encode()).decode(),
            }
        )

    with app.producer_or_acquire() as producer:
        producer.connection.ensure_connection(max_retries=1, interval_start=0)  # not for ever
        producer.publish = publish
        try:
            send(producer)
        finally:
            del producer.publish
    return kept[0] if kept else None


def seconds_until(moment: Any) -> float | None:
    """Return how many seconds there are until a moment, as Celery writes it into a message."""
    if moment is None:
        return None
    at = moment if isinstance(moment, datetime) else datetime.fromisoformat(str(moment))
    at = at if at.tzinfo else at.replace(tzinfo=timezone.utc)
    return float(round(at.timestamp() - time.time()))


def prepared(app: Any, request: dict[str, Any]) -> dict[str, Any]:
    answer: dict[str, Any] = {}
    message = recorded(app, lambda producer: answer.update(sent(app, request, producer)))
    return answer if message is None else message


# --- what Celery's beat would run ----------------------------------------------------------------


def when(schedule: Any, app: Any) -> dict[str, Any]:
    """Return when a schedule of Celery runs, as Cyme has it; raise ``ValueError`` if it has not."""
    from celery import schedules

    if isinstance(schedule, schedules.crontab):
        names = ("minute", "hour", "day_of_month", "month_of_year", "day_of_week")
        zone = getattr(schedule, "tz", None) or app.timezone
        fields = [cron_field(getattr(schedule, "_orig_" + name)) for name in names]
        return {"cron": " ".join(fields), "timezone": str(zone)}
    if hasattr(schedule, "clocked_time"):
        at = datetime.fromtimestamp(stamp(schedule.clocked_time), app.timezone)
        return {"at": at.isoformat(), "timezone": str(app.timezone)}
    if isinstance(schedule, schedules.solar):
        return {"solar": f"{schedule.event} {schedule.lat} {schedule.lon}"}
    if type(schedule) is schedules.schedule:
        return {"every_s": schedule.run_every.total_seconds()}
    raise ValueError(f"Cyme does not know schedules of the kind {type(schedule).__name__}")


def cron_field(value: Any) -> str:
    if isinstance(value, (str, int)):
        return "".join(str(value).split())
    return ",".join(str(each) for each in sorted(value))


def beat_entries(app: Any, known: str, *, is_new: bool, is_dry_run: bool) -> dict[str, Any]:
    """Return what beat would run, and when each ran last; nothing where that is known."""
    if not has_tables():
        return {"source": "application", "version": "", "entries": entries_of(app)}
    from django.db import connections
    from django.utils.timezone import now as django_now
    from django_celery_beat.models import PeriodicTask, PeriodicTasks
    from django_celery_beat.schedulers import DatabaseScheduler

    try:
        is_used = PeriodicTask.objects.exists()
        code = code_version(app) if is_used else "-"
        if is_used and not is_dry_run and code != known.partition(" ")[0]:
            # Beat writes what stands in the code into the tables when it starts.
            DatabaseScheduler(app, lazy=True).setup_schedule()
        # That a task has expired is written down by beat alone; runs close to it are awaited.
        now = django_now()  # with a zone or without, as the tables have it
        over = PeriodicTask.objects.filter(expires__lte=now).count()
        soon = PeriodicTask.objects.filter(expires__gt=now, expires__lte=now + EXPIRES_SOON)
        version = f"{code} {PeriodicTasks.last_change()} {over} {now if soon.exists() else ''}"
        if version == known and not is_new:
            return {"source": "django", "version": version, "entries": None}
        # All in one question: a database that goes away meanwhile is no fault of a row.
        rows = list(PeriodicTask.objects.select_related("interval", "crontab", "solar", "clocked"))
        told = [(row, entry_of(app, row.name, partial(row_told, row))) for row in rows]
        # Beat disables what has run once, so that there is nothing to complain of.
        entries = [entry for row, entry in told if row.enabled or "why" not in entry]
        # What could not be written there, or is not to be now.
        entries += entries_of(app, besides={row.name for row in rows})
        source = "django" if rows else "application"
        return {"source": source, "version": version, "entries": entries}
    finally:
        connections.close_all()  # the next question is to see what was written since


def code_version(app: Any) -> str:
    """Return what changes with ``beat_schedule``, and not with where its objects lie in memory."""
    told = re.sub(" at 0x[0-9a-f]+", "", repr(app.conf.beat_schedule))
    return str(crc32(told.encode()))


def has_tables() -> bool:
    """Tell whether the periodic tasks are in the tables of django-celery-beat."""
    try:
        from django.apps import apps
    except ImportError:
        return False
    return bool(apps.ready and apps.is_installed("django_celery_beat"))


def row_told(row: Any) -> dict[str, Any]:
    """Return a row of django-celery-beat as an entry of beat."""
    from kombu.utils.json import loads

    options = {
        name: getattr(row, name)
        for name in ("queue", "exchange", "routing_key", "priority")
        if getattr(row, name) not in (None, "")
    }
    if row.expire_seconds is not None:
        options["expires"] = row.expire_seconds
    headers = {**loads(row.headers or "{}"), "periodic_task_name": row.name}
    is_over = row.expires is not None and row.expires.timestamp() <= time.time()
    has_run = row.one_off and row.total_run_count > 0  # beat has not switched it off yet
    return {
        "task": row.task,
        "schedule": row.schedule,
        "args": loads(row.args or "[]"),
        "kwargs": loads(row.kwargs or "{}"),
        "options": {**options, "headers": headers},
        "is_enabled": row.enabled and not is_over and not has_run,
        "once": row.one_off and row.clocked_id is None,
        "since": since_of(row),
        "starts_at": None if row.start_time is None else row.start_time.timestamp(),
        "expires_at": None if row.expires is None else row.expires.timestamp(),
    }


def since_of(row: Any) -> float:
    """Return the moment after which runs of a row are to be sent.

    Without a zone, beat writes times in UTC, and Django in its own.
    """
    last: float = stamp(row.last_run_at) if row.last_run_at else row.date_changed.timestamp()
    if row.start_time is None:
        return last
    if row.interval_id is None:
        return max(last, row.start_time.timestamp())
    # The first run of an interval is sent as it starts.
    first: float = row.start_time.timestamp() - row.schedule.run_every.total_seconds()
    return first if row.last_run_at is None else max(last, first)


def note_runs(ran: dict[str, float]) -> dict[str, Any]:
    """Write down when rows ran last, and switch those off that run once."""
    from django.conf import settings
    from django.db import connections
    from django_celery_beat.models import PeriodicTask, PeriodicTasks

    try:
        are_over = 0
        for name, seconds in ran.items():
            at = datetime.fromtimestamp(seconds, timezone.utc)
            rows = PeriodicTask.objects.filter(name=name, enabled=True)
            at = at if settings.USE_TZ else at.replace(tzinfo=None)
            rows.filter(one_off=False).update(last_run_at=at)
            are_over += rows.filter(one_off=True).update(enabled=False, last_run_at=None)
        if are_over:
            PeriodicTasks.update_changed()
        return {}
    finally:
        connections.close_all()


def entries_of(app: Any, besides: Collection[str] = ()) -> list[dict[str, Any]]:
    """Return the other entries of ``beat_schedule``, with that which beat adds."""
    from celery.beat import Scheduler

    scheduler = Scheduler(app, lazy=True)
    scheduler.merge_inplace(app.conf.beat_schedule)
    scheduler.install_default_entries(scheduler.schedule)
    last_runs = last_runs_of(app)
    return [
        entry_of(app, name, partial(entry_told, entry, last_runs.get(name)))
        for name, entry in scheduler.schedule.items()
        if name not in besides
    ]


def entry_told(entry: Any, last_run_at: Any) -> dict[str, Any]:
    """Return an entry of ``beat_schedule`` as ``row_told`` returns a row."""
    from celery.beat import BeatLazyFunc

    if any(isinstance(each, BeatLazyFunc) for each in [*entry.args, *entry.kwargs.values()]):
        raise ValueError("its arguments are made anew for each run")
    names = ("task", "schedule", "args", "kwargs", "options")
    since = None if last_run_at is None else stamp(last_run_at)
    return {**{name: getattr(entry, name) for name in names}, "since": since}


def last_runs_of(app: Any) -> dict[str, Any]:
    """Return when beat ran its entries last, as it has written down in its working directory."""
    path = str(app.conf.beat_schedule_filename)
    try:
        with shelve.open(path, flag="r") as kept:  # noqa: S301 - the application's own file
            return {name: entry.last_run_at for name, entry in dict(kept["entries"]).items()}
    except Exception:  # noqa: BLE001 - there may be none, or beat has it open
        return {}


def entry_of(app: Any, name: str, tell: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Return an entry of beat with the message that it sends, or why Cyme cannot send it."""
    from kombu.exceptions import OperationalError

    try:
        told = tell()
        args, kwargs = list(told["args"] or ()), dict(told["kwargs"] or {})
        timing = when(told["schedule"], app)
        task, options = app.tasks.get(told["task"]), dict(told["options"] or {})
        # Tasks may ask by this whether they are periodic ones.
        options["headers"] = {**(options.get("headers") or {}), "celery_beat_task": True}

        def send(producer: Any) -> None:
            if task is None:
                app.send_task(told["task"], args, kwargs, producer=producer, **options)
            else:
                task.apply_async(args, kwargs, producer=producer, **options)

        message = recorded(app, send)
        if message is not None and options.get("countdown"):
            # It begins anew with each run.
            message["headers"].update(eta=None, cyme_countdown=float(options["countdown"]))
        return {
            "name": name,
            "task": told["task"],
            "arguments": json.dumps([args, kwargs], default=plain),
            "queue": options.get("queue"),
            "priority": options.get("priority"),
            "is_enabled": told.get("is_enabled", True),
            "once": told.get("once", False),
            "since": told["since"],
            "starts_at": told.get("starts_at"),
            "expires_at": told.get("expires_at"),
            "message": json.dumps(message, default=plain),
            **timing,
        }
    except OperationalError:
        raise  # the broker is away, which is no fault of the entry
    except Exception as exc:  # noqa: BLE001 - one that cannot be read costs no other
        traceback.print_exc()
        return {"name": name, "why": str(exc) or type(exc).__name__}


def stamp(moment: Any) -> float:
    """Return a moment of beat in seconds since 1970; without a zone it is in UTC."""
    aware = moment if moment.tzinfo else moment.replace(tzinfo=timezone.utc)
    return float(aware.timestamp())


#: What answers each kind of question.
ANSWERS: dict[str, Callable[[Any, Any], dict[str, Any]]] = {
    "ids": results,
    "names": late,
    "send": sent,
    "prepare": lambda app, requests: {"prepared": [prepared(app, each) for each in requests]},
    "beat": lambda app, told: beat_entries(app, **told),
    "ran": lambda _, ran: note_runs(ran),
}


def serve(output: TextIO, name: str, *arguments: str) -> None:
    app = None
    while select.select([sys.stdin], [], [], IDLE_S)[0]:
        line = sys.stdin.readline()
        if not line:
            return
        try:
            app = app or loaded(name, list(arguments))
            [(question, asked)] = json.loads(line).items()
            answer = ANSWERS[question](app, asked)
        except (Exception, SystemExit) as exc:  # noqa: BLE001 - whatever it raises is the answer
            traceback.print_exc()
            answer = {"error": traceback.format_exception_only(type(exc), exc)[-1].strip()}
        output.write(json.dumps(answer, default=plain) + "\n")
        output.flush()


def main(*arguments: str) -> None:
    with os.fdopen(os.dup(1), "w", encoding="utf-8") as answered:
        os.dup2(2, 1)
        serve(answered, *arguments)
    # Threads that the application has begun shall keep nobody waiting.
    os._exit(0)
