"""Finds the children of the tasks in a long list, one part of the list after the other."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.workflows import WorkflowTask


class Children:
    """Reads each workflow once, however many parts of the list have its tasks.

    It reads about ``limit`` tasks in all.
    """

    def __init__(
        self, below: Callable[[Sequence[str], int], list[WorkflowTask]], limit: int
    ) -> None:
        self._below = below
        self._left = limit
        self._read: set[str] = set()  # the roots of the workflows
        self._by_parent: dict[str, set[str]] = {}

    def learn(self, tasks: Sequence[TaskSnapshot]) -> None:
        roots = {task.root or task.uuid for task in tasks} - self._read
        if roots and self._left > 0:
            tied = self._below(list(roots), self._left)
            self._left -= len(tied)
            self._read.update(task.root for task in tied)
            self._add(tied)
        self._add(tasks)

    def of(self, uuid: str) -> list[str]:
        """Return the sorted ids of the tasks that a learned task has sent."""
        return sorted(self._by_parent.get(uuid, ()))

    def _add(self, tasks: Iterable[TaskSnapshot | WorkflowTask]) -> None:
        for task in tasks:
            if task.parent:
                self._by_parent.setdefault(task.parent, set()).add(task.uuid)
