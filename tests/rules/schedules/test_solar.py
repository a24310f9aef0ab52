"""Events of the sun come when Celery's ``solar`` says, at the same second on every branch."""

import random
import sys
from datetime import UTC, datetime
from itertools import pairwise

import pytest
from celery import Celery, schedules

from cyme.errors import InvalidRequest
from cyme.watching.schedules.rules.recurrence import recurrence_of
from cyme.watching.schedules.rules.solar import EVENTS

YEAR = range(1_767_225_600, 1_767_225_600 + 365 * 86_400)  # 2026
VIENNA, SYDNEY, HAMMERFEST, SUVA = (48.2, 16.4), (-33.9, 151.2), (70.7, 23.7), (-18.1, 178.4)


def sun(event, latitude, longitude):
    return recurrence_of(solar=f"{event} {latitude} {longitude}")


def runs_of_celery(event, latitude, longitude):
    app, now = Celery(set_as_current=False), datetime.fromtimestamp(YEAR[0], UTC)
    solar = schedules.solar(event, latitude, longitude, app=app, nowfun=lambda: now)
    while (now := now + solar.remaining_estimate(now)).timestamp() < YEAR[-1]:
        yield now.timestamp()


def runs(recurrence):
    at = YEAR[0]
    while (at := recurrence.after(at)) < YEAR[-1]:
        yield at


@pytest.mark.parametrize(
    ("event", "position"),
    [
        *((event, VIENNA) for event in EVENTS),
        ("sunrise", SYDNEY),
        ("sunset", SUVA),
        # Here the sun stays down in winter, and up in summer.
        ("sunrise", HAMMERFEST),
        ("sunset", HAMMERFEST),
        ("dusk_civil", HAMMERFEST),
    ],
)
def test_the_times_are_those_of_celery(event, position):
    expected = list(runs_of_celery(event, *position))
    assert len(expected) > 200
    assert list(runs(sun(event, *position))) == pytest.approx(expected, abs=1, rel=0)


def test_the_next_run_is_the_same_from_wherever_it_is_looked_for():
    recurrence, chance = sun("sunset", *VIENNA), random.Random(1)
    known = list(runs(recurrence))[:50]
    for before, run in pairwise(known):
        assert {recurrence.after(chance.uniform(before, run - 0.001)) for _ in range(5)} == {run}


def test_at_the_pole_the_sun_has_no_hours():
    assert sun("sunrise", 90, 0).after(YEAR[0]) is None


@pytest.mark.parametrize("text", ["Sunset 48.2,16.4", " sunset  48.2, 16.4\t"])
def test_ways_to_write_the_same(text):
    assert recurrence_of(solar=text) == sun("sunset", *VIENNA)


@pytest.mark.parametrize(
    ("text", "instead"),
    [
        ("", "write it like sunset 48.2 16.4"),
        ("sunset", "write it like sunset 48.2 16.4"),
        ("sunset Vienna", "write it like sunset 48.2 16.4"),
        ("sunset 48.2 16.4 170", "write it like sunset 48.2 16.4"),
        ("sundown 48.2 16.4", "'sundown' is not one of dawn_astronomical, "),
        ("sunsett 48.2 16.4", "did you mean sunset?"),
        ("sunset 91 16.4", "latitude goes from -90 to 90"),
        ("sunset 48.2 181", "and longitude from -180 to 180, not 48.2 181"),
        ("sunset nan nan", "latitude goes from -90 to 90"),
    ],
)
def test_an_error_explains_what_to_write(text, instead):
    with pytest.raises(InvalidRequest) as refused:
        recurrence_of(solar=text)
    assert instead in str(refused.value)
    assert [fault.parameter for fault in refused.value.faults] == ["solar"]


def test_ephem_is_an_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "ephem", None)
    with pytest.raises(InvalidRequest, match="pip install ephem"):
        recurrence_of.__wrapped__(solar="sunset 48.2 16.4")  # which may be known
