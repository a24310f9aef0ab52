"""A connection to the broker for one thread, apart from those of the consumer."""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from kombu.utils.url import parse_url

from cyme.worker_protocol.limits.session import ANSWER_S
from cyme.worker_protocol.redis import with_sentinel_timeouts

CONNECT_TIMEOUT_S = 2.0

#: The URL that the consumer of an application uses, if the application has several.
_followed: WeakKeyDictionary[Any, str] = WeakKeyDictionary()


def follow(app: Any, connection: Any) -> None:
    """Let new connections try the server of this one first. The others may not share its data."""
    for url in connection.alt:
        parts = parse_url(url)
        port = parts["port"] or connection.transport.default_port
        is_at_port = port == (connection.port or connection.transport.default_port)
        if is_at_port and parts["hostname"] == connection.hostname:
            _followed[app] = url
            return


def connection_beside_consumer(app: Any, **options: Any) -> Any:
    """Return a connection to the consumer's server that is not open yet.

    ``broker_write_url`` may lead to another server, where no branch listens.
    """
    connection = app.connection_for_read(**options)
    if url := _followed.get(app):
        connection.switch(url)
    connection.transport_options.update(with_sentinel_timeouts(connection.transport_options))
    return connection


def new_connection(app: Any, heartbeat_s: int = 0, *, timeout_s: float | None = None) -> Any:
    """Return a connection with timeouts that is not open yet.

    Args:
        timeout_s: Replaces the usual timeouts for connecting, and for each answer of Redis.
    """
    connect_s = timeout_s or CONNECT_TIMEOUT_S
    answer_s = timeout_s or ANSWER_S
    connection = connection_beside_consumer(app, connect_timeout=connect_s, heartbeat=heartbeat_s)
    if connection.get_transport_cls().driver_type == "redis":  # it ignores that timeout
        timeouts = {"socket_connect_timeout": connect_s, "socket_timeout": answer_s}
        connection.transport_options.update(timeouts)
    return connection


def connect(connection: Any) -> None:
    """Try each host of the broker, without a pause."""
    connection.ensure_connection(max_retries=len(connection.alt), interval_start=0, interval_step=0)


def drop(connection: Any) -> None:
    """Close a connection without waiting for the broker."""
    with suppress(Exception):
        pool = getattr(connection._default_channel, "_pool", None)  # noqa: SLF001 - Redis has one
        if pool is not None:
            pool.disconnect()
    with suppress(Exception):
        connection.collect()
