"""Lets periodic tasks sleep until the first time that they can have work."""

from __future__ import annotations

from typing import TypeVar

from gevent.event import Event as Signalled

from cyme.base.greenlets.periodic_task import PeriodicTask

Task = TypeVar("Task", bound=PeriodicTask)


class Dormancy:
    """A time in which some tasks run seldom or never. It ends once, and for good."""

    def __init__(self) -> None:
        self._ended = Signalled()
        self._tasks: list[PeriodicTask] = []

    @property
    def lasts(self) -> bool:
        return not self._ended.is_set()

    def add(self, task: Task, period_s: float | None = None) -> Task:
        """Let a task run only when woken, or with a longer period, until the end. Return it."""
        if self.lasts:
            task.change_period(period_s)
            self._tasks.append(task)
        return task

    def end(self) -> None:
        self._ended.set()
        while self._tasks:
            self._tasks.pop().restore_period()

    def sleep(self, duration_s: float) -> None:
        """Sleep for a time, or until the end."""
        self._ended.wait(duration_s)
