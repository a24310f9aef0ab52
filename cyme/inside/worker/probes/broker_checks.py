"""Asks the broker, over a short connection, whether it explains why a worker does nothing."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from cyme.inside.private_connections import new_connection

CHECK_TIMEOUT_S = 5.0

_UNUSED_NAME = "cyme.probe"


def shared_queues(queues: Iterable[Any]) -> list[str]:
    """Return the names of the queues from which each idle consumer would get a waiting task."""
    return [
        each.name
        for each in queues
        if not (each.exclusive or (each.queue_arguments or {}).get("x-single-active-consumer"))
    ]


def has_waiting(app: Any, queues: Sequence[str]) -> bool | None:
    """Return whether messages wait in some queues; None if this kind of broker is not checked.

    It raises unless the broker also takes a write, because a full one blocks only those who write.
    Empty queues already explain an idle worker, so they need no write.
    """
    connection = new_connection(app, timeout_s=CHECK_TIMEOUT_S)
    check = {"amqp": _on_amqp, "redis": _on_redis}.get(connection.get_transport_cls().driver_type)
    return None if check is None else check(connection, queues)


def _on_amqp(connection: Any, queues: Sequence[str]) -> bool:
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
    return bool(waiting)


def _on_redis(connection: Any, queues: Sequence[str]) -> bool:
    from redis import Redis  # noqa: PLC0415 - a worker on RabbitMQ may lack it

    with connection:
        connection.connect()
        channel = connection.default_channel
        # Kombu's own client adds the prefix to some commands only.
        client: Any = Redis(connection_pool=channel.client.connection_pool)
        prefix, steps = channel.global_keyprefix or "", channel.priority_steps
        lists = [prefix + channel._q_for_pri(it, step) for it in queues for step in steps]  # noqa: SLF001
        waiting = client.exists(*lists) if lists else 0
        if waiting or not queues:
            client.delete(prefix + _UNUSED_NAME)
        return bool(waiting)
