"""Asks the broker, over a short connection, whether it explains why a worker does nothing."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from cyme.inside.private_connections import new_connection

CHECK_TIMEOUT_S = 5.0

_UNUSED_NAME = "cyme.probe"


def has_waiting(app: Any, queues: Sequence[Any]) -> bool | None:
    """Return whether messages wait for a consumer of some queues; None for an unchecked broker.

    It raises unless the broker also takes a write, because a full one blocks only those who write.
    Empty queues already explain an idle worker, so they need no write. A write that the user's
    permissions forbid counts as taken, because the broker has read it.
    """
    connection = new_connection(app, timeout_s=CHECK_TIMEOUT_S)
    check = {"amqp": _on_amqp, "redis": _on_redis}.get(connection.get_transport_cls().driver_type)
    return None if check is None else check(connection, queues)


def _on_amqp(connection: Any, queues: Sequence[Any]) -> bool:
    from amqp.exceptions import AccessRefused  # noqa: PLC0415 - a worker on Redis does not need it

    client = connection.connect()
    try:
        client.sock.settimeout(CHECK_TIMEOUT_S)
        channel = client.channel()
        waiting = any(_waits_on_amqp(channel, each) for each in queues)
        if waiting or not queues:
            with suppress(AccessRefused):
                message = channel.prepare_message(b"")
                channel.basic_publish_confirm(message, routing_key=_UNUSED_NAME)
        client.close()
    finally:
        client.collect()  # after a timeout, an orderly close would wait again
    return waiting


def _waits_on_amqp(channel: Any, queue: Any) -> bool:
    """Return whether a queue has messages that an idle consumer would get."""
    from amqp.exceptions import ChannelError  # noqa: PLC0415 - as above

    arguments = queue.queue_arguments or {}
    if queue.exclusive or arguments.get("x-queue-type") == "stream":  # a stream keeps its messages
        return False
    try:
        found = channel.queue_declare(queue.name, passive=True)
    except ChannelError:  # it is missing or out of reach; py-amqp opens the channel again
        return False
    may_stand_by = arguments.get("x-single-active-consumer") and found.consumer_count
    return bool(found.message_count and not may_stand_by)


def _on_redis(connection: Any, queues: Sequence[Any]) -> bool:
    from redis import Redis  # noqa: PLC0415 - a worker on RabbitMQ may lack it
    from redis.exceptions import NoPermissionError  # noqa: PLC0415 - likewise

    with connection:
        connection.connect()
        channel = connection.default_channel
        # Kombu's own client adds the prefix to some commands only.
        client: Any = Redis(connection_pool=channel.client.connection_pool)
        prefix = channel.global_keyprefix or ""
        steps = channel.priority_steps
        lists = [prefix + channel._q_for_pri(it.name, step) for it in queues for step in steps]  # noqa: SLF001
        waiting = client.exists(*lists) if lists else 0
        if waiting or not queues:
            with suppress(NoPermissionError):
                client.delete(prefix + _UNUSED_NAME)
        return bool(waiting)
