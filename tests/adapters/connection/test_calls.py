"""Calls to brokers end in bounded time, one after the other, and with errors of ours."""

import errno

import gevent
import pytest
from gevent.event import Event

from cyme.brokers.connection.calls import (
    BLOCKED,
    BrokerCalls,
    answering,
    reason_of,
    unavailable,
)
from cyme.brokers.connection.connections import connection_to
from cyme.errors import BrokerRefused, BrokerUnavailable, Conflict, DeadlineExceeded
from cyme.models.records import Broker

BROKER = Broker("amqp://guest:p%40ss@127.0.0.1:5672//")
T = 5.0
LONG_S = 60.0


class Callee:
    """Makes calls, and counts how often the connection was let go of."""

    def __init__(self):
        self.let_go = 0
        self.calls = BrokerCalls(BROKER, self._let_go)

    def _let_go(self):
        self.let_go += 1

    def fail(self, exc, timeout_s=T):
        def call(_):
            raise exc

        self.calls.make(call, timeout_s)


@pytest.fixture
def callee():
    return Callee()


# --- turns ------------------------------------------------------------------------------------


def test_calls_wait_for_their_turn_and_not_longer(callee):
    begun, end = Event(), Event()

    def first(_):
        begun.set()
        end.wait(LONG_S)
        return "first"

    making = gevent.spawn(callee.calls.make, first, LONG_S)
    begun.wait(T)
    with pytest.raises(DeadlineExceeded, match="Earlier calls"):
        callee.calls.make(lambda _: "second", 0.05)
    waiting = gevent.spawn(callee.calls.make, lambda _: "third", LONG_S)
    end.set()
    assert [making.get(timeout=T), waiting.get(timeout=T)] == ["first", "third"]
    assert callee.let_go == 0


def test_a_call_that_hangs_is_cut_off_and_the_next_one_has_its_turn(callee):
    with pytest.raises(BrokerUnavailable, match="does not answer within"):
        callee.calls.make(lambda _: gevent.sleep(LONG_S), 0.01)
    assert callee.let_go == 1
    assert callee.calls.make(lambda _: "next", T) == "next"


# --- what fails -------------------------------------------------------------------------------


@pytest.mark.parametrize("refusal", [BrokerRefused("no"), Conflict("no"), DeadlineExceeded("no")])
def test_what_a_broker_answers_to_costs_no_connection(callee, refusal):
    with pytest.raises(type(refusal)):
        callee.fail(refusal)
    assert callee.let_go == 0


@pytest.mark.parametrize("failure", [OSError("gone"), ValueError("odd"), KeyError("what")])
def test_whatever_a_transport_raises_is_the_brokers_absence(callee, failure):
    with pytest.raises(BrokerUnavailable, match=str(failure)) as caught:
        callee.fail(failure)
    assert caught.value.__cause__ is failure
    assert callee.let_go == 1


def test_who_is_killed_in_a_call_leaves_no_connection_and_no_turn_behind(callee):
    begun = Event()

    def call(_):
        begun.set()
        gevent.sleep(LONG_S)

    making = gevent.spawn(callee.calls.make, call, LONG_S)
    begun.wait(T)
    making.kill(timeout=T)
    assert callee.let_go == 1
    assert callee.calls.make(lambda _: "next", T) == "next"


def test_the_callers_own_deadline_stays_the_callers():
    with pytest.raises(gevent.Timeout) as caught, gevent.Timeout(0.01) as own:  # noqa: SIM117
        with answering(BROKER, LONG_S):
            gevent.sleep(LONG_S)
    assert caught.value is own


@pytest.mark.parametrize("secret", ["p@ss", "p%40ss"])
def test_no_reason_shows_a_password(secret):
    failure = OSError(f"guest:{secret} was refused")
    assert secret not in reason_of(failure, BROKER.url)
    assert secret not in str(unavailable(BROKER.url, failure))
    with pytest.raises(BrokerUnavailable) as caught, answering(BROKER, T):
        raise failure
    assert secret not in str(caught.value)


@pytest.mark.parametrize("number", [errno.ECONNRESET, errno.EPIPE, errno.EINVAL])
def test_a_connection_that_was_ended_is_reported_in_words(number):
    wrapped = RuntimeError("transport failed")
    wrapped.__cause__ = OSError(number, "hush")
    assert reason_of(OSError(number, "hush"), BROKER.url) == "it closed the connection"
    assert reason_of(wrapped, BROKER.url) == "it closed the connection"
    refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
    assert "refused" in reason_of(refused, BROKER.url)
    assert reason_of(KeyError(), BROKER.url) == "KeyError"


@pytest.mark.parametrize(
    "refusal",
    [
        "command not allowed when used memory > 'maxmemory'",
        "You can't write to a read only replica",
    ],
)
def test_a_redis_that_refuses_writes_is_not_called_unreachable(refusal):
    failure = RuntimeError(f"Command # 1 (LPUSH q {{...) of pipeline caused error: {refusal}")
    assert (
        unavailable("redis://r/0", failure).detail == f"The broker redis://r/0 refuses: {refusal}."
    )


@pytest.mark.parametrize(
    ("refusal", "named"),
    [
        ("(403) ACCESS_REFUSED - Login was refused using PLAIN", "check the password"),
        ('FATAL:  password authentication failed for user "app"', "check the password"),
        ("(1045, \"Access denied for user 'app'@'localhost'", "check the password"),
        ("Authentication failed., full error: {'codeName': 'AuthenticationFailed'}", "password"),
        ("Command buildInfo requires authentication", "check the password"),
        ("Connection.open: (530) NOT_ALLOWED - vhost shop not found", "Check the virtual host"),
        ("(530) NOT_ALLOWED - access to vhost 'shop' refused for user 'u'", "permissions"),
        (BLOCKED, "short of memory or disk"),
    ],
)
def test_a_broker_that_answers_with_a_refusal_is_not_called_unreachable(refusal, named):
    detail = unavailable(BROKER.url, OSError(refusal)).detail
    assert named in detail
    assert "cannot be reached" not in detail


# --- connections ------------------------------------------------------------------------------


def test_connections_do_not_share_what_they_declared():
    first, second = (connection_to(Broker("memory://"), "test") for _ in range(2))
    assert first.transport.state is not second.transport.state
