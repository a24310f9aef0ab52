"""A connection to the broker for one thread, apart from those of the consumer."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from cyme.worker_protocol.limits.session import ANSWER_S

CONNECT_TIMEOUT_S = 2.0


def new_connection(app: Any, heartbeat_s: int = 0, *, timeout_s: float | None = None) -> Any:
    """Return a connection that is not open yet.

    Args:
        timeout_s: Replaces the usual timeouts for connecting, and for each answer of Redis.
    """
    connect_s = timeout_s or CONNECT_TIMEOUT_S
    answer_s = timeout_s or ANSWER_S
    connection = app.connection_for_read(connect_timeout=connect_s, heartbeat=heartbeat_s)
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
