"""Notices messages that pass through empty queues too quickly for any poll to see them.

Redis counts nothing for a key. But it refuses a transaction if a key has changed since ``WATCH``,
so an empty transaction shows whether a message has arrived. RabbitMQ shows nothing of the kind.
"""

from __future__ import annotations

from collections.abc import Set
from contextlib import suppress
from typing import Any, Final

import redis
from kombu import Connection

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import CLOSE_TIMEOUT_S, connection_to, leave
from cyme.brokers.connection.redis_layouts import lists_of
from cyme.models.records import Broker

#: Redis has this long to answer, in seconds.
REDIS_S: Final = 3.0

#: Kombu records a delivery with the first two commands, and its end with the others. A cache on the
#: same server seldom uses all four.
_OF_DELIVERY: Final = ("zadd", "hset", "zrem", "hdel")


def deliveries(client: Any) -> int | None:
    """Do as ``WorkerSurveys.deliveries``."""
    try:
        counts = client.info("commandstats")
    except redis.ResponseError:  # this user may not ask
        return None
    return min(int(counts.get(f"cmdstat_{each}", {}).get("calls", 0)) for each in _OF_DELIVERY)


class Passages:
    """Keeps one connection to a Redis while it follows any queue."""

    def __init__(self, broker: Broker, name: str) -> None:
        self.broker = broker
        self._name = name
        self._open: tuple[Connection, Any] | None = None
        self._followed: dict[str, list[str]] = {}

    def swap(self, queues: Set[str]) -> Set[str] | None:
        """Do as ``WorkerSurveys.passed``."""
        followed = self._followed
        self._followed = {}
        passed: Set[str] | None = None
        with answering(self.broker, REDIS_S, self.close), suppress(redis.ResponseError):
            if followed and not self._has_changed():
                passed = frozenset()
            elif followed and self._empty(followed) == followed:
                passed = followed.keys()
            if queues:
                self._follow(queues)
        if not self._followed:  # also if this user may not ask
            self.close()
        return passed

    def close(self) -> None:
        opened = self._open
        self._open = None
        if opened is not None:
            connection, client = opened
            leave(connection, CLOSE_TIMEOUT_S, client.close)

    def _follow(self, queues: Set[str]) -> None:
        channel = self._opened()[0].default_channel
        if empty := self._empty({queue: lists_of(channel, queue) for queue in queues}):
            self._run("WATCH", *(key for each in empty.values() for key in each))
        self._followed = empty

    def _has_changed(self) -> bool:
        # A pipeline of redis-py reports a lost connection as a change, so it is not used here.
        self._run("MULTI")
        return self._run("EXEC") is None

    def _empty(self, keys: dict[str, list[str]]) -> dict[str, list[str]]:
        if not self._run("EXISTS", *(key for own in keys.values() for key in own)):
            return keys
        return {queue: own for queue, own in keys.items() if not self._run("EXISTS", *own)}

    def _run(self, *words: str) -> object:
        return self._opened()[1].execute_command(*words)

    def _opened(self) -> tuple[Connection, Any]:
        if self._open is None:
            connection = connection_to(self.broker, self._name)
            pool = connection.default_channel.pool
            client = redis.Redis(connection_pool=pool, single_connection_client=True)
            self._open = connection, client
        return self._open
