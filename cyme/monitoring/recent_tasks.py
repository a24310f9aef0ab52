"""What became of tasks lately: one entry a task, made of the events that came of it.

Laws:

* events may come in any order, more than once, or not at all: the latest by its own moment tells
  the state, the others add what they know;
* what was only concluded of a task, as its worker ended, gives way to whatever a worker tells;
* who sent a task and who works on it have clocks of their own, so that having been sent never
  follows anything;
* a failed task that was sent again waits until a worker tells of it;
* tasks that are over and tasks that are not have room of their own, so that many short tasks do
  not drive out a long one, whose end could not be put to a name any more.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import chain
from typing import Any, Final

from cyme.lazy_dataclasses import dataclass
from cyme.models.task_events import CONCLUDED, STATES, Follower, TaskEvent, TaskEventKind, place_in
from cyme.monitoring.vitals import TaskSighting

#: Tasks that are remembered, those that are not over and those that are; who was not heard of for
#: longest goes.
OPEN_MAX: Final = 5_000
ENDED_MAX: Final = 5_000

#: Of two events of one moment the later one here tells the state.
_RANKS: Final = {kind: rank for rank, kind in enumerate(TaskEventKind)}

_OVER: Final = frozenset(
    TaskEventKind(kind) for kind in ("succeeded", "failed", "revoked", "rejected", "lost")
)

#: Where a task has the moment of an event.
_MOMENTS: Final = {
    kind: "ended_at" if kind in _OVER else f"{kind}_at"
    for kind in TaskEventKind
    if kind is not TaskEventKind.REQUEUED
}

#: What any event may tell of a task.
_TEXTS: Final = ("name", "queue", "app", "url", "root", "parent", "group", "args", "kwargs")

#: What a ``TaskSighting`` has as it is here, and what is None there where it is empty here.
_TOLD: Final = (
    *("uuid", "name", "worker", "state", "at", "sent_at", "received_at", "started_at", "ended_at"),
    *("runtime_s", "retries", "resent_at"),
)
_TOLD_IF_KNOWN: Final = ("queue", "exception", "place", "url", "root", "parent", "group", "release")

#: After these a worker has a task.
_HELD: Final = frozenset({TaskEventKind.RECEIVED, TaskEventKind.STARTED})


@dataclass(slots=True, eq=False)
class SeenTask:
    """What is known of a task; attributes as of ``TaskSighting``.

    Attributes:
        kind: What became of it last.
        heard: Grows with every event of any task.
        heard_at: When a worker's event of it came here last, by the clock of this branch.
        deliveries: How often workers received it, without the tries that it asked for itself.
        resent_at: When it was sent again after it had failed; None if it was not.
        waits_again: Whether no worker has told of it since.
        active_on: The worker that counts it among those it works on; empty if none does.
        uncounted: Its events that are in no counter yet, as its queue may still be told.
    """

    uuid: str
    kind: TaskEventKind
    at: float = float("-inf")
    heard: int = 0
    heard_at: float = 0.0
    name: str = ""
    queue: str = ""
    worker: str = ""
    app: str = ""
    url: str = ""
    root: str = ""
    parent: str = ""
    group: str = ""
    args: str = ""
    kwargs: str = ""
    exception: str = ""
    place: str = ""
    retries: int = 0
    deliveries: int = 0
    runtime_s: float | None = None
    sent_at: float | None = None
    received_at: float | None = None
    started_at: float | None = None
    retried_at: float | None = None
    parked_at: float | None = None
    ended_at: float | None = None
    resent_at: float | None = None
    waits_again: bool = False
    release: str = ""
    active_on: str = ""
    pid: int | None = None
    uncounted: tuple[TaskEvent, ...] = ()
    has_eta: bool = False
    followers: tuple[Follower, ...] = ()

    @property
    def state(self) -> str:
        """Celery's word for where it stands."""
        return STATES[TaskEventKind.SENT if self.waits_again else self.kind]

    @property
    def is_over(self) -> bool:
        """Whether it is over, as far as is known."""
        return self.kind in _OVER

    def knows(self, event: TaskEvent) -> bool:
        """Tell whether an event is one that came before."""
        if event.kind is TaskEventKind.REQUEUED:
            return self.kind is event.kind
        if event.kind in _OVER and event.kind is not self.kind:
            return False
        if event.kind is TaskEventKind.FAILED and self._was_timed_out_on(event.node):
            return True  # Celery reports a hard time limit twice
        known: object = getattr(self, _MOMENTS[event.kind])
        return known == event.at

    def _was_timed_out_on(self, node: str) -> bool:
        is_same_try = self.worker == node and not self.waits_again
        return is_same_try and self.exception.startswith("TimeLimitExceeded(")

    def take(self, event: TaskEvent) -> None:
        for field in _TEXTS:
            if told := getattr(event, field):
                setattr(self, field, told)
        kind, retries = event.kind, event.retries or 0
        if kind is TaskEventKind.RECEIVED:
            self.deliveries = 1 if retries > self.retries else self.deliveries + 1
            self.has_eta = event.has_eta
        self.deliveries -= kind is TaskEventKind.PARKED  # its next receipt is no redelivery
        self.followers = event.followers or self.followers
        self.retries = max(self.retries, retries)
        if kind is TaskEventKind.SENT:
            self.sent_at = event.at
            if not self.worker:
                self.at, self.has_eta = event.at, event.has_eta
            return
        latest = (
            not self.worker
            or self.waits_again
            or not CONCLUDED.isdisjoint((kind, self.kind))
            or (event.at, _RANKS[kind]) >= (self.at, _RANKS[self.kind])
        )
        self.waits_again = False
        if kind is TaskEventKind.REQUEUED:
            self.received_at = self.started_at = None
        else:
            setattr(self, _MOMENTS[kind], event.at)
        if latest:
            self.kind, self.at, self.worker, self.pid = kind, event.at, event.node, event.pid
            self.exception = event.exception
            self.place = place_in(event.traceback)
            if kind is TaskEventKind.RECEIVED:  # another try, of which nothing else is known
                self.started_at = self.ended_at = self.runtime_s = None
        if event.runtime_s is not None:
            self.runtime_s = event.runtime_s

    def sighting(self, *, app: str | None = None, instance: str | None = None) -> TaskSighting:
        """Return what is known, its arguments left out."""
        told: dict[str, Any] = {field: getattr(self, field) for field in _TOLD}
        told |= {field: getattr(self, field) or None for field in _TOLD_IF_KNOWN}
        if self.waits_again:
            last_try = ("received_at", "started_at", "ended_at", "runtime_s", "exception", "place")
            told |= dict.fromkeys(last_try)
            told["sent_at"] = self.resent_at
        return TaskSighting(app=self.app or app, instance=instance, **told)


