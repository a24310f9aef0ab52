"""The orders of a list of tasks, other than the newest first."""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nsmallest

from msgspec import Struct

from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot


class TaskOrder(Struct, frozen=True, kw_only=True):
    """An order by run time, or else by the latest event. Tasks without a run time come last.

    Attributes:
        now: The moment up to which a running task has run, in seconds since 1970 UTC.
    """

    by_runtime: bool
    is_descending: bool
    now: float

    def key(self, task: TaskSnapshot | SeenTask) -> tuple[bool, float, float]:
        value = self._runtime_s(task) if self.by_runtime else task.at
        sign = -1 if self.is_descending else 1
        return value is None, sign * (value or 0.0), -task.at

    def first(self, limit: int, tasks: Iterable[TaskSnapshot]) -> list[TaskSnapshot]:
        return nsmallest(limit, tasks, self.key)

    def _runtime_s(self, task: TaskSnapshot | SeenTask) -> float | None:
        """Celery reports the run time only of a success. ``history.order`` has this in SQL."""
        if task.runtime_s is not None or task.started_at is None:
            return task.runtime_s
        end = {"STARTED": self.now, "FAILURE": task.at}.get(task.state)
        return None if end is None else end - task.started_at
