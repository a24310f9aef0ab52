"""The current tasks of workers, with their usual run times."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer


class TaskNow(Struct, frozen=True, kw_only=True):
    """A task that a worker has received and not finished.

    Attributes:
        since: When it began to run, seconds since 1970 UTC; None before.
        eta: When it may run at the earliest, seconds since 1970 UTC; None for at once.
    """

    uuid: str
    name: str
    state: Holding
    queue: str = ""
    since: float | None = None
    eta: float | None = None
    runs_s: float | None = None
    usual_s: float | None = None


class WorkerTasks(Struct, frozen=True, kw_only=True):
    """The current tasks of an instance's worker.

    Attributes:
        answers: Whether the worker answered. Otherwise the figures come from its events.
        tasks: Its tasks, the running ones first.
    """

    instance: str
    app: str
    answers: bool = False
    slots: int | None = None
    tasks: tuple[TaskNow, ...] = ()
    reserved: int = 0
    scheduled: int = 0


def worker_tasks(
    instance: str,
    app: str,
    answer: WorkerAnswer | None,
    seen: tuple[HeldTask, ...],
    usual_s: Mapping[str, float],
    now: float,
) -> WorkerTasks:
    """Return the current tasks of a worker.

    Args:
        seen: Its tasks according to its events.
        now: By the worker's clock.
    """
    held = seen if answer is None else answer.tasks_with(seen)
    waiting = [each for each in held if each.holding is Holding.RESERVED]
    reserved = len(waiting)
    if answer is not None and Holding.RESERVED not in answer.missing:
        reserved = answer.reserved
    return WorkerTasks(
        instance=instance,
        app=app,
        answers=answer is not None,
        slots=None if answer is None else answer.slots,
        tasks=tuple(
            TaskNow(
                uuid=each.uuid,
                name=each.name,
                state=each.holding,
                queue=each.queue,
                since=each.began_at,
                eta=each.eta,
                runs_s=None if each.began_at is None else max(0.0, now - each.began_at),
                usual_s=usual_s.get(each.name),
            )
            for each in sorted(held, key=lambda task: task.holding is not Holding.ACTIVE)
        ),
        reserved=reserved,
        scheduled=0 if answer is None else answer.scheduled,
    )
