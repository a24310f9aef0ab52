"""Asks the broker, over a short connection, whether it explains why a worker does nothing."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

CHECK_TIMEOUT_S = 5.0

_UNUSED_NAME = "cyme.probe"


def shared_queues(queues: Iterable[Any]) -> list[str]:
    """Return the names of the queues from which each idle consumer would get a waiting task."""
    return [
        each.name
        for each in queues
        if not (each.exclusive or (each.queue_arguments or {}).get("x-single-active-consumer"))
    ]


def count_waiting(app: Any, queues: Sequence[str]) -> int | None:
    """Return how many messages wait in some queues; None if this kind of broker is not checked.

    It raises unless the broker also takes a write, because a full one blocks only those who write.
    Empty queues already explain an idle worker, so they need no write.
    """
    connection = app.connection_for_read(connect_timeout=CHECK_TIMEOUT_S, heartbeat=0)
    count = {"amqp": _on_amqp, "redis": _on_redis}.get(connection.get_transport_cls().driver_type)
    return None if count is None else count(connection, queues)


def _on_amqp(connection: Any, queues: Sequence[str]) -> int:
    client = connection.connect()
    try:
        client.sock.settimeout(CHECK_TIMEOUT_S)
        channel = client.channel()
        waiting = sum(channel.queue_declare(name, passive=True).message_count for name in queues)
        if waiting or not queues:
            channel.basic_publish_confirm(channel.prepare_message(b""), routing_key=_UNUSED_NAME)
        client.close()
    finally:
        client.collect()  # after a timeout, an orderly close would wait again
    return int(waiting)


def _on_redis(connection: Any, queues: Sequence[str]) -> int:
    timeouts = dict.fromkeys(("socket_timeout", "socket_connect_timeout"), CHECK_TIMEOUT_S)
    connection.transport_options.update(timeouts)
    with connection:
        connection.connect()
        channel = connection.default_channel
        waiting = sum(map(channel._size, queues))  # noqa: SLF001 - declaring an empty list fails
        if waiting or not queues:
            with channel.conn_or_acquire() as client:
                client.delete(_UNUSED_NAME)
        return int(waiting)
