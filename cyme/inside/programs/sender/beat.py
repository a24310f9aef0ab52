"""Reads the entries of ``beat_schedule`` as the fields of ``BeatEntry``.

Reading changes nothing: beat's own file is read from a copy, and no scheduler is set up.
"""

# ruff: noqa: PLC0415, UP017 - Celery may be missing, and Python may be an old one

from __future__ import annotations

import json
import re
import shelve
import shutil
import traceback
from collections.abc import Callable, Collection
from datetime import datetime, timedelta, timezone
from functools import partial
from numbers import Number
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from cyme.inside.programs.sender.beat_hooks import beat_hooks
from cyme.inside.programs.sender.hooks import backend_class, hooks_of, is_stock
from cyme.inside.programs.sender.recording import TaskCall, check_arguments, written_down
from cyme.inside.programs.sender.results import plain
from cyme.inside.programs.zone_names import name_of_zone

#: The suffixes that the ``dbm`` modules add to a file's name.
_SUFFIXES = ("", ".db", ".dat", ".dir", ".pag", "-wal")

_CLEANUP = "celery.backend_cleanup"


class Entry(NamedTuple):
    """A periodic task, from the code or from a table."""

    call: TaskCall
    schedule: Any
    plan: dict[str, Any]  # how the application finds the call again
    fields: dict[str, Any]  # further fields of ``BeatEntry``


def configured_entries(app: Any) -> dict[Any, Any]:
    """Return ``beat_schedule`` with the entry that beat adds."""
    from celery.schedules import crontab

    configured = dict(app.conf.beat_schedule)
    if app.conf.result_expires and not backend_class(app).supports_autoexpire:
        cleanup = {"schedule": crontab("0", "4", "*"), "options": {"expires": 12 * 3600}}
        configured.setdefault(_CLEANUP, {"task": _CLEANUP, **cleanup})
    return configured


def entries_of(app: Any, *, declares: bool, besides: Collection[str] = ()) -> list[dict[str, Any]]:
    """Describe the configured entries."""
    last_runs = _last_runs(app)
    return [
        described(app, str(name), partial(_entry, app, name, fields, last_runs), declares=declares)
        for name, fields in configured_entries(app).items()
        if name not in besides
    ]


def refusals(app: Any) -> dict[str, str]:
    """Return each entry of the code with the reason why Cyme cannot send it, or an empty text.

    It builds no message, because that calls the application's routers and serializers.
    """
    return {
        str(name): _refusal(app, name, fields) for name, fields in app.conf.beat_schedule.items()
    }


def _refusal(app: Any, name: str, fields: Any) -> str:
    try:
        call, schedule, _, _ = _entry(app, name, fields, {})
        _times_of(schedule, app)
        hooks = [*hooks_of(app, call.task, call.options), *beat_hooks()]
        if not any(each.may_change_arguments for each in hooks):
            check_arguments(app.tasks.get(call.task), call)
    except Exception as exc:  # noqa: BLE001 - one unreadable entry must not fail the others
        return str(exc) or type(exc).__name__
    return ""


def _entry(app: Any, name: str, fields: Any, last_runs: dict[str, Any]) -> Entry:
    from celery.beat import ScheduleEntry

    for needed in ("task", "schedule"):
        if not isinstance(fields, dict) or fields.get(needed) is None:
            raise ValueError(f"it names no {needed}")
    schedule = fields["schedule"]
    if not (isinstance(schedule, (Number, timedelta)) or hasattr(schedule, "is_due")):
        raise ValueError(f"its schedule {schedule!r} is not a number, timedelta or crontab")
    entry = ScheduleEntry(**{**fields, "name": name, "app": app})
    call = as_from_beat(entry.task, entry.args or (), entry.kwargs, entry.options)
    # Objects in arguments and options have no JSON, so the application looks the entry up.
    is_configured = name in app.conf.beat_schedule
    plan = {"entry": str(name)} if is_configured else {"options": json.dumps(call.options)}
    since = stamp(last_runs[name]) if name in last_runs else None
    return Entry(call, entry.schedule, plan, {"since": since})


def as_from_beat(task: Any, args: Any, kwargs: Any, options: Any) -> TaskCall:
    """Return a call with the header that identifies its task as periodic."""
    if not isinstance(task, str):
        raise TypeError(f"its task is a {type(task).__name__}, not a name")
    headers = {**(options.get("headers") or {}), "celery_beat_task": True}
    return TaskCall(task, list(args), dict(kwargs), {**options, "headers": headers})


