"""Which lines of limits count, and which failures of limits and stored rules are refusals."""

import pytest
from amqp.exceptions import AccessRefused
from redis import ResponseError

from cyme.brokers.queues import limits
from cyme.brokers.queues.stored_rules import open_rules
from cyme.brokers.surveys import WaitingLine
from cyme.errors import BrokerRefused, BrokerUnavailable, NotSupported
from cyme.models.limits import TaskLimit
from cyme.worker_protocol.limits.definitions import Line
from cyme.worker_protocol.limits.session import Session
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS
from tests.adapters.relay import SQS
from tests.doubles import double

T = 60.0
READER = limits.KombuLimitReader("b1")
PAY = TaskLimit(task="pay", at_once=1)


@pytest.fixture
def session(monkeypatch, rabbitmq, redis):
    session = double(Session)
    session.lines.return_value = {}
    session.running.return_value = 0
    monkeypatch.setattr(limits, "reading_session", lambda _connection: session)
    return session


def test_a_broker_without_limits_is_not_opened():
    with pytest.raises(NotSupported, match="Limits need RabbitMQ"):
        READER.check(SQS, "shop", PAY, timeout_s=T)


def test_permissions_are_tried_for_a_limit_that_has_an_effect(session):
    READER.usage(REDIS, "shop", [TaskLimit(task="removed"), PAY], timeout_s=T)
    assert [each.args[0].task for each in session.try_permissions.call_args_list] == ["pay"]


def test_the_lines_of_a_queue_are_those_in_which_its_tasks_wait(session):
    filled = Line("pay", "orders", "a")
    empty = Line("pay", "orders", "b")
    session.lines.return_value = {filled: 3, empty: 0, Line("pay", "mails", "a"): 2}
    lines = READER.lines_of_queue(REDIS, "shop", [PAY], "orders", timeout_s=T)
    assert lines == [WaitingLine(filled.name, 3, is_paused=False)]


@pytest.mark.parametrize(
    ("error", "raised", "words"),
    [
        (ResponseError("no permissions to run the 'eval' command"), BrokerRefused, "@scripting"),
        (ResponseError("BUSY Redis is busy running a script"), BrokerUnavailable, "BUSY"),
    ],
)
def test_only_a_missing_permission_refuses_limits(session, error, raised, words):
    session.try_permissions.side_effect = error
    with pytest.raises(raised, match=words):
        READER.check(REDIS, "shop", PAY, timeout_s=T)


@pytest.mark.parametrize(
    ("error", "raised"), [(AccessRefused("no"), BrokerRefused), (OSError("no"), BrokerUnavailable)]
)
def test_a_lost_connection_is_no_refusal_of_the_stored_rules(rabbitmq, error, raised):
    with pytest.raises(raised), open_rules("b1", RABBITMQ, T):
        raise error
