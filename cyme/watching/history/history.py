"""Buffers what the task history will get, and owns the threads that write and read its files.

Laws:

* a caller that records a task never waits, and the write buffer is bounded;
* a task that is not written yet is still available, from ``unwritten``;
* if the file cannot be used, the branch works without it;
* an answer covers the own file, and the copies for which this branch answers (``volumes``).
"""

from __future__ import annotations

import logging
import sqlite3
import time
from collections import deque
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final, TypeVar

import gevent
from gevent.lock import BoundedSemaphore
from gevent.threadpool import ThreadPool
from gevent.util import wrap_errors
from msgspec import Struct

from cyme.base.clock import Clock, ExpiryClock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import Unavailable
from cyme.models.figures.vitals import QueueVitals
from cyme.models.latest import Latest
from cyme.models.task_events import SENT, SUCCEEDED, TaskEvent
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import (
    schema,
)
from cyme.watching.history.connections import KeptConnections
from cyme.watching.history.missing_periods import IN_FLIGHT_S, Drops, Reason, Span
from cyme.watching.history.rows import unlisted_minutes
from cyme.watching.history.volume_file import Batch
from cyme.watching.history.volume_store import VolumeStore
from cyme.watching.history.writer import HistoryWriter
from cyme.watching.performance.runs import Run

logger = logging.getLogger(__name__)

#: Seconds between two writes, and the maximum number of tasks in a batch. A full one does not wait.
WRITE_PERIOD_S: Final = 2.0
BATCH_MAX: Final = 5_000

#: An unfinished task is written only after this many rounds, so that most tasks are written once.
ROUNDS_OPEN: Final = 5

#: Maximum number of tasks that wait to be written. Beyond it, a tenth is dropped, successes first.
#: From half as many on, the history is *crowded*, and asks for no rows of new successes.
UNWRITTEN_MAX: Final = 100_000

#: The same while the file cannot be written, which may last for days.
UNWRITABLE_MAX: Final = 20_000

#: Maximum number of runs that wait to be counted, for each task that may wait.
RUNS_PER_TASK: Final = 2

#: Seconds between two samples of the queues.
QUEUE_SAMPLE_PERIOD_S: Final = 60.0

#: Without a task, the branch records this often that it still listens, in seconds.
LISTENING_PERIOD_S: Final = 20.0

#: Maximum number of ended spans that wait to be written.
UNWRITTEN_SPANS_MAX: Final = 1_000


T = TypeVar("T")


class _Unwritten(Struct, frozen=True, gc=False):
    """A task that waits to be written, and the round in which it was queued, with its start."""

    task: SeenTask
    round: int
    since: float


