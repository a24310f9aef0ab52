"""Lets a worker use few connections to Redis, because small hosted plans allow only twenty.

Kombu opens two for each channel, and a worker has channels for tasks, commands and replies. Only
two connections ever block: one waits for tasks, and one for commands. All other commands of the
worker are short, so they take turns on the third. The outbox adds one for the events, and the
reliable fetch one for each list on which it waits.

Laws:

* the shared connection is in a pool of redis-py, which never gives it to two callers at once;
* the consumer never waits for a turn, because that would slow a pool of greenlets by a quarter. So
  such a pool, or one of threads, opens another connection when it is busy;
* a reconnect of the consumer replaces the shared connection;
* tasks send over their own channels, each with one connection;
* channels with another URL or other options, and the processes of the pool, share nothing.
"""

from __future__ import annotations

import threading
from contextlib import suppress
from functools import partial
from typing import Any

from celery import current_task

from cyme.inside.worker.connections import green_control, taken_messages
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent

#: Callers open other connections while one command keeps the shared one for this many seconds.
SHARED_CONNECTION_WAIT_S = 2.0


def install(hooks: Hooks) -> None:
    with hooks.app.connection_for_read() as connection:  # it is not opened
        transport = connection.get_transport_cls()
    if transport.driver_type == "redis":
        sharing = _Sharing(hooks.worker, hooks.life)
        hooks.wrap(transport.Channel, "__init__", sharing.open_channel)
        # The consumer's last commands would hang on a dead connection.
        hooks.on(LifecycleEvent.CONNECTION_LOST, lambda _error: sharing.disconnect())
        hooks.on(LifecycleEvent.CONNECTED, sharing.follow)
        green_control.install(hooks)
        taken_messages.install(hooks, transport.Channel)


class _Sharing:
    """Has the shared client, which also serves tasks that end while the consumer reconnects."""

    def __init__(self, worker: Any, life: Life) -> None:
        self._worker = worker
        self._life = life
        self._client: Any = None
        self._target: object = None

    def open_channel(self, original: Any, channel: Any, *args: Any, **kwargs: Any) -> None:
        try:
            original(channel, *args, **kwargs)
        except Exception:
            # Before Kombu 5.4, collecting such a channel as garbage stops the consumer's polling.
            channel.connection = None
            raise
        consumer = getattr(self._worker, "consumer", None)
        is_main = consumer is not None and not self._life.is_forked
        connection = channel.connection.client
        # Kombu has sent one ping over the connection for blocking reads. The consumer will need it,
        # and before version 5.7 its event loop would stop reading if that connection closed.
        if current_task or (is_main and connection is not self._worker.consumer.connection):
            channel.async_pool.disconnect()
        if not is_main:
            return
        channel.cyme_target = connection.as_uri(include_password=True), connection.transport_options
        channel.conn_or_acquire = partial(self._conn_or_acquire, channel)

    def follow(self, connection: Any) -> None:
        """Share the pool of the consumer's channel, unless one for its server is shared already."""
        self.disconnect()  # it may be dead without having been closed
        channel = connection.default_channel
        if channel.cyme_target != self._target:
            client = channel._create_client()  # noqa: SLF001 - it knows the application's options
            client.connection_pool = TakingTurns(client.connection_pool, threading.get_ident())
            channel._pool = None  # noqa: SLF001 - or its end would cut the commands of others
            self._client = client
            self._target = channel.cyme_target

    def disconnect(self) -> None:
        if self._client is not None:
            self._client.connection_pool.disconnect()

    def _conn_or_acquire(self, channel: Any, client: Any = None) -> Any:
        if channel.cyme_target == self._target and not self._life.is_forked and not current_task:
            client = client or self._client
        return type(channel).conn_or_acquire(channel, client)


class TakingTurns:
    """Wraps a pool of redis-py, so that a caller waits for a busy connection and opens no other.

    redis-py's ``BlockingConnectionPool`` with one connection would block for ever, because Kombu
    sends a command within a transaction when it returns a message. Here that gets a second one.

    Args:
        exempt: The thread or greenlet that never waits.
    """

    def __init__(self, pool: Any, exempt: int | None = None) -> None:
        self._pool = pool
        self._exempt = exempt
        self._turn = threading.RLock()  # gevent and eventlet make it a lock for greenlets
        self._turns_taken = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pool, name)

    def get_connection(self, *args: Any, **kwargs: Any) -> Any:
        if threading.get_ident() != self._exempt:
            self._await_turn()
        try:
            return self._pool.get_connection(*args, **kwargs)
        except BaseException:
            self._end_turn()
            raise

    def release(self, connection: Any) -> None:
        try:
            self._pool.release(connection)
        finally:
            self._end_turn()

    def disconnect(self) -> None:
        """Close the connections, after the command that is under way."""
        self._await_turn()
        try:
            self._pool.disconnect()
        finally:
            self._end_turn()

    def _await_turn(self) -> None:
        """Wait for the turn for as long as the line moves."""
        taken_before = None
        while taken_before != self._turns_taken:
            taken_before = self._turns_taken
            if self._turn.acquire(timeout=SHARED_CONNECTION_WAIT_S):
                self._turns_taken += 1
                return

    def _end_turn(self) -> None:
        with suppress(RuntimeError):  # the caller is exempt, or has waited in vain
            self._turn.release()
