"""Finds out where an application's beat keeps its entries (``beat_scheduler``), and reads them."""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

import os
import sys
from typing import Any

from cyme.inside.programs.sender.beat import entries_of
from cyme.inside.programs.sender.beat_hooks import KNOWN_PACKAGES, stopping_hooks
from cyme.inside.programs.sender.django_beat import has_tables, read_tables
from cyme.inside.settings import is_set

#: Schedulers that read only ``beat_schedule``, and those that read Django's tables.
_PLAIN = frozenset({"celery.beat.PersistentScheduler", "celery.beat.Scheduler"})
_DJANGO = frozenset({"django", "django_celery_beat.schedulers.DatabaseScheduler"})

_REDBEAT = "redbeat."
_VARIABLE = "CELERY_BEAT_SCHEDULER"

#: With these methods, a scheduler or its class of entries decides whether and how a run is sent.
#: Many schedulers extend ``tick`` only to write a liveness file, so it does not count.
_SENDING = ("apply_entry", "apply_async", "send_task", "is_due", "reserve")


def beat_schedule(app: Any, known: str, *, is_new: bool, is_dry_run: bool) -> dict[str, Any]:
    """Return the fields of ``BeatSchedule``. An unknown scheduler becomes a refused entry."""
    scheduler = _configured(app)
    classes = _classes_of(app)
    if methods := _own_sending(classes):
        refusal = f"the scheduler {scheduler} decides how its entries are sent ({methods})"
        return {"source": "application", "version": "", "entries": None, "refusal": refusal}
    # The default proves nothing: many projects name their scheduler only in ``celery beat -S``.
    is_default = not (os.environ.get(_VARIABLE) or is_set(app.conf, "beat_scheduler"))
    if has_tables() and (is_default or not _DJANGO.isdisjoint(map(_name_of, classes))):
        schedule = read_tables(app, known, is_new=is_new, is_dry_run=is_dry_run)
    else:
        entries = entries_of(app, declares=not is_dry_run)
        schedule = {"source": "application", "version": "", "entries": entries}
    if scheduler in _PLAIN and _has_redbeat(app):
        scheduler = _REDBEAT
    if scheduler not in _PLAIN | _DJANGO and schedule["entries"] is not None:
        schedule["entries"].append({"name": "beat_scheduler", "why": _warning(scheduler)})
    return {**schedule, "stopping": stopping_hooks(classes)}


def _named(app: Any) -> Any:
    return os.environ.get(_VARIABLE) or app.conf.beat_scheduler or "celery.beat.Scheduler"


def _configured(app: Any) -> str:
    named = _named(app)
    return _name_of(named) if isinstance(named, type) else str(named).replace(":", ".")


def _name_of(kind: type[Any]) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


def _classes_of(app: Any) -> tuple[type[Any], ...]:
    """Return the scheduler's class and its bases, found as beat finds it; none if it is missing."""
    from celery.utils.imports import load_extension_class_names, symbol_by_name

    aliases = dict(load_extension_class_names("celery.beat_schedulers"))
    try:
        scheduler_class = symbol_by_name(
            _named(app), aliases=aliases, imp=app.loader.import_from_cwd
        )
    except (AttributeError, ImportError, ValueError):  # only beat's environment may have it
        return ()
    return tuple(getattr(scheduler_class, "__mro__", ()))


def _own_sending(classes: tuple[type[Any], ...]) -> str:
    """Return the methods with which a scheduler sends in its own way; empty if it has none."""
    entry = getattr(classes[0], "Entry", None) if classes else None
    own = [
        each
        for each in (*classes, *getattr(entry, "__mro__", ()))
        if each.__module__.partition(".")[0] not in KNOWN_PACKAGES
    ]
    return ", ".join(name for name in _SENDING if any(name in vars(each) for each in own))


def _has_redbeat(app: Any) -> bool:
    return "redbeat" in sys.modules or any("redbeat_" in str(name).lower() for name in app.conf)


def _warning(scheduler: str) -> str:
    keeps = (
        "RedBeat keeps entries in Redis"
        if scheduler.startswith(_REDBEAT)
        else f"{scheduler} may keep entries of its own"
    )
    return (
        f"{keeps}, which Cyme does not read. They stop when beat stops, so create schedules for "
        "them first"
    )
