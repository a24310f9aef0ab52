"""When a periodic task runs.

- Every time that matches a cron expression runs once, even on days when the clock changes.
  ``zones`` has the rule for those days.
- ``at`` is one run.
- Runs of ``every`` are whole multiples of the interval after the anchor. So errors do not
  accumulate, and all branches compute the same times.
- A *relative* interval of beat is rounded down to whole minutes, hours or days, whichever is the
  largest unit that fits. Its runs are rounded down to the minute, the hour or midnight.
"""

from __future__ import annotations

from abc import abstractmethod
from datetime import UTC, datetime, time, timedelta, tzinfo
from functools import lru_cache
from math import floor
from typing import Final

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.watching.schedules.rules.crontab import Crontab, read_crontab
from cyme.watching.schedules.rules.solar import SunEvent, read_sun_event
from cyme.watching.schedules.rules.zones import comes_twice, latest_shown, moment_of, zone_named

EVERY_S_MIN: Final = 0.1
EVERY_S_MAX: Final = 366 * 86400.0

_MINUTE_S: Final = 60
_HOUR_S: Final = 3600
_DAY_S: Final = 86400


class Recurrence(Struct, frozen=True):
    """Computes when a task runs. Moments are seconds since 1970 UTC."""

    @abstractmethod
    def after(self, moment: float) -> float | None:
        """Return the first run after a moment, or None if there is none."""

    def note(self, moment: float) -> str:  # noqa: ARG002 - subclasses use the argument
        """Return a remark on the run at a moment if it is unusual, or an empty string."""
        return ""


@lru_cache(maxsize=16_384)
def recurrence_of(
    *,
    cron: str | None = None,
    every: float | None = None,
    solar: str | None = None,
    at: str | None = None,
    timezone: str = "UTC",
    anchor: float = 0.0,
    is_relative: bool = False,
) -> Recurrence:
    """Return when a task runs, or raise ``InvalidRequest``.

    The result is cached, so the same arguments return the same object.

    Args:
        cron: Five fields: minute, hour, day of the month, month and day of the week.
        every: Seconds between two runs.
        solar: A solar event, latitude and longitude: ``sunset 48.2 16.4``.
        at: The time of a single run, with or without a zone: ``2026-12-24 18:00``.
        timezone: The name of the time zone for ``cron`` and ``at``.
        anchor: Runs of ``every`` are counted from this moment, seconds since 1970 UTC.
        is_relative: Whether ``every`` is rounded to the clock of the zone.
    """
    zone = zone_named(timezone)
    match cron, every, solar, at:
        case str(), None, None, None:
            return _ByClock(read_crontab(cron), zone)
        case None, float() | int(), None, None:
            seconds = _checked(every)
            return _rounded(seconds, anchor, zone) if is_relative else _Every(seconds, anchor)
        case None, None, str(), None:
            return _BySun(read_sun_event(solar))
        case None, None, None, str():
            return _Once(_parse_moment(at, zone))
    raise InvalidRequest.of("cron", "give exactly one of cron, every, solar and at")


class _ByClock(Recurrence, frozen=True):
    crontab: Crontab
    zone: tzinfo

    def after(self, moment: float) -> float | None:
        local = self.crontab.after(latest_shown(self.zone, moment))
        return None if local is None else moment_of(self.zone, local)

    def note(self, moment: float) -> str:
        shown = latest_shown(self.zone, moment)
        named = self.crontab.after(latest_shown(self.zone, moment - 1))
        if named is None or named > shown:
            return ""
        if named < shown:
            day = "on that day" if named.date() == shown.date() else "on the day before"
            return f"{named:%H:%M} does not exist {day}"
        if comes_twice(self.zone, named):
            return f"{named:%H:%M} occurs twice; the schedule runs the first time"
        return ""


class _Every(Recurrence, frozen=True):
    seconds: float
    anchor: float

    def after(self, moment: float) -> float | None:
        number = max(1, floor((moment - self.anchor) / self.seconds))
        while (run := self.anchor + number * self.seconds) <= moment:
            number += 1
        return run


class _EveryDays(Recurrence, frozen=True):
    """Runs at midnight, which is 23 or 25 hours after the last one when the clock changes."""

    days: int
    first: datetime  # local time in ``zone``
    zone: tzinfo

    def after(self, moment: float) -> float | None:
        number = max(0, (latest_shown(self.zone, moment) - self.first).days // self.days + 1)
        return moment_of(self.zone, self.first + timedelta(days=number * self.days))


def _rounded(seconds: float, anchor: float, zone: tzinfo) -> Recurrence:
    """Return the runs of a relative interval. ``anchor`` is the run before the first one."""
    if seconds < _MINUTE_S:
        return _Every(seconds, anchor)
    if seconds >= _DAY_S:
        end = latest_shown(zone, anchor) + timedelta(seconds=seconds)
        return _EveryDays(int(seconds // _DAY_S), datetime.combine(end, time()), zone)
    unit_s = _HOUR_S if seconds >= _HOUR_S else _MINUTE_S
    end = datetime.fromtimestamp(anchor + seconds, zone)
    first = floor(anchor + seconds) - (end.minute * _MINUTE_S + end.second) % unit_s
    step_s = seconds - seconds % unit_s
    return _Every(step_s, float(first - step_s))


class _BySun(Recurrence, frozen=True):
    event: SunEvent

    def after(self, moment: float) -> float | None:
        return self.event.after(moment)


class _Once(Recurrence, frozen=True):
    at: float

    def after(self, moment: float) -> float | None:
        return self.at if self.at > moment else None


def _parse_moment(text: str, zone: tzinfo) -> float:
    try:
        parsed = datetime.fromisoformat(text.strip())
        moment = parsed.timestamp() if parsed.tzinfo else moment_of(zone, parsed)
        datetime.fromtimestamp(moment, UTC)  # a time in the year 9999 may be out of range in UTC
    except (ValueError, OverflowError):
        raise InvalidRequest.of(
            "at", f"{text!r} is not a time; write it like 2026-12-24 18:00"
        ) from None
    return moment


def _checked(every: float) -> float:
    if EVERY_S_MIN <= every <= EVERY_S_MAX:
        return every
    limits = f"{EVERY_S_MIN} to {EVERY_S_MAX:.0f} seconds (366 days)"
    raise InvalidRequest.of("every", f"takes {limits}, not {every:g}")
