"""Lets a message wait for another worker, if only the other code of a release knows its task.

The branch names those tasks in the file of limits while the release is open. A worker that lacks
such a task treats it as paused: it parks the message, and never calls from that line. A worker that
has the task calls the message back to its queue. So only those workers move it, each as fast as it
has room.

When the release has ended, the file names no task, and all workers empty the lines. A worker
that still lacks a task then refuses its message as usual (``refused_messages``).

Only a message that Celery is about to discard gets here, so an ordinary task costs nothing more.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from typing import Any

from cyme.inside.worker.deliveries import fields_of
from cyme.inside.worker.refused_messages import report
from cyme.worker_protocol.limits.awaited import QUIET, REPORTED, TASK
from cyme.worker_protocol.limits.definitions import Limit, Limits, LimitsFile


class OwnLimits(LimitsFile):
    """The file of limits, in which only the awaited tasks that this worker lacks are paused."""

    def __init__(self, path: str, fresh_s: float, known_tasks: Container[str]) -> None:
        super().__init__(path, fresh_s)
        self._known_tasks = known_tasks
        self._is_release_open = False

    def replace(self, limits: Iterable[Limit]) -> None:
        by_task = {each.task: each for each in limits}
        awaited = by_task.get(TASK)
        self._is_release_open = bool(awaited and awaited.paused_for)
        if awaited:
            lacked = (it for it in awaited.paused_for if _name_in(it) not in self._known_tasks)
            by_task[TASK] = awaited._replace(paused_for=tuple(lacked))
        super().replace(by_task.values())

    def retire(self, limit: Limit) -> None:
        # Other workers may park a message at any time of the release.
        if not (limit.task == TASK and self._is_release_open):
            super().retire(limit)


def _name_in(paused: str) -> str:
    return paused.partition("=")[2]


class AwaitingConsumer:
    """A mixin for Celery's ``Consumer``."""

    cyme_limits: Limits
    cyme_hold_back: Callable[[Limit, str, Any], bool]

    def on_unknown_task(self, body: Any, message: Any, exc: Exception) -> Any:
        if self._cyme_awaits(message):
            return None
        return super().on_unknown_task(body, message, exc)  # type: ignore[misc]

    def _cyme_awaits(self, message: Any) -> bool:
        limit = self.cyme_limits.read().get(TASK)
        if limit is None:
            return False
        name = fields_of(message).get("task")
        keys = dict(zip(limit.paused_for, limit.paused_keys))  # noqa: B905 - Python 3.8
        reported_key = keys.get(f"{REPORTED}={name}")
        key = reported_key or keys.get(f"{QUIET}={name}")
        if key is None or not self.cyme_hold_back(limit, key, message):
            return False
        if reported_key and not hasattr(message, "was_called"):  # once for each message
            report(self, message, f"NotRegistered({name!r})")
        return True
