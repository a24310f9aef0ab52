"""Lets a worker use three connections to Redis, because small hosted plans allow only twenty.

Kombu opens two for each channel, and a worker has four channels: for tasks, commands, replies and
events. Only two connections ever block: one waits for tasks, and one for commands.

Laws:

* only the thread of the event loop shares a connection, so no command waits for another one;
* the shared connection is the consumer's, so a reconnect replaces it;
* channels with another URL or other options, and the processes of the pool, share nothing.
"""

from __future__ import annotations

import os
from functools import partial
from threading import get_ident
from typing import Any

from cyme.inside.worker.hooks import Hooks


def install(hooks: Hooks) -> None:
    with hooks.app.connection_for_read() as connection:  # it is not opened
        transport = connection.get_transport_cls()
    if transport.driver_type == "redis":
        hooks.wrap(transport.Channel, "__init__", _Sharing(hooks.worker).open_channel)


class _Sharing:
    def __init__(self, worker: Any) -> None:
        self._worker = worker
        self._thread = get_ident()

    def open_channel(self, original: Any, channel: Any, *args: Any, **kwargs: Any) -> None:
        original(channel, *args, **kwargs)
        consumer = getattr(self._worker, "consumer", None)
        if consumer is None or consumer.pid != os.getpid():
            return
        connection = channel.connection.client
        # Kombu has sent one ping over the connection for blocking reads. The consumer will need it,
        # and before version 5.7 its event loop would stop reading if that connection closed.
        if connection is not consumer.connection:
            channel.async_pool.disconnect()
        channel.cyme_target = connection.as_uri(include_password=True), connection.transport_options
        if consumer.hub:
            channel.conn_or_acquire = partial(self._client, consumer, channel)

    def _client(self, consumer: Any, channel: Any, client: Any = None) -> Any:
        """Do as ``conn_or_acquire``, with the consumer's channel where that is possible."""
        shared = getattr(consumer.connection, "_default_channel", None)
        if (
            shared is not None
            and not shared.closed
            and shared.cyme_target == channel.cyme_target
            and (get_ident(), os.getpid()) == (self._thread, consumer.pid)
        ):
            channel = shared
        return type(channel).conn_or_acquire(channel, client)
