"""The lists of a worker's queues, in the order in which ``BRPOP`` would name them."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

from kombu.utils.scheduling import round_robin_cycle

from cyme.worker_protocol.sessions.store import list_key


class Source(NamedTuple):
    """A list. A take prefers the lowest rank, and alternates between the lists of one rank."""

    rank: int
    position: int
    key: str
    queue: str


class Lists:
    """Follows the queues of a Kombu channel. A queue has one list for each step of priority."""

    def __init__(self, channel: Any, settings: Any) -> None:
        self._channel = channel
        self._settings = settings
        self._cycle = channel._queue_cycle  # noqa: SLF001 - the order of the queues
        self._consumed: list[str] = []
        self._queues: list[str] = []
        self._places: dict[str, tuple[int, str]] = {}  # the step and the queue of each list

    def follow(self) -> bool:
        """Read the channel's queues, and return whether they have changed."""
        channel = self._channel
        if (consumed := channel._active_queues) == self._consumed:  # noqa: SLF001 - no copy
            return False
        self._consumed = list(consumed)
        self._queues = sorted(channel.active_queues)  # without broadcasts
        self._places = {
            list_key(channel, queue, priority): (step, queue)
            for step, priority in enumerate(channel.priority_steps)
            for queue in self._queues
        }
        return True

    def by_likelihood(self) -> list[str]:
        """Return all keys. The first is the list that a task without options would reach."""

        def unlikeliness(key: str) -> tuple[bool, ...]:
            queue = self.queue_of(key)
            usual = list_key(self._channel, queue, self._settings.task_default_priority or 0)
            return key != usual, queue != self._settings.task_default_queue, queue.startswith("dq.")

        return sorted(self._places, key=unlikeliness)

    def queue_of(self, key: str) -> str:
        return self._places[key][1]

    def in_order(self, keys: Collection[str]) -> list[Source]:
        count = len(self._queues)
        positions = {queue: at for at, queue in enumerate(self._cycle.consume(count))}
        alternates = type(self._cycle) is round_robin_cycle
        sources = []
        for key in keys:
            step, queue = self._places[key]
            position = positions[queue]
            rank = step if alternates else step * count + position
            sources.append(Source(rank, position, key, queue))
        return sorted(sources)

    def on_delivery(self, queue: str) -> None:
        self._cycle.rotate(queue)