def _last_runs(app: Any) -> dict[str, Any]:
    """Return when beat ran its entries last, from the file in its working directory."""
    path = str(app.conf.beat_schedule_filename)
    try:
        # Even a reader locks a file of GDBM, and leaves files beside one of SQLite.
        with TemporaryDirectory() as directory:
            copy = str(Path(directory, "schedule"))
            for suffix in _SUFFIXES:
                if Path(path + suffix).is_file():
                    shutil.copyfile(path + suffix, copy + suffix)
            with shelve.open(copy, flag="r") as kept:  # noqa: S301 - the application's own file
                return {name: entry.last_run_at for name, entry in dict(kept["entries"]).items()}
    except Exception:  # noqa: BLE001 - the file may be missing, or beat is writing it
        return {}


def described(app: Any, name: str, read: Callable[[], Entry], *, declares: bool) -> dict[str, Any]:
    """Return an entry with its message, or with the reason why Cyme cannot send it."""
    from kombu.exceptions import OperationalError

    try:
        call, schedule, plan, fields = read()
        times, timing = _times_of(schedule, app)
        message = written_down(
            app, call, {**plan, **timing}, declares=declares, further=beat_hooks()
        )
        queue = call.options.get("queue")
        priority = call.options.get("priority")
        return {
            "name": name,
            "task": call.task,
            "arguments": json.dumps([call.args, call.kwargs], default=_shown),
            "queue": getattr(queue, "name", queue),
            "priority": None if priority is None else int(priority),
            "message": json.dumps(message, default=plain),
            **times,
            **fields,
        }
    except OperationalError:
        raise  # the broker is down, which is not the entry's fault
    except Exception as exc:  # noqa: BLE001 - one unreadable entry must not fail the others
        traceback.print_exc()
        return {"name": name, "why": str(exc) or type(exc).__name__}


def _shown(argument: Any) -> Any:
    """Return an argument as users see it; the address of an object would differ with each load."""
    shown = plain(argument)
    return re.sub(" at 0x[0-9a-f]+", "", shown) if isinstance(shown, str) else shown


def _times_of(schedule: Any, app: Any) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return when a schedule of Celery runs: as fields of the entry, and as fields of its plan."""
    from celery import schedules

    kind = type(schedule)
    is_django = kind.__module__.startswith("django_celery_beat.")
    is_known = is_django or all(is_stock(kind, each) for each in _timing_methods(kind))
    if is_known and isinstance(schedule, schedules.crontab):
        names = ("minute", "hour", "day_of_month", "month_of_year", "day_of_week")
        cron = " ".join(_cron_field(getattr(schedule, "_orig_" + name)) for name in names)
        deadline_s = getattr(app.conf, "beat_cron_starting_deadline", None)
        timing = {} if deadline_s is None else {"deadline_s": float(deadline_s)}
        return {"cron": cron, "timezone": name_of_zone(_zone_of(schedule, app))}, timing
    if is_known and hasattr(schedule, "clocked_time"):
        at = datetime.fromtimestamp(stamp(schedule.clocked_time), app.timezone)
        return {"at": at.isoformat(), "timezone": name_of_zone(app.timezone)}, {}
    if is_known and isinstance(schedule, schedules.solar):
        return {"solar": f"{schedule.event} {schedule.lat} {schedule.lon}"}, {}
    if kind is schedules.schedule:
        times = {"every_s": schedule.run_every.total_seconds()}
        if schedule.relative:
            zone = (schedule.nowfun and schedule.now().tzinfo) or app.timezone
            return {**times, "timezone": name_of_zone(zone)}, {"is_relative": True}
        return times, {}
    raise ValueError(f"Cyme does not know schedules of the kind {kind.__name__}")


def _timing_methods(kind: Any) -> list[str]:
    every = ("is_due", "remaining_estimate", "remaining_delta")
    return [each for each in every if hasattr(kind, each)]


def _zone_of(crontab: Any, app: Any) -> Any:
    """Return the zone of a crontab. Up to Celery 5.5 a ``nowfun`` moves it to another zone."""
    if crontab.nowfun is not None:
        last_run_at, _, _ = crontab.remaining_delta(crontab.now())
        if last_run_at.tzinfo is not None:
            return last_run_at.tzinfo
    return vars(crontab).get("tz") or app.timezone


def _cron_field(value: Any) -> str:
    if isinstance(value, (str, int)):
        return "".join(str(value).split())
    return ",".join(str(each) for each in sorted(value))


def stamp(moment: Any) -> float:
    """Return a moment of beat in seconds since 1970; without a zone it is in UTC."""
    aware = moment if moment.tzinfo else moment.replace(tzinfo=timezone.utc)
    return float(aware.timestamp())
