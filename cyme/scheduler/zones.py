"""Time zones: when the clock of one shows a time.

One law holds for summer time and for every other change of a clock: a time comes at the first
moment at which the clock has reached it. So a time that the clock skips comes as it jumps, and one
that it shows twice comes the first time only.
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
    """Return the zone of a name, however its letters are written."""
    wanted = name.strip().casefold().replace(" ", "_")
    if wanted == "utc":
        return UTC  # which is there on a machine without data of zones, too
    known = _zone_names()
    for each in known:
        if each.casefold() == wanted:
            return ZoneInfo(each)
    if not known:
        raise _fault("this machine has no time zone data; install it: pip install tzdata")
    # Etc/GMT+2 is none of them: it is two hours behind UTC, where people mean two hours ahead.
    places = sorted(each for each in known if "/" in each and not each.startswith("Etc/"))
    city = next((each for each in places if each.casefold().endswith(f"/{wanted}")), name)
    hint = suggestion(city, places) or "; write it like Europe/Vienna or UTC"
    raise _fault(f"{name!r} is not the name of a time zone{hint}")


@lru_cache(maxsize=1)
def _zone_names() -> AbstractSet[str]:
    return available_timezones() - {"localtime"}  # which is another one on each machine


def latest_shown(zone: tzinfo, moment: float) -> datetime:
    """Return the latest time that the clock has shown up to a moment, in whole seconds."""
    shown = datetime.fromtimestamp(floor(moment), zone)
    if shown.fold:  # the clock was set back and shows this time again
        change = _change_between(zone, shown.replace(fold=0).timestamp(), moment)
        shown = datetime.fromtimestamp(change - 1, zone)
    return shown.replace(tzinfo=None)


def moment_of(zone: tzinfo, local: datetime) -> float:
    """Return the first moment at which the clock has reached a time, seconds since 1970 UTC."""
    by_clock_before, by_clock_after = _readings(zone, local)
    if by_clock_after < by_clock_before:  # the clock skips this time
        return _change_between(zone, by_clock_after, by_clock_before)
    return by_clock_before


def comes_twice(zone: tzinfo, local: datetime) -> bool:
    """Tell whether the clock shows a time, is set back and shows it again."""
    first, second = _readings(zone, local)
    return first < second


def _readings(zone: tzinfo, local: datetime) -> tuple[float, float]:
    """Return the moment of a time as the clock goes before a change near it, and after."""
    aware = local.replace(tzinfo=zone)
    return aware.timestamp(), aware.replace(fold=1).timestamp()


def _change_between(zone: tzinfo, before: float, after: float) -> float:
    """Return the first second from which on the clock goes as it does at ``after``."""
    seconds = range(floor(before), floor(after) + 1)
    offset = _offset(zone, seconds[-1])
    change = bisect_left(seconds, True, key=lambda second: _offset(zone, second) == offset)
    return float(seconds[change])


def _offset(zone: tzinfo, second: int) -> object:
    return datetime.fromtimestamp(second, zone).utcoffset()


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("timezone", detail)
