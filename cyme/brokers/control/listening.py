"""Asks the broker which workers and branches are connected. None of them has to answer for that."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import redis
from amqp.exceptions import ChannelError, ResourceLocked
from kombu import Connection

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import temporary_connection
from cyme.models.broker import REDIS
from cyme.models.records import Broker

_NOT_FOUND: Final = 404
_CLIENT_LIST_TIMEOUT_S: Final = 8.0


def connected_branches(branch_id: str, broker: Broker) -> set[str] | None:
    """Return names that include the ids of all connected branches; None if they are not shown."""
    if broker.kind is not REDIS:
        return None
    name = f"cyme-{branch_id}-clients"
    with (
        temporary_connection(broker, name) as connection,
        answering(broker, _CLIENT_LIST_TIMEOUT_S),
    ):
        try:
            clients = connection.default_channel.client.client_list()
        except redis.ResponseError:  # this user may not ask
            return None
    databases = {each.get("db") for each in clients if each.get("name") == name}
    if not databases:  # a proxy hides the names
        return None
    names = (each.get("name", "") for each in clients if each.get("db") in databases)
    return {each.removeprefix("cyme-") for each in names if each.startswith("cyme-")}


def listening(
    connection: Connection, exchange: str, nodes: Sequence[str], others: int
) -> set[str] | None:
    """Do as ``WorkerSurveys.connected`` for the workers of a ``control_exchange``."""
    mailbox = f"{exchange}.pidbox"
    if connection.transport.driver_type == "redis":
        count = _subscribers(connection.default_channel, mailbox)
        return None if count is None or count < others else set(nodes[: count - others])
    if connection.transport.driver_type != "amqp":
        return None
    try:
        return {node for node in nodes if _consumers(connection, f"{node}.{mailbox}")}
    except ChannelError:  # this user may not ask
        return None


def listeners(connection: Connection, exchange: str, nodes: Sequence[str]) -> dict[str, int]:
    """Return how many workers share the mailbox of each node name; only RabbitMQ shows that."""
    try:
        return {node: _consumers(connection, f"{node}.{exchange}.pidbox") for node in nodes}
    except ChannelError:  # this user may not ask
        return {}


def _subscribers(channel: Any, mailbox: str) -> int | None:
    # Workers subscribe to a pattern, and only PUBLISH counts those. Kombu ignores an empty message.
    try:
        return int(channel.client.publish(channel._get_publish_topic(mailbox, ""), ""))  # noqa: SLF001
    except redis.ResponseError:  # this user may not ask
        return None


def _consumers(connection: Connection, queue: str) -> int:
    try:
        with connection.channel() as channel:
            return int(channel.queue_declare(queue, passive=True).consumer_count)
    except ResourceLocked:  # an exclusive queue, which ends with its connection
        return 1
    except ChannelError as exc:
        if exc.code != _NOT_FOUND:
            raise
        return 0
