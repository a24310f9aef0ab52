"""Brokers in memory, and a clock that only a test or a wait at such a broker moves."""

import sys
import time
from types import SimpleNamespace

import pytest
from kombu.transport import pyamqp
from redis import Connection

from cyme.brokers.connection import connections, latency, redis_pauses
from cyme.models.latest import Latest
from tests.adapters.rabbitmq import RabbitMQ
from tests.adapters.redis import Redis
from tests.adapters.relay import Relay
from tests.support import FakeClock


@pytest.fixture(autouse=True)
def _nothing_is_known_of_any_broker(monkeypatch):
    monkeypatch.setattr(latency, "_by_key", Latest(latency.BROKERS_MAX))
    monkeypatch.setattr(redis_pauses, "_pauses", Latest(redis_pauses.SERVERS_MAX))
    monkeypatch.setattr(connections, "_refused", Latest(connections.REFUSED_MAX))


@pytest.fixture
def clock(monkeypatch):
    """Return a fake clock, which all modules of ``cyme.brokers`` read in place of ``time``."""
    clock = FakeClock()
    instead = SimpleNamespace(
        monotonic=clock.monotonic, time=clock.wall, sleep=clock.advance, time_ns=time.time_ns
    )
    for name, module in list(sys.modules.items()):
        if name.startswith("cyme.brokers.") and vars(module).get("time") is time:
            monkeypatch.setattr(module, "time", instead)
    return clock


@pytest.fixture
def rabbitmq(monkeypatch, clock):
    """Return the server that every connection by AMQP leads to."""
    server = RabbitMQ(clock)
    monkeypatch.setattr(pyamqp.Transport, "Connection", server.connection_class)
    return server


@pytest.fixture
def redis(monkeypatch, clock):
    """Return the server that every connection of redis-py leads to."""
    server = Redis(clock)
    monkeypatch.setattr(Connection, "_connect", lambda it: server.connect(it.socket_timeout))
    return server


@pytest.fixture
def relay():
    return Relay()


@pytest.fixture
def connected(rabbitmq, redis):
    """Return a function that opens a connection to a broker, until the end of the test."""
    opened = []

    def connect(broker):
        opened.append(connections.connection_to(broker, "test"))
        connections.connect(opened[-1])
        return opened[-1]

    yield connect
    for each in opened:
        connections.leave(each, 60)