class TaskHistory:
    """Records the outcome of each task. ``HistoryQueries`` searches the records.

    Attributes:
        snapshot: Converts a task to a ``TaskSnapshot`` with its instance and its app.
        listening: Returns a span until now for each broker that this branch listens to.
        answered: Returns the ids of the copies for which this branch answers.
        is_well: Whether all tasks are in the file except those that are ``unwritten``.
        drops: What this branch has dropped lately. It knows that even without a file.
    """

    def __init__(
        self,
        writer: HistoryWriter | None,
        *,
        clock: Clock,
        snapshot: Callable[[SeenTask], TaskSnapshot],
        queues: Callable[[], Sequence[QueueVitals]] = tuple,
        branch: str = "",
        listening: Callable[[], Sequence[Span]] = tuple,
        answered: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self.writer = writer
        self.clock = clock
        self.expiry = ExpiryClock(clock, writer.kept_s if writer else 0.0)
        self.snapshot = snapshot
        self.queues = queues
        self.branch = branch
        self.listening = listening
        self.answered = answered
        self._spans: Latest[tuple[float, str, str], Span] = Latest(UNWRITTEN_SPANS_MAX)
        self._spans_at = float("-inf")
        self.drops = Drops()
        self._removed: deque[str] = deque(maxlen=UNWRITTEN_MAX)
        self._write_lock = BoundedSemaphore()
        self._queues_at = float("-inf")
        self._unwritten: dict[str, _Unwritten] = {}
        self._attempts: list[Attempt] = []
        self._runs: list[Run] = []
        self._unlisted: list[tuple[str, Run]] = []  # those without a row, and their queues
        self._round = 0
        self._round_at = clock.wall()
        self._room = UNWRITTEN_MAX
        self.is_well = self.writer is not None
        self._thread: ThreadPool | None = None
        # Searches use a single thread too, because each thread keeps the memory that it allocates.
        self._reader: ThreadPool | None = None
        self._read_lock = BoundedSemaphore()
        self._connections = KeptConnections()
        self._log = RateLimitedLog(logger, self.clock)
        # Write at once, because a file of an earlier version is searchable only after its upgrade.
        self._writing = PeriodicTask(
            self.write,
            period_s=WRITE_PERIOD_S,
            what="writing the task history",
            is_due=self.writer is not None and self.writer.path.exists(),
        )

    @cached_property
    def store(self) -> VolumeStore | None:
        return None if self.writer is None else VolumeStore(self.writer, self.branch)

    # --- lifecycle ------------------------------------------------------------------------------

    def start(self) -> None:
        if self.writer is not None:
            with suppress(OSError):
                self.expiry.resume(self.writer.path.stat().st_mtime)
            self._thread = ThreadPool(1)
            self._reader = ThreadPool(1)
            self._writing.start()

    def stop(self, timeout_s: float) -> None:
        """Write the waiting tasks within ``timeout_s`` seconds, and close the file."""
        if self.store is None or self._thread is None:
            return
        reader = self._reader
        self._reader = None
        self._writing.stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            self.write(whole=True)
            self.in_writer(self.store.close)
            self._thread.kill()
            if reader is not None:
                reader.kill()
        self._thread = None

    def finish(self) -> None:
        """Write all tasks, and end the periodic writes, so that a last copy is complete."""
        self.write(whole=True)
        self._writing.stop(WRITE_PERIOD_S)

    def in_writer(self, work: Callable[[], T]) -> T:
        """Do work on the store in its thread."""
        if self._thread is None:
            raise Unavailable("Cyme is starting or stopping.")
        self._connections.close()  # the work may remove or replace a file
        done: T | Exception = self._thread.apply(wrap_errors(Exception, work))
        if isinstance(done, Exception):
            raise done
        return done

    # --- writing --------------------------------------------------------------------------------

    def note(self, task: SeenTask, event: TaskEvent | None = None) -> None:
        """Queue a task for writing after one of its events."""
        if self.writer is None:
            return
        if event is not None and not task.is_joined:
            for attempt in task.changed_attempts(event):
                self.note_attempt(replace(attempt, app=self.snapshot(task).app))
        if task.is_unlisted:
            if event is not None and event.kind in {SENT, SUCCEEDED}:
                return
            task.is_unlisted = False  # it runs again
        before = self._unwritten.get(task.uuid)
        queued = (self._round, self._round_at) if before is None else (before.round, before.since)
        # Always create a new entry, because the previous one may be in the middle of a write.
        self._unwritten[task.uuid] = _Unwritten(task, *queued)
        if len(self._unwritten) > self._room:
            self._drop_some()

    def note_attempt(self, attempt: Attempt) -> None:
        """Queue the record of an attempt for writing."""
        if self.writer is None:
            return
        if len(self._attempts) < self._room:
            self._attempts.append(attempt)
        else:
            now = self.clock.wall()
            self.note_loss(Span(now - IN_FLIGHT_S, now, Reason.DROPPED.value))

    def add_notes(self, notes: Sequence[Attempt]) -> None:
        """Queue operators' notes for writing. Without a file, the latest stay in memory."""
        if self.writer is None:
            self._attempts += notes
            del self._attempts[:-UNWRITABLE_MAX]
            return
        for note in notes:
            self.note_attempt(note)

    def write_notes(self, notes: Sequence[Attempt]) -> bool:
        """Write operators' notes now, and return whether they last as long as their tasks."""
        has_room = len(self._attempts) + len(notes) <= self._room
        self.add_notes(notes)
        if self.writer is None:
            return True
        self.write()
        return has_room and self.is_well

    @property
    def is_crowded(self) -> bool:
        return self.is_well and len(self._unwritten) > UNWRITTEN_MAX / 2

    @property
    def has_unlisted(self) -> bool:
        return bool(self._unlisted)

    def _drop_some(self) -> None:
        successes_first = sorted(self.unwritten(), key=lambda task: task.kind is not SUCCEEDED)
        excess = len(successes_first) - self._room
        dropped = successes_first[: excess + self._room // 10]
        self.remove([task.uuid for task in dropped])  # an earlier row would stay unfinished
        times = [task.heard_at or self.clock.wall() for task in dropped]
        self.note_loss(Span(min(times) - IN_FLIGHT_S, max(times), Reason.DROPPED.value))

    def note_loss(self, loss: Span) -> None:
        """Record that something of a time was dropped, and log the beginning of each period."""
        period = self.drops.add(loss)
        self.note_span(period)
        if period is loss:
            since = time.strftime("%H:%M:%S", time.localtime(loss.since))
            logger.warning("the record of tasks is incomplete since %s: %s", since, loss.detail)

    def note_span(self, span: Span) -> None:
        """Queue a span for writing. It replaces the one with the same beginning."""
        self._spans[span.since, span.reason, span.broker] = span

    def remove(self, uuids: Sequence[str]) -> None:
        """Remove tasks whose later states this history will not get."""
        self._removed += uuids
        for uuid in uuids:
            self._unwritten.pop(uuid, None)

    def note_run(self, run: Run, task: SeenTask | None = None) -> None:
        """Queue a run for the ranking, and for the charts if its task gets no row."""
        if self.writer is None:
            return
        if len(self._runs) >= RUNS_PER_TASK * self._room:
            now = self.clock.wall()
            self.note_loss(Span(now - IN_FLIGHT_S, now, Reason.DROPPED.value))
            return
        self._runs.append(run)
        if len(self._runs) == BATCH_MAX:  # a pause would only let more tasks pile up in memory
            self._writing.wake()
        if task is not None and task.is_unlisted:
            self._unlisted.append((task.queue, run))

    def write(self, *, whole: bool = False) -> None:
        """Write the finished tasks, and the unfinished ones that have waited for a while."""
        with self._write_lock:
            self._round += 1
            self._round_at = complete_until = self.clock.wall()
            ready = []
            for each in self._unwritten.values():
                if whole or each.task.is_over or self._round - each.round > ROUNDS_OPEN:
                    ready.append(each)
                else:
                    complete_until = min(complete_until, each.since)
            batches = [ready[at : at + BATCH_MAX] for at in range(0, len(ready), BATCH_MAX)]
            ended = dict(self._spans)
            spans = [*ended.values(), *(_cut(it, complete_until) for it in self.listening())]
            if not batches and self._has_other_work(is_listening=bool(spans)):
                batches = [[]]
            for batch in batches:
                # A span claims that its tasks are in the file, so it goes with the last of them.
                self.is_well = self._write(batch, spans if batch is batches[-1] else ())
                self._room = UNWRITTEN_MAX if self.is_well else min(UNWRITTEN_MAX, UNWRITABLE_MAX)
                if not self.is_well:
                    return
                for each in batch:
                    if self._unwritten.get(each.task.uuid) is each:
                        del self._unwritten[each.task.uuid]
            for key, span in ended.items():
                if self._spans.get(key) is span:
                    del self._spans[key]

    def _has_other_work(self, *, is_listening: bool) -> bool:
        now = self.clock.wall()
        return (
            bool(self._runs or self._spans or self._removed or self._attempts)
            or _has_passed(QUEUE_SAMPLE_PERIOD_S, self._queues_at, now)
            or (is_listening and _has_passed(LISTENING_PERIOD_S, self._spans_at, now))
            or (self.writer is not None and self.writer.is_behind)
        )

    def _write(self, tasks: Sequence[_Unwritten], spans: Sequence[Span]) -> bool:
        """Write a batch, and return whether that succeeded."""
        store = self.store
        now = self.clock.wall()
        assert store is not None
        tasks = [each for each in tasks if each.task.uuid in self._unwritten]  # not removed since
        runs = self._runs
        self._runs = []
        unlisted = self._unlisted
        self._unlisted = []
        batch = Batch(now=now, runs=runs, spans=spans, handed_over=list(self._removed))
        batch.expiry_now = self.expiry.now()
        self._removed.clear()
        batch.attempts = list(self._attempts)  # readers find them here until they are written
        if _has_passed(QUEUE_SAMPLE_PERIOD_S, self._queues_at, now):
            batch.queues = [each for each in self.queues() if each.depth]
            self._queues_at = now
        if spans:
            self._spans_at = now

        def write() -> None:
            batch.tasks = self._rows(tasks)
            batch.minutes = unlisted_minutes(unlisted)
            store.write(batch)

        try:
            self.in_writer(write)
        except (sqlite3.Error, OSError, OverflowError, UnicodeError) as exc:
            if schema.is_refusal(exc):
                self._give_up(tasks, batch)
            else:
                most = RUNS_PER_TASK * UNWRITTEN_MAX
                self._runs = (runs + self._runs)[:most]
                self._unlisted = (unlisted + self._unlisted)[:most]
            self._removed += batch.handed_over
            self._log.warn("cannot write the task history", str(exc))
            return False
        del self._attempts[: len(batch.attempts)]
        return True

    def _give_up(self, tasks: Sequence[_Unwritten], batch: Batch) -> None:
        """Drop a batch that can never be written, because it would hold up all later ones."""
        del self._attempts[: len(batch.attempts)]
        for each in tasks:
            self._unwritten.pop(each.task.uuid, None)
        times = [each.task.heard_at or batch.now for each in tasks]
        since = min(times, default=batch.now) - IN_FLIGHT_S
        self.note_loss(Span(since, batch.now, Reason.WRITE_REFUSED.value))

    def _rows(self, waiting: Iterable[_Unwritten]) -> list[TaskSnapshot]:
        return [each.task.with_details(self.snapshot(each.task)) for each in waiting]

    # --- reading --------------------------------------------------------------------------------

    def unwritten(self) -> Collection[SeenTask]:
        """Return the tasks that have had an event since they were last written."""
        return [each.task for each in self._unwritten.values()]

    def unwritten_task(self, uuid: str) -> SeenTask | None:
        waiting = self._unwritten.get(uuid)
        return None if waiting is None else waiting.task

    def unwritten_rows(self, uuids: Iterable[str]) -> list[TaskSnapshot]:
        """Return the rows that wait to be written for some tasks."""
        return self._rows(self._unwritten[uuid] for uuid in uuids if uuid in self._unwritten)

    def unwritten_attempts(self, uuids: Container[str]) -> list[Attempt]:
        """Return the records of some tasks' attempts that wait to be written, the latest first."""
        return [each for each in reversed(self._attempts) if each.uuid in uuids]

    def unwritten_spans(self) -> list[Span]:
        return [*self._spans.values(), *self.listening()]

    def read_volumes(
        self, read: Callable[..., T], *arguments: object, timeout_s: float
    ) -> tuple[list[T], bool]:
        """Return the result of each volume, the own first, and whether all have given one."""
        paths = self._paths()
        reader = self._reader
        deadline = self.clock.monotonic() + timeout_s
        if not paths:
            return [], True
        if reader is None or not self._read_lock.acquire(timeout=timeout_s):
            return [], False
        parts: list[T] = []
        call = wrap_errors(sqlite3.Error, self._connections.call)
        try:
            for path in paths:
                left_s = deadline - self.clock.monotonic()
                part = reader.apply(call, (read, path, *arguments, left_s))
                if not isinstance(part, sqlite3.Error):
                    parts.append(part)
                    continue
                self._log.warn("cannot search the task history", str(part))
                if self.store is not None and schema.is_damaged(part):
                    self.store.note_damaged(path)
        finally:
            self._read_lock.release()
        return parts, len(parts) == len(paths)

    def _paths(self) -> list[Path]:
        if self.writer is None or self.store is None:
            return []
        paths = (self.writer.path, *map(self.store.path_of, self.answered()))
        return [each for each in paths if each.exists()]


def _cut(span: Span, until: float) -> Span:
    return span._replace(until=max(span.since, min(span.until, until)))


def _has_passed(period_s: float, since: float, now: float) -> bool:
    """Return whether a period is over. It also is if the clock was set back."""
    return now < since or now - since >= period_s
