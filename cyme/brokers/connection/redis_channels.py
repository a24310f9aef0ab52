"""Makes kombu's channels on Redis fit hosted servers, which limit connections and block commands.

Laws:

* a channel has one socket, so a server that refuses new clients still serves it;
* many messages take no more round trips than one, whether they are sent or read;
* a server that refuses ``CLIENT`` only leaves the connection without a name;
* in a watch, a channel writes to the keys that the workers read (``redis_layouts``).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import cache, partial
from math import inf
from typing import Any

import msgspec
import redis

from cyme.base.greenlets.cooperation import give_way
from cyme.brokers.connection.redis_layouts import Layouts, reply_lists
from cyme.brokers.connection.redis_pauses import PatientConnection
from cyme.brokers.connection.serializers import json_in
from cyme.brokers.priorities import Layout, layout_in

#: A blocking read lasts at most and at least this many seconds. Redis takes 0 for no limit.
BLOCKING_READ_TIMEOUT_S = 1
BLOCKING_READ_S_MIN = 0.01

#: One read takes at most this many further messages.
BATCH_MAX = 200
#: Messages may gather for this many seconds before a read.
GATHER_MESSAGES_S = 0.03

#: The pool of redis-py needs the name of a command before version 5.3, and warns of it since.
_COMMAND = ("BRPOP",) if redis.VERSION < (5, 3) else ()


@cache
def for_hosted_servers(channel_class: type) -> type:
    """Return a subclass of kombu's channel for Redis or for Sentinel."""
    return type(channel_class.__name__, (_HostedChannel, channel_class), {})


class _HostedChannel:
    """A mixin for ``kombu.transport.redis.Channel``."""

    async_pool: Any
    connection: Any
    _pipeline: Any = None
    _separator: str | None = None  # that of the transport options

    def __init__(self, connection: Any, **options: Any) -> None:
        self.layouts: Layouts | None = connection.client.layouts
        self.own_layout = layout_in(connection.client.transport_options) or Layout()
        super().__init__(connection, **options)  # type: ignore[call-arg]

    @property
    def sep(self) -> str:
        """Kombu splits bindings at it. A binding with another one would break the application."""
        learned = self.layouts.separator if self.layouts else None
        return self._separator or learned or self.own_layout.separator

    @sep.setter
    def sep(self, separator: str) -> None:
        self._separator = separator

    def _q_for_pri(self, queue: str, priority: int) -> str:
        if self.layouts is None:
            return str(super()._q_for_pri(queue, priority))  # type: ignore[misc]
        return self.layouts.for_sending(queue, self.own_layout).list_for(queue, priority).name

    @property
    def pool(self) -> Any:
        """Kombu has a second pool for blocking reads, and opens a socket there for one ping."""
        return self.async_pool

    @contextmanager
    def pipelined(self) -> Iterator[None]:
        """Send the messages that the block publishes together, at its end."""
        with self.conn_or_acquire() as client, client.pipeline(transaction=False) as pipeline:
            self._pipeline = pipeline
            try:
                yield
            finally:
                self._pipeline = None
            pipeline.execute()

    def conn_or_acquire(self, client: Any = None) -> Any:
        if self._pipeline is not None:
            return nullcontext(self._pipeline)
        return super().conn_or_acquire(client)  # type: ignore[misc]

    def _connparams(self, asynchronous: bool = False) -> dict[str, Any]:
        parameters: dict[str, Any] = super()._connparams(asynchronous)  # type: ignore[misc]
        parameters.pop("client_name", None)  # redis-py fails to connect if the server refuses it
        name = self.connection.client.transport_options.get("client_name", "")
        if "path" not in parameters:
            bases = (PatientConnection, parameters["connection_class"])
            parameters["connection_class"] = type("Connection", bases, {})
        return {**parameters, "redis_connect_func": partial(_log_in, name)}


