"""Finds out where an application's beat keeps its entries (``beat_scheduler``), and reads them."""

from __future__ import annotations

import os
import sys
from typing import Any

from cyme.inside.programs.sender.beat import entries_of
from cyme.inside.programs.sender.django_beat import has_tables, read_tables

#: Schedulers that read only ``beat_schedule``, and those that read Django's tables.
_PLAIN = frozenset({"celery.beat.PersistentScheduler", "celery.beat.Scheduler"})
_DJANGO = frozenset({"django", "django_celery_beat.schedulers.DatabaseScheduler"})

_REDBEAT = "redbeat."


def beat_schedule(app: Any, known: str, *, is_new: bool, is_dry_run: bool) -> dict[str, Any]:
    """Return the fields of ``BeatSchedule``. An unknown scheduler becomes a refused entry."""
    scheduler = _configured(app)
    if has_tables() and not scheduler.startswith(_REDBEAT):
        found = read_tables(app, known, is_new=is_new, is_dry_run=is_dry_run)
    else:
        entries = entries_of(app, declares=not is_dry_run)
        found = {"source": "application", "version": "", "entries": entries}
    # The default proves nothing: many projects name their scheduler only in ``celery beat -S``.
    if scheduler in _PLAIN and _has_redbeat(app):
        scheduler = _REDBEAT
    if scheduler not in _PLAIN | _DJANGO and found["entries"] is not None:
        found["entries"].append({"name": "beat_scheduler", "why": _warning(scheduler)})
    return found


def _configured(app: Any) -> str:
    named = os.environ.get("CELERY_BEAT_SCHEDULER") or app.conf.beat_scheduler
    if isinstance(named, type):
        return f"{named.__module__}.{named.__qualname__}"
    return str(named or "celery.beat.Scheduler").replace(":", ".")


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
