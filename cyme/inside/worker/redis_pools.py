"""Connections to Redis that an addition shares with nobody."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

from cyme.worker_protocol.redis import sentinel_timeouts
from cyme.worker_protocol.storage.store import Storage

#: A pool with its own timeout waits this many seconds for a connection.
POOL_CONNECT_TIMEOUT_S = 5.0


def private_pool(channel: Any, timeout_s: float | None = None) -> Any:
    """Return a new pool with the options of a Kombu channel, also for Sentinel.

    Args:
        timeout_s: Replaces the application's timeout for each answer. It should be long: a Redis
            that stands still later counts each abandoned connection against ``maxclients``.
    """
    from redis import VERSION  # noqa: PLC0415 - a worker on RabbitMQ may lack it

    pool = channel._get_pool()  # noqa: SLF001 - it creates one
    changes: dict[str, float] = {"health_check_interval": 0}  # or each would begin with a ping
    if timeout_s is not None:
        changes.update(socket_timeout=timeout_s, socket_connect_timeout=POOL_CONNECT_TIMEOUT_S)
    options = pool.connection_kwargs  # a Unix socket lacks some
    options.update({name: value for name, value in changes.items() if name in options})
    for sentinel in getattr(getattr(pool, "sentinel_manager", None), "sentinels", ()):
        timeouts = sentinel_timeouts(getattr(channel, "sentinel_kwargs", None) or {})
        sentinel.connection_pool.connection_kwargs.update(timeouts)
    if VERSION >= (5,):
        options.setdefault("redis_connect_func", _log_in)
    return pool


def storage_on(connection: Any) -> Storage:
    """Return Cyme's storage over the pool of a Kombu connection that nobody else uses."""
    from redis import Redis  # noqa: PLC0415 - a worker on RabbitMQ may lack it

    # Kombu's own client would add the prefix to some keys once more.
    with connection.default_channel.conn_or_acquire() as client:
        return Storage(Redis(connection_pool=client.connection_pool), connection.transport_options)


@contextmanager
def pipelined(channel: Any) -> Iterator[None]:
    """Send the commands of a block in one round trip, on a channel that nobody else uses."""
    usual = channel.conn_or_acquire
    with usual() as client, client.pipeline(transaction=False) as pipeline:
        channel.conn_or_acquire = lambda _client=None: nullcontext(pipeline)
        try:
            yield
        finally:
            channel.conn_or_acquire = usual
        pipeline.execute()


def _log_in(connection: Any) -> None:
    """Log in without the two commands in which redis-py sends its own name and version."""
    connection.driver_info = connection.lib_name = connection.lib_version = None
    connection.on_connect()