def _log_in(name: str, connection: Any) -> None:
    # redis-py would ping the new connection, and send its own name and version in two commands.
    connection.next_health_check = inf  # until the first reply
    connection.driver_info = connection.lib_name = connection.lib_version = None
    connection.on_connect()
    with suppress(redis.ResponseError):
        connection.send_command("CLIENT", "SETNAME", name, check_health=False)
        connection.read_response()


class ListReader:
    """Delivers the messages of one queue to a function, in place of ``drain_events``.

    Kombu keeps a socket for that alone. This reader returns its socket to the channel after each
    message, so that questions and their answers take turns on one.
    """

    def __init__(self, channel: Any, queue: str, on_message: Callable[[Any], None]) -> None:
        self._channel = channel
        self._on_message = on_message
        self._keys = reply_lists(channel, queue)
        self._pool = channel.pool
        self._blocked: Any = None  # the connection that waits for a message
        self._reads_batch = False  # whether the present wait does
        self._is_behind = False  # whether the last batch was full
        self._allows_batches = self._allows_fractions = True

    def read(self, timeout: float, left_s: float, *, expects_many: bool = False) -> None:
        """Wait for a message and deliver it; with ``expects_many``, also those behind it.

        Args:
            left_s: For how long the caller will go on reading. The server waits no longer.

        Raises:
            TimeoutError: The server is still waiting for one. The next call continues that wait.
        """
        if self._blocked is None:
            self._blocked = self._pool.get_connection(*_COMMAND)
            wait_s = max(round(left_s, 3), BLOCKING_READ_S_MIN) if self._allows_fractions else inf
            commands = [("BRPOP", *self._keys, min(BLOCKING_READ_TIMEOUT_S, wait_s))]
            self._reads_batch = expects_many and self._allows_batches
            if self._reads_batch:
                commands.append(("RPOP", self._keys[0], BATCH_MAX))
            self._blocked.send_packed_command(self._blocked.pack_commands(commands))
        if not self._blocked.can_read(timeout):
            raise TimeoutError
        self._finish()

    def let_gather(self, timeout_s: float) -> None:
        """Pause briefly if the next read can then take several messages in place of one."""
        if self._blocked is None and self._allows_batches and not self._is_behind:
            time.sleep(min(GATHER_MESSAGES_S, timeout_s))

    def catch_up(self) -> None:
        """Await the end of an earlier wait, which frees its socket."""
        try:
            if self._blocked is not None:
                self._finish()
        except redis.ConnectionError:  # servers close idle connections
            self.close()

    def close(self) -> None:
        """Give up a wait, so that the next command needs no second socket."""
        blocked = self._blocked
        self._blocked = None
        if blocked is not None:
            blocked.disconnect()
            self._pool.release(blocked)

    def delete(self) -> None:
        """Delete the messages that have not been read."""
        redis.Redis(connection_pool=self._pool).delete(*self._keys)

    def _finish(self) -> None:
        try:
            popped = self._blocked.read_response()
        except redis.ResponseError as exc:
            if "timeout is not an integer" not in str(exc):  # before Redis 6
                raise
            popped = None
            self._allows_fractions = False
        messages = [popped[1]] if popped else []
        if self._reads_batch:
            try:
                messages += self._blocked.read_response() or ()
            except redis.ResponseError:  # RPOP takes no count before Redis 6.2
                self._allows_batches = False
        blocked = self._blocked
        self._blocked = None
        self._pool.release(blocked)
        self._is_behind = len(messages) > BATCH_MAX
        for number, message in enumerate(messages):
            if number:  # each answer of a large application takes a millisecond
                give_way()
            self._on_message(self._unpacked(message))

    def _unpacked(self, data: bytes) -> Any:
        payload = json_in(data)
        properties = payload["properties"]
        if properties.get("body_encoding") == "base64":  # kombu takes three times as long for it
            payload["body"] = msgspec.convert(payload["body"], bytes)
            del properties["body_encoding"]
        return self._channel.Message(payload, channel=self._channel)
