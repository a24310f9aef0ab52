"""Generated cron expressions run when Celery's ``crontab`` says, in zones all over the world.

In the hours around a change of the clock Celery is no measure: it may run a time twice or never.
There a clock is followed minute by minute instead, and a time runs when it is first reached.
"""

import random
from datetime import UTC, datetime, timedelta
from functools import cache
from zoneinfo import ZoneInfo

import pytest
from celery.schedules import crontab, schedule

from cyme.watching.schedules.rules.recurrence import recurrence_of

ZONES = (
    "UTC", "Africa/Cairo", "Africa/Casablanca", "America/Havana", "America/Los_Angeles",
    "America/New_York", "America/Nuuk", "America/Santiago", "America/St_Johns", "Asia/Beirut",
    "Asia/Kathmandu", "Asia/Kolkata", "Asia/Tokyo", "Australia/Lord_Howe", "Australia/Sydney",
    "Europe/Dublin", "Europe/London", "Europe/Vienna", "Pacific/Chatham", "Pacific/Honolulu",
)  # fmt: skip

HOUR = 3600
DAY = 24 * HOUR
YEAR = range(1_767_225_600, 1_767_225_600 + 365 * 24 * HOUR)  # 2026
#: So long before and after a change of a clock its time may be shown twice or never.
AROUND = 2 * HOUR

MONTHS = "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"
WEEKDAYS = "sun", "mon", "tue", "wed", "thu", "fri", "sat"
FIELDS = ((0, 59, ()), (0, 23, ()), (1, 31, ()), (1, 12, MONTHS), (0, 6, WEEKDAYS))
FORMS = "{0}", "{0}", "{0}-{1}", "{0}-{1}/{step}", "*/{step}"


def expressions(seed):
    """Generate expressions without end, of all forms that Celery takes."""
    chance = random.Random(seed)

    def part(first, last, names):
        words = [*map(str, range(first, last + 1)), *names]
        step = chance.randint(1, last // 2)
        return chance.choice(FORMS).format(chance.choice(words), chance.choice(words), step=step)

    def field(*takes):
        if chance.random() < 0.45:
            return "*"
        return ",".join(part(*takes) for _ in range(chance.choice((1, 1, 1, 2, 3))))

    while True:
        cron = " ".join(field(*takes) for takes in FIELDS)
        if recurrence_of(cron=cron).after(YEAR[0]) is not None:
            yield cron


class CeleryCrontab:
    """Celery's own answers for one expression in one zone."""

    def __init__(self, cron, zone):
        self.crontab = crontab.from_string(cron)
        self.crontab.nowfun = lambda: self.now
        self.crontab.tz = self.zone = zone

    def after(self, moment):
        self.now = datetime.fromtimestamp(moment, self.zone)
        return moment + self.crontab.remaining_estimate(self.now).total_seconds()

    def names(self, local):
        return (
            local.minute in self.crontab.minute
            and local.hour in self.crontab.hour
            and local.day in self.crontab.day_of_month
            and local.month in self.crontab.month_of_year
            and local.isoweekday() % 7 in self.crontab.day_of_week
        )


@cache
def changes(name):
    """Return what a clock does in the hours around each of its changes.

    That is a list for each change: moments, each with the times that the clock reaches then.
    """
    zone, found = ZoneInfo(name), []

    def shown(moment):
        return datetime.fromtimestamp(moment, zone).replace(tzinfo=None)

    for hour in YEAR[::HOUR]:
        if shown(hour + HOUR) - shown(hour) != timedelta(hours=1):
            reached, moments = shown(hour - AROUND), []
            for moment in range(hour - AROUND + 60, hour + HOUR + AROUND, 60):
                times = []
                while reached < shown(moment):
                    reached += timedelta(minutes=1)
                    times.append(reached)
                moments.append((moment, times))
            found.append(moments)
    return found


def check(name, crons):
    """Check the runs of expressions in a zone, in the whole year."""
    zone, chance = ZoneInfo(name), random.Random(name)
    for cron in crons:
        recurrence = recurrence_of(cron=cron, timezone=name)
        celery = CeleryCrontab(cron, zone)
        for around in changes(name):
            expected = [at for at, times in around if any(map(celery.names, times))]
            start, end = around[0][0] - 60, around[-1][0]
            assert list(runs(recurrence, start, end)) == expected, cron
            # Whoever asks while times come again is not told of them.
            start = chance.randint(start, end)
            following = next((at for at in expected if at > start), None)
            assert next(runs(recurrence, start, end), None) == following, cron
        # Named days have the same times, so one is followed wholly, and of the others the first.
        whole_day = chance.choice(YEAR[::DAY])
        moment = YEAR[0]
        while moment < YEAR[-1]:
            run = recurrence.after(moment)
            if not any(
                around[0][0] <= at <= around[-1][0]
                for around in changes(name)
                for at in (moment, run)
            ):
                assert run == celery.after(moment), (cron, datetime.fromtimestamp(moment, UTC))
            is_followed = whole_day <= run < whole_day + DAY
            moment = run if is_followed else max(moment, run) // DAY * DAY + DAY


def runs(recurrence, start, end):
    while (start := recurrence.after(start)) is not None and start <= end:
        yield start


def first(count):
    generated = expressions(seed=1)
    return [next(generated) for _ in range(count)]


@pytest.mark.parametrize("zone", ZONES)
def test_a_few_expressions(zone):
    check(zone, first(8))


@pytest.mark.soak
@pytest.mark.parametrize("zone", ZONES)
def test_fifty_expressions(zone):
    check(zone, first(50))


@pytest.mark.parametrize("zone", ["UTC", "Europe/Vienna", "Asia/Kathmandu", "America/New_York"])
def test_a_relative_interval_runs_when_celery_would(zone):
    chance, tz = random.Random(zone), ZoneInfo(zone)
    for seconds in (30, 60, 90, 300, HOUR, 1.5 * HOUR, 6 * HOUR, DAY, 1.5 * DAY, 7 * DAY) * 20:
        last = float(chance.choice(YEAR))
        ours = recurrence_of(every=seconds, timezone=zone, anchor=last, is_relative=True)
        for _ in range(8):
            now = datetime.fromtimestamp(last, tz)
            theirs = schedule(seconds, relative=True, nowfun=lambda now=now: now)
            expected = last + theirs.remaining_estimate(now).total_seconds()
            last = ours.after(last)
            assert last == expected, (seconds, now)
