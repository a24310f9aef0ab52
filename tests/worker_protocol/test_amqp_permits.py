"""The permits of limits on RabbitMQ, and the confirms of what a session publishes."""

import pytest
from amqp import Message
from amqp.exceptions import NotFound

from cyme.worker_protocol.limits.amqp_publisher import Publisher
from cyme.worker_protocol.limits.definitions import SHARED, Limit
from cyme.worker_protocol.limits.session import NotParked
from tests.adapters.client import imitated
from tests.adapters.rabbitmq import REJECTS

ONE = Limit("shop", "pay", at_once=1)
RATE = Limit("shop", "pay", starts=1, period_s=60)
LOG = f"{RATE.window(SHARED)}.log"


def test_a_full_limit_gives_no_permit_until_one_is_released(session):
    permit = session.acquire(ONE, SHARED)
    assert session.acquire(ONE, SHARED) is None
    session.release(permit)
    assert session.acquire(ONE, SHARED)
    assert session.running(ONE) == 1


@imitated
def test_a_refused_counter_leaves_none_of_the_others_joined(session, rabbitmq):
    limit = ONE._replace(per="user")
    rabbitmq.forbidden.add(f"{limit.in_use}.ann")
    with pytest.raises(NotParked):
        session.register(limit, "ann")
    assert session.running(limit) == 0


def test_a_fault_on_the_channel_of_the_permits_ends_the_session(session, rabbit):
    session.running(ONE)
    rabbit.default_channel.queue_delete(ONE.in_use)
    with pytest.raises(NotFound):
        session.register(ONE, SHARED)


@imitated
def test_a_used_rate_gives_no_permit_and_is_read_with_one_request(session, rabbitmq):
    assert session.acquire(RATE, SHARED)
    assert session.acquire(RATE, SHARED) is None
    rabbitmq.asked.clear()
    assert session.free(RATE, SHARED, 1) == 0
    assert rabbitmq.names_in("queue_declare") == [LOG]


def test_a_start_that_is_logged_in_advance_is_not_logged_again(session, rabbit):
    for _ in range(5):
        assert session.acquire(RATE._replace(starts=1000), SHARED)
    assert rabbit.length(LOG) == 5


@imitated
def test_a_start_that_can_be_counted_nowhere_is_refused(session, rabbitmq):
    session.recent_starts_max = 0
    rabbitmq.policy = {"length_max": 0, "rejects_overflow": True}
    assert session.acquire(RATE, SHARED) is None


def test_each_message_gets_its_own_confirm(rabbit, connect):
    rabbit.declare("full", {"x-max-length": 0, **REJECTS})
    messages = [("", name, Message(b"")) for name in ("mail", "full", "mail")]
    assert Publisher(connect()).publish(messages) == [True, False, True]


@imitated
def test_during_an_alarm_the_outcome_comes_later_and_nothing_more_is_published(
    rabbit, rabbitmq, connect
):
    publisher = Publisher(connect())
    late = []
    rabbitmq.has_alarm = True
    assert publisher.publish([("", "mail", Message(b"first"))], late.extend) is None
    with pytest.raises(NotParked, match="alarm"):
        publisher.publish([("", "mail", Message(b"second"))])
    rabbitmq.end_alarm()
    publisher.keep_alive()
    assert (late, rabbit.take_bodies("mail")) == ([True], ["first"])
    rabbitmq.has_heartbeats = False
    with pytest.raises(ConnectionError, match="heartbeats"):
        publisher.keep_alive()