class RecentTasks:
    """The tasks that were heard of last."""

    def __init__(self) -> None:
        self._open: OrderedDict[str, SeenTask] = OrderedDict()
        self._ended: OrderedDict[str, SeenTask] = OrderedDict()
        self._heard = 0

    def __len__(self) -> int:
        return len(self._open) + len(self._ended)

    def take(self, event: TaskEvent) -> SeenTask | None:
        """Take in an event, and return what is known of its task now; None if it came before."""
        known = self._open.pop(event.uuid, None) or self._ended.pop(event.uuid, None)
        task = known or SeenTask(event.uuid, event.kind)
        is_news = known is None or not known.knows(event)
        if is_news:
            task.take(event)
        self._keep(task)
        return task if is_news else None

    def mark_resent(self, uuid: str, at: float | None) -> None:
        """Take in that a failed task was sent again; None if it was not, after all."""
        for tasks in (self._open, self._ended):
            if (task := tasks.get(uuid)) is not None:
                # A new one, as that of the failure may still be on its way to the disk.
                tasks[uuid] = replace(
                    task,
                    at=at or task.ended_at or task.at,
                    resent_at=at,
                    waits_again=at is not None,
                    uncounted=(),
                )

    def forget(self, uuid: str) -> None:
        self._open.pop(uuid, None)

    def __iter__(self) -> Iterator[SeenTask]:
        return chain(self._open.values(), self._ended.values())

    def find(self, uuid: str) -> SeenTask | None:
        return self._open.get(uuid) or self._ended.get(uuid)

    def held(self) -> list[SeenTask]:
        """Return the tasks that workers have, the one heard of last at the end."""
        return [task for task in self._open.values() if task.kind in _HELD]

    def newest(self, matches: Callable[[SeenTask], bool], limit: int) -> list[SeenTask]:
        """Return the tasks that match, at most ``limit``, the one heard of last first."""
        return sorted(filter(matches, self), key=lambda task: -task.heard)[:limit]

    def _keep(self, task: SeenTask) -> None:
        """Put a task where it belongs, as the one heard of last."""
        self._heard += 1
        task.heard = self._heard
        if task.is_over:
            self._ended[task.uuid] = task
            if len(self._ended) > ENDED_MAX:
                self._ended.popitem(last=False)
        else:
            self._open[task.uuid] = task
            if len(self._open) > OPEN_MAX:
                self._open.popitem(last=False)
