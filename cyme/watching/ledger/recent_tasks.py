"""The recent tasks, by their ids.

Laws:

* finished and unfinished tasks have separate limits, so that many short tasks do not evict a long
  one. Its final event could then not be matched to a name;
* a long queue evicts its own tasks first, because their receipts bring their names again.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from operator import attrgetter
from typing import Final

from msgspec import structs

from cyme.models.latest import Latest
from cyme.models.task_events import (
    RECEIVED,
    SENT,
    STARTED,
    TaskEvent,
)
from cyme.watching.attempts.heard import Notice
from cyme.watching.attempts.record import (
    take_run,
    take_step,
)
from cyme.watching.attempts.seen_task import (
    SeenTask,
)
from cyme.watching.attempts.states import OVER
from cyme.watching.ledger.successes import Success

#: Maximum numbers of unfinished and of finished tasks. The least recently updated task is evicted.
OPEN_MAX: Final = 50_000
ENDED_MAX: Final = 5_000


#: After these events, a worker has the task.
_HELD: Final = frozenset({RECEIVED, STARTED})

#: Five times as quick as ``OrderedDict.values``, and in the same order without ``move_to_end``.
_values: Final[Callable[[dict[str, SeenTask]], Iterable[SeenTask]]] = dict.values


class RecentTasks:
    """The tasks with the most recent events.

    Attributes:
        awaited: The ids of the tasks that have had no event since ``expect`` named them.
        has_overflowed: Whether it has ever evicted an unfinished task that a worker had reported.
    """

    def __init__(self) -> None:
        self._open: OrderedDict[str, SeenTask] = OrderedDict()
        self._ended: OrderedDict[str, SeenTask] = OrderedDict()
        self._queued: OrderedDict[str, None] = OrderedDict()  # the open ones that were only sent
        self._heard = 0
        #: A task sends its own events at once, and its worker may send the receipt in a batch.
        self._early: Latest[str, Notice] = Latest(ENDED_MAX)
        self._resent: Latest[str, None] = Latest(OPEN_MAX + ENDED_MAX)  # they may wait again
        self.has_overflowed = False
        self.awaited: Latest[str, None] = Latest(OPEN_MAX)

    def __len__(self) -> int:
        return len(self._open) + len(self._ended)

    def take(self, event: TaskEvent) -> SeenTask | None:
        """Apply an event and return its updated task, or None if the event is a duplicate."""
        existing = self._open.pop(event.uuid, None) or self._ended.pop(event.uuid, None)
        task = existing or SeenTask(event.uuid, SENT)
        if self._early and existing is None:
            self._add_early_notice(task)
        is_news = task.take(event)
        if is_news:
            self.awaited.pop(task.uuid, None)
        self._keep(task)
        return task if is_news else None

    def take_success(self, events: Success, now: float) -> SeenTask:
        """Take all events of a new task, with the same record as ``take`` gives."""
        *sent, receipt, start, end = events
        task = SeenTask(end.uuid, SENT, is_joined=True)
        if sent:
            take_step(task, *sent)
        take_run(task, receipt, start, end)
        task.uncounted = tuple(events)
        if self._early:
            self._add_early_notice(task)
        task.heard_at = now
        if self.awaited:
            self.awaited.pop(task.uuid, None)
        self._keep(task)
        return task

    def take_notice(self, uuid: str, notice: Notice) -> SeenTask | None:
        """Apply a notice and return its task; None if no event of that task has come yet."""
        task = self.find(uuid)
        if task is not None:
            task.take_notices(notice)
        elif uuid not in self._early or self._early[uuid].at < notice.at:
            self._early[uuid] = notice
        return task

    def _add_early_notice(self, task: SeenTask) -> None:
        if notice := self._early.pop(task.uuid, None):
            task.take_notices(notice)

    def remove_open(self) -> list[SeenTask]:
        """Remove the unfinished tasks, and return them."""
        tasks = self._open
        self._open = OrderedDict()
        self._queued.clear()
        return list(tasks.values())

    def adopt(self, task: SeenTask) -> None:
        """Continue with the state that another branch has built."""
        task.worker_id = task.worker_id or task.worker  # an earlier release knows only the name
        self._open.pop(task.uuid, None)
        self._ended.pop(task.uuid, None)
        self._keep(task)
        if task.resent_at is not None or task.waits_again:
            self._resent[task.uuid] = None

    def expect(self, uuid: str) -> None:
        self.awaited[uuid] = None

    def set_resent(self, uuid: str, at: float | None) -> None:
        """Record that a failed task was sent again at ``at``. None undoes that."""
        for tasks in (self._open, self._ended):
            if (task := tasks.get(uuid)) is not None:
                # Create a copy, because the failed state may still be waiting to be written.
                tasks[uuid] = structs.replace(task, uncounted=())
                tasks[uuid].note_resent(at)
                self._resent[uuid] = None

    def waiting_again(self) -> list[SeenTask]:
        """Return the tasks that were sent again, and that no worker has reported since."""
        return [task for task in map(self.find, self._resent) if task and task.waits_again]

    def forget(self, uuid: str) -> None:
        self._open.pop(uuid, None)
        self._queued.pop(uuid, None)

    def __iter__(self) -> Iterator[SeenTask]:
        return chain(_values(self._open), _values(self._ended))

    def find(self, uuid: str) -> SeenTask | None:
        return self._open.get(uuid) or self._ended.get(uuid)

    def open(self) -> list[SeenTask]:
        return list(_values(self._open))

    def held(self) -> list[SeenTask]:
        """Return the tasks that workers have, the most recently updated last."""
        return [task for task in _values(self._open) if task.kind in _HELD]

    def due(self) -> list[SeenTask]:
        """Return the ``held`` tasks except countdowns. Those may wait for days."""
        return [
            task
            for task in _values(self._open)
            if task.kind is STARTED or (task.kind is RECEIVED and not task.has_eta)
        ]

    def newest(self, matches: Callable[[SeenTask], bool], limit: int) -> list[SeenTask]:
        """Return at most ``limit`` matching tasks, the most recently updated first."""
        return sorted(filter(matches, self), key=attrgetter("heard"), reverse=True)[:limit]

    def _keep(self, task: SeenTask) -> None:
        """Store a task as the most recently updated among the open or the ended tasks."""
        self._heard += 1
        task.heard = self._heard
        if self._queued:
            self._queued.pop(task.uuid, None)
        if task.kind in OVER:
            self._ended[task.uuid] = task
            if len(self._ended) > ENDED_MAX:
                self._ended.popitem(last=False)
        else:
            self._open[task.uuid] = task
            if task.kind is SENT:
                self._queued[task.uuid] = None
            if len(self._open) > OPEN_MAX:
                self._evict_open()

    def _evict_open(self) -> None:
        # Queued tasks keep half of the room, or tasks whose ends never come would take all of it.
        uuid = next(iter(self._queued if len(self._queued) > OPEN_MAX / 2 else self._open))
        self.has_overflowed |= uuid not in self._queued
        self.forget(uuid)
