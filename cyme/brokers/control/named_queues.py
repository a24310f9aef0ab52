"""Finds the queues that a broker names by itself, without a worker. It reads no message."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import redis
from amqp.exceptions import ChannelError

from cyme.brokers.connection.redis_layouts import BINDINGS, Layouts
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.inspection import DEFAULT_QUEUE
from cyme.models.records import Broker

#: Limits on the commands of the scan in one call, and on the exchanges and queues that are read.
_SCANS_MAX: Final = 100
_NAMED_MAX: Final = 100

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
    prefix = channel.global_keyprefix or ""
    layouts = channel.layouts or Layouts(prefix, broker.options.control_exchange)
    layouts.bindings.advance(client, _SCANS_MAX)
    exchanges = {key.removeprefix(prefix + BINDINGS) for key in layouts.bindings.keys}
    exchanges.discard(broker.options.event_exchange)
    of_tasks = sorted(each for each in exchanges if not each.endswith(".pidbox"))
    bindings = layouts.read_bindings(client, {DEFAULT_QUEUE, *of_tasks[:_NAMED_MAX]})
    return {each.queue for each in bindings if not _is_private(each.queue)}


def _is_private(name: str) -> bool:
    return name.startswith(_PRIVATE_PREFIXES) or name.endswith(_PRIVATE_SUFFIXES)
