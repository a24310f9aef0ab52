"""A witness and a trial show what a policy of RabbitMQ drops."""

import pytest

from cyme.brokers.queues.policies import (
    LINES_WITNESS,
    TRIAL_PAUSE_S,
    TRIAL_VALID_S,
    PolicyCheck,
)
from cyme.models.broker import BrokerPolicy
from tests.adapters.rabbitmq import RABBITMQ


class Lines:
    """The check of one line, whose messages have 100 bytes."""

    def __init__(self, rabbitmq, channel):
        rabbitmq.queue("line").add(bytes(100))
        self.policies = PolicyCheck(RABBITMQ, "test", is_of_lines=True)
        self.ask = lambda read: read(channel)

    def check(self, length):
        self.policies.check({"line": length}, self.ask)
        return [(each.policy, each.value) for each in self.policies.losses()]


@pytest.fixture
def lines(rabbitmq, connected):
    return Lines(rabbitmq, connected(RABBITMQ).default_channel)


def trials_in(rabbitmq):
    return rabbitmq.names_in("queue_purge").count("line.trial")


def test_empty_lines_need_no_witness_and_no_trial(rabbitmq, lines):
    assert lines.check(0) == []
    assert rabbitmq.names_in("queue_declare") == []


def test_a_witness_that_keeps_its_message_shows_no_loss(rabbitmq, lines):
    assert [lines.check(1), lines.check(1)] == [[], []]
    assert len(rabbitmq.queues[LINES_WITNESS].messages) == 1


def test_a_witness_that_loses_its_message_shows_a_time_to_live(rabbitmq, lines, clock):
    lines.check(1)
    clock.advance(30)
    rabbitmq.queues[LINES_WITNESS].messages.clear()
    assert lines.check(1) == [(BrokerPolicy.MESSAGE_TTL, 30)]


def test_a_witness_has_expired_only_if_it_is_gone_and_not_if_its_node_is_down(rabbitmq, lines):
    lines.check(1)
    rabbitmq.queues[LINES_WITNESS].is_down = True
    assert lines.check(1) == []
    rabbitmq.delete(LINES_WITNESS)
    assert lines.check(1) == [(BrokerPolicy.EXPIRES, None)]


@pytest.mark.parametrize(
    ("policy", "loss"),
    [
        ({"length_max": 10}, (BrokerPolicy.MAX_LENGTH, 10)),
        ({"bytes_max": 1_000}, (BrokerPolicy.MAX_LENGTH_BYTES, 896)),
    ],
)
def test_a_line_that_reaches_the_bound_of_a_policy_shows_it(rabbitmq, lines, policy, loss):
    rabbitmq.policy = policy
    assert [lines.check(5), lines.check(10)] == [[], [loss]]


def test_a_policy_that_refuses_messages_drops_none(rabbitmq, lines):
    rabbitmq.policy = {"length_max": 10, "rejects_overflow": True}
    assert lines.check(10) == []


def test_a_trial_is_repeated_only_when_it_is_old(rabbitmq, lines, clock):
    lines.check(1)
    at_first = trials_in(rabbitmq)
    lines.check(1)
    assert trials_in(rabbitmq) == at_first
    clock.advance(TRIAL_VALID_S)
    lines.check(1)
    assert trials_in(rabbitmq) == 2 * at_first


def test_after_an_alarm_nothing_is_published_for_a_while(rabbitmq, lines, clock):
    rabbitmq.has_alarm = True
    lines.check(0)
    lines.check(1)
    rabbitmq.end_alarm()
    before = len(rabbitmq.published)
    lines.check(1)
    assert (len(rabbitmq.published), LINES_WITNESS in rabbitmq.exchanges) == (before, False)
    clock.advance(TRIAL_PAUSE_S)
    lines.check(1)
    assert LINES_WITNESS in rabbitmq.exchanges
