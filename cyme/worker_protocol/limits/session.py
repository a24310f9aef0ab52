"""What a worker or a branch needs of a broker for limits."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Any, Protocol

from cyme.worker_protocol.limits.definitions import Limit, Line

#: The broker ends the session of a worker that is silent for about this long, in seconds.
SILENCE_S = 60
#: The broker has this long for one answer, in seconds.
ANSWER_S = 10.0

BROKER_KINDS = ("amqp", "redis")


class NotParked(Exception):
    """The broker has not stored a message in its line. The session goes on."""


class Session(Protocol):
    """One connection to the broker, for one caller at a time. Any other error ends it."""

    def acquire(self, limit: Limit, key: str) -> object | None:
        """Return a permit to start a task now, or None."""

    def register(self, limit: Limit, key: str) -> object:
        """Return a permit for a task that already runs, whatever the limit is."""

    def release(self, permit: Any) -> None:
        """Give a permit back."""

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        """Return how many of ``wanted`` tasks could start now."""

    def park(self, line: Line, message: Any) -> None:
        """Store a copy of a message at the end of a line."""

    def take(self, line: Line, channel: Any) -> Any:
        """Return the first message of a line as ``channel`` would deliver it, or None."""

    def settle(self, tag: Any, *, requeue: bool) -> None:
        """Delete a taken message, or return it to the head of its line."""

    def lines(self, limit: Limit, queues: Container[str] | None) -> Mapping[Line, int] | None:
        """Return the lines of some queues, or all, with their lengths; None means "ask again"."""

    def keep(self, line: Line) -> bool:
        """Keep a line from being deleted while it looks empty; return whether it still exists."""

    def running(self, limit: Limit) -> int:
        """Return how many tasks have a permit."""

    def keep_alive(self) -> None:
        """Show the broker that the worker lives; raises if the session has ended."""


def session_on(connection: Any) -> Session:
    """Begin a session on a connected Kombu connection; it ends with that connection."""
    if connection.transport.driver_type == "amqp":
        from cyme.worker_protocol.limits.amqp import AmqpSession  # noqa: PLC0415 - most workers need neither

        return AmqpSession(connection)
    from cyme.worker_protocol.limits.redis import RedisSession  # noqa: PLC0415 - as above

    return RedisSession(connection)
