"""Short-lived signs at a broker, by which a branch shows that it runs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from amqp import Message
from amqp.exceptions import NotFound, PreconditionFailed
from redis import Redis

from cyme.worker_protocol.queue_arguments import EXPIRING

#: A sign lasts this long, in milliseconds.
SIGN_MS: Final = 15_000

KEY_PREFIX: Final = "cyme-sign."
#: Named like the event queue. The sign is a message, because a reader renews the queue.
_QUEUE_PREFIX: Final = "celeryev.cyme-sign."

_QUEUE: Final = {**EXPIRING, "x-message-ttl": SIGN_MS, "x-expires": 4 * SIGN_MS}


def swapped(connection: Any, own: Sequence[str], wanted: Sequence[str]) -> Iterator[str]:
    """Leave some signs on RabbitMQ or Redis, and yield those of ``wanted`` that are there."""
    channel = connection.default_channel
    if connection.transport.driver_type == "redis":
        client = Redis(connection_pool=channel.pool)
        prefix = f"{channel.global_keyprefix}{KEY_PREFIX}"
        for sign in own:
            client.set(prefix + sign, "", px=SIGN_MS)
        yield from (sign for sign in wanted if client.exists(prefix + sign))
        return
    prefix = _QUEUE_PREFIX
    for sign in own:
        # A branch before Cyme 0.6 declares other arguments. A node that is down keeps its queue.
        with suppress(NotFound, PreconditionFailed):
            channel.queue_declare(prefix + sign, durable=True, auto_delete=False, arguments=_QUEUE)
        channel.basic_publish(Message(""), routing_key=prefix + sign)
    yield from (sign for sign in wanted if has_amqp_sign(channel, sign))


def has_amqp_sign(channel: Any, sign: str) -> bool:
    with suppress(NotFound):
        return bool(channel.queue_declare(_QUEUE_PREFIX + sign, passive=True).message_count)
    return False
