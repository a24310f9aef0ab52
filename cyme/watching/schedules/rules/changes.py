"""Applies a user's changes to a schedule.

When a schedule's timing changes, or the schedule is resumed, its runs count from that moment. The
schedule keeps the due times of its last runs before the change.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import fields
from typing import Any, Final

from cyme.errors import InvalidRequest
from cyme.models.records import Schedule
from cyme.values import replace
from cyme.watching.schedules.rules.timetable import last_due, recurrence

#: The fields that set when a schedule runs. A schedule has exactly one of them.
TIMES: Final = ("cron", "every_s", "solar", "at")
#: The fields that determine a schedule's future runs.
_TIMING: Final = (*TIMES, "timezone", "is_enabled")

#: Maximum length of a schedule's arguments, in characters.
ARGUMENTS_CHARS_MAX: Final = 32_768

#: Number of runs that a schedule remembers from before the last change of its timing.
EARLIER_RUNS: Final = 5

_DEFAULTS: Final = {each.name: each.default for each in fields(Schedule)}


def changed_schedule(
    before: Schedule, changes: Mapping[str, Any], *, timezone: str, now: float
) -> Schedule:
    """Return the schedule with the changes applied.

    Args:
        before: The current schedule. A schedule without a task is new.
        changes: Fields of ``Schedule``, with ``args`` and ``kwargs`` in place of ``arguments``;
            a missing field keeps its value, and None resets it.
        timezone: The default time zone.
        now: Seconds since 1970 UTC.

    Raises:
        InvalidRequest: A field is missing, or fields conflict.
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
    args = changes.get("args", args) or []
    kwargs = changes.get("kwargs", kwargs) or {}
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
    """Return whether a schedule runs at other times than before."""
    return any(getattr(after, name) != getattr(before, name) for name in _TIMING)


def earlier_runs(before: Schedule, now: float) -> tuple[float, ...]:
    """Return the last due times of a schedule whose timing changes. A new schedule has none."""
    return tuple(last_due(before, now, EARLIER_RUNS)) if before.task else ()
