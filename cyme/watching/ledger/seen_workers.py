"""Derives the state of workers from their task events."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Final

from msgspec import Struct, field

from cyme.models.inspection import HeldTask, Holding
from cyme.models.task_events import RECEIVED, REFUSALS, UNKNOWN, TaskEventKind, exception_class
from cyme.watching.attempts.seen_task import SeenTask

_LATELY_S: Final = 60.0

_HELD: Final = {
    TaskEventKind.STARTED: Holding.ACTIVE,
    TaskEventKind.RECEIVED: Holding.RESERVED,
}


class WorkerSeen(Struct):
    """The state of one worker according to its events.

    Attributes:
        took_at: When it last received a task, in seconds since 1970 UTC.
        done: The start times of the tasks that it finished within the last minute, by queue, in
            seconds since 1970 UTC. Tasks with an unknown queue are under the empty name.
    """

    tasks: list[HeldTask] = field(default_factory=list)
    took_at: float | None = None
    done: dict[str, list[float]] = field(default_factory=dict)

    def done_of(self, queue: str) -> list[float]:
        """Return ``done`` for a queue, including the tasks whose queue is unknown."""
        return self.done.get(queue, []) + self.done.get("", [])


def workers_seen(
    tasks: Iterable[SeenTask], now: float, key: Callable[[SeenTask], str] = attrgetter("worker")
) -> Mapping[str, WorkerSeen]:
    """Return the workers of some tasks, by their node names unless ``key`` gives another."""
    workers: defaultdict[str, WorkerSeen] = defaultdict(WorkerSeen)
    for task in tasks:
        worker = workers[key(task)]
        if task.received_at is not None:
            worker.took_at = max(worker.took_at or 0.0, task.received_at)
        if task.kind in _HELD:
            worker.tasks.append(
                HeldTask(
                    uuid=task.uuid,
                    name=task.name,
                    holding=_holding(task),
                    began_at=task.started_at,
                    queue=task.queue,
                )
            )
        elif _was_done(task) and now - (task.ended_at or 0.0) < _LATELY_S:
            began_at = task.started_at or task.ended_at or now
            worker.done.setdefault(task.queue, []).append(max(began_at, now - _LATELY_S))
    return workers


def _holding(task: SeenTask) -> Holding:
    return Holding.SCHEDULED if task.has_eta and task.kind is RECEIVED else _HELD[task.kind]


def _was_done(task: SeenTask) -> bool:
    is_reported = task.ended_at is not None and task.kind is not UNKNOWN
    return is_reported and exception_class(task.exception) not in REFUSALS


def per_minute(began: Sequence[float], now: float) -> float:
    """Return the tasks per minute, given the start times of the finished tasks."""
    return _LATELY_S * len(began) / max(1.0, now - min(began)) if began else 0.0
