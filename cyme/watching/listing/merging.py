"""Merges the tasks of several branches into one list, page by page.

Laws:

* a page ends at the first position where some branch has more tasks than it returned, so that no
  task is skipped;
* if several branches know a task, the latest state is shown. Its name comes from the branch that
  was listening when a worker received it.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from heapq import merge
from itertools import islice
from typing import Final

import msgspec
from msgspec import Struct

from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.fields import Scope
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot, fields_of
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.positions import position_of

#: Maximum number of tasks, and of bytes, that another branch accepts in one reply.
PAGE_MAX: Final = 2_000
BYTES_MAX: Final = 600_000

#: The size of tasks is estimated from this many.
_SAMPLE: Final = 20

#: The fields that only the first events of a task contain: those of all its tries, and of one.
_OF_CALL: Final = fields_of(Scope.CALL)
_REPORTED_FIRST: Final = (*fields_of(Scope.CALL, Scope.BEGINNING), "instance")

_UNFINISHED: Final = frozenset({"RECEIVED", "STARTED", "RETRY"})
_FINISHED: Final = frozenset({"SUCCESS", "FAILURE", "REVOKED"})

_encode = msgspec.msgpack.Encoder().encode


class Matches(Struct, frozen=True):
    """The result of a search. If it ``is_late``, its time ran out, and it may lack any task."""

    tasks: list[TaskSnapshot]
    is_late: bool = False


class FoundTasks(Struct, frozen=True, kw_only=True):
    """The search result of one branch.

    Attributes:
        packed: The tasks, the newest first. They are packed because the general codec of calls
            would block the event loop on so many tasks.
        is_late: As in ``Matches``.
    """

    packed: bytes
    is_whole: bool
    is_late: bool = False

    @property
    def tasks(self) -> Sequence[TaskSnapshot]:
        try:
            return msgspec.msgpack.decode(self.packed, type=tuple[TaskSnapshot, ...])
        except msgspec.DecodeError:
            return ()  # the other branch has a later version with another format


class OwnTasks(Struct, frozen=True, kw_only=True):
    """The same before it is packed."""

    tasks: Sequence[TaskSnapshot]
    is_whole: bool
    is_late: bool


class TaskList(Struct, frozen=True, kw_only=True):
    """A page.

    Attributes:
        cursor: Where the next page begins, for ``TaskFilter``; None if there is none.
    """

    tasks: tuple[TaskSnapshot, ...]
    cursor: int | None = None


def lacks_beginning(task: TaskSnapshot | SeenTask) -> bool:
    """Return whether neither the sending nor the receipt of a task is known.

    Its name proves neither, because the event of a cancellation may have it too.
    """
    return not task.name or (task.sent_at is None and task.received_at is None)


def is_outdated(task: TaskSnapshot, other: TaskSnapshot) -> bool:
    """Return whether a record shows an attempt before the retry that has ended in another record.

    That happens if a worker is heard so late that the task has left the memory of the branch. An
    unknown outcome gives way to any reported one of the same call.
    """
    if task.state == TaskState.UNKNOWN and other.state in _FINISHED:
        return other.at >= (task.received_at or task.started_at or task.sent_at or task.at)
    if task.state not in _UNFINISHED or other.state not in _FINISHED or not other.retries:
        return False
    began_at = task.received_at or task.started_at or other.at
    # The sending of a retry has raised the count of the attempt before it.
    is_earlier = task.retries < other.retries + (task.state == TaskState.RETRY)
    return is_earlier and began_at <= other.at and task.name in {"", other.name}


def completed(task: TaskSnapshot, earlier: TaskSnapshot) -> TaskSnapshot:
    """Fill in a task's fields from an earlier record, if its first events were missed."""
    if is_outdated(task, earlier):
        return earlier
    names = _missed_fields(task, earlier)
    merged = {name: getattr(task, name) or getattr(earlier, name) for name in names}
    return replace(task, **merged) if merged else task


def _missed_fields(task: TaskSnapshot, earlier: TaskSnapshot) -> tuple[str, ...]:
    if not task.name:
        return _REPORTED_FIRST
    # Senders choose ids, so the earlier record may be that of another task.
    is_other_app = task.app and earlier.app and task.app != earlier.app
    if task is earlier or task.name != earlier.name or is_other_app:
        return ()
    if lacks_beginning(task):  # a task that is back in its queue has no receipt on purpose
        return _OF_CALL if task.state == TaskState.PENDING else _REPORTED_FIRST
    return _OF_CALL if task.sent_at is None and earlier.ended_at is None else ()


def latest_by_id(tasks: Iterable[TaskSnapshot]) -> dict[str, TaskSnapshot]:
    """Return the latest record of each task, completed from its earlier ones."""
    latest: dict[str, TaskSnapshot] = {}
    for task in sorted(tasks, key=lambda each: each.at):
        latest[task.uuid] = completed(task, latest.get(task.uuid, task))
    return latest


def count_in_reply(tasks: Sequence[TaskSnapshot]) -> int:
    """Return how many tasks fit into a reply, if they are as large as the last of some."""
    sample = tasks[-_SAMPLE:]
    return min(PAGE_MAX, BYTES_MAX * len(sample) // len(_encode(sample)))


def found_tasks(tasks: Sequence[TaskSnapshot], *, is_whole: bool) -> FoundTasks:
    """Pack tasks for another branch, truncated to the size that it accepts."""
    packed = _encode(tasks)
    while len(packed) > BYTES_MAX:
        tasks = tasks[: len(tasks) * BYTES_MAX // len(packed)]
        is_whole = False
        packed = _encode(tasks)
    return FoundTasks(packed=packed, is_whole=is_whole)


def task_list(parts: Iterable[FoundTasks | OwnTasks], wanted: TaskFilter) -> TaskList:
    """Return one page of matching tasks from the results of several branches."""
    lists = [(part.tasks, part.is_whole) for part in parts]
    ends = (_position(tasks[-1]) for tasks, is_whole in lists if tasks and not is_whole)
    whole_to = max(ends, default=0)
    # Each task has the place of its newest record, even if an earlier one is shown.
    newest: list[TaskSnapshot] = []
    shown: dict[str, TaskSnapshot] = {}
    for task in merge(*(tasks for tasks, _ in reversed(lists)), key=_position, reverse=True):
        later = shown.get(task.uuid)
        if later is None:
            newest.append(task)
        shown[task.uuid] = task if later is None else completed(later, task)
    certain = bisect_right(newest, -whole_to, key=lambda task: -_position(task))
    count = min(certain, wanted.limit)
    has_more = count > 0 and (whole_to > 0 or count < len(newest))
    cursor = _position(newest[count - 1]) if has_more else None
    return TaskList(tasks=tuple(islice(shown.values(), count)), cursor=cursor)


def _position(task: TaskSnapshot) -> int:
    return position_of(task.at, task.uuid)
