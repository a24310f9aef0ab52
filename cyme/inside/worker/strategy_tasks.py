"""Follows the messages that go to a task's own ``Strategy``, where no cancel can reach them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple
from weakref import ref

#: The worker remembers this many of them.
COUNT_MAX = 10_000


class _Handed(NamedTuple):
    ids: tuple[str, ...]  # of the task, and then of its groups
    message: ref[Any]


class StrategyTasks:
    def __init__(self) -> None:
        self._by_id: dict[str, _Handed] = {}

    def add(self, ids: tuple[str, ...], message: Any) -> None:
        self._by_id[ids[0]] = _Handed(ids, ref(message))
        if len(self._by_id) > COUNT_MAX:
            del self._by_id[next(iter(self._by_id))]

    def discard(self, uuid: str) -> None:
        """Note that a strategy has passed a message on to Celery's own, which makes a request."""
        self._by_id.pop(uuid, None)

    def ids(self) -> list[tuple[str, ...]]:
        return [each.ids for each in self._by_id.values()]

    def unacknowledged(self) -> Iterator[Any]:
        messages = [each.message() for each in self._by_id.values()]
        return (each for each in messages if each is not None and not each.acknowledged)
