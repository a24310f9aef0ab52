"""A connection to the broker for one thread, apart from those of the consumer."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from cyme.worker_protocol.limits.session import ANSWER_S

CONNECT_TIMEOUT_S = 2.0


def new_connection(app: Any, heartbeat_s: int) -> Any:
    timeouts = {"socket_timeout": ANSWER_S, "socket_connect_timeout": CONNECT_TIMEOUT_S}
    return app.connection_for_read(
        connect_timeout=CONNECT_TIMEOUT_S, heartbeat=heartbeat_s, transport_options=timeouts
    )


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
