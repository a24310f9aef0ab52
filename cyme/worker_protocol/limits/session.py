"""What a worker or a branch needs of a broker for limits."""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping, Sequence
from enum import Enum
from typing import Any, NamedTuple, Protocol

from cyme.worker_protocol.limits.definitions import Limit, Line

#: The broker ends the session of a worker that is silent for about this long, in seconds.
SESSION_TIMEOUT_S = 60
#: The broker has this long for one answer, in seconds.
ANSWER_S = 10.0

#: A called task counts as under way for at most this long, in seconds.
UNDER_WAY_S_MAX = 2.0

BROKER_KINDS = ("amqp", "redis")


class NotParked(Exception):
    """The broker has refused a step. The session goes on."""


class Waiter(NamedTuple):
    """A message that has to wait for a limit.

    Attributes:
        queue: The ``kombu.Queue`` that delivered it.
        is_first: It has had its turn before, so it goes to the head of its line.
    """

    limit: Limit
    queue: Any
    key: str
    message: Any
    is_first: bool = False


class Call(NamedTuple):
    """What counts a called task. ``key`` is empty if only the count of all tasks has it."""

    key: str
    id: str = ""


class Outcome(Enum):
    """Why a session has called no further task of a limit to a queue."""

    EMPTY = "no task waits"
    FULL = "the limit has no room for any task"
    BLOCKED = "the values that wait have no room"
    MORE = "the session has done as much as it may at a time"


class Session(Protocol):
    """Serves one caller at a time. Any error but ``NotParked`` ends it."""

    # Permits

    def acquire(self, limit: Limit, key: str, spare: Any = None) -> object | None:
        """Return a permit to start a task now, or None.

        Args:
            spare: A permit of this very limit whose task has ended. It is reused or released.
        """

    def register(self, limit: Limit, key: str) -> object:
        """Return a permit for a task that already runs, whatever the limit is."""

    def release(self, permit: Any) -> None:
        """Give a permit back."""

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        """Return how many of ``wanted`` tasks could start now."""

    def running(self, limit: Limit) -> int:
        """Return how many permits are in use."""

    def keep_alive(self) -> None:
        """Show the broker that the worker lives; raises if the session has ended."""

    # Lines

    def store(self, waiters: Sequence[Waiter]) -> Sequence[bool | None]:
        """Put a copy of each message into its line; return which of them the broker has stored.

        None means that the broker may still store it. The caller keeps it, and passes it again.
        """

    def survey(self, limit: Limit, queues: Collection[str]) -> Collection[str]:
        """Learn of the lines that others have filled; return the queues whose tasks wait.

        The result is complete for the given queues. It may lack some of the others.
        """

    def must_yield(self, waiter: Waiter, *, is_full: bool) -> bool:
        """Return whether a new task belongs behind those that wait."""

    def call(
        self, limit: Limit, queue: str, most: int, ended: Collection[str]
    ) -> tuple[int, Outcome]:
        """Move tasks that could start back to their queue; return how many, and why no more.

        Args:
            ended: The keys of tasks that have ended. Their lines are checked at once.
        """

    def has_copy(self, message: Any, queue: str) -> bool:
        """Return whether a redelivered message is the original of a move that was interrupted."""

    @staticmethod
    def lacks_deliveries(message: Any) -> bool:
        """Return whether a called message has a lower count of deliveries than before it waited."""

    @staticmethod
    def restore(message: Any) -> Call | None:
        """Make a received message look as it did before it waited; None if it was not called."""

    def end_call(self, limit: Limit, call: Call) -> None:
        """Note that a called task has started, waits again, or is discarded."""

    # Leaving

    def serve(self, served: Collection[tuple[str, str]]) -> None:
        """Count as a server of just these lines, each named by its limit's name and its queue."""

    def is_served(self, line: Line) -> bool:
        """Return whether any session serves a line; False if the broker cannot tell."""

    def give_back(self, line: Line, queue: Any) -> int:
        """Move some tasks of a line to their ``kombu.Queue``; return how many, 0 at its end."""

    # For a branch

    def lines(self, limit: Limit, queues: Container[str] | None) -> Mapping[Line, int] | None:
        """Return the lines of some queues, or all, with their lengths; None means "ask again"."""

    def keep(self, line: Line) -> bool:
        """Keep a line from being deleted while it looks empty; return whether it still exists."""

    def purge(self, line: Line) -> int:
        """Delete the tasks of a line that the session keeps, and return their number."""

    def try_permissions(self, limit: Limit) -> None:
        """Raise the broker's error if its user lacks a permission that a limit needs."""
