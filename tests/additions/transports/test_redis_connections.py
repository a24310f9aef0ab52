"""The short commands of a worker take turns on one connection to Redis."""

import os
import threading
from types import SimpleNamespace
from unittest.mock import call, create_autospec

import pytest
from celery.worker.consumer import Consumer as CeleryConsumer
from celery.worker.pidbox import gPidbox
from kombu import Connection
from kombu.exceptions import OperationalError
from kombu.transport import redis as kombu_redis
from redis import Connection as RedisConnection
from redis import ConnectionPool

from cyme.inside.worker.connections import addition as connections
from cyme.inside.worker.connections import green_control
from cyme.inside.worker.connections.addition import TakingTurns
from cyme.inside.worker.life import lifecycle
from cyme.inside.worker.redis_pools import POOL_CONNECT_TIMEOUT_S, private_pool
from tests.doubles import double, recorder


def connection_to(password="a", **options):
    return double(
        Connection,
        as_uri=lambda include_password=False: f"redis://:{password * include_password}@box",
        transport_options=options,
        alt=[],
    )


class Channel:
    """Kombu's channel, which uses its own pool unless it gets a client."""

    QoS = SimpleNamespace(append=print)

    def __init__(self, connection):
        self.connection = SimpleNamespace(client=connection)
        self.async_pool = double(ConnectionPool)
        self._pool = self.first_pool = double(ConnectionPool)
        self.ping()

    def ping(self):
        """Kombu tries the connection."""

    def _create_client(self):
        return SimpleNamespace(connection_pool=self._pool)

    def conn_or_acquire(self, client=None):
        return client


class Consumer:
    def __init__(self):
        self.connection = connection_to()
        self.app = None

    def on_connection_error_after_connected(self, error):
        """Celery logs the error."""

    def connect(self):
        self.connection.default_channel = Channel(self.connection)
        return self.connection


@pytest.fixture
def consumer(worker):
    worker.pretend_transport("redis", Channel)
    worker.consumer_cls = Consumer
    worker.install(connections.install)
    worker.consumer = worker.consumer_cls()
    worker.consumer.connect()
    return worker.consumer


@pytest.mark.parametrize("driver_type", ["amqp", "sqs"])
def test_another_broker_is_left_alone(worker, driver_type):
    worker.pretend_transport(driver_type)
    worker.install(connections.install)
    assert worker.consumer_cls == worker.app.conf.worker_consumer


def test_the_channels_of_a_worker_share_the_pool_of_its_consumer(consumer):
    tasks, events = consumer.connection.default_channel, Channel(connection_to())
    assert events.conn_or_acquire() is tasks.conn_or_acquire()
    assert events.conn_or_acquire().connection_pool.reset is tasks.first_pool.reset
    assert events.conn_or_acquire("a pipeline") == "a pipeline"
    assert [each.async_pool.disconnect.called for each in (tasks, events)] == [False, True]


@pytest.mark.parametrize("other", [{"password": "b"}, {"global_keyprefix": "shop"}])
def test_a_channel_with_another_login_or_other_options_shares_nothing(consumer, other):
    assert Channel(connection_to(**other)).conn_or_acquire() is None


@pytest.mark.parametrize("distance", [-1, 1])
def test_a_process_of_the_pool_shares_nothing(consumer, monkeypatch, distance):
    monkeypatch.setattr(lifecycle, "os", double(os, getpid=lambda: os.getpid() + distance))
    inherited, new = consumer.connection.default_channel, Channel(connection_to())
    assert (inherited.conn_or_acquire(), new.conn_or_acquire()) == (None, None)
    new.async_pool.disconnect.assert_not_called()


def test_a_task_sends_over_one_connection_of_its_own(consumer, monkeypatch):
    monkeypatch.setattr(connections, "current_task", "pay")
    channel = Channel(consumer.connection)
    assert (channel.conn_or_acquire(), channel.async_pool.disconnect.called) == (None, True)


def test_a_reconnect_closes_the_shared_connection_and_keeps_its_client(consumer):
    first, consumer.connection = consumer.connection, connection_to()
    client = first.default_channel.conn_or_acquire()
    consumer.on_connection_error_after_connected(ConnectionError())
    assert consumer.connect().default_channel.conn_or_acquire() is client
    assert first.default_channel.first_pool.disconnect.call_count == 2


def test_a_channel_that_fails_to_open_lets_go_of_its_connection(consumer, monkeypatch):
    ping = create_autospec(Channel.ping, side_effect=ConnectionError)
    monkeypatch.setattr(Channel, "ping", ping)
    with pytest.raises(ConnectionError):
        Channel(connection_to())
    assert ping.call_args.args[0].connection is None


# --- turns ---------------------------------------------------------------------------------------


class Steps:
    turn: type(threading.RLock())
    pool: ConnectionPool


