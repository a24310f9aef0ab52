"""Lets a branch poll its own workers without waking all others on the broker.

Celery broadcasts each command, and each worker decodes it to see whether it is meant. With polls
from every branch, an idle worker would cost more with each machine of the cluster.

A worker names its *route* in the brief reply to a poll. On RabbitMQ that is its queue for commands.
On Redis it is a routing key that the workers of one branch subscribe to, beside the broadcast.
"""

from __future__ import annotations

from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.commands import ROUTE_KEY


def install(hooks: Hooks) -> None:
    subscription = _Subscription(hooks.app.control.mailbox, hooks.worker.hostname)
    with hooks.app.connection_for_read() as connection:  # it is not opened
        transport = connection.get_transport_cls()
    if transport.driver_type == "redis":
        hooks.wrap(transport.Channel, "_subscribe", subscription.begin)
        hooks.wrap(transport.Channel, "_unsubscribe_from", subscription.end)
        hooks.wrap(transport.Channel, "_receive_one", subscription.receive)
    hooks.extend_control(type("NamingRoute", (_NamingRoute,), {"subscription": subscription}))


class _Subscription:
    """The subscription on Redis. It begins and ends with that to the broadcast."""

    def __init__(self, mailbox: Any, node: str) -> None:
        self._exchange = mailbox.exchange.name
        self._queue = mailbox.get_queue(node).name
        self._key = node.rpartition("@")[2]
        self._channel: Any = None

    @property
    def route(self) -> str:
        return "" if self._channel is None else self._key

    def begin(self, subscribe: Any, channel: Any) -> None:
        subscribe(channel)
        if channel.fanout_patterns and self._queue in channel.active_fanout_queues:
            # A command of its own, because Redis refuses a whole command for one forbidden topic.
            channel.subclient.psubscribe(self._topic(channel))
            self._channel = channel

    def end(self, unsubscribe: Any, channel: Any, queue: str) -> None:
        if channel is self._channel and queue == self._queue:
            self._leave()
        unsubscribe(channel, queue)

    def receive(self, receive: Any, channel: Any, client: Any) -> Any:
        try:
            return receive(channel, client)
        except channel.ResponseError:
            if channel is not self._channel:
                raise
            self._leave()  # the user's ACL names only Celery's own topics
            return None

    def _leave(self) -> None:
        channel = self._channel
        self._channel = None
        if getattr(channel.subclient.connection, "_sock", None):
            channel.subclient.punsubscribe(self._topic(channel))

    def _topic(self, channel: Any) -> str:
        return str(channel._get_publish_topic(self._exchange, self._key))  # noqa: SLF001


class _NamingRoute:
    """A mixin for ``kombu.pidbox.Node``."""

    subscription: _Subscription
    _queue = ""

    def listen(self, *args: Any, **options: Any) -> Any:
        consumer = super().listen(*args, **options)  # type: ignore[misc]
        server = getattr(consumer.channel.connection, "server_properties", {})
        # The branch names several queues in one message, which is an extension of RabbitMQ.
        self._queue = consumer.queues[0].name if server.get("product") == "RabbitMQ" else ""
        return consumer

    def handle_call(self, method: str, arguments: dict[str, Any]) -> Any:
        reply = super().handle_call(method, arguments)  # type: ignore[misc]
        route = self._queue or self.subscription.route
        if route and method == "active_queues" and arguments.get("brief"):
            return [*reply, {ROUTE_KEY: route}]
        return reply
