"""The recent tasks: one entry for each task, built from its events.

Laws:

* events may arrive in any order, more than once, or not at all. The event with the latest timestamp
  sets the state, and the others add their fields;
* any event from a worker overrides a state that was inferred from the end of a worker;
* a task's sender and its worker have separate clocks, so a ``sent`` event never overrides a
  worker's event;
* the report of a return from a dead worker may come late, and then adds only its reason;
* a failed task that was sent again is pending until a worker reports it;
* finished and unfinished tasks have separate limits, so that many short tasks do not evict a long
  one. Its final event could then not be matched to a name;
* a long queue evicts its own tasks first, because their receipts bring their names again.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct, structs

from cyme.models.latest import Latest
from cyme.models.task_events import (
    CONCLUDED,
    FAILED,
    LOST,
    RECEIVED,
    RETRIED,
    SENT,
    STARTED,
    STATES,
    SUCCEEDED,
    Follower,
    TaskEvent,
    TaskEventKind,
    Try,
    Usage,
    location_in,
)
from cyme.monitoring.attempts.attempt import Attempt, Cause
from cyme.monitoring.successes import Success
from cyme.monitoring.vitals import TaskSighting

#: Maximum numbers of unfinished and of finished tasks. The least recently updated task is evicted.
OPEN_MAX: Final = 50_000
ENDED_MAX: Final = 5_000

#: A task remembers its first try and its latest ones, this many in all.
TRIES_MAX: Final = 10

#: The workers of a broadcast queue receive their copies of a task within this many seconds.
BROADCAST_S: Final = 5.0

#: If two events have the same timestamp, the later kind in this order sets the state.
_RANKS: Final = {kind: rank for rank, kind in enumerate(TaskEventKind)}

_OVER: Final = frozenset(
    TaskEventKind(kind) for kind in ("succeeded", "failed", "revoked", "rejected", "lost")
)

#: The attribute of a task that stores the time of each kind of event.
_MOMENTS: Final = {
    kind: "ended_at" if kind in _OVER else f"{kind}_at"
    for kind in TaskEventKind
    if kind is not TaskEventKind.REQUEUED
}

#: The fields of a ``TaskSighting`` that describe one try, without a try.
_NO_TRY: Final[dict[str, Any]] = dict.fromkeys(
    ("due_at", "received_at", "started_at", "ended_at", "runtime_s", "exception", "place")
) | dict.fromkeys(Usage.__struct_fields__)

_UNMEASURED: Final = Usage()

#: These end an attempt without success, also one whose start was not reported.
_FAILURES: Final = frozenset(
    TaskEventKind(kind) for kind in ("failed", "retried", "rejected", "lost")
)

#: These end an attempt that runs.
_ENDINGS: Final = _OVER | {RETRIED, TaskEventKind.REQUEUED}

#: After these events, a worker has the task.
_HELD: Final = frozenset({RECEIVED, STARTED})


# It is in no reference cycle, and the garbage collector would visit thousands of them each second.
class SeenTask(Struct, eq=False, gc=False):
    """The known state of a task. Most attributes are those of ``TaskSighting``.

    Attributes:
        kind: The kind of its latest event.
        heard: Grows with every event of any task.
        heard_at: When its last event from a worker arrived, by this branch's clock.
        deliveries: How often workers received it, not counting its own retries, nor a worker that
            died before it started the task.
        starts: How many of those deliveries began to run, and ``successes`` how many succeeded.
        earlier_receipt: The worker and the time of the delivery before the latest, if there is one.
        resent_at: When it was sent again after it had failed; None if it was not.
        waits_again: Whether no worker has reported it since.
        active_on: The worker whose count of active tasks includes it; empty for none.
        uncounted: Its events that are not counted yet, because its queue may still be reported.
        ignored_start: The start of its latest run that has raised ``Ignore``.
        overtaken: The ``run_times`` of a try whose retry was received before its own end.
        is_unlisted: Whether the history has counted its success without a row.
        attempt: The attempt that its latest event has ended or overtaken, for the history. None
            also for a success, which its row shows.
        unended: An attempt that was overtaken by the next receipt, and whose end may still come.
        has_just_arrived: Whether its latest event shows a new message at a worker, and so neither
            a retry nor a redelivery.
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
    result: str = ""
    exception: str = ""
    place: str = ""
    retries: int = 0
    received_retries: int = 0
    deliveries: int = 0
    starts: int = 0
    successes: int = 0
    earlier_receipt: tuple[str, float] | None = None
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
    plan: str = ""
    outer_group: str = ""
    call: int = 0
    tries: tuple[Try, ...] = ()
    returned: str = ""
    deaths: int = 0
    ignored_start: float | None = None
    usage: Usage = _UNMEASURED
    due_at: float | None = None
    overtaken: tuple[float | None, float | None, float | None] | None = None
    is_unlisted: bool = False
    attempt: Attempt | None = None
    unended: Attempt | None = None
    has_just_arrived: bool = False

    @property
    def run_times(self) -> tuple[float | None, float | None, float | None]:
        """When its latest run was due, received and started."""
        return self.overtaken or (self.due_at, self.received_at, self.started_at)

    @property
    def is_ignored(self) -> bool:
        """Whether it only seems to run, because it has raised ``Ignore``."""
        return self.kind is STARTED and self.ignored_start == self.started_at

    @property
    def state(self) -> str:
        """Its state, by Celery's name."""
        return STATES[SENT if self.waits_again else self.kind]

    @property
    def is_over(self) -> bool:
        """Whether it is known to have ended."""
        return self.kind in _OVER

    def knows(self, event: TaskEvent) -> bool:
        """Return whether an event is a duplicate."""
        if event.kind is TaskEventKind.REQUEUED:
            return self.kind is event.kind or bool(event.returned and event.at < self.at)
        if event.kind in _OVER and event.kind is not self.kind:
            return False
        if event.kind is FAILED and self._was_timed_out_on(event.node):
            return True  # Celery reports a hard time limit twice
        recorded_at: object = getattr(self, _MOMENTS[event.kind])
        return recorded_at == event.at

    def _was_timed_out_on(self, node: str) -> bool:
        is_same_try = self.worker == node and not self.waits_again
        return is_same_try and self.exception.startswith("TimeLimitExceeded(")

    def take(self, event: TaskEvent) -> None:
        kind = event.kind
        retries = event.retries or 0
        self.attempt = None
        self.has_just_arrived = self._is_arrival(event)
        is_next_running = kind is RETRIED and self._runs_after_retry(event.node)
        if kind is RECEIVED:
            self._take_receipt(event, retries)
        elif kind is STARTED:
            self._take_start(event)
        elif kind in _ENDINGS and (kind is not SUCCEEDED or self.unended):
            self._take_end(event)
        self._take_texts(event)
        self.starts += kind is STARTED
        self.successes += kind is SUCCEEDED
        self.deliveries -= kind is TaskEventKind.PARKED  # its next receipt is no redelivery
        self.followers = event.followers or self.followers
        self.retries = max(self.retries, retries)
        if kind is SENT:
            self._take_sending(event, retries)
            return
        latest = (
            not self.worker
            or self.waits_again
            or not CONCLUDED.isdisjoint((kind, self.kind))
            or (event.at, _RANKS[kind]) >= (self.at, _RANKS[self.kind])
        )
        # The end of an earlier attempt must not end the one that runs.
        latest = latest and not is_next_running
        self.waits_again = False
        if kind is TaskEventKind.REQUEUED:
            self.received_at = self.started_at = None
        else:
            setattr(self, _MOMENTS[kind], event.at)
        if latest:
            self.kind = kind
            self.at = event.at
            self.worker = event.node
            self.pid = event.pid
            self.exception = event.exception
            self.result = event.result
            self.place = event.traceback and location_in(event.traceback)
            self.usage = event.usage or _UNMEASURED
            if kind is RECEIVED:  # a new attempt, so clear the times of the last one
                self.started_at = self.ended_at = self.runtime_s = None
        if event.runtime_s is not None:
            self.runtime_s = event.runtime_s

    def _is_arrival(self, event: TaskEvent) -> bool:
        # A worker reports no receipt of a task that it discards at once.
        may_be_first = event.kind is RECEIVED or event.kind is TaskEventKind.REVOKED
        if not (may_be_first and event.name) or event.retries:
            return False
        if not (self.worker and self.name) or self.is_ignored or self.name != event.name:
            return True
        return self.kind in {SUCCEEDED, FAILED, TaskEventKind.REVOKED}  # its id is used again

    def _runs_after_retry(self, node: str) -> bool:
        """Return whether a retry runs, while a worker still owes the end of the attempt before."""
        owed = self.unended
        is_owed = owed is not None and owed.worker == node and owed.next_cause is Cause.RETRY
        return is_owed and self.kind is STARTED

    def _take_start(self, start: TaskEvent) -> None:
        self.overtaken = None
        # A pool may report the start of a quick attempt only after the receipt of its retry.
        runs = self.kind is STARTED and start.node == self.worker and self.at < start.at
        if runs and self.received_retries and self.unended is None:
            begun = self._present_attempt(self.worker)
            self.attempt = replace(begun, state=STATES[RETRIED], next_cause=Cause.RETRY)
            self.unended = self.attempt

    def _take_end(self, end: TaskEvent) -> None:
        """Note the attempt that an event ends. It must see the task as it was before the event."""
        if self.unended is not None and self._ends_overtaken(self.unended, end):
            begun = self.unended
            self.unended = None
        elif end.kind in _FAILURES or (self.kind is STARTED and end.kind is not SUCCEEDED):
            begun = self._present_attempt(end.node)
        else:
            return
        if end.kind is TaskEventKind.REQUEUED:
            why = end.returned or "its worker ended while it ran"
            self.attempt = replace(
                begun, state=STATES[LOST], exception=why, next_cause=Cause.REDELIVERY
            )
        else:
            self.attempt = replace(
                begun,
                state=STATES[end.kind],
                ended_at=end.at,
                exception=end.exception or None,
            )

    def _ends_overtaken(self, overtaken: Attempt, end: TaskEvent) -> bool:
        if end.node != overtaken.worker:
            return False
        is_its_retry = end.kind is RETRIED and overtaken.next_cause is Cause.RETRY
        return is_its_retry or end.node != self.worker

    def _present_attempt(self, node: str) -> Attempt:
        # A worker reports no receipt of a message that it refuses, so the start may be an old one.
        is_begun = node == self.worker and self.kind not in {FAILED, RETRIED}
        return Attempt(
            uuid=self.uuid,
            state=STATES[self.kind],
            started_at=self.started_at if is_begun and not self.waits_again else None,
            worker=node,
            release=(self.release or None) if node == self.worker else None,
        )

    def _overtake(self, receipt: TaskEvent) -> None:
        """Note the attempt before a receipt, unless the event of its end has said all."""
        if self.kind in {FAILED, RETRIED} or self.waits_again:
            return
        attempt = self._present_attempt(self.worker)
        if self.kind is not STARTED:
            attempt = replace(attempt, ended_at=self.ended_at, exception=self.exception or None)
        if self.kind is STARTED and (receipt.retries or 0) > self.received_retries:
            attempt = replace(attempt, state=STATES[RETRIED], next_cause=Cause.RETRY)
        elif not self._is_sent_anew(receipt) and self.kind is not SUCCEEDED:
            attempt = replace(attempt, next_cause=Cause.REDELIVERY)
        self.attempt = attempt
        self.unended = attempt if self.kind is STARTED else None

    def _take_sending(self, event: TaskEvent, retries: int) -> None:
        self.sent_at = event.at
        if retries == self.received_retries:  # a retry is sent while its last try still runs
            self.due_at = max(event.at, event.eta or 0.0, self.due_at or 0.0)
        if not self.worker:
            self.at = event.at
            self.has_eta = event.has_eta

    def _take_texts(self, event: TaskEvent) -> None:
        self.name = event.name or self.name
        self.queue = event.queue or self.queue
        self.app = event.app or self.app
        self.url = event.url or self.url
        self.root = event.root or self.root
        if event.parent != self.uuid:  # Celery names a task as the parent of its own retry
            self.parent = event.parent or self.parent
        self.group = event.group or self.group
        self.args = event.args or self.args
        self.kwargs = event.kwargs or self.kwargs

    def take_success(self, events: Success) -> None:
        """Take all events of a new task, with the same result as ``take`` for each."""
        *sent, receipt, start, end = events
        if sent:
            self.take(*sent)
        self._take_texts(receipt)
        self.plan = receipt.plan
        self.outer_group = receipt.outer_group
        self.call = receipt.call
        self.group = end.group or start.group or self.group
        self.kind = end.kind
        self.at = end.at
        self.worker = end.node
        self.pid = end.pid
        self.received_at = receipt.at
        self.started_at = start.at
        self.ended_at = end.at
        self.runtime_s = end.runtime_s
        self.usage = end.usage or _UNMEASURED
        self.result = end.result
        self.deliveries = self.starts = self.successes = 1
        self.has_just_arrived = True

    def note_return(self, event: TaskEvent) -> None:
        self.returned = event.returned
        self.deaths = event.deaths
        self.deliveries = min(self.deliveries, event.deaths)
        self.starts = event.deaths

    def _is_sent_anew(self, receipt: TaskEvent) -> bool:
        """Return whether another message has this id: a retry, a replacement or a second use."""
        # Not ``self.retries``, which the ``sent`` event of a retry has raised already.
        if (receipt.retries or 0) > self.received_retries or self.waits_again or self.is_ignored:
            return True
        if self.deliveries <= 0:  # the event of its parking may come first
            return False
        is_other_call = len({receipt.name, self.name} - {""}) > 1 or receipt.call != self.call
        return is_other_call or (self.sent_at or 0.0) > (self.ended_at or receipt.at)

    def _take_receipt(self, event: TaskEvent, retries: int) -> None:
        if self.started_at is not None and self.started_at < event.at:
            self._overtake(event)
        self._take_due_time(event, is_retry=retries > self.received_retries)
        is_unparked = self.kind is TaskEventKind.PARKED and self.at <= event.at  # no new delivery
        if self._is_sent_anew(event):
            self.deliveries = self.starts = self.successes = 0
            self.earlier_receipt = None
        elif self.received_at is not None and not is_unparked:
            is_beside = event.node != self.worker and event.queue in {"", self.queue}
            if not is_beside or event.at - self.received_at > BROADCAST_S:
                self.earlier_receipt = self.worker, self.received_at
        self.deliveries += 1
        self.received_retries = max(self.received_retries, retries)
        self.has_eta = event.has_eta
        self.plan = event.plan
        self.outer_group = event.outer_group
        self.call = event.call
        if self.started_at is not None and self.started_at < event.at:
            self.tries = self.tries_with_last(event.at, is_retry=retries > self.retries)

    def _take_due_time(self, receipt: TaskEvent, *, is_retry: bool) -> None:
        runs = self.kind is STARTED
        self.overtaken = self.run_times if is_retry and runs else None
        if self.waits_again:
            self.due_at = self.resent_at
        elif is_retry:
            self.due_at = receipt.at if runs else self.retried_at
        elif self.started_at is not None and (self.due_at or 0.0) < self.started_at < receipt.at:
            self.due_at = None  # no event reports when it returned to its queue
        if receipt.eta is not None:
            self.due_at = max(receipt.eta, self.due_at or 0.0)

    def tries_with_last(self, until: float, *, is_retry: bool = False) -> tuple[Try, ...]:
        """Return its earlier tries, and the one that has ended by a moment."""
        started_at = self.started_at
        tries = self.tries
        if started_at is None or (tries and tries[-1][1] == started_at):
            return tries
        ends = (self.ended_at, self.retried_at, until)
        ended_at = min((each for each in ends if each and each >= started_at), default=started_at)
        state = STATES[RETRIED if is_retry else self.kind]
        last = (self.received_at or started_at, started_at, ended_at, state)
        return (*tries[:1], *tries[1:][2 - TRIES_MAX :], last)

    def sighting(self, *, app: str | None = None, instance: str | None = None) -> TaskSighting:
        """Return the task as a ``TaskSighting``."""
        sighting = TaskSighting(
            uuid=self.uuid,
            name=self.name,
            app=self.app or app,
            instance=instance,
            worker=self.worker,
            queue=self.queue or None,
            state=self.state,
            at=self.at,
            sent_at=self.sent_at,
            received_at=self.received_at,
            started_at=self.started_at,
            ended_at=self.ended_at,
            runtime_s=self.runtime_s,
            exception=self.exception or None,
            retries=self.retries,
            url=self.url or None,
            root=self.root or None,
            parent=self.parent or None,
            group=self.group or None,
            resent_at=self.resent_at,
            release=self.release or None,
            args=self.args or None,
            kwargs=self.kwargs or None,
            result=None if self.url else self.result or None,  # a response may contain secrets
            place=self.place or None,
            returned=self.returned or None,
            cpu_s=self.usage.cpu_s,
            peak_bytes=self.usage.peak_bytes,
            kept_bytes=self.usage.kept_bytes,
            due_at=None if self.due_at == self.sent_at else self.due_at,
        )
        return (
            replace(sighting, sent_at=self.resent_at, **_NO_TRY) if self.waits_again else sighting
        )


