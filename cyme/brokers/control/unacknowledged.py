"""Reads the tasks that Redis has given to workers and that they have not acknowledged.

Kombu writes them into a hash, and the moments of their delivery into a sorted set. The tasks of a
killed worker stay there until ``visibility_timeout`` is over, unless a session lists them. Their
moments are in the future then, and ``unacknowledged`` leaves them out. Reading changes nothing.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Sequence
from typing import Any, Final

import redis
from kombu import Connection

from cyme.models.inspection import DeliveredTask
from cyme.worker_protocol.sessions.returns import return_of

#: The limits on the number of tasks that are read, oldest first, and on the size of each message.
_TASKS_MAX: Final = 100
_BYTES_MAX: Final = 64 * 1024

#: The limits on the number and on the total size of the messages whose ids are read.
_IDS_MAX: Final = 2_000
_ALL_BYTES_MAX: Final = 8 * 1024 * 1024

#: Kombu's tags of messages, each with the moment of its delivery.
_Tags = Sequence[tuple[bytes, float]]


def unacknowledged(connection: Connection) -> tuple[DeliveredTask, ...]:
    """Return tasks that workers have taken and not acknowledged, if the broker is Redis."""
    if connection.transport.driver_type != "redis":
        return ()
    try:
        return _read(connection)
    except redis.ResponseError:  # this user may not look there
        return ()


def delivered_ids(connection: Connection) -> frozenset[str] | None:
    """Return the ids of all tasks that Redis keeps for workers; None unless all can be read."""
    client, kept, index = _store_of(connection)
    try:
        delivered = client.zrange(index, 0, _IDS_MAX, withscores=True)
        if len(delivered) > _IDS_MAX or sum(_sizes(client, kept, delivered)) > _ALL_BYTES_MAX:
            return None
        return frozenset(each.uuid for each in _fetched(client, kept, delivered))
    except redis.ResponseError:
        return None


def _read(connection: Connection) -> tuple[DeliveredTask, ...]:
    client, kept, index = _store_of(connection)
    delivered = client.zrangebyscore(index, "-inf", time.time(), 0, _TASKS_MAX, withscores=True)
    sizes = _sizes(client, kept, delivered)
    small = [each for each, size in zip(delivered, sizes, strict=True) if 0 < size <= _BYTES_MAX]
    return tuple(_fetched(client, kept, small))


def _store_of(connection: Connection) -> tuple[Any, str, str]:
    """Return a client, and the keys of the hash and of the sorted set."""
    channel = connection.default_channel
    prefix = getattr(channel, "global_keyprefix", "")
    client = redis.Redis(connection_pool=channel.pool)
    return client, f"{prefix}{channel.unacked_key}", f"{prefix}{channel.unacked_index_key}"


def _sizes(client: Any, kept: str, delivered: _Tags) -> list[int]:
    with client.pipeline(transaction=False) as asking:
        for tag, _ in delivered:
            asking.hstrlen(kept, tag)
        return list(asking.execute())


def _fetched(client: Any, kept: str, delivered: _Tags) -> Iterator[DeliveredTask]:
    with client.pipeline(transaction=False) as asking:
        for tag, _ in delivered:
            asking.hget(kept, tag)
        return _tasks((at for _, at in delivered), asking.execute())


def _tasks(moments: Iterator[float], messages: list[object]) -> Iterator[DeliveredTask]:
    for at, message in zip(moments, messages, strict=True):
        try:
            entry = json.loads(message) if isinstance(message, str | bytes) else None
        except (ValueError, RecursionError):
            continue
        match entry:
            case [{"headers": {"id": str(uuid), "task": str(name)}} as raw, _, queue]:
                last = return_of(raw.get("properties"))
                yield DeliveredTask(
                    uuid=uuid,
                    name=name,
                    queue=str(queue),
                    delivered_at=float(at),
                    deaths=last.deaths if last else 0,
                    dead_node=last.node if last else "",
                )
