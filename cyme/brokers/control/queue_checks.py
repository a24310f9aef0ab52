"""Tries declarations of queues on a separate connection, because brokers close it on some.

Each start of a worker checks all its queues, which would take minutes with a distant broker. So
there, a series of checks shares its connection, and workers that start together share the results.
"""

from __future__ import annotations

import time
from math import inf
from typing import Any, Final

from cyme.brokers.connection.connections import DROP_S, connect, connection_to, leave
from cyme.brokers.connection.declarations import compare, declaration_of, declare, is_broadcast
from cyme.brokers.connection.latency import latency_of
from cyme.models.latest import Latest
from cyme.models.records import Broker, Queue

#: A broker is distant from this round trip on, in seconds.
DISTANT_S: Final = 0.02
#: A series of checks ends with a pause of this many seconds.
SERIES_PAUSE_S: Final = 3.0
#: A check that has passed is valid for this many seconds.
PASSED_FOR_S: Final = 60.0
PASSED_MAX: Final = 1_000


class QueueChecks:
    """For one caller at a time, which bounds the time."""

    def __init__(self, broker: Broker, name: str) -> None:
        self._broker = broker
        self._name = name
        self._connection: Any = None
        self._used_at = -inf
        self._passed_at: Latest[Queue, float] = Latest(PASSED_MAX)

    def check(self, queue: Queue) -> None:
        """Do as ``Control.check_queue``."""
        if time.monotonic() - self._passed_at.get(queue, -inf) < PASSED_FOR_S:
            return
        self.close_if_idle()
        self._used_at = -inf
        try:
            self._try(queue)
            if latency_of(self._broker).round_trip_s >= DISTANT_S:
                self._used_at = self._passed_at[queue] = time.monotonic()
        finally:
            self.close_if_idle()

    def close_if_idle(self) -> None:
        if time.monotonic() - self._used_at > SERIES_PAUSE_S:
            self.close()

    def close(self) -> None:
        connection = self._connection
        self._connection = None
        if connection is not None:
            leave(connection, DROP_S)

    def _try(self, queue: Queue) -> None:
        declaration = declaration_of(queue)
        if self._connection is None:
            self._connection = connection_to(self._broker, self._name)
            connect(self._connection)
        elif self._connection.transport.driver_type != "amqp":
            self._connection.transport.state.clear()  # kombu would compare with earlier checks
        compare(declaration, self._connection)
        # A queue that is known by its name alone is created by its worker.
        if not (queue.is_plain or is_broadcast(declaration)):
            declare(declaration, self._connection.default_channel)
