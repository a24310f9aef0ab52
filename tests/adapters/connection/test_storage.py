"""The copies on Redis are swept with few commands, and their budget is explained."""

import pytest

from cyme.brokers.connection import storage
from cyme.brokers.connection.storage import (
    ALERT_PERIOD_S,
    CALM_PERIOD_S,
    MENDED_AT_ONCE,
    SCANNED_IN_A_SECOND,
    Sweeper,
    mend_index,
    redis_storage,
    storage_at,
)
from cyme.worker_protocol.failed_tasks import MESSAGES, MOMENTS
from cyme.worker_protocol.storage import scripts
from cyme.worker_protocol.storage.budget import LIMIT_OPTION
from tests.adapters.redis import REDIS, Scores, redis_with

MIB = 1024**2


@pytest.fixture
def steps(redis, clock):
    """Return the scripts that have changed the keys. Each mending takes a second."""
    ran = []

    def count(_keys, _arguments):
        return [len(redis.keys.get(MESSAGES, ())), len(redis.keys.get(MOMENTS, ())), 1, 1]

    def mend(_keys, arguments):
        clock.advance(1)
        ran.append(f"mend {len(arguments) - 2}")
        return [1, [], []]

    def trim(_keys, _arguments):
        ran.append("trim")
        return [1, [], []]

    redis.scripts |= {storage._COUNT_SCRIPT: count, scripts.MEND: mend, scripts.TRIM: trim}
    return ran


@pytest.fixture
def kept(connected):
    return storage_at(connected(REDIS).default_channel)


def keep_one_copy(redis, size_bytes):
    redis.keys |= {MESSAGES: {"": str(size_bytes), "u1": "{}"}, MOMENTS: Scores(u1=1.0)}


def leave_moments_without_copies(redis, count):
    redis.keys[MOMENTS] = Scores.fromkeys(map(str, range(count)), 1.0)


def test_a_server_without_copies_is_not_swept(steps, kept):
    assert (Sweeper().check(kept), steps) == (CALM_PERIOD_S, [])


def test_keys_that_agree_are_not_scanned(redis, steps, kept):
    keep_one_copy(redis, 100)
    assert mend_index(kept)
    assert (steps, redis.arguments_of("ZSCAN")) == ([], [])


def test_mending_ends_when_its_time_is_over(redis, steps, kept):
    leave_moments_without_copies(redis, 3 * MENDED_AT_ONCE)
    assert not mend_index(kept, 0.5)
    assert steps == [f"mend {MENDED_AT_ONCE}"]


def test_after_mending_the_sweeper_trims_nothing_and_rests(redis, steps, kept):
    leave_moments_without_copies(redis, SCANNED_IN_A_SECOND)
    sweeper = Sweeper()
    assert [sweeper.check(kept), sweeper.check(kept)] == [ALERT_PERIOD_S] * 2
    assert steps == [f"mend {MENDED_AT_ONCE}"]


@pytest.mark.parametrize(("limit_mib", "period_s"), [(100, ALERT_PERIOD_S), (2_000, CALM_PERIOD_S)])
def test_only_a_server_that_could_be_full_soon_is_checked_often(
    redis, steps, kept, limit_mib, period_s
):
    keep_one_copy(redis, 40 * MIB)
    redis.info = {"maxmemory": limit_mib * MIB, "used_memory": 50 * MIB}
    assert (Sweeper().check(kept), steps) == (period_s, ["trim"])


def test_a_server_that_hides_its_memory_is_swept_once_in_a_period(redis, clock, steps, kept):
    keep_one_copy(redis, 100)
    redis.forbidden.add("INFO")
    sweeper = Sweeper()
    for pause_s in (0, 1, CALM_PERIOD_S):
        clock.advance(pause_s)
        assert sweeper.check(kept) == CALM_PERIOD_S
    assert steps == ["trim", "trim"]


@pytest.mark.parametrize(
    ("options", "info", "note"),
    [
        ({LIMIT_OPTION: "1GB"}, {}, f"{LIMIT_OPTION} has no effect"),
        ({}, {}, "Redis does not report its limit"),
        ({}, {"maxmemory": 100 * MIB, "used_memory": 99 * MIB}, "Redis is nearly full"),
    ],
)
def test_a_small_budget_is_explained(redis, connected, options, info, note):
    redis.info = info
    redis.replies["ZLEXCOUNT"] = 0
    assert redis_storage(connected(redis_with(**options)).default_channel).note.startswith(note)
