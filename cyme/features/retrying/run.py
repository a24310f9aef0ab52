"""Runs the failed tasks of one broker again, at a steady rate.

Laws:

* A task is sent once to each queue where it failed. If the broker may have received it, it is not
  sent again, even if the broker failed before it confirmed.
* A task that fails again meanwhile is kept as if it had not been retried.
* The retry waits at most ``AWAY_S_MAX`` seconds for an unreachable broker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import islice
from typing import Final

import gevent

from cyme.brokers.task_interfaces import FailedTask, FailedTasks, TaskGateway
from cyme.errors import BrokerUnavailable
from cyme.models.clock import Clock
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.workflows import UNLOCK_TASK

#: Delay before a lost broker is tried again, and the longest total wait for it, in seconds.
AWAY_RETRY_S: Final = 2.0
AWAY_S_MAX: Final = 600.0

#: RabbitMQ closes a channel that has not acknowledged a message for half an hour.
PASS_S_MAX: Final = 600.0

#: Yield to other greenlets after ``SLICE_S``, for ``PAUSE_S`` seconds. A slice is measured in time,
#: because the cost of a task depends on the machine.
SLICE_S: Final = 0.003
PAUSE_S: Final = 0.001

#: Send tasks up to this many seconds ahead of the rate before waiting, because each wait costs CPU.
AHEAD_S: Final = 0.05

#: A retry that falls behind its rate catches up by at most this many seconds.
LATE_S_MAX: Final = 1.0

#: Number of kept tasks whose events are looked up in one call.
LOOKED_UP_AT_A_TIME: Final = 100


class RetryState(StrEnum):
    """Whether a retry is still running, or how it ended."""

    RUNNING = "running"
    DONE = "done"
    STOPPED = "stopped"
    FAILED = "failed"


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskRetry:
    """The progress of a retry of failed tasks on one broker, or of its dry run."""

    id: str
    branch: str
    broker: str  # the broker's URL, its password masked
    by: str
    dry_run: bool
    rate: float
    began_at: float
    ended_at: float | None = None
    state: RetryState = RetryState.RUNNING
    reason: str = ""  # why it failed, or other notes
    matched: int = 0  # failed tasks that match
    kept: int = 0  # those of them that were found at the broker so far
    sent: int = 0  # those that were sent again
    succeeded: int = 0  # tasks that have succeeded since they failed; they are left out
    refused: int = 0  # tasks that no queue accepts any more; their messages are kept
    #: Tasks that the broker may have accepted before the connection was lost. Their messages are
    #: kept, and this retry does not send them again.
    unsure: int = 0
    #: Matching tasks whose message was not kept; None until that is known.
    not_kept: int | None = None
    in_chord: int = 0  # kept tasks of a chord that has failed; its callback will not run
    cancelled: int = 0  # tasks that match and were cancelled; they are left out


@dataclass(eq=False, repr=False, kw_only=True)
class RetryRun:
    """One retry of one or many tasks. ``TaskRetry`` documents the counters.

    Attributes:
        wanted: The ids of the tasks to run again.
        unreported: Given kept tasks, returns those whose failure no event has reported, each with
            whether it certainly has not run since. The uncertain ones become ``in_doubt``.
        is_wanted: Decides from its message whether to retry such a task too.
        since: Tasks that failed before this Unix time are skipped.
        has_succeeded: Returns whether a task outside ``wanted`` has succeeded since it failed.
        rate: Tasks per second; 0 only counts them.
        on_sent: Called before a task is sent, and again with False if no queue accepted it.
        are_chords_open: Whether the chords of the tasks wait for them again.
    """

    tasks: TaskGateway
    broker: Broker
    clock: Clock
    wanted: set[str]
    unreported: Callable[[Sequence[FailedTask]], Mapping[str, bool]] | None
    is_wanted: Callable[[FailedTask, KeptDetails], bool]
    since: float
    has_succeeded: Callable[[str], bool]
    rate: float
    on_sent: Callable[[str, bool], None]
    are_chords_open: bool = False

    def __post_init__(self) -> None:
        self._due_at = self.clock.monotonic()
        self._is_over = False
        self._moved_at: float | None = None
        #: The failure time of each task that has been handled, by id.
        self._seen: dict[str, float] = {}
        #: The queues that a task was sent to, if it may have failed in further ones.
        self._queues: dict[str, set[str]] = {}
        self._sent: set[str] = set()
        self._pass: FailedTasks | None = None
        self.succeeded: set[str] = set()
        self.refused: set[str] = set()
        self.unsure: set[str] = set()
        self.in_chord: set[str] = set()
        self.in_doubt: set[str] = set()

    @property
    def kept(self) -> int:
        return len(self._seen)

    @property
    def sent(self) -> int:
        return len(self._sent) + (len(self._pass.sent) if self._pass is not None else 0)

    def run(self) -> None:
        """Process all kept messages, and return when that is done.

        Raises:
            BrokerUnavailable: The broker was unreachable for too long.
            NotSupported: Workers keep no messages on this kind of broker.
        """
        while not self._is_over:
            try:
                self._go_through()
            except BrokerUnavailable:
                now = self.clock.monotonic()
                if self._moved_at is None or now - self._moved_at > AWAY_S_MAX:
                    raise
                dealt_with = self._sent | self.refused | self.unsure
                self._seen = {each: at for each, at in self._seen.items() if each in dealt_with}
                gevent.sleep(AWAY_RETRY_S)

    def details(self) -> dict[str, KeptDetails]:
        """Return the details of the wanted tasks that are kept, and change nothing."""
        found: dict[str, KeptDetails] = {}
        began = self.clock.monotonic()
        with self.tasks.failed_tasks(self.broker) as kept:
            for task in kept:
                if task.id in self.wanted:
                    found[task.id] = kept.details(task)
                if len(found) == len(self.wanted):
                    break
                if self.clock.monotonic() - began >= SLICE_S:
                    gevent.sleep(PAUSE_S)
                    began = self.clock.monotonic()
        return found

    def _go_through(self) -> None:
        ends_at = self.clock.monotonic() + PASS_S_MAX
        with self.tasks.failed_tasks(self.broker) as kept:
            self._pass = kept
            try:
                self._is_over = self._deal_with_all(kept, ends_at)
                kept.settle()
            except gevent.GreenletExit:
                kept.settle()  # so that the next retry does not send the same tasks again
                raise
            finally:
                self._pass = None
                self._sent |= kept.sent
                self.refused |= kept.refused
                for uuid in kept.refused:
                    self.on_sent(uuid, False)
                self.unsure |= kept.unsure

    def _deal_with_all(self, kept: FailedTasks, ends_at: float) -> bool:
        """Process kept tasks until ``ends_at``; return whether the pass is complete."""
        began = self.clock.monotonic()
        for task in self._with_unreported(kept):
            self._deal_with(task, kept)
            self._moved_at = self.clock.monotonic()
            if self.unreported is None and len(self._seen) == len(self.wanted) and not self._queues:
                return True
            if self._moved_at >= ends_at:
                return False
            if self._moved_at - began >= SLICE_S:
                gevent.sleep(PAUSE_S)
                began = self.clock.monotonic()
        return True

    def _with_unreported(self, kept: FailedTasks) -> Iterator[FailedTask]:
        """Yield the kept tasks, and add unreported failures that match to the wanted tasks."""
        tasks = iter(kept)
        while some := list(islice(tasks, LOOKED_UP_AT_A_TIME)):
            others = [each for each in some if each.id not in self.wanted]
            unreported = self.unreported(others) if self.unreported and others else {}
            for task in some:
                if task.id in unreported and self.is_wanted(task, kept.details(task)):
                    (self.wanted if unreported[task.id] else self.in_doubt).add(task.id)
                yield task

    def _deal_with(self, task: FailedTask, kept: FailedTasks) -> None:
        if task.id in self._seen:
            self._meet_again(task, kept)
        elif task.id in self.wanted and task.failed_at >= self.since:
            self._seen[task.id] = task.failed_at
            if not self.are_chords_open and kept.details(task).is_in_chord:
                self.in_chord.add(task.id)
            if self.rate:
                self._send(task, kept)
        # The task that polls a chord is kept although it has succeeded.
        elif self.has_succeeded(task.id) and kept.details(task).name != UNLOCK_TASK:
            self.succeeded.add(task.id)
            if self.rate:
                kept.drop(task)

    def _send(self, task: FailedTask, kept: FailedTasks) -> None:
        if task.queue:
            self._queues.setdefault(task.id, set()).add(task.queue)
        self._wait_for_turn(kept)
        self.on_sent(task.id, True)  # before the send, as a worker may be quick
        kept.send(task)

    def _meet_again(self, task: FailedTask, kept: FailedTasks) -> None:
        """Drop a message that was already sent. Keep a message from a newer failure."""
        is_sent = task.id in self._sent or task.id in kept.sent
        if is_sent and task.failed_at == self._seen[task.id]:
            kept.drop(task)
        elif task.queue and task.queue not in self._queues.get(task.id, {task.queue}):
            self._send(task, kept)

    def _wait_for_turn(self, kept: FailedTasks) -> None:
        now = self.clock.monotonic()
        if self._due_at - now >= AHEAD_S:
            kept.wait(self._due_at - now)
        # Catch up after delays, so that a busy machine keeps the rate.
        self._due_at = max(self._due_at, now - LATE_S_MAX) + 1 / self.rate
