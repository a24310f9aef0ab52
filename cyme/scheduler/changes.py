"""Schedules as users change them.

Runs count anew from the moment at which it is changed when a schedule runs, and from that at which
it is resumed. Those before stay known by when they were due.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import fields, replace
from typing import Any, Final

from cyme.errors import InvalidRequest
from cyme.models.records import Schedule
from cyme.scheduler.timetable import last_due, recurrence

#: What says when a schedule runs, one at a time.
TIMES: Final = ("cron", "every_s", "solar", "at")
#: What decides about its runs from now on.
_TIMING: Final = (*TIMES, "timezone", "is_enabled")

#: Characters of a schedule's arguments.
ARGUMENTS_CHARS_MAX: Final = 32_768

#: So many runs are known of before the last change of when a schedule runs.
EARLIER_RUNS: Final = 5

_DEFAULTS: Final = {each.name: each.default for each in fields(Schedule)}


def changed_schedule(
    before: Schedule, changes: Mapping[str, Any], *, timezone: str, now: float
) -> Schedule:
    """Return a schedule with changes.

    Args:
        before: The schedule; one without a task is new.
        changes: Fields of ``Schedule``, with ``args`` and ``kwargs`` in place of ``arguments``;
            what is not given stays, None resets.
        timezone: The zone that it means if nobody names one.
        now: Seconds since 1970 UTC.

    Raises:
        InvalidRequest: Something is missing, or does not go together.
    """
    defaults = {**_DEFAULTS, "timezone": timezone}
    given: dict[str, Any] = {
        name: defaults[name] if value is None and name in defaults else value
        for name, value in changes.items()
        if name not in ("args", "kwargs")
    }
    times = [name for name in TIMES if given.get(name) is not None]
    if len(times) > 1:
        raise InvalidRequest.of(
            times[0].removesuffix("_s"),
            "cannot be combined with the others; give only one of cron, every, solar and at",
        )
    if times:
        given = {**dict.fromkeys(TIMES), **given}
    args, kwargs = json.loads(before.arguments)
    args, kwargs = changes.get("args", args) or [], changes.get("kwargs", kwargs) or {}
    after = replace(before, **given, arguments=json.dumps([args, kwargs]))
    if not after.task:
        raise InvalidRequest.of("task", "is missing; name the task to run")
    if all(getattr(after, name) is None for name in TIMES):
        raise InvalidRequest.of("cron", "is missing; give one of cron, every, solar and at")
    if len(after.arguments) > ARGUMENTS_CHARS_MAX:
        raise InvalidRequest.of("args", f"has more than {ARGUMENTS_CHARS_MAX} characters")
    if is_retimed(before, after):
        after = replace(after, since=now, earlier=earlier_runs(before, now))
    if recurrence(after).after(after.since) is None:
        if after.at is None:
            raise InvalidRequest.of("cron", "never runs: there is no such day")
        if after.is_enabled:
            raise InvalidRequest.of("at", "is in the past")
    return after


def is_retimed(before: Schedule, after: Schedule) -> bool:
    """Tell whether a schedule runs at other times than before."""
    return any(getattr(after, name) != getattr(before, name) for name in _TIMING)


def earlier_runs(before: Schedule, now: float) -> tuple[float, ...]:
    """Return the last runs of a schedule that is retimed; a new one has none."""
    return tuple(last_due(before, now, EARLIER_RUNS)) if before.task else ()
