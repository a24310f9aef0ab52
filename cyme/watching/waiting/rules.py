"""Sorts the unfinished tasks of a queue by what they wait for, and counts them.

Laws:

* a task is listed once, at the latest stage at which it was seen;
* no stage lists more tasks than it counts, and a stage that was read whole counts those it lists.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import StrEnum
from functools import cache, partial
from math import inf
from typing import Final

from msgspec import Struct

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.running_workers import RunningWorker
from cyme.models.tasks import WaitingTask
from cyme.values import repr_without
from cyme.watching.queues.reserved import queue_of


class Stage(StrEnum):
    """Where an unfinished task is, in the order of a list."""

    RUNNING = "running"
    RESERVED = "reserved"  # a worker has it, and no free slot
    QUEUED = "queued"
    LIMITED = "limited"
    PAUSED = "paused"  # its task is, and not its queue
    SCHEDULED = "scheduled"  # a worker keeps it until its ETA


_STAGES: Final = {
    Holding.ACTIVE: Stage.RUNNING,
    Holding.RESERVED: Stage.RESERVED,
    Holding.SCHEDULED: Stage.SCHEDULED,
}


class QueueTask(Struct, frozen=True, kw_only=True):
    """An unfinished task, with the fields of a ``WaitingTask``.

    Attributes:
        is_cancelled: Whether a worker will discard it. It keeps its place until then.
    """

    uuid: str
    name: str
    stage: Stage
    worker: str | None = None
    sent_at: float | None = None
    eta: float | None = None
    runs_s: float | None = None
    retries: int = 0
    args: str | None = None
    kwargs: str | None = None
    is_cancelled: bool = False

    __repr__ = repr_without("args", "kwargs")


class Part(Struct, frozen=True):
    """Some tasks of one stage, and how many more are in the same place; None if not known."""

    stage: Stage
    tasks: Sequence[QueueTask] = ()
    more: int | None = 0


class QueueContents(Struct, frozen=True, kw_only=True):
    """The first unfinished tasks of each stage of a queue.

    Attributes:
        counts: The number of all tasks by stage; None if it is not known.
        needs_peek: Whether the broker has tasks that only a peek, which changes them, can list.
        notes: Why tasks are missing, one sentence each.
    """

    tasks: tuple[QueueTask, ...]
    counts: Mapping[str, int | None]
    needs_peek: bool = False
    notes: tuple[str, ...] = ()


def part_at_broker(
    stage: Stage, length: int | None, read: Sequence[WaitingTask] | None, wanted: int
) -> Part:
    """Return the tasks of a queue or a line.

    Args:
        length: Its length a moment before.
        read: Its first tasks, of which ``wanted`` were asked for; None if it was not read.
    """
    if read is None:
        return Part(stage, more=length)
    tasks = [
        QueueTask(
            uuid=each.uuid,
            name=each.name,
            stage=stage,
            sent_at=each.sent_at,
            eta=each.eta,
            retries=each.retries,
            args=each.args,
            kwargs=each.kwargs,
        )
        for each in read
    ]
    if len(read) < wanted:
        return Part(stage, tasks)
    return Part(stage, tasks, None if length is None else max(0, length - len(read)))


def parts_at_worker(
    worker: RunningWorker,
    queue: str,
    known_queues: Collection[str],
    *,
    answer: WorkerAnswer | None,
    seen: Sequence[HeldTask],
    now: float,
) -> list[Part]:
    """Return the tasks of a queue that a worker has. It may hold some of a queue that is paused.

    Args:
        answer: Its own answer; None if it gave none.
        seen: Its tasks according to its events.
        now: By its own clock, in seconds since 1970 UTC.
    """
    queues_by_id = {each.uuid: each.queue for each in seen}
    queue_of_key = cache(partial(queue_of, queues=worker.queues))

    def queue_of_task(task: HeldTask) -> str:
        for name in (queues_by_id.get(task.uuid), task.queue):
            if name and name in known_queues:
                return name
        return queue_of_key(task.queue)

    # Celery lists reserved tasks in no order, and the events have that of their arrival.
    arrivals = {uuid: at for at, uuid in enumerate(queues_by_id)}
    held = sorted(_held_by(answer, seen), key=lambda each: arrivals.get(each.uuid, -1))
    parts = []
    for holding, stage in _STAGES.items():
        tasks = [each for each in held if each.holding is holding]
        by_queue: dict[str, list[HeldTask]] = {}
        for task in tasks:
            by_queue.setdefault(queue_of_task(task), []).append(task)
        # After a lost connection, Celery lists a countdown once for each delivery.
        by_id = {each.uuid: each for each in by_queue.get(queue, ())}
        own = [_task_at(worker, each, now) for each in by_id.values()]
        # A long answer is cut. The rest counts for the queue that most of its tasks are from.
        first = min(worker.queues, default="")
        likeliest = max(by_queue, key=lambda name: len(by_queue[name]), default=first)
        unlisted = max(0, _count_of(answer, holding) - len(tasks))
        parts.append(Part(stage, own, unlisted if likeliest == queue else 0))
    return parts


def _held_by(answer: WorkerAnswer | None, seen: Sequence[HeldTask]) -> Sequence[HeldTask]:
    """Return all tasks of a worker. Only its events show those that wait for a ``rate_limit``."""
    if answer is None:
        return seen
    tasks = answer.tasks_with(seen)
    listed = {each.uuid for each in tasks}
    waiting = (each for each in seen if each.holding is Holding.RESERVED)
    limited = (it for it in waiting if it.name in answer.rate_limits and it.uuid not in listed)
    return [*tasks, *limited]


def _count_of(answer: WorkerAnswer | None, holding: Holding) -> int:
    if answer is None or holding is Holding.ACTIVE:
        return 0
    return answer.reserved if holding is Holding.RESERVED else answer.scheduled


def _task_at(worker: RunningWorker, task: HeldTask, now: float) -> QueueTask:
    has_begun = task.holding is Holding.ACTIVE and task.began_at is not None
    return QueueTask(
        uuid=task.uuid,
        name=task.name,
        stage=_STAGES[task.holding],
        worker=worker.node,
        eta=task.eta,
        runs_s=max(0.0, now - (task.began_at or 0.0)) if has_begun else None,
    )


def contents_of(parts: Sequence[Part], most: int) -> QueueContents:
    """Join the parts, and keep ``most`` tasks of each stage. The later of two parts is newer."""
    latest = {task.uuid: at for at, part in enumerate(parts) for task in part.tasks}
    tasks: list[QueueTask] = []
    counts: dict[str, int | None] = {}
    for stage in Stage:
        own = {at: part for at, part in enumerate(parts) if part.stage is stage}
        found = [
            task
            for at, part in own.items()
            for task in part.tasks
            if not task.uuid or latest[task.uuid] == at
        ]
        more = [part.more for part in own.values()]
        counts[stage.value] = None if None in more else len(found) + sum(filter(None, more))
        tasks += _in_order(stage, found)[:most]
    return QueueContents(tasks=tuple(tasks), counts=counts)


def _in_order(stage: Stage, tasks: Iterable[QueueTask]) -> list[QueueTask]:
    if stage is Stage.RUNNING:
        return sorted(tasks, key=lambda each: -(each.runs_s or 0.0))
    if stage is Stage.SCHEDULED:
        return sorted(tasks, key=lambda each: each.eta or inf)
    return list(tasks)
