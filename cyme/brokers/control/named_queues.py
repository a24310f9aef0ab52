"""Finds the queues that a broker names by itself, without a worker. It reads no message."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import redis
from amqp.exceptions import ChannelError

from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.inspection import DEFAULT_QUEUE
from cyme.models.records import Broker

#: Limits on the scans, the keys of each scan, and the exchanges and queues that are read.
_SCANS_MAX: Final = 100
_KEYS_AT_ONCE: Final = 1_000
_NAMED_MAX: Final = 100

_BINDINGS: Final = "_kombu.binding."

#: The queues that each worker or monitor has for itself, which a killed one leaves behind.
_PRIVATE_PREFIXES: Final = ("bcast.", "celeryev.")
_PRIVATE_SUFFIXES: Final = (".pidbox", ".dq", ".dq2")


def named_queues(channel: Any, broker: Broker) -> set[str]:
    """Return the default queue and the bound ones. RabbitMQ does not show bindings over AMQP."""
    if broker.kind is REDIS:
        return {DEFAULT_QUEUE, *sorted(_bound_on_redis(channel, broker))[:_NAMED_MAX]}
    if broker.kind is RABBITMQ:
        with suppress(ChannelError):  # there is no such queue, or this user may not ask
            channel.queue_declare(queue=DEFAULT_QUEUE, passive=True)
            return {DEFAULT_QUEUE}
    return set()


def _bound_on_redis(channel: Any, broker: Broker) -> set[str]:
    client: Any = redis.Redis(connection_pool=channel.pool)
    prefix = f"{channel.global_keyprefix or ''}{_BINDINGS}"
    names = set[str]()
    with suppress(redis.ResponseError):  # this user may not ask
        for key in _keys_with(client, prefix):
            exchange = key.removeprefix(prefix)
            if exchange == broker.options.event_exchange or exchange.endswith(".pidbox"):
                continue
            # A binding is a routing key, a pattern and a queue.
            bindings = (it.decode(errors="replace") for it in client.srandmember(key, _NAMED_MAX))
            names.update(each.rpartition(channel.sep)[2] for each in bindings)
    return {name for name in names if not _is_private(name)}


def _keys_with(client: Any, prefix: str) -> list[str]:
    cursor = 0
    keys = list[str]()
    for _ in range(_SCANS_MAX):
        # A key prefix may have the special characters of a pattern, so it is compared afterwards.
        cursor, batch = client.scan(cursor, f"*{_BINDINGS}*", count=_KEYS_AT_ONCE)
        keys += (each.decode(errors="replace") for each in batch)
        if not cursor:
            break
    return [each for each in keys if each.startswith(prefix)][:_NAMED_MAX]


def _is_private(name: str) -> bool:
    return name.startswith(_PRIVATE_PREFIXES) or name.endswith(_PRIVATE_SUFFIXES)