_likeness: Final = attrgetter("name", "queue", "app", "worker", "pid")


def alike(tasks: Iterable[SeenTask]) -> Iterable[list[SeenTask]]:
    """Group the tasks that have the same name, queue, app and worker, and so the same counters."""
    groups: defaultdict[object, list[SeenTask]] = defaultdict(list)
    for task in tasks:
        groups[_likeness(task)].append(task)
    return groups.values()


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
        self.has_overflowed = False
        self.awaited: Latest[str, None] = Latest(OPEN_MAX)

    def __len__(self) -> int:
        return len(self._open) + len(self._ended)

    def take(self, event: TaskEvent) -> SeenTask | None:
        """Apply an event and return its updated task, or None if the event is a duplicate."""
        existing = self._open.pop(event.uuid, None) or self._ended.pop(event.uuid, None)
        task = existing or SeenTask(event.uuid, event.kind)
        is_news = existing is None or not existing.knows(event)
        if is_news:
            task.take(event)
            self.awaited.pop(task.uuid, None)
        if event.returned:
            task.note_return(event)
        self._keep(task)
        return task if is_news else None

    def take_success(self, events: Success, now: float) -> SeenTask:
        task = SeenTask(events[0].uuid, events[0].kind)
        task.take_success(events)
        task.uncounted = tuple(events)
        task.heard_at = now
        if self.awaited:
            self.awaited.pop(task.uuid, None)
        self._keep(task)
        return task

    def remove_open(self) -> list[SeenTask]:
        """Remove the unfinished tasks, and return them."""
        tasks = self._open
        self._open = OrderedDict()
        self._queued.clear()
        return list(tasks.values())

    def adopt(self, task: SeenTask) -> None:
        """Continue with the state that another branch has built."""
        self._open.pop(task.uuid, None)
        self._ended.pop(task.uuid, None)
        self._keep(task)

    def expect(self, uuid: str) -> None:
        self.awaited[uuid] = None

    def set_resent(self, uuid: str, at: float | None) -> None:
        """Record that a failed task was sent again at ``at``. None undoes that."""
        for tasks in (self._open, self._ended):
            if (task := tasks.get(uuid)) is not None:
                # Create a copy, because the failed state may still be waiting to be written.
                tasks[uuid] = structs.replace(
                    task,
                    at=at or task.ended_at or task.at,
                    resent_at=at,
                    waits_again=at is not None,
                    uncounted=(),
                )

    def forget(self, uuid: str) -> None:
        self._open.pop(uuid, None)
        self._queued.pop(uuid, None)

    def __iter__(self) -> Iterator[SeenTask]:
        return chain(self._open.values(), self._ended.values())

    def find(self, uuid: str) -> SeenTask | None:
        return self._open.get(uuid) or self._ended.get(uuid)

    def held(self) -> list[SeenTask]:
        """Return the tasks that workers have, the most recently updated last."""
        return [task for task in self._open.values() if task.kind in _HELD]

    def newest(self, matches: Callable[[SeenTask], bool], limit: int) -> list[SeenTask]:
        """Return at most ``limit`` matching tasks, the most recently updated first."""
        return sorted(filter(matches, self), key=lambda task: -task.heard)[:limit]

    def _keep(self, task: SeenTask) -> None:
        """Store a task as the most recently updated among the open or the ended tasks."""
        self._heard += 1
        task.heard = self._heard
        if self._queued:
            self._queued.pop(task.uuid, None)
        if task.kind in _OVER:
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
