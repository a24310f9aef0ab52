"""The workers of a broker as their own events show them.

Laws:

* a worker is one run of one process. Its id has the identity that it states, or else its pid;
* containers give plain workers the same pid. Under one node name, those have one record, and only
  a ``Break`` shows that one has followed another;
* a worker *is replaced* if it falls silent once another one has begun under its node name. That
  does not hold for a name which workers have used side by side.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from cyme.models.task_events import NO_STATEMENT, Statement, TaskEvent, WorkerEvent

#: Maximum number of workers of one broker that are remembered.
WORKERS_MAX: Final = 2_000

#: A worker is down once it has been silent for this many of its heartbeat periods.
PERIODS_MISSED_MAX: Final = 3.5
PERIOD_S_DEFAULT: Final = 60.0

#: Number of earlier processes with the id of a worker that are remembered.
PROCESSES_MAX: Final = 8

#: A worker's counters are dropped this many seconds after its last event.
WORKER_KEPT_S: Final = 3600.0

#: A worker has *departed* this many seconds after the last event that followed its shutdown.
DEPARTED_AFTER_S: Final = 30.0

#: The last event of a worker may arrive this many seconds after the first one of its successor.
OVERTAKEN_S: Final = 2.0


class Break(NamedTuple):
    """A worker came online at ``back_at`` without a shutdown: it had died, or had reconnected."""

    began_at: float
    seen_at: float
    back_at: float


class HeardWorker(NamedTuple):
    """A worker as its events show it. Each heartbeat outdates it, and a tuple is quick to build.

    Attributes:
        is_heard: Whether it is up and, as far as is known, sends task events.
        seen_at: The time of its last event, in seconds since 1970 UTC.
        beats: Whether it sends heartbeats. The next one is late at ``overdue_at``.
        began_at: When it last came online, or was first heard.
        left_at: When it announced its shutdown; it may finish tasks after that.
        only_finishes: Whether its only events are the ends of tasks. So it has probably announced
            its shutdown before this branch listened.
        mixed_at: When its heartbeats last changed their release without a start. It then stands
            for two workers that state no identity.
    """

    id: str
    node: str
    is_up: bool
    is_heard: bool
    active: int
    seen_at: float
    load: tuple[float, ...] = ()
    beats: bool = False
    overdue_at: float = 0.0
    began_at: float = 0.0
    left_at: float | None = None
    breaks: tuple[Break, ...] = ()
    release: str = ""
    only_finishes: bool = False
    celery: str = ""
    mixed_at: float = -inf
    statement: Statement = NO_STATEMENT

    def changed_at(self, now: float) -> float:
        """Return when it last came, left or fell silent."""
        is_late = self.beats and self.left_at is None and self.overdue_at <= now
        return max(self.began_at, self.left_at or 0.0, self.overdue_at if is_late else 0.0)


@dataclass(slots=True)
class WorkerRecord:
    id: str
    node: str
    seen_at: float
    began_at: float
    left_at: float | None = None
    breaks: tuple[Break, ...] = ()
    online: bool = True
    has_consumed: bool = False  # whether an event has shown that it takes messages
    active: int = 0
    period_s: float = PERIOD_S_DEFAULT
    heartbeat_at: float = 0.0
    load: tuple[float, ...] = ()
    release: str = ""
    mixed_at: float = -inf
    statement: Statement = NO_STATEMENT
    celery: str = ""
    #: Whether it sends task events; None until it has had a task.
    sends_events: bool | None = None
    is_followed: bool = False  # whether another worker has begun under its node name
    shares_name: bool = False  # whether it has run beside another one under that name
    #: The last result of ``heard``; None after an event.
    described: HeardWorker | None = None

    def is_silent(self, now: float) -> bool:
        return now - self.seen_at > self.period_s * PERIODS_MISSED_MAX

    def has_departed(self, now: float) -> bool:
        return not self.online and now - self.seen_at > DEPARTED_AFTER_S

    def is_replaced(self, now: float) -> bool:
        may_beat = bool(self.heartbeat_at) and not self.is_silent(now)
        return self.is_followed and not (self.shares_name or may_beat)

    def record_start(self, now: float) -> None:
        """Record that it has come online again. Without an identity, it may be a new process."""
        if not self.statement.identity:
            self.release = ""
            if self.left_at is None:
                broken = Break(self.began_at, self.seen_at, now)
                self.breaks = (*self.breaks, broken)[-PROCESSES_MAX:]
        self.began_at = now

    def record_event(self, event: WorkerEvent, now: float) -> None:
        self.online = event.online
        self.left_at = None if event.online else now
        self.period_s = event.period_s or self.period_s
        self.heartbeat_at = now
        self.load = event.load
        if self.release and event.release not in ("", self.release) and not event.is_start:
            self.mixed_at = now
        self.release = event.release or self.release
        self.celery = event.celery
        if not event.online:
            self.active = 0
        elif event.active is not None:
            self.active = max(0, event.active)
            if self.active and self.sends_events is None:
                self.sends_events = False

    def is_up(self, now: float) -> bool:
        return self.online and not self.is_silent(now)

    def heard(self, now: float) -> HeardWorker:
        """Return the same object until the worker changes, so a departed one costs little."""
        is_up = self.is_up(now)
        last = self.described
        if last is None or last.is_up != is_up or last.active != self.active:
            last = self.described = HeardWorker(
                id=self.id,
                node=self.node,
                is_up=is_up,
                is_heard=is_up and self.sends_events is not False,
                active=self.active,
                seen_at=self.seen_at,
                load=self.load,
                beats=bool(self.heartbeat_at),
                overdue_at=self.seen_at + self.period_s * PERIODS_MISSED_MAX,
                began_at=self.began_at,
                left_at=self.left_at,
                breaks=self.breaks,
                release=self.release,
                celery=self.celery,
                statement=self.statement,
                mixed_at=self.mixed_at,
                only_finishes=not (self.heartbeat_at or self.has_consumed),
            )
        return last


class WorkerRecords:
    """The records of one broker's workers, by their ids."""

    def __init__(self) -> None:
        self._all: dict[str, WorkerRecord] = {}
        self._present: dict[str, WorkerRecord] = {}  # all but those that are known to have departed
        self._latest: dict[str, WorkerRecord] = {}  # by node name

    def __len__(self) -> int:
        return len(self._all)

    def find(self, worker: str) -> WorkerRecord | None:
        """Return a worker by its id. A node name finds the latest worker that has it."""
        return self._all.get(worker) or self._latest.get(worker)

    def nodes(self) -> Set[str]:
        return self._latest.keys()

    def sender_of(self, event: TaskEvent | WorkerEvent, now: float) -> WorkerRecord:
        """Return the record of the worker that has just sent an event."""
        worker = self.find(event.worker_id) or self._add(event, now)
        worker.seen_at = now
        worker.described = None
        self._present[worker.id] = worker
        if event.statement.identity:
            worker.statement = event.statement
            worker.release = event.statement.release
        if worker.is_followed:
            latest = self._latest[worker.node]
            if now - latest.began_at > OVERTAKEN_S:
                worker.shares_name = latest.shares_name = True
        return worker

    def _add(self, event: TaskEvent | WorkerEvent, now: float) -> WorkerRecord:
        worker = WorkerRecord(event.worker_id, event.node, now, now)
        if (earlier := self._latest.get(worker.node)) is not None:
            earlier.is_followed = True
        self._all[worker.id] = self._latest[worker.node] = worker
        return worker

    def least_needed(self, now: float) -> list[WorkerRecord]:
        """Return a twentieth of the workers: first those that are down, and of them the oldest."""
        in_order = sorted(self._all.values(), key=lambda each: (each.is_up(now), each.seen_at))
        return in_order[: 1 + len(in_order) // 20]

    def long_silent(self, now: float) -> list[WorkerRecord]:
        return [each for each in self._all.values() if now - each.seen_at > WORKER_KEPT_S]

    def forget(self, workers: Iterable[WorkerRecord]) -> None:
        for each in workers:
            del self._all[each.id]
            self._present.pop(each.id, None)
        self._latest = {each.node: each for each in self._all.values()}

    def run_tasks(self) -> bool:
        return any(each.active and each.online for each in self._present.values())

    def heard(self, now: float) -> list[HeardWorker]:
        """Return the workers in the order of their first events."""
        return [each.heard(now) for each in self._all.values()]

    def present(self, now: float, since: float | None = None) -> list[HeardWorker]:
        """Return the same without the departed workers, apart from those seen ``since``."""
        for departed in [each for each in self._present.values() if each.has_departed(now)]:
            del self._present[departed.id]
        workers = self._present
        if since is not None:
            workers = workers | {it.id: it for it in self._all.values() if it.seen_at >= since}
        return [each.heard(now) for each in workers.values()]
