"""Describes an application's ``beat_schedule``, as part of ``cyme.inside.programs.reader``."""

from __future__ import annotations

import operator
import sys
from typing import Any

#: The days of a week and of a month, and the months.
ALL_DATES = 7 + 31 + 12


def beat_periods_s(app: Any) -> dict[str, float]:
    """Return the longest time between two runs of each periodic task that runs every day."""
    from celery import schedules  # noqa: PLC0415 - Celery may be missing

    periods_s: dict[str, float] = {}
    for entry in app.conf.beat_schedule.values():
        try:
            task = str(entry["task"])
            times = schedules.maybe_schedule(entry["schedule"], app=app)
        except (LookupError, TypeError):  # its beat will report that
            continue
        if type(times) is schedules.schedule:
            period_s = float(times.run_every.total_seconds())
        elif type(times) is schedules.crontab and (
            len(times.day_of_week) + len(times.day_of_month) + len(times.month_of_year) == ALL_DATES
        ):
            minutes = sorted(60 * hour + minute for hour in times.hour for minute in times.minute)
            later = [*minutes[1:], minutes[0] + 24 * 60]
            period_s = 60.0 * max(map(operator.sub, later, minutes))
        else:
            continue
        periods_s[task] = min(period_s, periods_s.get(task, period_s))
    return periods_s


def interval_tasks(app: Any) -> list[str]:
    """Return the periodic tasks whose next run counts from their last one."""
    entries = (each for each in app.conf.beat_schedule.values() if isinstance(each, dict))
    intervals = (each for each in entries if _is_interval(each.get("schedule")))
    return sorted({str(each.get("task")) for each in intervals})


def _is_interval(times: object) -> bool:
    from celery import schedules  # noqa: PLC0415 - Celery may be missing

    return type(schedules.maybe_schedule(times)) is schedules.schedule


def single_beat_tasks(app: Any) -> list[str]:
    """Return the periodic tasks that only one entry sends."""
    entries = (each for each in app.conf.beat_schedule.values() if isinstance(each, dict))
    tasks = [str(each.get("task")) for each in entries]
    return sorted(each for each in tasks if tasks.count(each) == 1)


def is_beat_schedule_whole(app: Any) -> bool:
    """Return whether beat has a ``beat_schedule``, and no sign of entries in another place."""
    # Many projects name their scheduler only in ``celery beat -S``, so an import counts too.
    has_other = not sys.modules.keys().isdisjoint(("django_celery_beat", "redbeat"))
    is_own = str(app.conf.beat_scheduler).replace(":", ".").startswith("celery.beat.")
    return bool(app.conf.beat_schedule) and is_own and not has_other


def beat_entries(app: Any) -> dict[str, str]:
    if not app.conf.beat_schedule:
        return {}
    from cyme.inside.programs.sender.beat import refusals  # noqa: PLC0415 - its imports are slow

    return refusals(app)
