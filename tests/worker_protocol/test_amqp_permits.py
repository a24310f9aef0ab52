"""The permits of limits on RabbitMQ, and the confirms of what a session publishes."""

import pytest
from amqp import Message
from amqp.exceptions import NotFound

from cyme.worker_protocol.limits.amqp_publisher import Publisher
from cyme.worker_protocol.limits.definitions import SHARED, Limit
from cyme.worker_protocol.limits.session import NotParked, session_on
from tests.worker_protocol.rabbit import Connection

ONE = Limit("shop", "pay", at_once=1)
RATE = Limit("shop", "pay", starts=1, period_s=60)
LOG = f"{RATE.window(SHARED)}.log"


@pytest.fixture
def session(rabbit):
    return session_on(Connection(rabbit))


def test_a_full_limit_gives_no_permit_until_one_is_released(session):
    permit = session.acquire(ONE, SHARED)
    assert session.acquire(ONE, SHARED) is None
    session.release(permit)
    assert session.acquire(ONE, SHARED)
    assert session.running(ONE) == 1


def test_a_refused_counter_leaves_none_of_the_others_joined(session, rabbit):
    limit = ONE._replace(per="user")
    rabbit.forbidden.add(f"{limit.in_use}.ann")
    with pytest.raises(NotParked):
        session.register(limit, "ann")
    assert session.running(limit) == 0


def test_a_fault_on_the_channel_of_the_permits_ends_the_session(session, rabbit):
    session.running(ONE)
    del rabbit.queues[ONE.in_use]
    with pytest.raises(NotFound):
        session.register(ONE, SHARED)


def test_a_used_rate_gives_no_permit_and_is_read_with_one_request(session, rabbit):
    assert session.acquire(RATE, SHARED)
    assert session.acquire(RATE, SHARED) is None
    rabbit.declared.clear()
    assert session.free(RATE, SHARED, 1) == 0
    assert rabbit.declared == [LOG]


def test_a_start_that_is_logged_in_advance_is_not_logged_again(session, rabbit):
    for _ in range(5):
        assert session.acquire(RATE._replace(starts=1000), SHARED)
    assert len(rabbit.queues[LOG]) == 5


def test_a_start_that_can_be_counted_nowhere_is_refused(session, rabbit):
    session.recent_starts_max = 0
    rabbit.full.add(LOG)
    assert session.acquire(RATE, SHARED) is None


def test_each_message_gets_its_own_confirm(rabbit):
    rabbit.full.add("sms")
    messages = [("", name, Message(b"")) for name in ("mail", "sms", "mail")]
    assert Publisher(Connection(rabbit)).publish(messages) == [True, False, True]


def test_during_an_alarm_the_outcome_comes_later_and_nothing_more_is_published(rabbit):
    connection = Connection(rabbit)
    publisher = Publisher(connection)
    late = []
    rabbit.has_alarm = True
    assert publisher.publish([("", "mail", Message(b"first"))], late.extend) is None
    with pytest.raises(NotParked, match="alarm"):
        publisher.publish([("", "mail", Message(b"second"))])
    rabbit.has_alarm = False
    publisher.keep_alive()
    assert (late, rabbit.bodies("mail"), connection.heartbeats) == ([True], ["first"], 1)
