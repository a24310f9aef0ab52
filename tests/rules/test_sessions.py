"""The parts of a worker's session at Redis that need no server."""

import pytest

from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.returns import RETURNED, Return, return_of
from cyme.worker_protocol.sessions.store import GAP_MS, GRACE_MS, Observer, Survey

SESSION = Session(2, Identity("w1@b1", "host", "boot", "pid:[1]", 7, 7, 99))
START_MS = 10**12


def silent_at(observer, *moments_ms):
    return [observer.silent(Survey(START_MS + at, {SESSION: -1.0})) for at in moments_ms][-1]


def test_an_expired_mark_counts_only_after_living_workers_could_renew_theirs():
    observer = Observer()
    assert silent_at(observer, 0, GRACE_MS - 1) == []
    assert silent_at(observer, GRACE_MS) == [SESSION]
    assert observer.silent(Survey(START_MS + GRACE_MS, {SESSION: 1.0})) == []


@pytest.mark.parametrize("step_ms", [GAP_MS, -5000])
def test_an_outage_or_a_jump_of_the_clock_begins_that_wait_again(step_ms):
    observer = Observer()
    assert silent_at(observer, 0, GRACE_MS) == [SESSION]
    assert silent_at(observer, GRACE_MS + step_ms) == []
    assert silent_at(observer, 2 * GRACE_MS + step_ms) == [SESSION]


def test_a_mark_names_its_session_also_with_the_fields_of_a_later_version():
    assert Session.parse(f"{SESSION.mark} more".encode()) == SESSION


@pytest.mark.parametrize("value", [None, "text", [1], {}, ["w1", "ended", "now", 1]])
def test_a_malformed_return_is_none(value):
    assert return_of({RETURNED: value}) is None
    assert return_of({RETURNED: ["w1", "ended", 5, 1, "later"]}) == Return("w1", "ended", 5.0, 1)
