"""The sun: when it rises, sets or stands highest at a place.

The events are those of Celery's ``solar``, with the same heights of the sun, and ephem finds them.
What it finds varies by a fraction of a second with the moment from which it searches. So each day
is searched from its beginning, and all branches come to the same second.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from importlib import import_module
from math import floor, radians
from typing import Any, Final

from cyme.errors import InvalidRequest
from cyme.lazy_dataclasses import dataclass
from cyme.models.worker_options import suggestion

_DAY_S: Final = 86400.0

#: Two events of a kind are about a day apart, and in the far north and south a little less.
_APART_S: Final = 20 * 3600.0

_LATITUDE_MAX: Final = 90
_LONGITUDE_MAX: Final = 180

#: Near the poles an event may stay away for months.
_DAYS_MAX: Final = 366

#: ephem counts days, from the noon of 31 December 1899 on.
_DAYS_BEFORE_1970: Final = 25567.5

#: The sun's edge is seen from this height on, in degrees, as the air bends its light.
_EDGE_SEEN: Final = -34 / 60

#: For each event: the method of ephem that finds it, how high the sun is then, in degrees, and
#: whether that is the height of its center, not of its upper edge.
EVENTS: Final = {
    "dawn_astronomical": ("next_rising", -18.0, True),
    "dawn_nautical": ("next_rising", -12.0, True),
    "dawn_civil": ("next_rising", -6.0, True),
    "sunrise": ("next_rising", _EDGE_SEEN, False),
    "solar_noon": ("next_transit", 0.0, False),
    "sunset": ("next_setting", _EDGE_SEEN, False),
    "dusk_civil": ("next_setting", -6.0, True),
    "dusk_nautical": ("next_setting", -12.0, True),
    "dusk_astronomical": ("next_setting", -18.0, True),
}


@dataclass(frozen=True, slots=True)
class SunEvent:
    """An event of the sun at a place; degrees are negative in the south and in the west."""

    event: str
    latitude: float
    longitude: float

    def after(self, moment: float) -> float | None:
        """Return when it happens next, None if that is not within a year."""
        today = floor((moment - self.begin(0)) / _DAY_S)
        days = range(today, today + _DAYS_MAX + 1)
        return next((at for day in days for at in _during(self, day) if at > moment), None)

    def begin(self, day: int) -> float:
        """Return when a day begins: at noon by the sun, but at midnight for the noon itself.

        No event is near to it, so each is found in one day.
        """
        begin = 0.0 if self.event == "solar_noon" else 0.5
        return (day + begin - self.longitude / 360) * _DAY_S


@lru_cache(maxsize=16_384)
def _during(sun: SunEvent, day: int) -> Sequence[float]:
    """Find an event in a day: mostly once, near the poles also never or twice."""
    ephem = _ephem()
    method, height, of_center = EVENTS[sun.event]
    observer = ephem.Observer()
    observer.lat, observer.lon = radians(sun.latitude), radians(sun.longitude)
    observer.horizon, observer.pressure = radians(height), 0.0
    find = getattr(observer, method)
    options = {"use_center": True} if of_center else {}
    found: list[float] = []
    start, end = sun.begin(day), sun.begin(day + 1)
    while start < end:
        date = ephem.Date(start / _DAY_S + _DAYS_BEFORE_1970)
        try:
            next_at = find(ephem.Sun(), start=date, **options)
        except ephem.CircumpolarError:
            start += _DAY_S / 2  # it judges by the height of the sun at the start
            continue
        at = (float(next_at) - _DAYS_BEFORE_1970) * _DAY_S
        if at < end:
            found.append(float(round(at)))
        start = at + _APART_S
    return found


def read_sun_event(text: str) -> SunEvent:
    """Read an event and a place, such as ``sunset 48.2 16.4``."""
    words = re.split(r"[\s,]+", text.strip().lower())
    try:
        event, latitude, longitude = words[0], *map(float, words[1:])
    except ValueError:
        raise _fault(
            f"{text!r} is not an event with latitude and longitude; write it like sunset 48.2 16.4"
        ) from None
    if event not in EVENTS:
        raise _fault(f"{event!r} is not one of {', '.join(EVENTS)}{suggestion(event, EVENTS)}")
    if not (abs(latitude) <= _LATITUDE_MAX and abs(longitude) <= _LONGITUDE_MAX):
        raise _fault(
            f"latitude goes from -{_LATITUDE_MAX} to {_LATITUDE_MAX} and longitude from "
            f"-{_LONGITUDE_MAX} to {_LONGITUDE_MAX}, not {latitude:g} {longitude:g}"
        )
    _ephem()
    return SunEvent(event, latitude, longitude)


def _ephem() -> Any:
    """Load ephem, which only the sun needs."""
    try:
        return import_module("ephem")
    except ImportError as exc:
        raise _fault(
            "needs the Python package ephem, which is not installed here: pip install ephem"
        ) from exc


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("solar", detail)