@pytest.fixture
def steps(monkeypatch):
    """Records the calls of the lock ``turn`` and of the ``pool``, by the thread 7."""
    steps = double(Steps)
    monkeypatch.setattr(
        connections, "threading", double(threading, RLock=lambda: steps.turn, get_ident=lambda: 7)
    )
    return steps


def names_of(steps):
    return [name for name, *_ in steps.method_calls]


@pytest.mark.parametrize("exempt", [6, 8])
def test_a_caller_has_the_turn_for_as_long_as_the_connection(steps, exempt):
    pool = TakingTurns(steps.pool, exempt)
    pool.release(pool.get_connection())
    assert names_of(steps) == [
        "turn.acquire",
        "pool.get_connection",
        "pool.release",
        "turn.release",
    ]


def test_a_failed_connect_ends_the_turn(steps):
    steps.pool.get_connection.side_effect = ConnectionError
    with pytest.raises(ConnectionError):
        TakingTurns(steps.pool).get_connection()
    steps.turn.release.assert_called_once()


def test_the_consumer_waits_for_no_turn(steps):
    steps.turn.release.side_effect = RuntimeError
    pool = TakingTurns(steps.pool, exempt=7)
    pool.release(pool.get_connection())
    steps.turn.acquire.assert_not_called()


def test_a_caller_waits_for_as_long_as_others_get_their_turns(steps):
    pool, waits = TakingTurns(steps.pool), []

    def wait_in_vain(timeout):
        waits.append(timeout)
        if len(waits) < 3:
            steps.turn.acquire = lambda timeout: True
            pool.release(pool.get_connection())  # another caller
            steps.turn.acquire = wait_in_vain
        return False

    steps.turn.acquire = wait_in_vain
    assert pool.get_connection() is steps.pool.get_connection()
    assert waits == [connections.SHARED_CONNECTION_WAIT_S] * 3


# --- connections that are not shared -------------------------------------------------------------


@pytest.mark.parametrize(
    ("timeout_s", "timeouts"), [(None, [1, 1]), (60, [60, POOL_CONNECT_TIMEOUT_S])]
)
def test_a_private_pool_sends_no_pings_and_may_have_its_own_timeouts(timeout_s, timeouts):
    names = ["health_check_interval", "socket_timeout", "socket_connect_timeout"]
    pool = double(ConnectionPool, connection_kwargs=dict.fromkeys(names, 1))
    channel = double(kombu_redis.Channel, _get_pool=lambda: pool)
    options = private_pool(channel, timeout_s).connection_kwargs
    assert [options[name] for name in names] == [0, *timeouts]
    options["redis_connect_func"](connection := double(RedisConnection))
    assert (connection.lib_name, connection.method_calls) == (None, [call.on_connect()])


@pytest.mark.parametrize(
    ("version", "added"), [((4, 6, 0), []), ((5, 0, 0), ["redis_connect_func"])]
)
def test_a_private_pool_gets_no_option_that_its_connections_lack(monkeypatch, version, added):
    monkeypatch.setattr("redis.VERSION", version)
    channel = double(
        kombu_redis.Channel, _get_pool=lambda: double(ConnectionPool, connection_kwargs={})
    )
    assert list(private_pool(channel, 60).connection_kwargs) == added


@pytest.mark.parametrize(
    ("stops_in_pause", "stops_in_connect", "subscriptions"),
    [(False, False, 2), (True, False, 1), (False, True, 1)],
)
def test_a_pool_of_greenlets_subscribes_again_when_redis_is_back(
    worker, monkeypatch, stops_in_pause, stops_in_connect, subscriptions
):
    monkeypatch.setattr(
        gPidbox, "loop", listen := recorder(gPidbox.loop, side_effect=[ConnectionError, None])
    )
    connect = worker.pretend_transport("redis").ensure_connection
    connect.side_effect = [OperationalError, None]
    worker.install(green_control.install)
    stop = double(threading.Event, is_set=lambda: stops_in_connect)
    stop.wait.side_effect = [False, stops_in_pause]
    consumer = double(CeleryConsumer, app=worker.app, connection_errors=(ConnectionError,))
    gPidbox.loop(double(gPidbox, _node_shutdown=stop), consumer)
    assert listen.call_count == subscriptions
    connect.assert_called_with(max_retries=0, interval_start=0)


def test_a_channel_that_is_opened_before_the_consumer_stays_as_kombu_made_it(worker):
    worker.pretend_transport("redis", Channel)
    worker.install(connections.install)
    assert "conn_or_acquire" not in vars(Channel(connection_to()))


def test_two_callers_never_have_the_same_connection(steps):
    steps.pool.get_connection.side_effect = ["first", "second"]
    pool = TakingTurns(steps.pool, exempt=7)
    assert [pool.get_connection(), pool.get_connection()] == ["first", "second"]
