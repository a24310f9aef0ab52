"""The branch's interface to the task history, which is written and read in native threads.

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
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, replace
from functools import cached_property
from heapq import nlargest, nsmallest
from itertools import chain
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import Final, TypeVar

import gevent
from gevent.lock import BoundedSemaphore
from gevent.threadpool import ThreadPool
from gevent.util import wrap_errors
from msgspec import Struct

from cyme.errors import Unavailable
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.greenlets.rate_limited_log import RateLimitedLog
from cyme.models.clock import Clock
from cyme.models.latest import Latest
from cyme.models.task_events import SENT, SUCCEEDED, TaskEvent
from cyme.models.tasks import TaskState
from cyme.monitoring.attempts.attempt import Attempt
from cyme.monitoring.history import (
    attempts,
    charts,
    performance,
    schema,
    search,
    volume_file,
    workflows,
)
from cyme.monitoring.history.bounds import SPANS_MAX
from cyme.monitoring.history.rows import unlisted_minutes
from cyme.monitoring.history.volume_file import Batch
from cyme.monitoring.history.volume_store import Shelf
from cyme.monitoring.history.writer import HistoryWriter
from cyme.monitoring.missing_periods import IN_FLIGHT_S, Drops, Reason, Span
from cyme.monitoring.performance.runs import Run, Series
from cyme.monitoring.performance.spans import Selection
from cyme.monitoring.performance.summaries import Summary, Totals
from cyme.monitoring.periods import Minutes, PeriodFigures, together
from cyme.monitoring.positions import position_of
from cyme.monitoring.recent_tasks import SeenTask
from cyme.monitoring.task_charts import ChartFilter, ChartPoint, NameFigures, added_up, by_name
from cyme.monitoring.task_filter import TaskCount, TaskFilter
from cyme.monitoring.task_lists import lacks_beginning, latest_by_id
from cyme.monitoring.vitals import QueueVitals, TaskSighting
from cyme.monitoring.workflows import Leads, Tally, Ties, WorkflowTask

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

#: A reader gets at most this many records of a task that are not written yet.
UNWRITTEN_ATTEMPTS_SHOWN: Final = 50

T = TypeVar("T")


class _Unwritten(Struct, frozen=True, gc=False):
    """A task that waits to be written, the round in which it was queued, and its traceback."""

    task: SeenTask
    round: int
    traceback: str


@dataclass(eq=False, repr=False)
class TaskHistory:
    """Records the outcome of each task, and searches the records.

    Attributes:
        sighting: Converts a task to a ``TaskSighting`` with its instance and its app.
        listening: Returns a span until now for each broker that this branch listens to.
        answered: Returns the ids of the copies for which this branch answers.
        is_well: Whether all tasks are in the file except those that are ``unwritten``.
        drops: What this branch has dropped lately. It knows that even without a file.
    """

    writer: HistoryWriter | None
    _: KW_ONLY
    clock: Clock
    sighting: Callable[[SeenTask], TaskSighting]
    queues: Callable[[], Sequence[QueueVitals]] = tuple
    branch: str = ""
    listening: Callable[[], Sequence[Span]] = tuple
    answered: Callable[[], Sequence[str]] = tuple

    def __post_init__(self) -> None:
        self._spans: Latest[tuple[float, str, str], Span] = Latest(UNWRITTEN_SPANS_MAX)
        self._spans_at = float("-inf")
        self.drops = Drops()
        self._removed: deque[str] = deque(maxlen=UNWRITTEN_MAX)
        self._is_written = BoundedSemaphore()
        self._queues_at = float("-inf")
        self._unwritten: dict[str, _Unwritten] = {}
        self._attempts: list[Attempt] = []
        self._runs: list[Run] = []
        self._unlisted: list[tuple[str, Run]] = []  # those without a row, and their queues
        self._round = 0
        self._room = UNWRITTEN_MAX
        self.is_well = self.writer is not None
        self._thread: ThreadPool | None = None
        # Searches use a single thread too, because each thread keeps the memory that it allocates.
        self._reader: ThreadPool | None = None
        self._is_read = BoundedSemaphore()
        self._log = RateLimitedLog(logger, self.clock)
        # Write at once, because a file of an earlier version is searchable only after its upgrade.
        self._writing = PeriodicTask(
            self.write,
            period_s=WRITE_PERIOD_S,
            what="writing the task history",
            is_due=self.writer is not None and self.writer.path.exists(),
        )

    @cached_property
    def shelf(self) -> Shelf | None:
        return None if self.writer is None else Shelf(self.writer, self.branch)

    # --- lifecycle ------------------------------------------------------------------------------

    def start(self) -> None:
        if self.writer is not None:
            self._thread = ThreadPool(1)
            self._reader = ThreadPool(1)
            self._writing.start()

    def stop(self, timeout_s: float) -> None:
        """Write the waiting tasks within ``timeout_s`` seconds, and close the file."""
        if self.shelf is None or self._thread is None:
            return
        reader = self._reader
        self._reader = None
        self._writing.stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            self.write(whole=True)
            self._thread.apply(self.shelf.close)
            self._thread.kill()
            if reader is not None:
                reader.kill()
        self._thread = None

    def finish(self) -> None:
        """Write all tasks, and end the periodic writes, so that a last copy is complete."""
        self.write(whole=True)
        self._writing.stop(WRITE_PERIOD_S)

    def in_writer(self, work: Callable[[], T]) -> T:
        """Do work on the shelf in its thread."""
        if self._thread is None:
            raise Unavailable("The branch is starting or stopping.")
        done: T | Exception = self._thread.apply(wrap_errors(Exception, work))
        if isinstance(done, Exception):
            raise done
        return done

    # --- writing --------------------------------------------------------------------------------

    def note(self, task: SeenTask, event: TaskEvent | None = None) -> None:
        """Queue a task for writing after one of its events."""
        if self.writer is None:
            return
        if task.attempt is not None and event is not None:
            app = self.sighting(task).app
            self.note_attempt(replace(task.attempt, app=app, traceback=event.traceback or None))
        if task.is_unlisted:
            if event is not None and event.kind in {SENT, SUCCEEDED}:
                return
            task.is_unlisted = False  # it runs again
        before = self._unwritten.get(task.uuid)
        # Always create a new entry, because the previous one may be in the middle of a write.
        self._unwritten[task.uuid] = _Unwritten(
            task,
            self._round if before is None else before.round,
            (event and event.traceback) or (before.traceback if before is not None else ""),
        )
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

    @property
    def is_crowded(self) -> bool:
        return self.is_well and len(self._unwritten) > UNWRITTEN_MAX / 2

    @property
    def has_unlisted(self) -> bool:
        return bool(self._unlisted)

    def _drop_some(self) -> None:
        tasks = sorted(self.unwritten(), key=lambda task: task.kind is not SUCCEEDED)
        dropped = tasks[: len(tasks) - self._room + self._room // 10]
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
        with self._is_written:
            self._round += 1
            ready = [
                each
                for each in self._unwritten.values()
                if whole or each.task.is_over or self._round - each.round > ROUNDS_OPEN
            ]
            batches = [ready[at : at + BATCH_MAX] for at in range(0, len(ready), BATCH_MAX)]
            ended = dict(self._spans)
            spans = self._unwritten_spans()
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

    def _unwritten_spans(self) -> list[Span]:
        return [*self._spans.values(), *self.listening()]

    def _has_other_work(self, *, is_listening: bool) -> bool:
        now = self.clock.wall()
        return (
            bool(self._runs or self._spans or self._removed or self._attempts)
            or not 0 <= now - self._queues_at < QUEUE_SAMPLE_PERIOD_S
            or (is_listening and not 0 <= now - self._spans_at < LISTENING_PERIOD_S)
            or (self.writer is not None and self.writer.is_behind)
        )

    def _write(self, tasks: Sequence[_Unwritten], spans: Sequence[Span]) -> bool:
        """Write a batch, and return whether that succeeded."""
        shelf = self.shelf
        now = self.clock.wall()
        assert shelf is not None
        tasks = [each for each in tasks if each.task.uuid in self._unwritten]  # not removed since
        runs = self._runs
        self._runs = []
        unlisted = self._unlisted
        self._unlisted = []
        batch = Batch(now=now, runs=runs, spans=spans, handed_over=list(self._removed))
        self._removed.clear()
        batch.attempts = list(self._attempts)  # readers find them here until they are written
        if not 0 <= now - self._queues_at < QUEUE_SAMPLE_PERIOD_S:
            batch.queues = [each for each in self.queues() if each.depth]
            self._queues_at = now
        if spans:
            self._spans_at = now

        def write() -> None:
            batch.tasks = list(map(self._row, tasks))
            batch.minutes = unlisted_minutes(unlisted)
            shelf.write(batch)

        try:
            self.in_writer(write)
        except (sqlite3.Error, OSError) as exc:
            most = RUNS_PER_TASK * UNWRITTEN_MAX
            self._runs = (runs + self._runs)[:most]
            self._unlisted = (unlisted + self._unlisted)[:most]
            self._removed += batch.handed_over
            self._log.warn("cannot write the task history", str(exc))
            return False
        del self._attempts[: len(batch.attempts)]
        return True

    def _row(self, waiting: _Unwritten) -> TaskSighting:
        task = waiting.task
        seen = self.sighting(task)
        traceback = waiting.traceback if seen.exception else ""  # not that of an earlier try
        if not (traceback or task.plan or task.outer_group or task.tries):
            return seen
        return replace(
            seen,
            traceback=traceback or None,
            plan=task.plan or None,
            outer_group=task.outer_group or None,
            tries=task.tries,
        )

    # --- reading --------------------------------------------------------------------------------

    def unwritten(self) -> Collection[SeenTask]:
        """Return the tasks that have had an event since they were last written."""
        return [each.task for each in self._unwritten.values()]

    def search(self, wanted: TaskFilter, limit: int, *, timeout_s: float) -> list[TaskSighting]:
        """Return the matching written tasks, the newest first; none if the file is unreadable."""
        parts, _ = self._read(search.search, wanted, limit, timeout_s=timeout_s)
        if len(parts) == 1:
            return parts[0]
        return nlargest(limit, chain(*parts), lambda task: position_of(task.at, task.uuid))

    def tied(
        self, ties: Ties, cursor: int, limit: int, *, timeout_s: float
    ) -> list[tuple[int, WorkflowTask]]:
        """Return the written tasks of some ties after a position, with their positions.

        Raises:
            Unavailable: A file did not answer in time. A workflow must not look whole then.
        """
        parts = self._read_whole(search.tied, ties, cursor, limit, timeout_s=timeout_s)
        return nsmallest(limit, chain(*parts), itemgetter(0))

    def leads(self, wanted: TaskFilter, *, only_open: bool, timeout_s: float) -> Leads:
        """Return the written tasks that lead to workflows. Raises like ``tied``."""
        parts = self._read_whole(workflows.leads, wanted, only_open, timeout_s=timeout_s)
        newest = {it.key: it for it in sorted(chain(*(each.leads for each in parts)))}
        cursor = max((each.cursor for each in parts if each.cursor), default=None)
        return Leads(leads=tuple(sorted(newest.values(), reverse=True)), cursor=cursor)

    def tally(self, ties: Ties, left_out: Sequence[str], *, timeout_s: float) -> list[Tally]:
        """Count the written tasks of some ties, except those with the ids in ``left_out``."""
        parts, _ = self._read(workflows.tally, ties, left_out, timeout_s=timeout_s)
        return list(chain(*parts))

    def counts(
        self, filters: Sequence[TaskFilter], left_out: Sequence[str], *, timeout_s: float
    ) -> list[TaskCount]:
        """Count the written tasks of each filter, except those with the ids in ``left_out``."""
        parts, is_whole = self._read(search.counts, filters, left_out, timeout_s=timeout_s)
        return [
            sum((part[at] for part in parts), TaskCount(0, is_whole)) for at in range(len(filters))
        ]

    def find(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSighting]:
        """Return the full records of tasks, including those that are not written yet."""
        return list(latest_by_id(self.rows(uuids, timeout_s=timeout_s)).values())

    def rows(self, uuids: Sequence[str], *, timeout_s: float) -> list[TaskSighting]:
        """Return the records of tasks as they are. Several volumes may have one of a task.

        Raises:
            Unavailable: None is found, and a file did not answer in time.
        """
        waiting = [self._row(self._unwritten[uuid]) for uuid in uuids if uuid in self._unwritten]
        whole = {task.uuid for task in waiting if not lacks_beginning(task)}
        rest = [uuid for uuid in uuids if uuid not in whole]
        if not rest:
            return waiting
        parts, is_whole = self._read(search.find, rest, timeout_s=timeout_s)
        rows = list(chain(*parts, waiting))
        if not (rows or is_whole):
            self._raise_if_slow()
        return rows

    def attempts(self, uuid: str, *, timeout_s: float) -> tuple[list[Attempt], bool]:
        """Return the records of a task's attempts, and whether all files could be read."""
        waiting = [each for each in reversed(self._attempts) if each.uuid == uuid]
        parts, is_whole = self._read(attempts.find, uuid, timeout_s=timeout_s)
        return [*waiting[:UNWRITTEN_ATTEMPTS_SHOWN], *chain(*parts)], is_whole and self.is_well

    def without_news(self, since: Mapping[str, float], *, timeout_s: float) -> list[str]:
        """Return the tasks that certainly had no end and no other event here after given times.

        A task is left out if the history may have forgotten such an event, or cannot be read.
        """
        if self.writer is None or not self.is_well:
            return []
        # Collect these before reading the files, because a task may be written meanwhile.
        waiting = [self._row(self._unwritten[uuid]) for uuid in since if uuid in self._unwritten]
        parts, is_whole = self._read(search.find_with_oldest, [*since], timeout_s=timeout_s / 2)
        spans, has_spans = self.spans(timeout_s=timeout_s / 2)
        if not (is_whole and has_spans):
            return []
        complete_since = max(
            self.writer.complete_since(self.clock.wall(), parts[0][1] if parts else 0.0),
            max((each.until for each in spans if each.reason), default=0.0),
        )
        with_news = {
            task.uuid
            for task in chain(*(written for written, _ in parts), waiting)
            if TaskState(task.state).is_final or task.at > since[task.uuid]
        }
        return [
            uuid for uuid, at in since.items() if at >= complete_since and uuid not in with_news
        ]

    def spans(self, *, timeout_s: float) -> tuple[list[Span], bool]:
        """Return when the volumes listened and what they lost, and whether all could be read."""
        unwritten = self._unwritten_spans()
        parts, is_whole = self._read(volume_file.spans, timeout_s=timeout_s)
        latest = {(it.since, it.reason, it.broker): it for it in chain(*parts, unwritten)}
        return nlargest(SPANS_MAX, latest.values(), attrgetter("until")), is_whole

    def chart(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[ChartPoint, ...]:
        parts, _ = self._read(charts.chart, wanted, self.clock.wall(), timeout_s=timeout_s)
        return added_up(chain(*parts))

    def names(self, wanted: ChartFilter, *, timeout_s: float) -> tuple[NameFigures, ...]:
        parts, _ = self._read(charts.names, wanted, self.clock.wall(), timeout_s=timeout_s)
        return by_name(chain(*parts))

    def period(
        self, minutes: Minutes, apps: tuple[str, ...] | None = None, *, timeout_s: float
    ) -> PeriodFigures:
        return together(self._read(charts.period, minutes, apps, timeout_s=timeout_s)[0])

    def totals_by_name(
        self, wanted: Selection, limit: int, *, timeout_s: float
    ) -> list[tuple[str, str, Totals]]:
        """Return the totals of each app and name. Raises ``Unavailable`` like ``tied``."""
        parts = self._read_whole(performance.totals_by_name, wanted, limit, timeout_s=timeout_s)
        return parts[0] if len(parts) == 1 else performance.added_by_name(parts, limit)

    def summaries(
        self, wanted: Selection, step_s: int, *, timeout_s: float
    ) -> list[tuple[Series, int, Summary]]:
        """Return the summaries of each series and step. Raises ``Unavailable`` like ``tied``."""
        parts = self._read_whole(performance.summaries, wanted, step_s, timeout_s=timeout_s)
        return list(chain(*parts))

    def _read_whole(self, read: Callable[..., T], *arguments: object, timeout_s: float) -> list[T]:
        """Read like ``_read``. A history that is usable but slow raises ``Unavailable``."""
        parts, is_whole = self._read(read, *arguments, timeout_s=timeout_s)
        if not is_whole:
            self._raise_if_slow()
        return parts

    def _raise_if_slow(self) -> None:
        """Raise after a read that was not whole, unless the branch works without its file."""
        if self.is_well:
            raise Unavailable("The task history did not answer in time. Try again.")

    def _read(
        self, read: Callable[..., T], *arguments: object, timeout_s: float
    ) -> tuple[list[T], bool]:
        """Return the result of each volume, the own first, and whether all have given one."""
        paths = self._paths()
        reader = self._reader
        deadline = self.clock.monotonic() + timeout_s
        if not paths or reader is None or not self._is_read.acquire(timeout=timeout_s):
            return [], not paths
        parts: list[T] = []
        try:
            for path in paths:
                left_s = deadline - self.clock.monotonic()
                part = reader.apply(wrap_errors(sqlite3.Error, read), (path, *arguments, left_s))
                if not isinstance(part, sqlite3.Error):
                    parts.append(part)
                    continue
                self._log.warn("cannot search the task history", str(part))
                if self.shelf is not None and schema.is_damaged(part):
                    self.shelf.note_damaged(path)
        finally:
            self._is_read.release()
        return parts, len(parts) == len(paths)

    def _paths(self) -> list[Path]:
        if self.writer is None or self.shelf is None:
            return []
        paths = (self.writer.path, *map(self.shelf.path_of, self.answered()))
        return [each for each in paths if each.exists()]
