"""One listener's filtered, bounded queue of the feed's events, with a count of lost ones."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from cyme.store.journal.event import Event, EventFilter

#: The most events that wait for a listener. Beyond that, the oldest are dropped and counted.
WAITING_MAX = 2_000


class Arrival(NamedTuple):
    """An event that reached the feed.

    Attributes:
        position: Grows by one with every event of the feed. A task event has the position of the
            event before it.
    """

    position: int
    event: Event


class Subscription:
    """The events that reached the feed for one listener since its last ``take``.

    Args:
        notify: Called when events are waiting. It must not block or raise.
    """

    __slots__ = ("_dropped", "_notify", "_waiting", "close", "tasks", "wanted")

    def __init__(
        self,
        wanted: EventFilter,
        *,
        tasks: bool,
        notify: Callable[[], None],
        close: Callable[[Subscription], None],
    ) -> None:
        self.wanted = wanted
        self.tasks = tasks
        self._notify = notify
        self._waiting: deque[Arrival] = deque()
        self._dropped = 0
        self.close: Callable[[], None] = lambda: close(self)

    def offer(self, arrival: Arrival) -> None:
        """Queue an event if it matches the filter."""
        if not self.wanted.wants(arrival.event):
            return
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(arrival)
        self._notify()

    def lose(self, count: int) -> None:
        """Count events that were lost before they were offered."""
        self._dropped += count
        self._notify()

    def take(self) -> tuple[list[Arrival], int]:
        """Return the events since the last call, and the number of lost ones."""
        taken = list(self._waiting)
        dropped = self._dropped
        self._waiting.clear()
        self._dropped = 0
        return taken, dropped
