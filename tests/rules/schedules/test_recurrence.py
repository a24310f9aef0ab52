"""A schedule runs when people mean it to, on the days when the clock changes, too."""

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from cyme.errors import InvalidRequest
from cyme.watching.schedules.rules import zones
from cyme.watching.schedules.rules.recurrence import recurrence_of


def moment(text):
    return datetime.fromisoformat(text).timestamp()


def shown(at, zone):
    return f"{datetime.fromtimestamp(at, ZoneInfo(zone)):%d %H:%M %z}"


VIENNA, LORD_HOWE = "Europe/Vienna", "Australia/Lord_Howe"


@pytest.mark.parametrize(
    ("start", "cron", "zone", "expected"),
    [
        # The clock skips an hour: what is named in it runs once, as the clock jumps.
        ("2026-03-28T00:00Z", "30 2 * * *", VIENNA, [
            "28 02:30 +0100",
            "29 03:00 +0200 02:30 does not exist on that day",
            "30 02:30 +0200",
        ]),
        ("2026-03-29T00:00Z", "*/20 * * * *", VIENNA, [
            "29 01:20 +0100",
            "29 01:40 +0100",
            "29 03:00 +0200 02:00 does not exist on that day",
        ]),
        # An hour comes twice, and what is named in it runs the first time.
        ("2026-10-24T23:30Z", "0,30 * * * *", VIENNA, [
            "25 02:00 +0200 02:00 occurs twice; the schedule runs the first time",
            "25 02:30 +0200 02:30 occurs twice; the schedule runs the first time",
            "25 03:00 +0100",
            "25 03:30 +0100",
        ]),
        ("2026-10-25T01:10Z", "30 * * * *", VIENNA, ["25 03:30 +0100"]),
        # The change may be half an hour, a whole day, or for good.
        ("2026-10-03T15:00Z", "*/15 2 * * *", LORD_HOWE, [
            "04 02:30 +1100 02:00 does not exist on that day",
            "04 02:45 +1100",
        ]),
        ("2026-04-04T14:00Z", "*/20 1 * * *", LORD_HOWE, [
            "05 01:20 +1100",
            "05 01:40 +1100 01:40 occurs twice; the schedule runs the first time",
            "06 01:00 +1030",
            "06 01:20 +1030",
        ]),
        ("2011-12-30T00:00Z", "0 12 * * *", "Pacific/Apia", [
            "31 00:00 +1400 12:00 does not exist on the day before",
            "31 12:00 +1400",
            "01 12:00 +1400",
        ]),
        ("2016-12-06T00:00Z", "30 2 * * *", "Europe/Istanbul", [
            "07 02:30 +0300",
            "08 02:30 +0300",
        ]),
    ],
)  # fmt: skip
def test_each_time_runs_once_where_the_clock_changes(start, cron, zone, expected):
    recurrence, at, found = recurrence_of(cron=cron, timezone=zone), moment(start), []
    for _ in expected:
        at = recurrence.after(at)
        found.append(f"{shown(at, zone)} {recurrence.note(at)}".strip())
    assert found == expected


def test_no_note_where_nothing_runs():
    never = recurrence_of(cron="0 0 30 2 *")
    daily = recurrence_of(cron="@daily")
    assert never.after(moment("2026-01-01T00:00Z")) is None
    assert never.note(moment("2026-01-01T00:00Z")) == ""
    assert daily.note(moment("2026-01-01T00:01Z")) == ""


def test_intervals_are_counted_from_the_anchor():
    recurrence = recurrence_of(every=90, anchor=1000.0)
    assert recurrence.after(0.0) == 1090.0
    assert recurrence.after(1090.0) == 1180.0
    assert recurrence.after(1180.5) == 1270.0
    assert recurrence.note(1090.0) == ""


@pytest.mark.parametrize("every", [0.1, 0.3, 1 / 3, 7.7, 86400.0])
def test_intervals_do_not_drift(every):
    anchor = 1_780_000_000.123
    recurrence = recurrence_of(every=every, anchor=anchor)
    at = recurrence.after(anchor + 1e8)
    first = round((at - anchor) / every)
    for number in range(first, first + 5_000):
        assert at == anchor + number * every
        at = recurrence.after(at)


@pytest.mark.parametrize("every", [0, 0.09, 4e7, float("inf"), float("nan"), -5])
def test_intervals_have_limits(every):
    with pytest.raises(InvalidRequest, match=r"every: takes 0\.1 to 31622400 seconds"):
        recurrence_of(every=every)


@pytest.mark.parametrize("given", [{}, {"cron": "@daily", "every": 5.0}])
def test_exactly_one_kind_is_given(given):
    with pytest.raises(InvalidRequest, match="exactly one of"):
        recurrence_of(**given)


def test_schedules_of_one_timing_share_an_object():
    assert recurrence_of(cron="1 2 * * *") is recurrence_of(cron="1 2 * * *")


@pytest.mark.parametrize("name", ["europe/vienna", " EUROPE/VIENNA "])
def test_zones_are_read_as_they_are_meant(name):
    assert recurrence_of(cron="@daily", timezone=name) == recurrence_of(
        cron="@daily", timezone=VIENNA
    )


@pytest.mark.parametrize(
    ("name", "instead"),
    [
        ("Europe/Viena", "did you mean Europe/Vienna?"),
        ("new york", "did you mean America/New_York?"),
        ("GMT+2", "write it like Europe/Vienna or UTC"),  # Etc/GMT+2 lies behind UTC
        ("localtime", "write it like Europe/Vienna or UTC"),
        ("../../etc/passwd", "write it like Europe/Vienna or UTC"),
        ("Europe", "is not the name of a time zone"),
        ("", "is not the name of a time zone"),
    ],
)
def test_an_unknown_zone_gets_a_suggestion(name, instead):
    with pytest.raises(InvalidRequest) as refused:
        recurrence_of(cron="@daily", timezone=name)
    assert instead in str(refused.value)
    assert [fault.parameter for fault in refused.value.faults] == ["timezone"]


def test_a_machine_without_zones_has_utc(monkeypatch):
    monkeypatch.setattr(zones, "_zone_names", frozenset)
    assert zones.zone_named.__wrapped__("UTC").utcoffset(None).total_seconds() == 0
    with pytest.raises(InvalidRequest, match="pip install tzdata"):
        zones.zone_named.__wrapped__("Europe/Vienna")


def test_a_time_is_one_run_on_the_clock_that_is_meant():
    for text in ("2026-10-25 02:30", "2026-10-25T00:30Z", " 2026-10-25T02:30+02:00 "):
        once = recurrence_of(at=text, timezone=VIENNA)
        at = once.after(0.0)
        assert (shown(at, VIENNA), once.after(at)) == ("25 02:30 +0200", None)
    for text in ("24.12.2026", "9999-12-31T23:00-05:00", "9999-12-31 23:59:59.999999Z"):
        with pytest.raises(InvalidRequest, match="like 2026-12-24 18:00"):
            recurrence_of(at=text)
