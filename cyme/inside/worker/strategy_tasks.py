"""Follows the messages that go to a task's own ``Strategy``, where no cancel can reach them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from traceback import walk_stack
from typing import Any, NamedTuple
from weakref import ref

from celery import bootsteps

from cyme.worker_protocol.additions import HANDED_KEY

#: The worker remembers this many of them.
COUNT_MAX = 10_000

_DEFAULT_STRATEGY = "celery.worker.strategy"


class _Handed(NamedTuple):
    ids: tuple[str, ...]  # of the task, and then of its groups
    message: ref[Any]


class StrategyTasks:
    def __init__(self) -> None:
        self.handed: Counter[str] = Counter()  # by the names of registered tasks
        self._by_id: dict[str, _Handed] = {}

    def add(self, name: str, ids: tuple[str, ...], message: Any) -> None:
        self.handed[name] += 1
        self._by_id[ids[0]] = _Handed(ids, ref(message))
        if len(self._by_id) > COUNT_MAX:
            del self._by_id[next(iter(self._by_id))]

    def keeps(self, uuid: str) -> bool:
        """Return whether a strategy keeps a task, while ``task_received`` is sent for it.

        A strategy may pass its messages on to Celery's own, which then sends the signal. Others,
        as that of celery-batches, send it themselves. Only the caller tells them apart.
        """
        if uuid in self._by_id and any(
            frame.f_globals.get("__name__") == _DEFAULT_STRATEGY for frame, _ in walk_stack(None)
        ):
            del self._by_id[uuid]
        return uuid in self._by_id

    def ids(self) -> list[tuple[str, ...]]:
        return [each.ids for each in self._by_id.values()]

    def unacknowledged(self) -> Iterator[Any]:
        messages = [each.message() for each in self._by_id.values()]
        return (each for each in messages if each is not None and not each.acknowledged)


class HandedReport(bootsteps.StartStopStep):  # type: ignore[misc]
    """Adds the counts to the answer to ``stats``, because such a task may send no event."""

    tasks: StrategyTasks

    def info(self, _worker: Any) -> dict[str, object]:
        return {HANDED_KEY: dict(self.tasks.handed)} if self.tasks.handed else {}
