"""Stored data expires by the time that has really passed."""

from cyme.base.clock import BOOT_S, ExpiryClock
from tests.support.clock import WALL_S, FakeClock

DAY_S = 86_400
WEEK_S = 7 * DAY_S


def clocks():
    clock = FakeClock()
    return clock, ExpiryClock(clock, WEEK_S)


def test_it_follows_a_clock_that_runs_or_is_corrected_a_little():
    clock, expiry = clocks()
    for _ in range(5):
        clock.advance(DAY_S)
        clock.jump(30)
        assert expiry.now() == clock.wall()


def test_a_jump_ahead_counts_once_all_earlier_data_has_expired_anyway():
    clock, expiry = clocks()
    clock.jump(8 * DAY_S)
    assert expiry.now() == WALL_S
    clock.advance(WEEK_S - 1)
    assert expiry.now() == WALL_S + WEEK_S - 1
    clock.advance(1)
    assert expiry.now() == clock.wall()


def test_each_jump_is_doubted_anew():
    clock, expiry = clocks()
    for _ in range(2):
        right = clock.wall()
        clock.jump(8 * DAY_S)
        assert expiry.now() == right
        clock.jump(-8 * DAY_S)
        clock.advance(WEEK_S)
        assert expiry.now() == clock.wall()


def test_the_data_of_a_time_with_an_early_date_outlasts_the_correction():
    clock, expiry = clocks()
    clock.jump(-8 * DAY_S)
    early = expiry.now()
    clock.jump(8 * DAY_S)
    assert expiry.now() == early == WALL_S - 8 * DAY_S


def test_the_date_at_a_start_counts_after_an_hour():
    clock, expiry = clocks()
    expiry.resume(WALL_S - 8 * DAY_S)
    assert expiry.now() == WALL_S - 8 * DAY_S
    clock.advance(BOOT_S)
    assert expiry.now() == clock.wall()


def test_a_jump_within_that_hour_is_doubted_like_any_other():
    clock, expiry = clocks()
    expiry.resume(WALL_S - 600)
    clock.jump(8 * DAY_S)
    expiry.now()
    clock.advance(DAY_S)
    assert expiry.now() == WALL_S - 600 + DAY_S
