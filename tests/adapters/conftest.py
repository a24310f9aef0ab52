"""Imitated and real brokers, and a clock that only a test or a wait at an imitation moves."""

import sys
import time
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import create_autospec

import pytest
from amqp import Channel, ChannelError
from kombu.transport import pyamqp
from redis import Connection

from cyme.brokers.connection import connections, latency, redis_layouts, redis_pauses
from cyme.models.latest import Latest
from tests import servers
from tests.adapters.client import RABBITMQS, REAL_REDIS, REDISES, Client
from tests.adapters.rabbitmq import RabbitMQ
from tests.adapters.redis import Redis
from tests.adapters.relay import Relay
from tests.proxy import FreezingProxy
from tests.support import FakeClock

CONNECT_TO_REDIS = Connection._connect


@pytest.fixture(autouse=True)
def _nothing_is_known_of_any_broker(monkeypatch):
    monkeypatch.setattr(latency, "_by_key", Latest(latency.BROKERS_MAX))
    monkeypatch.setattr(redis_pauses, "_pauses", Latest(redis_pauses.SERVERS_MAX))
    monkeypatch.setattr(redis_layouts, "_learned", redis_layouts._Learned())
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


@pytest.fixture(scope="session")
def virtual_host():
    """Yield the URL of a virtual host in which other tests leave no queues."""
    with servers.rabbitmq() as url:
        if url == servers.url_of("rabbitmq"):
            servers.unavailable("rabbitmq", "rabbitmqctl cannot add a virtual host")
        yield url


@pytest.fixture
def real_rabbitmq(virtual_host, rabbitmq, monkeypatch):
    """Put an empty real server in the place of the imitation, which other fixtures ask for."""
    monkeypatch.setattr(pyamqp.Transport, "Connection", pyamqp.Connection)
    # AMQP cannot list what a test leaves behind, and a new virtual host takes seconds.
    queues = create_autospec(Channel.queue_declare, side_effect=Channel.queue_declare)
    exchanges = create_autospec(Channel.exchange_declare, side_effect=Channel.exchange_declare)
    monkeypatch.setattr(Channel, "queue_declare", queues)
    monkeypatch.setattr(Channel, "exchange_declare", exchanges)
    yield SimpleNamespace(url=virtual_host)
    with Client(virtual_host) as client, client.channel() as channel:
        for name in {it.kwargs.get("queue") or it.args[1] for it in queues.mock_calls}:
            with suppress(ChannelError):  # an exclusive queue ends with its connection
                channel.queue_delete(name)
        for name in {it.kwargs.get("exchange") or it.args[1] for it in exchanges.mock_calls}:
            channel.exchange_delete(name)


@pytest.fixture
def real_redis(redis, monkeypatch):
    """Put an empty real server in the place of the imitation, which other fixtures ask for."""
    monkeypatch.setattr(Connection, "_connect", CONNECT_TO_REDIS)
    with servers.redis_database() as url:
        yield SimpleNamespace(url=url)


def client_of_server(request):
    with Client(request.getfixturevalue(request.param).url) as client:
        yield client


any_rabbitmq = pytest.fixture(client_of_server, name="any_rabbitmq", params=RABBITMQS)
any_redis = pytest.fixture(client_of_server, name="any_redis", params=REDISES)
any_broker = pytest.fixture(client_of_server, name="any_broker", params=RABBITMQS + REDISES)


@pytest.fixture(params=[*RABBITMQS, REAL_REDIS])
def way(request):
    """Yield the ``url`` of a broker, whose connections ``cut`` ends."""
    server = request.getfixturevalue(request.param)
    if isinstance(server, RabbitMQ):
        yield server
        return
    proxy = FreezingProxy(server.url)
    proxy.start()
    yield proxy
    proxy.stop()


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
