"""A worker names a route for polls only while that route reaches it."""

from unittest.mock import call

import pytest
from redis import Connection as RedisConnection
from redis.client import PubSub

from cyme.inside.worker import direct_polls
from cyme.worker_protocol.commands import ROUTE_KEY
from tests.doubles import double

COMMANDS = "w1@box.celery.pidbox"
TOPIC = "celery.pidbox/box"


class Channel:
    """Kombu's channel on Redis."""

    ResponseError = PermissionError
    _get_publish_topic = "{}/{}".format

    def __init__(self, queue=COMMANDS, *, fanout_patterns=True):
        self.active_fanout_queues, self.fanout_patterns = {queue}, fanout_patterns
        self.subclient = double(PubSub, connection=double(RedisConnection))
        self._subscribe()

    def _subscribe(self):
        """Subscribe to the broadcast."""

    def _unsubscribe_from(self, queue):
        self.active_fanout_queues.discard(queue)

    def _receive_one(self, client):
        return client()


def node_on(worker, driver_type):
    worker.pretend_transport(driver_type, Channel if driver_type == "redis" else None)
    worker.install(direct_polls.install)
    handlers = dict.fromkeys(["active", "active_queues", "scheduled"], lambda *_, **__: [])
    return worker.app.control.mailbox.Node(worker.hostname, handlers=handlers)


@pytest.fixture
def node(worker):
    return node_on(worker, "redis")


def poll(node):
    return node.handle_call("active_queues", {"brief": True})


def test_on_redis_the_route_lasts_as_long_as_the_subscription_to_commands(node):
    channel = Channel()
    for queue in ("broadcasts", "zoo"):
        channel._unsubscribe_from(queue)
    Channel("broadcasts")._unsubscribe_from(COMMANDS)
    assert poll(node) == [{ROUTE_KEY: "box"}]
    channel._unsubscribe_from(COMMANDS)
    assert (poll(node), channel.active_fanout_queues) == ([], set())
    assert channel.subclient.method_calls == [call.psubscribe(TOPIC), call.punsubscribe(TOPIC)]


def test_without_patterns_there_is_no_route(node):
    assert Channel(fanout_patterns=False).subclient.method_calls == poll(node) == []


def test_a_forbidden_topic_costs_only_the_route(node):
    def refuse():
        raise PermissionError

    channel = Channel()
    assert channel._receive_one(lambda: "command") == "command"
    assert (channel._receive_one(refuse), poll(node)) == (None, [])
    with pytest.raises(PermissionError):
        channel._receive_one(refuse)


@pytest.mark.parametrize(
    ("command", "brief"), [("active_queues", False), ("active", True), ("scheduled", True)]
)
def test_other_replies_stay_as_they_are(node, command, brief):
    Channel()
    assert node.handle_call(command, {"brief": brief}) == []


@pytest.mark.parametrize(
    ("product", "reply"), [("RabbitMQ", [{ROUTE_KEY: COMMANDS}]), ("LavinMQ", []), ("qpid", [])]
)
def test_on_rabbitmq_the_route_is_the_queue_for_commands(worker, product, reply):
    node = node_on(worker, "amqp")
    worker.channel.connection.server_properties = {"product": product}
    node.listen(worker.channel)
    assert poll(node) == reply


def test_a_relayed_broker_has_no_route(worker):
    assert poll(node_on(worker, "sqs")) == []
