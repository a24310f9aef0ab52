"""The RabbitMQs of ``tests/adapters``, and a clock that only the test moves."""

from contextlib import ExitStack

import pytest
from kombu import Connection

from cyme.worker_protocol.limits import amqp, amqp_lines, backoff, redis_repair, unserved
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.stored_rules import amqp as amqp_rules
from cyme.worker_protocol.stored_rules import redis as redis_rules
from tests.adapters.conftest import any_rabbitmq, rabbitmq, real_rabbitmq, virtual_host
from tests.additions.worker import Clock

__all__ = ["any_rabbitmq", "rabbitmq", "real_rabbitmq", "virtual_host"]


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    clock = Clock()
    clock.advance = clock.sleep  # for a wait at the imitation
    for module in (amqp, amqp_lines, redis_repair, unserved, backoff, amqp_rules, redis_rules):
        monkeypatch.setattr(module, "time", clock)
    return clock


@pytest.fixture
def rabbit(any_rabbitmq):
    """Return a client of a RabbitMQ that has the queues ``mail`` and ``sms``."""
    for name in ("mail", "sms"):
        any_rabbitmq.declare(name)
    return any_rabbitmq


@pytest.fixture
def connect(rabbit):
    """Return a function that opens a further connection, until the end of the test."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(Connection(rabbit.broker.url)).ensure_connection()


@pytest.fixture
def session(connect):
    return session_on(connect())
