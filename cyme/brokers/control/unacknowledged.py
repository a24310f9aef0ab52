"""Reads the tasks that Redis has given to workers and that they have not acknowledged.

Kombu writes them into a hash, and the moments of their delivery into a sorted set. The tasks of a
killed worker stay there until ``visibility_timeout`` is over, unless a session lists them. Their
moments are in the future then, and this module leaves them out. Reading changes nothing.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Any, Final

import redis
from kombu import Connection

from cyme.models.inspection import DeliveredTask
from cyme.worker_protocol.sessions.returns import return_of

#: The limits on the number of tasks that are read, oldest first, and on the size of each message.
_TASKS_MAX: Final = 100
_BYTES_MAX: Final = 64 * 1024


def unacknowledged(connection: Connection) -> tuple[DeliveredTask, ...]:
    """Return tasks that workers have taken and not acknowledged, if the broker is Redis."""
    if connection.transport.driver_type != "redis":
        return ()
    try:
        return _read(connection)
    except redis.ResponseError:  # this user may not look there
        return ()


def _read(connection: Connection) -> tuple[DeliveredTask, ...]:
    channel = connection.default_channel
    prefix = getattr(channel, "global_keyprefix", "")
    kept = f"{prefix}{channel.unacked_key}"
    index = f"{prefix}{channel.unacked_index_key}"
    client: Any = redis.Redis(connection_pool=channel.pool)
    delivered = client.zrangebyscore(index, "-inf", time.time(), 0, _TASKS_MAX, withscores=True)
    with client.pipeline(transaction=False) as asking:
        for tag, _ in delivered:
            asking.hstrlen(kept, tag)
        sizes = asking.execute()
        small = [
            each for each, size in zip(delivered, sizes, strict=True) if 0 < size <= _BYTES_MAX
        ]
        for tag, _ in small:
            asking.hget(kept, tag)
        messages = asking.execute()
    return tuple(_tasks((at for _, at in small), messages))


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
