"""The lists of Redis are read with one socket and few commands, also on old or strict servers."""

import json
import socket

import pytest
from kombu import Producer
from redis import Redis, ResponseError
from redis import TimeoutError as RedisTimeout

from cyme.brokers.connection.redis_channels import ListReader
from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX, filled_lists, oldest_messages
from cyme.brokers.connection.redis_routes import lists_for
from cyme.models.records import Broker
from tests.adapters.client import REAL_REDIS
from tests.adapters.redis import REDIS, Error


@pytest.fixture
def channel(connected):
    return connected(REDIS).default_channel


@pytest.fixture
def client(channel):
    return Redis(connection_pool=channel.pool)


def message(body):
    return json.dumps({"body": body, "properties": {"delivery_tag": body}})


def test_the_messages_of_a_block_are_sent_together(redis, channel):
    before = redis.writes
    with channel.pipelined():
        for _ in range(3):
            Producer(channel, auto_declare=False).publish("hi", routing_key="q")
    assert (len(redis.keys["q"]), redis.writes - before) == (3, 1)


def test_many_messages_are_read_in_one_round_trip_over_the_only_socket(redis, channel):
    redis.keys["q"] = [message(each) for each in "cba"]
    came = []
    before = redis.writes
    ListReader(channel, "q", came.append).read(1, 1, expects_many=True)
    assert [each.body for each in came] == [b"a", b"b", b"c"]
    assert (redis.writes - before, redis.connections) == (1, 1)


def test_a_server_that_refuses_client_still_serves(redis, connected):
    redis.forbidden.add("CLIENT")
    assert connected(REDIS).default_channel.client.ping()


def test_a_read_that_times_out_continues_with_the_next_call(redis, channel):
    came = []
    reader = ListReader(channel, "q", came.append)
    with pytest.raises(TimeoutError):
        reader.read(0.1, 1)
    redis.keys["q"] = [message("late")]
    reader.read(0.1, 1)
    assert ([each.body for each in came], len(redis.arguments_of("BRPOP"))) == ([b"late"], 1)


def test_an_old_server_gets_whole_seconds_after_its_refusal(redis, channel):
    redis.replies["BRPOP"] = Error("ERR timeout is not an integer or out of range")
    reader = ListReader(channel, "q", print)
    reader.read(1, 0.5)
    reader.read(1, 0.5)
    assert [each[-1] for each in redis.arguments_of("BRPOP")] == ["0.5", "1"]


def test_any_other_refusal_of_a_read_is_raised(redis, channel):
    redis.forbidden.add("BRPOP")
    with pytest.raises(ResponseError, match="brpop"):
        ListReader(channel, "q", print).read(1, 0.5)


def test_only_lists_with_messages_are_reported_and_few_keys_are_checked_once(redis, client):
    redis.keys["b"] = ["1", "2"]
    assert filled_lists(client, ["a", "b"]) == {"b": 2}
    assert redis.arguments_of("EXISTS") == [("a", "b")]


@pytest.mark.parametrize(
    ("any_redis", "forbidden"),
    [
        ("redis", set()),
        ("redis", {"EVAL"}),
        pytest.param("real_redis", set(), marks=REAL_REDIS.marks),
    ],
    indirect=["any_redis"],
)
def test_the_oldest_message_is_read_with_or_without_scripts(redis, any_redis, forbidden):
    redis.forbidden = forbidden
    any_redis.store({"q": ["new", "old"], "large": ["x" * (MESSAGE_BYTES_MAX + 1)], "text": "x"})
    oldest = oldest_messages(any_redis.default_channel.client, ["q", "large", "text", "empty"])
    assert oldest == {"q": b"old", "large": b""}


def test_a_large_message_stays_on_a_server_that_runs_scripts(redis, client):
    redis.keys["large"] = ["x" * (MESSAGE_BYTES_MAX + 1)]
    oldest_messages(client, ["large"])
    assert redis.arguments_of("LRANGE") == []


@pytest.mark.parametrize(("kind", "lists"), [("direct", ["orders"]), ("headers", [])])
def test_a_message_goes_to_the_bound_queues_that_have_a_name(any_redis, kind, lists):
    any_redis.store({"_kombu.binding.shop": {"pay\x06\x16\x06\x16orders", "pay\x06\x16\x06\x16"}})
    channel = any_redis.default_channel
    assert list(lists_for(channel, {"properties": {}}, "shop", "pay", kind)) == lists


def test_after_a_timeout_no_connection_is_opened_while_the_server_stands_still(redis, connected):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        broker = Broker(f"redis://127.0.0.1:{silent.getsockname()[1]}/0")
        connection = connected(broker).default_channel.pool.make_connection()
        connection.connect()
        with pytest.raises(RedisTimeout):
            connection.read_response()
        before = redis.connections
        connection.socket_timeout = 0.001
        with pytest.raises(RedisTimeout):
            connection.connect()
        assert redis.connections == before
        silent.accept()[0].close()
        connection.socket_timeout = 60
        connection.connect()
        assert redis.connections == before + 1
