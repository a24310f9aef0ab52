"""Finds out whether a broker turns new clients away, while an open connection still works."""

from __future__ import annotations

import time
from contextlib import suppress
from math import inf
from typing import Any, Final

from redis import Redis, ResponseError

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import connect, temporary_connection
from cyme.errors import BrokerUnavailable, FailureKind
from cyme.models.broker import REDIS
from cyme.models.records import Broker

#: An older count of refusals shows nothing about the present, in seconds.
COUNT_FRESH_S: Final = 60.0


class Refusals:
    def __init__(self, broker: Broker, name: str) -> None:
        self._broker = broker
        self._name = name
        self._count = 0
        self._counted_at = -inf

    def are_recent(self, channel: Any, timeout_s: float) -> bool:
        """Do as ``Control.refuses_connections``, with a channel that is open."""
        # A worker needs several connections, so Redis may refuse it and still accept a single one.
        if self._broker.kind is REDIS:
            with suppress(ResponseError, KeyError):  # the server does not show its count
                info: Any = Redis(connection_pool=channel.pool).info("stats")
                return self._has_risen(info["rejected_connections"])
        try:
            with (
                temporary_connection(self._broker, self._name) as connection,
                answering(self._broker, timeout_s),
            ):
                connect(connection)
        except BrokerUnavailable as exc:
            return exc.kind is FailureKind.TOO_MANY_CLIENTS
        return False

    def _has_risen(self, count: int) -> bool:
        now = time.monotonic()
        has_risen = count > self._count and now - self._counted_at < COUNT_FRESH_S
        self._count = count
        self._counted_at = now
        return has_risen
