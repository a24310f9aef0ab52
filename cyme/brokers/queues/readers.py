"""Reads the status of queues on AMQP, on Redis, and on kombu's other virtual transports.

No message is consumed to inspect it. A message that is taken and returned is marked as redelivered,
and Celery reacts to that. Only Redis can show waiting messages without taking them.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import redis
from amqp.exceptions import ChannelError, NotFound

from cyme.base.text.arguments import arguments_in
from cyme.brokers.connection.calls import kind_of
from cyme.brokers.connection.redis_layouts import learn, lists_of
from cyme.brokers.connection.redis_lists import (
    MESSAGE_BYTES_MAX,
    READ_SCRIPT,
    filled_lists,
    oldest_messages,
)
from cyme.brokers.interfaces import MISSING, QueueStatus
from cyme.brokers.moments import moment_of
from cyme.errors import FailureKind
from cyme.models.broker import RABBITMQ, REDIS, BrokerKind
from cyme.models.tasks import SENT_AT_HEADER, WaitingTask
from cyme.worker_protocol.depths import depth_of
from cyme.worker_protocol.rabbitmq import is_absent
from cyme.worker_protocol.redis import evaluate

#: A script keeps larger messages from being sent, but blocks the server while it copies one. So
#: after a larger message, the oldest message of its list is not read for this many seconds.
LARGE_PAUSE_S = 60.0

#: The number of Redis queues to query in one pipeline.
AT_ONCE = 100


def statuses(
    channel: Any,
    kind: BrokerKind,
    queues: Sequence[str],
    deadline: float,
    large: dict[str, float] | None = None,
) -> Mapping[str, QueueStatus]:
    """Return the status of each queue that could be read before the deadline.

    Args:
        deadline: Monotonic seconds.
        large: When the oldest message of each Redis list was too large. The call updates it, and
            the caller keeps it for the next call.
    """
    if kind is RABBITMQ:
        readings = _by_amqp(channel, queues)
    elif kind is REDIS:
        readings = _by_redis(channel, queues, {} if large is None else large)
    else:
        readings = _by_size(channel, queues)
    seen: dict[str, QueueStatus] = {}
    for queue, observed in readings:
        seen[queue] = observed
        if time.monotonic() > deadline:
            break
    return seen


def _by_amqp(channel: Any, queues: Sequence[str]) -> Iterator[tuple[str, QueueStatus]]:
    for queue in queues:
        try:
            declared = channel.queue_declare(queue=queue, passive=True)
        except NotFound as exc:
            if is_absent(exc):
                yield queue, QueueStatus(error=MISSING)
            else:
                error = f"it exists, but the broker cannot reach it: {exc.reply_text}"
                yield queue, QueueStatus(error=error, error_kind=FailureKind.NODE_DOWN)
        except ChannelError as exc:
            reason = exc.reply_text or exc
            yield queue, QueueStatus(error=f"the broker does not report it: {reason}")
        else:
            yield (
                queue,
                QueueStatus(depth=declared.message_count, consumers=declared.consumer_count),
            )


def _by_redis(
    channel: Any, queues: Sequence[str], large: dict[str, float]
) -> Iterator[tuple[str, QueueStatus]]:
    now = time.monotonic()
    for key in [key for key, at in large.items() if now - at >= LARGE_PAUSE_S]:
        del large[key]
    # Not kombu's own client: it adds the `global_keyprefix` to the keys of some commands only.
    client = redis.Redis(connection_pool=channel.pool)
    for start in range(0, len(queues), AT_ONCE):
        yield from _lists(client, channel, queues[start : start + AT_ONCE], large)


def _lists(
    client: Any, channel: Any, queues: Sequence[str], large: dict[str, float]
) -> Iterator[tuple[str, QueueStatus]]:
    """Read the lists of queues. Each priority has a list, whose last message is the oldest."""
    doubts = learn(channel, queues)
    keys = {queue: lists_of(channel, queue) for queue in queues}
    filled = filled_lists(client, [key for own in keys.values() for key in own])
    messages = oldest_messages(client, [key for key in filled if key not in large])
    large |= {key: time.monotonic() for key, message in messages.items() if not message}
    for queue in queues:
        own_lists = [(filled[key], messages.get(key)) for key in keys[queue] if key in filled]
        lengths = [length for length, _ in own_lists]
        wrong = next((each for each in lengths if not isinstance(each, int)), None)
        if wrong is not None:
            yield queue, QueueStatus(error=f"it cannot be read: {wrong}", error_kind=kind_of(wrong))
            continue
        moments = [sent_at(headers_and_properties(oldest)[0]) for _, oldest in own_lists]
        # If the time is unknown for one list, it is unknown for the queue.
        known_moments = [moment for moment in moments if moment is not None]
        oldest_at = (
            min(known_moments) if known_moments and len(known_moments) == len(moments) else None
        )
        doubt = doubts.get(queue, "")
        yield queue, QueueStatus(depth=sum(lengths), oldest_at=oldest_at, depth_doubt=doubt)


def sent_at(headers: Mapping[str, Any]) -> float | None:
    """Return when a message was sent, in seconds since 1970 UTC; None without a valid header."""
    header: Any = headers.get(SENT_AT_HEADER)
    is_moment = type(header) in (float, int) and 0 < header <= sys.float_info.max
    return float(header) if is_moment else None


def headers_and_properties(message: object) -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """Parse a message from a Redis list. Both parts are empty if it is invalid or too large."""
    if isinstance(message, str | bytes) and len(message) <= MESSAGE_BYTES_MAX:
        with suppress(ValueError, RecursionError):
            match json.loads(message):
                case {"headers": dict(headers), "properties": dict(properties)}:
                    return headers, properties
    return {}, {}


def _by_size(channel: Any, queues: Sequence[str]) -> Iterator[tuple[str, QueueStatus]]:
    for queue in queues:
        yield queue, QueueStatus.of(depth_of(channel, queue))


def waiting_tasks(channel: Any, queue: str, count: int) -> Sequence[WaitingTask]:
    """Return the first tasks of a queue on Redis, in the order in which workers take them."""
    tasks: list[WaitingTask] = []
    learn(channel, [queue])
    for key in lists_of(channel, queue):
        left = count - len(tasks)
        if left <= 0:
            break
        name = key.removeprefix(channel.global_keyprefix or "")
        messages = evaluate(channel, READ_SCRIPT, [name], left, MESSAGE_BYTES_MAX)
        tasks += (waiting_task(*headers_and_properties(each)) for each in reversed(messages))
    return tasks


def purge_lists(channel: Any, queue: str) -> int:
    """Delete the lists that make up the depth of a queue on Redis, and count their messages."""
    keys = lists_of(channel, queue)
    with redis.Redis(connection_pool=channel.pool).pipeline() as transaction:
        for key in keys:
            transaction.llen(key).delete(key)
        return sum(transaction.execute()[::2])


def waiting_task(headers: Mapping[str, Any], properties: Mapping[str, Any]) -> WaitingTask:
    retries = headers.get("retries")
    return WaitingTask(
        uuid=_text(headers.get("id")) or _text(properties.get("correlation_id")) or "",
        name=_text(headers.get("task")) or "",
        sent_at=sent_at(headers),
        eta=moment_of(headers.get("eta")),
        expires=moment_of(headers.get("expires")),
        retries=retries if isinstance(retries, int) else 0,
        unmasked=arguments_in(headers),
    )


def _text(value: object) -> str | None:
    return value if isinstance(value, str) else None
