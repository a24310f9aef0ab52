"""Cron expressions name the times that Celery's ``crontab`` and people mean by them."""

from datetime import datetime

import pytest

from cyme.errors import InvalidRequest
from cyme.watching.schedules.rules.crontab import CRON_CHARS_MAX, read_crontab

NEW_YEAR = datetime.fromisoformat("2026-01-01")  # a Thursday


def times(cron, start=NEW_YEAR, count=3):
    crontab, found = read_crontab(cron), []
    while len(found) < count and (start := crontab.after(start)) is not None:
        found.append(f"{start:%a %Y-%m-%d %H:%M}")
    return found


@pytest.mark.parametrize(
    ("cron", "expected"),
    [
        ("* * * * *", ["Thu 2026-01-01 00:01", "Thu 2026-01-01 00:02", "Thu 2026-01-01 00:03"]),
        ("*/25 9 * * *", ["Thu 2026-01-01 09:00", "Thu 2026-01-01 09:25", "Thu 2026-01-01 09:50"]),
        ("0 0 * * *", ["Fri 2026-01-02 00:00", "Sat 2026-01-03 00:00", "Sun 2026-01-04 00:00"]),
        ("5 22-1 * * *", ["Thu 2026-01-01 00:05", "Thu 2026-01-01 01:05", "Thu 2026-01-01 22:05"]),
        ("0 8 * * fri-mon/2", ["Fri 2026-01-02 08:00", "Sun 2026-01-04 08:00"]),
        ("0 8 13 * fri", ["Fri 2026-02-13 08:00", "Fri 2026-03-13 08:00", "Fri 2026-11-13 08:00"]),
        ("0 0 31 * *", ["Sat 2026-01-31 00:00", "Tue 2026-03-31 00:00", "Sun 2026-05-31 00:00"]),
        ("0 0 29 2 *", ["Tue 2028-02-29 00:00", "Sun 2032-02-29 00:00", "Fri 2036-02-29 00:00"]),
        ("0 0 30 2 *", []),
    ],
)
def test_what_an_expression_names(cron, expected):
    assert times(cron, count=len(expected) or 1) == expected


@pytest.mark.parametrize(
    ("cron", "same"),
    [
        ("@hourly", "0 * * * *"),
        (" @Daily ", "0 0 * * *"),
        ("@midnight", "0 0 * * *"),
        ("@weekly", "0 0 * * sun"),
        ("@monthly", "0 0 1 * *"),
        ("@yearly", "0 0 1 1 *"),
        ("@annually", "0 0 1 1 *"),
        ("\t0  8\t* January,FEB   Monday-thurs ", "0 8 * 1,2 1-4"),
        ("0 8 * * 7", "0 8 * * 0"),
        ("0 8 * * 5-7", "0 8 * * 5,6,0"),
        ("0 8 * * 0-7", "0 8 * * *"),
        ("0 8 * * 7-2", "0 8 * * sun-tue"),
        ("0 8 * * 1-7/2", "0 8 * * 1,3,5,0"),
        ("0 8 * * 7-4/2", "0 8 * * 0,2,4"),
        ("10-50/20,0 * * * *", "0,10,30,50 * * * *"),
        (f"*/{10**900} 5-1/{10**40} * * *", "0 5 * * *"),
    ],
)
def test_ways_to_write_the_same(cron, same):
    assert read_crontab(cron) == read_crontab(same)


@pytest.mark.parametrize(
    ("cron", "instead"),
    [
        ("", "write minute hour day_of_month month_of_year day_of_week, such as 30 8 * * mon-fri"),
        ("* * * *", "has 4 fields, not five"),
        ("0 0 1, 15 * *", "has 6 fields, not five"),
        ("60 * * * *", "minute takes 0 to 59, not '60'"),
        ("-1 * * * *", "minute takes 0 to 59, not '-1'"),
        ("* * 0 * *", "day_of_month takes 1 to 31, not '0'"),
        ("* * * * 8", "day_of_week takes 0 to 6 or sun to sat, not '8'"),
        ("* * * mon *", "month_of_year takes 1 to 12 or jan to dec, not 'mon'"),
        ("1,,2 * * * *", "minute takes 0 to 59, not ''"),
        ("1-5-7 * * * *", "minute takes 0 to 59, not '1-5-7'"),
        ("٣ * * * *", "minute takes 0 to 59, not '٣'"),
        ("*/0 * * * *", "minute takes 0 to 59, not '*/0'"),
        ("5/15 * * * *", "not '5/15'; write it like 5, 1-5, 1,3, */2 or 1-5/2"),
        ("@dayly", "did you mean @daily?"),
        ("@reboot", "'@reboot' is not one of @hourly, @daily"),
        ("1," * CRON_CHARS_MAX, "at most 1000 are allowed"),
    ],
)
def test_an_error_explains_what_to_write(cron, instead):
    with pytest.raises(InvalidRequest) as refused:
        read_crontab(cron)
    assert instead in str(refused.value)
    assert [fault.parameter for fault in refused.value.faults] == ["cron"]


@pytest.mark.parametrize("weekday", range(7))
def test_the_rarest_days_are_found(weekday):
    named, leap_day = read_crontab(f"0 0 29 2 {weekday}"), read_crontab("0 0 29 2 *")
    day = following = NEW_YEAR
    while day.year < 2426:  # the calendar repeats itself every 400 years
        day = named.after(day)
        while (following := leap_day.after(following)) < day:
            assert following.isoweekday() % 7 != weekday
        assert following == day
