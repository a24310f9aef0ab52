"""Converts between the local times of a time zone and timestamps.

One rule covers daylight saving time and every other clock change: a local time occurs at the first
moment at which the clock has reached it. So a skipped time occurs when the clock jumps, and a
repeated time occurs only the first time.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Set as AbstractSet
from datetime import UTC, datetime, tzinfo
from functools import lru_cache
from math import floor
from zoneinfo import ZoneInfo, available_timezones

from cyme.errors import InvalidRequest
from cyme.models.worker_options import suggestion


@lru_cache(maxsize=1024)
def zone_named(name: str) -> tzinfo:
    """Return the time zone with a name, ignoring case."""
    folded_name = name.strip().casefold().replace(" ", "_")
    if folded_name == "utc":
        return UTC  # available even on a machine without time zone data
    zone_names = _zone_names()
    for each in zone_names:
        if each.casefold() == folded_name:
            return ZoneInfo(each)
    if not zone_names:
        raise _fault("this machine has no time zone data; install it: pip install tzdata")
    # Do not suggest zones like Etc/GMT+2: it is two hours behind UTC, but people mean ahead.
    cities = sorted(each for each in zone_names if "/" in each and not each.startswith("Etc/"))
    city = next((each for each in cities if each.casefold().endswith(f"/{folded_name}")), name)
    hint = suggestion(city, cities) or "; write it like Europe/Vienna or UTC"
    raise _fault(f"{name!r} is not the name of a time zone{hint}")


@lru_cache(maxsize=1)
def _zone_names() -> AbstractSet[str]:
    return available_timezones() - {"localtime"}  # "localtime" differs between machines


def latest_shown(zone: tzinfo, moment: float) -> datetime:
    """Return the latest time that the clock has shown up to a moment, in whole seconds."""
    shown = datetime.fromtimestamp(floor(moment), zone)
    if shown.fold:  # the clock was set back and shows this time again
        change = _change_between(zone, shown.replace(fold=0).timestamp(), moment)
        shown = datetime.fromtimestamp(change - 1, zone)
    return shown.replace(tzinfo=None)


def moment_of(zone: tzinfo, local: datetime) -> float:
    """Return the first moment at which the clock reaches a time, in seconds since 1970 UTC."""
    by_clock_before, by_clock_after = _readings(zone, local)
    if by_clock_after < by_clock_before:  # the clock skips this time
        return _change_between(zone, by_clock_after, by_clock_before)
    return by_clock_before


def comes_twice(zone: tzinfo, local: datetime) -> bool:
    """Return whether a local time occurs twice because the clock is set back."""
    first, second = _readings(zone, local)
    return first < second


def _readings(zone: tzinfo, local: datetime) -> tuple[float, float]:
    """Return the timestamps of a local time with the offsets before and after a clock change."""
    aware = local.replace(tzinfo=zone)
    return aware.timestamp(), aware.replace(fold=1).timestamp()


def _change_between(zone: tzinfo, before: float, after: float) -> float:
    """Return the first second at which the zone has the same UTC offset as at ``after``."""
    seconds = range(floor(before), floor(after) + 1)
    offset = _offset(zone, seconds[-1])
    change = bisect_left(seconds, True, key=lambda second: _offset(zone, second) == offset)
    return float(seconds[change])


def _offset(zone: tzinfo, second: int) -> object:
    return datetime.fromtimestamp(second, zone).utcoffset()


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("timezone", detail)
