"""Brokers in memory, and a clock that only the test moves."""

import pytest

from cyme.worker_protocol.limits import amqp, amqp_lines, redis_repair, unserved, usage
from cyme.worker_protocol.stored_rules import amqp as amqp_rules
from cyme.worker_protocol.stored_rules import redis as redis_rules
from tests.additions.worker import Clock
from tests.worker_protocol.rabbit import Rabbit


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = Clock()
    for module in (amqp, amqp_lines, redis_repair, unserved, usage, amqp_rules, redis_rules):
        monkeypatch.setattr(module, "time", clock)
    return clock


@pytest.fixture
def rabbit():
    """It has the queues ``mail`` and ``sms``."""
    rabbit = Rabbit()
    rabbit.queues.update(mail=[], sms=[])
    return rabbit
