"""A client of a broker. It uses only the protocol, so its server may be imitated or real."""

import pytest
from kombu import Connection, Queue
from kombu.exceptions import ChannelError

from cyme.models.records import Broker
from tests.adapters.redis import Scores
from tests.waiting import eventually

#: The parameters of the fixtures ``any_rabbitmq``, ``any_redis`` and ``any_broker``.
REAL_RABBITMQ = pytest.param("real_rabbitmq", marks=[pytest.mark.rabbitmq, pytest.mark.long])
REAL_REDIS = pytest.param("real_redis", marks=[pytest.mark.redis, pytest.mark.long])
RABBITMQS = ["rabbitmq", REAL_RABBITMQ]
REDISES = ["redis", REAL_REDIS]

#: For a test that injects a fault, and has fixtures that use ``any_rabbitmq``.
imitated = pytest.mark.parametrize("any_rabbitmq", ["rabbitmq"], indirect=True)


class Client(Connection):
    def __init__(self, url):
        # With confirms, another connection finds a message as soon as it is sent.
        super().__init__(url, transport_options={"confirm_publish": True})
        self.broker = Broker(url)

    def declare(self, name, arguments=None, **options):
        Queue(name, queue_arguments=arguments, **options)(self).declare()

    def add(self, key, body=b"[[], {}, {}]", content_type="application/json", **options):
        self.Producer().publish(
            body, key, content_type=content_type, content_encoding="binary", **options
        )

    def add_tasks(self, name, *ids):
        for each in ids:
            self.add(name, headers={"id": each, "task": "mail"})
        eventually(lambda: self.length(name) >= len(ids))  # a quorum queue counts late

    def length(self, name):
        """Return how many messages wait in a queue; None if it is missing."""
        try:
            return self.default_channel.queue_declare(name, passive=True).message_count
        except ChannelError:
            return None

    def has_exchange(self, name):
        try:
            self.default_channel.exchange_declare(name, "direct", passive=True)
        except ChannelError:
            return False
        return True

    def take(self, name):
        """Remove all messages of a queue, and return them."""
        queue = Queue(name)(self)
        return list(iter(lambda: queue.get(no_ack=True), None))

    def take_ids(self, name):
        return [each.headers["id"] for each in self.take(name)]

    def take_bodies(self, name):
        return [each.body.decode() for each in self.take(name)]

    def store(self, keys):
        """Write keys of Redis, whose values have the types that the imitation keeps."""
        redis = self.default_channel.client
        for key, value in keys.items():
            match value:
                case list():
                    redis.lpush(key, *reversed(value))
                case set():
                    redis.sadd(key, *value)
                case Scores():
                    redis.zadd(key, value)
                case dict():
                    redis.hset(key, mapping=value)
                case _:
                    redis.set(key, value)
