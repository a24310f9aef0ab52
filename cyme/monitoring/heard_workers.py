"""A worker as its own events show it, and which workers a ledger forgets first."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple

from cyme.models.task_events import WorkerEvent

#: Maximum number of workers of one broker that are remembered.
WORKERS_MAX: Final = 2_000

#: A worker is down once it has been silent for this many of its heartbeat periods.
PERIODS_MISSED_MAX: Final = 3.5
PERIOD_S_DEFAULT: Final = 60.0

#: Number of earlier processes of a worker that are remembered.
PIDS_MAX: Final = 8

#: A worker's counters are dropped this many seconds after its last event.
WORKER_KEPT_S: Final = 3600.0

#: A worker has *departed* this many seconds after the last event that followed its shutdown.
DEPARTED_AFTER_S: Final = 30.0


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
        mixed_at: When its heartbeats last changed their release without a start. Two workers then
            share its node name.
    """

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

    def changed_at(self, now: float) -> float:
        """Return when it last came, left or fell silent."""
        is_late = self.beats and self.left_at is None and self.overdue_at <= now
        return max(self.began_at, self.left_at or 0.0, self.overdue_at if is_late else 0.0)


@dataclass(slots=True)
class WorkerRecord:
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
    celery: str = ""
    #: Whether it sends task events; None until it has had a task.
    sends_events: bool | None = None
    #: The latest process with this node name, when it was first seen, and the earlier processes.
    pid: int | None = None
    pid_since: float = 0.0
    pids_before: tuple[int, ...] = ()
    #: The last result of ``heard``; None after an event.
    described: HeardWorker | None = None

    def is_silent(self, now: float) -> bool:
        return now - self.seen_at > self.period_s * PERIODS_MISSED_MAX

    def has_departed(self, now: float) -> bool:
        return not self.online and now - self.seen_at > DEPARTED_AFTER_S

    def record_start(self, now: float) -> None:
        if self.left_at is None:
            self.breaks = (*self.breaks, Break(self.began_at, self.seen_at, now))[-PIDS_MAX:]
        self.began_at = now

    def record_process(self, pid: int, now: float) -> None:
        if pid == self.pid:
            return
        if self.pid is not None:
            self.pids_before = (*self.pids_before, self.pid)[-PIDS_MAX:]
            self.pid_since = now
        self.pid = pid
        self.sends_events = None

    def record_event(self, event: WorkerEvent, now: float) -> None:
        self.online = event.online
        self.left_at = None if event.online else now
        self.period_s = event.period_s or self.period_s
        self.heartbeat_at = now
        self.load = event.load
        if self.release and event.release not in ("", self.release) and not event.is_start:
            self.mixed_at = now
        self.release = event.release if event.is_start else event.release or self.release
        self.celery = event.celery
        if event.pid is not None:
            self.record_process(event.pid, now)
        if not event.online:
            self.active = 0
        elif event.active is not None:
            self.active = max(0, event.active)
            if self.active and self.sends_events is None:
                self.sends_events = False

    def is_up(self, now: float) -> bool:
        return self.online and not self.is_silent(now)

    def heard(self, node: str, now: float) -> HeardWorker:
        """Return the same object until the worker changes, so a departed one costs little."""
        is_up = self.is_up(now)
        last = self.described
        if last is None or last.is_up != is_up or last.active != self.active:
            last = self.described = HeardWorker(
                node=node,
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
                mixed_at=self.mixed_at,
                only_finishes=not (self.heartbeat_at or self.has_consumed),
            )
        return last


def least_needed(workers: Mapping[str, WorkerRecord], now: float) -> list[str]:
    """Return a twentieth of the workers: first those that are down, and of them the oldest."""
    in_order = sorted(workers, key=lambda node: (workers[node].is_up(now), workers[node].seen_at))
    return in_order[: 1 + len(workers) // 20]
