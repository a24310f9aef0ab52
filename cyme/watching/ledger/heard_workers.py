"""The workers of a broker as their own events show them.

Laws:

* a worker is one run of one process. Its id has the identity that it states, or else its pid;
* containers give plain workers the same pid. Under one node name, those have one record, and only
  a ``Break`` shows that one has followed another;
* a worker *is replaced* if it falls silent once another one has begun under its node name. That
  does not hold for a name which workers have used side by side.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Set
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct, field

from cyme.models.running_workers import failed_in
from cyme.models.task_events import NO_STATEMENT, STARTED, Statement, TaskEvent, WorkerEvent
from cyme.watching.attempts.states import OUTCOMES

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
    active: int = 0  # the tasks that it ran before


class WorkerRecord(Struct):
    """What the events of a worker have shown. Each event changes it, so read it without waiting.

    Attributes:
        seen_at: The time of its last event, in seconds since 1970 UTC.
        began_at: When it last came online, or was first heard.
        disconnected_at: When a survey last found that it has no connection.
        is_start_heard: Whether this branch has heard it come online.
        left_at: When it announced its shutdown; it may finish tasks after that.
        unfinished: From then on, the most tasks that it may still run.
        idle_at: When a heartbeat last counted no running task.
        is_up: Whether it was online and not silent when ``WorkerRecords`` last listed it.
        mixed_at: When its heartbeats last changed their release without a start. It then stands
            for two workers that state no identity.
    """

    id: str
    node: str
    seen_at: float
    began_at: float
    first_seen_at: float = -inf
    disconnected_at: float = -inf
    is_start_heard: bool = False
    left_at: float | None = None
    unfinished: float = inf
    idle_at: float = -inf
    breaks: tuple[Break, ...] = ()
    online: bool = True
    is_up: bool = True
    has_consumed: bool = False  # whether an event has shown that it takes messages
    active: int = 0
    begun: int = 0  # the tasks that it has begun while this branch listened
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
    failures: dict[str, int] = field(default_factory=dict)  # by the class of the exception
    has_lost_task: bool = False  # whether a task that it was running was lost or sent back
    #: When it came online again, each with the number of its failed tasks until then.
    restarts: tuple[tuple[float, int], ...] = ()

    @property
    def is_heard(self) -> bool:
        """Whether it is up and, as far as is known, sends task events."""
        return self.is_up and self.sends_events is not False

    @property
    def beats(self) -> bool:
        """Whether it sends heartbeats. The next one is late at ``overdue_at``."""
        return bool(self.heartbeat_at)

    @property
    def overdue_at(self) -> float:
        return self.seen_at + self.period_s * PERIODS_MISSED_MAX

    @property
    def only_finishes(self) -> bool:
        """Whether it has only ended tasks, as after a shutdown that this branch has not heard."""
        return not (self.heartbeat_at or self.has_consumed)

    def changed_at(self, now: float) -> float:
        """Return when it last came, left or fell silent."""
        is_late = self.beats and self.left_at is None and self.overdue_at <= now
        return max(self.began_at, self.left_at or 0.0, self.overdue_at if is_late else 0.0)

    def is_silent(self, now: float) -> bool:
        return now - self.seen_at > self.period_s * PERIODS_MISSED_MAX

    def has_departed(self, now: float) -> bool:
        return not self.online and now - self.seen_at > DEPARTED_AFTER_S

    def is_replaced(self, now: float) -> bool:
        may_beat = self.beats and not self.is_silent(now)
        return self.is_followed and not (self.shares_name or may_beat)

    def record_start(self, now: float) -> None:
        """Record that it has come online again. Without an identity, it may be a new process."""
        if not self.statement.identity:
            self.release = ""
            self.restarts = (*self.restarts, (now, failed_in(self.failures)))[-PROCESSES_MAX:]
            if self.left_at is None:
                broken = Break(self.began_at, self.seen_at, now, self.active)
                self.breaks = (*self.breaks, broken)[-PROCESSES_MAX:]
        self.began_at = now

    def failed_before(self, process_began_at: float) -> int:
        """Return how many of its failed tasks ran in the processes before the one of a start."""
        later = (failed for at, failed in self.restarts if at >= process_began_at - OVERTAKEN_S)
        return next(later, 0)

    def record_finishing(self, event: TaskEvent, now: float) -> None:
        """Count the tasks that it begins and ends after its shutdown."""
        if self.left_at is None:
            return
        if event.kind is STARTED:
            self.unfinished += 1
        elif event.kind in OUTCOMES and now - self.left_at > OVERTAKEN_S:
            self.unfinished -= 1  # the count of its shutdown may lack an earlier end

    def record_failure(self, exception: str) -> None:
        self.failures[exception] = self.failures.get(exception, 0) + 1

    def record_event(self, event: WorkerEvent, now: float) -> None:
        self.online = event.online
        self.is_start_heard |= event.is_start
        self.left_at = None if event.online else now
        self.period_s = event.period_s or self.period_s
        self.heartbeat_at = now
        self.load = event.load
        if self.release and event.release not in ("", self.release) and not event.is_start:
            self.mixed_at = now
        self.release = event.release or self.release
        self.celery = event.celery
        if not event.online:
            self.unfinished = inf if event.active is None else event.active
            self.active = 0
        elif event.active is not None:
            self.active = max(0, event.active)
            self.idle_at = self.idle_at if self.active else now
            if self.active and self.sends_events is None:
                self.sends_events = False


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
        worker = WorkerRecord(event.worker_id, event.node, now, now, first_seen_at=now)
        if (earlier := self._latest.get(worker.node)) is not None:
            earlier.is_followed = True
        self._all[worker.id] = self._latest[worker.node] = worker
        return worker

    def least_needed(self, now: float) -> list[WorkerRecord]:
        """Return a twentieth of the workers: first those that are down, and of them the oldest."""
        in_order = sorted(self.heard(now), key=lambda each: (each.is_up, each.seen_at))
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

    def heard(self, now: float) -> list[WorkerRecord]:
        """Return the workers in the order of their first events."""
        return _as_of(self._all.values(), now)

    def present(self, now: float, since: float | None = None) -> list[WorkerRecord]:
        """Return the same without the departed workers, apart from those seen ``since``."""
        for departed in [each for each in self._present.values() if each.has_departed(now)]:
            departed.is_up = False
            del self._present[departed.id]
        workers = self._present
        if since is not None:
            workers = workers | {it.id: it for it in self._all.values() if it.seen_at >= since}
        return _as_of(workers.values(), now)


def _as_of(workers: Collection[WorkerRecord], now: float) -> list[WorkerRecord]:
    """Bring ``is_up`` up to date, because no event announces a silence."""
    for each in workers:
        each.is_up = each.online and not each.is_silent(now)
    return list(workers)
