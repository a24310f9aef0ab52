"""Parses cron expressions and finds the local times that match them.

The five fields mean the same as in Celery's ``crontab``: a day matches if its day of the month, its
month and its day of the week all match. Two more forms of cron are accepted: 7 for Sunday, and
short forms such as ``@daily``.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from calendar import monthrange
from collections.abc import Sequence
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from typing import Final

from msgspec import Struct

from cyme.errors import InvalidRequest
from cyme.models.worker_options import suggestion

#: Maximum length of an expression. An expression that lists every minute has about 200 characters.
CRON_CHARS_MAX: Final = 1000

SHORT_FORMS: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}

#: The longest possible gap between matching days. 29 February can take 40 years to fall on the same
#: day of the week again, if a year like 2100 lies in between.
_MONTHS_MAX: Final = 40 * 12

_MINUTE: Final = timedelta(minutes=1)

#: Celery's parser ignores the rest of a part such as ``1-5-7``, so the form is checked first.
_PART: Final = re.compile(r"[0-9]+|[a-z]+|(\*|([0-9]+|[a-z]+)-([0-9]+|[a-z]+))(/[0-9]+)?")


class Crontab(Struct, frozen=True):
    """The times that match an expression. Each field is sorted, and Sunday is 0."""

    minutes: Sequence[int]
    hours: Sequence[int]
    days: Sequence[int]
    months: Sequence[int]
    weekdays: Sequence[int]

    def after(self, local: datetime) -> datetime | None:
        """Return the first matching time after ``local``, or None if there is none."""
        start = local + _MINUTE
        if self._names_day(start):
            at = self._time_from(start.hour, start.minute)
            if at is not None:
                return datetime.combine(start, at)
        day = self._day_after(start)
        if day is None:
            return None
        return datetime.combine(day, time(self.hours[0], self.minutes[0]))

    def _names_day(self, day: date) -> bool:
        return (
            day.month in self.months
            and day.day in self.days
            and day.isoweekday() % 7 in self.weekdays
        )

    def _time_from(self, hour: int, minute: int) -> time | None:
        """Return the first matching time of day at or after the given one."""
        if hour in self.hours and minute <= self.minutes[-1]:
            return time(hour, self.minutes[bisect_left(self.minutes, minute)])
        if hour < self.hours[-1]:
            return time(self.hours[bisect_left(self.hours, hour + 1)], self.minutes[0])
        return None

    def _day_after(self, day: date) -> date | None:
        this_month = day.year * 12 + day.month - 1
        for number in range(this_month, this_month + _MONTHS_MAX + 1):
            year = number // 12
            month = number % 12 + 1
            if month not in self.months:
                continue
            first_weekday, length = monthrange(year, month)  # Monday is 0
            for each in self.days:
                passed = number == this_month and each <= day.day
                if not passed and each <= length and (first_weekday + each) % 7 in self.weekdays:
                    return date(year, month, each)
        return None


class _Field(Struct, frozen=True):
    """The values that one of the five fields accepts."""

    name: str
    first: int
    last: int
    names: tuple[str, ...] = ()  # Celery would take the name of a day for a month too

    def read(self, text: str) -> tuple[int, ...]:
        """Return the sorted numbers that a field matches."""
        numbers = {number for part in text.split(",") for number in self._part(part)}
        return tuple(sorted(numbers))

    def _part(self, part: str) -> set[int]:
        names = {name[:3] for name in re.findall("[a-z]+", part)}
        if _PART.fullmatch(part) and names.issubset(self.names):
            with suppress(ValueError):
                if self.names == _WEEKDAYS:
                    return _weekdays(part)
                return _numbers(part, self.first, self.last)
        named = f" or {self.names[0]} to {self.names[-1]}" if self.names else ""
        raise _fault(
            f"{self.name} takes {self.first} to {self.last}{named}, not {part!r}; "
            "write it like 5, 1-5, 1,3, */2 or 1-5/2"
        )


def _numbers(part: str, first: int, last: int) -> set[int]:
    from celery.schedules import crontab_parser  # noqa: PLC0415 - it loads dateutil, which is slow

    return set(crontab_parser(last - first + 1, first).parse(part))


def _weekdays(part: str) -> set[int]:
    """Celery knows Sunday only as 0. A week that had both 0 and 7 would count it twice in steps."""
    if re.search("(^|-)0*7(/|$)", part):
        return {day % 7 for day in _numbers(part, 0, 7)}
    return _numbers(re.sub("^0*7-", "0-", part), 0, 6)


_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")

_FIELDS: Final = (
    _Field("minute", 0, 59),
    _Field("hour", 0, 23),
    _Field("day_of_month", 1, 31),
    _Field("month_of_year", 1, 12, _MONTHS),
    _Field("day_of_week", 0, 6, _WEEKDAYS),
)


def read_crontab(text: str) -> Crontab:
    """Read an expression of five fields, or one like ``@daily``."""
    if len(text) > CRON_CHARS_MAX:
        raise _fault(f"has {len(text)} characters; at most {CRON_CHARS_MAX} are allowed")
    words = text.lower().split()
    if len(words) == 1 and words[0].startswith("@"):
        words = _short_form(words[0]).split()
    if len(words) != len(_FIELDS):
        names = " ".join(field.name for field in _FIELDS)
        raise _fault(
            f"{text!r} has {len(words)} fields, not five; write {names}, such as 30 8 * * mon-fri"
        )
    minutes, hours, days, months, weekdays = (
        field.read(word) for field, word in zip(_FIELDS, words, strict=True)
    )
    return Crontab(minutes, hours, days, months, weekdays)


def _short_form(word: str) -> str:
    if word not in SHORT_FORMS:
        choices = ", ".join(SHORT_FORMS)
        raise _fault(f"{word!r} is not one of {choices}{suggestion(word, SHORT_FORMS)}")
    return SHORT_FORMS[word]


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("cron", detail)
