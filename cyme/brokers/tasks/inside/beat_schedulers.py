"""Finds out where an application's beat keeps its entries (``beat_scheduler``), and reads them."""

from __future__ import annotations

import os
import sys
from typing import Any

from cyme.brokers.tasks.inside.beat import entries_of
from cyme.brokers.tasks.inside.django_beat import has_tables, read_tables

#: Schedulers that know ``beat_schedule`` alone, and those that read Django's tables.
_PLAIN = frozenset({"celery.beat.PersistentScheduler", "celery.beat.Scheduler"})
_DJANGO = frozenset({"django", "django_celery_beat.schedulers.DatabaseScheduler"})

_REDBEAT = "redbeat.RedBeatScheduler"


def beat_schedule(app: Any, known: str, *, is_new: bool, is_dry_run: bool) -> dict[str, Any]:
    """Return the fields of ``BeatSchedule``. An unknown scheduler becomes a refused entry."""
    scheduler = _scheduler_of(app)
    if has_tables() and scheduler not in _PLAIN and not scheduler.startswith("redbeat."):
        found = read_tables(app, known, is_new=is_new, is_dry_run=is_dry_run)
    else:
        entries = entries_of(app, declares=not is_dry_run)
        found = {"source": "application", "version": "", "entries": entries}
    if scheduler and scheduler not in _PLAIN | _DJANGO and found["entries"] is not None:
        found["entries"].append({"name": "beat_scheduler", "why": _warning(scheduler)})
    return found


def _scheduler_of(app: Any) -> str:
    """Return the scheduler's name; empty if beat's command line may be the only place for it."""
    named = os.environ.get("CELERY_BEAT_SCHEDULER")
    # The default of the setting is no choice: many projects name theirs by ``celery beat -S``.
    if not named and app.conf.value_set_for("beat_scheduler"):
        named = app.conf.beat_scheduler
    if isinstance(named, type):
        return f"{named.__module__}.{named.__qualname__}"
    if named:
        return str(named).replace(":", ".")
    has_settings = any("redbeat_" in str(name).lower() for name in app.conf)
    return _REDBEAT if has_settings or "redbeat" in sys.modules else ""


def _warning(scheduler: str) -> str:
    keeps = (
        "RedBeat keeps entries in Redis"
        if scheduler.startswith("redbeat.")
        else f"{scheduler} may keep entries of its own"
    )
    return f"{keeps}, which Cyme does not read. They end with beat: create schedules for them first"
