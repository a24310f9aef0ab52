"""Computes solar events, such as sunrise, noon and sunset, for a location.

The events and the sun's altitudes are those of Celery's ``solar``, and ephem computes them. Its
result varies by a fraction of a second with the start of the search. So each day is searched from
its beginning, and all branches get the same second.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from importlib import import_module
from math import floor, radians
from typing import Any, Final

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.models.worker_options import suggestion

_DAY_S: Final = 86400.0

#: Two events of one kind are about a day apart, and a little less near the poles.
_APART_S: Final = 20 * 3600.0

_LATITUDE_MAX: Final = 90
_LONGITUDE_MAX: Final = 180

#: Near the poles, an event may not occur for months.
_DAYS_MAX: Final = 366

#: ephem counts days from noon on 31 December 1899.
_DAYS_BEFORE_1970: Final = 25567.5

#: The altitude in degrees at which the sun's edge becomes visible, because of refraction.
_EDGE_SEEN: Final = -34 / 60

#: For each event: the method of ephem that finds it, the sun's altitude in degrees, and whether
#: that is the altitude of its center instead of its upper edge.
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


class SunEvent(Struct, frozen=True):
    """A solar event at a location. Degrees are negative in the south and in the west."""

    event: str
    latitude: float
    longitude: float

    def after(self, moment: float) -> float | None:
        """Return the next occurrence, or None if there is none within a year."""
        today = floor((moment - self.begin(0)) / _DAY_S)
        days = range(today, today + _DAYS_MAX + 1)
        return next((at for day in days for at in _during(self, day) if at > moment), None)

    def begin(self, day: int) -> float:
        """Return the start of a search day: solar noon, or midnight for the event ``solar_noon``.

        No event is close to this boundary, so each event is found in exactly one day.
        """
        begin = 0.0 if self.event == "solar_noon" else 0.5
        return (day + begin - self.longitude / 360) * _DAY_S


@lru_cache(maxsize=16_384)
def _during(sun: SunEvent, day: int) -> Sequence[float]:
    """Return the occurrences of an event in a day: usually one, near the poles also none or two."""
    ephem = _ephem()
    method, height, of_center = EVENTS[sun.event]
    observer = ephem.Observer()
    observer.lat = radians(sun.latitude)
    observer.lon = radians(sun.longitude)
    observer.horizon = radians(height)
    observer.pressure = 0.0
    find = getattr(observer, method)
    options = {"use_center": True} if of_center else {}
    moments: list[float] = []
    start = sun.begin(day)
    end = sun.begin(day + 1)
    while start < end:
        date = ephem.Date(start / _DAY_S + _DAYS_BEFORE_1970)
        try:
            next_at = find(ephem.Sun(), start=date, **options)
        except ephem.CircumpolarError:
            start += _DAY_S / 2  # ephem decides by the sun's altitude at the start
            continue
        at = (float(next_at) - _DAYS_BEFORE_1970) * _DAY_S
        if at < end:
            moments.append(float(round(at)))
        start = at + _APART_S
    return moments


def read_sun_event(text: str) -> SunEvent:
    """Parse an event and a location, such as ``sunset 48.2 16.4``."""
    words = re.split(r"[\s,]+", text.strip().lower())
    try:
        latitude, longitude = map(float, words[1:])
    except ValueError:
        raise _fault(
            f"{text!r} is not an event with latitude and longitude; write it like sunset 48.2 16.4"
        ) from None
    event = words[0]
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
    """Import ephem, which only solar schedules need."""
    try:
        return import_module("ephem")
    except ImportError as exc:
        raise _fault(
            "needs the Python package ephem, which is not installed here: pip install ephem"
        ) from exc


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("solar", detail)
