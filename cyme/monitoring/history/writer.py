"""Writes tasks into the history and keeps it within its bounds.

Laws:

* a task has one row, and later data replaces earlier data;
* each end of a task is added once to the figures of its minute, so a retry does not change them;
* expired rows are removed in small steps, so that the removal delays nothing;
* a failure loses only the data that was being written.
"""

from __future__ import annotations

import errno
import json
import shutil
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from cyme.monitoring import periods
from cyme.monitoring.history import schema
from cyme.monitoring.history.charts import MINUTE_S, MINUTES
from cyme.monitoring.history.performance import PerformanceWriter
from cyme.monitoring.history.schema import COLUMNS, DETAILS, ms_before, packed_id, sighting, text_id
from cyme.monitoring.missing_periods import Reason
from cyme.monitoring.performance.runs import RUN_S_MAX, Run
from cyme.monitoring.positions import first_position, moment_at, position_of
from cyme.monitoring.task_lists import completed
from cyme.monitoring.vitals import QueueVitals, TaskSighting

DAY_S: Final = 86_400

#: Version 0.1.0 counts tasks once a minute, so its file may lack those of this many last minutes.
MINUTES_OPEN: Final = 4

#: Minimum number of old tasks to remove per write. A write removes up to twice as many tasks as it
#: adds, if that is more.
PRUNED_MIN: Final = 500

#: One step of upkeep without a write removes at most this many tasks.
PRUNED_IN_UPKEEP: Final = 5_000

#: The minimum bytes that a task takes in the file, including its indexes.
TASK_BYTES: Final = 100

#: Number of pages that are returned to the file system at a time.
PAGES_FREED: Final = 256
PAGE_BYTES: Final = 4096

#: Seconds between two sweeps for rows that no task refers to.
SWEEP_S: Final = 3600.0

#: A file that has reached this fraction of its maximum size may have lost tasks to make room.
FULL_PART: Final = 0.5

#: Bytes of the disk that the history leaves free.
DISK_LEFT: Final = 64 * 1024 * 1024

_INSERT_LABELS: Final = "INSERT OR IGNORE INTO labels VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)"

_LABELS_ID: Final = """
SELECT id FROM labels
WHERE (name, queue, worker, instance, app, state, "release") = (?, ?, ?, ?, ?, ?, ?)
"""

_INSERT: Final = f"INSERT OR REPLACE INTO tasks VALUES ({', '.join('?' * 23)})"

_INSERT_TEXT: Final = """
INSERT INTO texts VALUES (?, ?, ?)
ON CONFLICT DO UPDATE SET day = excluded.day WHERE day < excluded.day
"""

_AT_POSITIONS: Final = "position IN (SELECT value FROM json_each(?))"

_COUNTED: Final = f"""
SELECT position FROM tasks CROSS JOIN labels ON labels.id = tasks.labels
WHERE {_AT_POSITIONS} AND state IN ('SUCCESS', 'FAILURE')
"""

_SUMS: Final = ("ended", "failed", "retried", "runs", "run_ms", "waits", "wait_ms")
_MAXIMA: Final = ("run_ms_max", "wait_ms_max")

_COUNT: Final = f"""
INSERT INTO minutes {MINUTES.format(which=_AT_POSITIONS)} ON CONFLICT DO UPDATE SET
{", ".join(f"{each} = {each} + excluded.{each}" for each in _SUMS)},
{", ".join(f"{each} = max({each}, excluded.{each})" for each in _MAXIMA)}
"""

_CATCH_UP: Final = f"""
INSERT INTO minutes {MINUTES.format(which="position >= ?")} ON CONFLICT DO UPDATE SET
{", ".join(f"{each} = excluded.{each}" for each in (*_SUMS, *_MAXIMA))}
WHERE excluded.ended > ended
"""

_KNOWN: Final = f"""
SELECT {COLUMNS}, {DETAILS} FROM tasks JOIN labels ON labels.id = tasks.labels WHERE uuid = ?
"""


class HistoryWriter:
    """Writes a history. Its methods wait for the disk, so call them in a native thread."""

    def __init__(self, path: Path, *, kept_s: float, bytes_max: int) -> None:
        self.path = path
        self.kept_s = kept_s
        self.bytes_max = bytes_max
        self._db: sqlite3.Connection | None = None
        self._swept_at = float("-inf")
        self._performance = PerformanceWriter(bytes_max)

    @property
    def is_behind(self) -> bool:
        """Whether the next write has upkeep to do, even without a task."""
        return self._performance.is_behind

    def write(
        self,
        tasks: Sequence[TaskSighting],
        now: float,
        queues: Iterable[QueueVitals] | None = None,
        runs: Iterable[Run] = (),
        first: Callable[[sqlite3.Connection], None] = lambda _db: None,
    ) -> None:
        """Write tasks, and remove expired ones.

        Args:
            now: Seconds since 1970, UTC.
            queues: The figures of the queues, passed once a minute.
            runs: The runs that have ended since the last write.
            first: Runs at the beginning of the transaction.

        Raises:
            sqlite3.Error: Nothing was written. A damaged file has been set aside.
            OSError: The same.
        """
        check_room(self.path.parent)
        with self._transaction() as db:
            first(db)
            self._performance.write(db, runs, now)
            self._write_tasks(db, tasks)
            if queues is not None:
                self._write_depths(db, now, queues)
            self._remove_old(db, now, max(PRUNED_MIN, 2 * len(tasks)))

    def expire(self, now: float) -> bool:
        """Do a step of the upkeep of a file that gets no tasks; return whether it was the last."""
        with self._transaction() as db:
            self._performance.write(db, (), now)
            removed = self._remove_old(db, now, PRUNED_IN_UPKEEP)
        _free_pages(db)
        return removed < PRUNED_IN_UPKEEP and not self.is_behind

    def shrink(self, excess: int) -> None:
        """Do a step towards a file with fewer bytes. Its figures go after its last task."""
        with self._transaction() as db:
            size, used = _sizes(db)
            count = min(PRUNED_IN_UPKEEP, 1 + excess // TASK_BYTES)
            if size == used and not _remove_for_room(db, count):
                for table in ("totals", "details", "minutes", "depths", "texts", "labels"):
                    db.execute(f"DELETE FROM {table}")
        _free_pages(db)

    def size(self) -> int:
        """Return the bytes of the file, once its log has been applied."""
        return self.path.stat().st_size if self._db is None else _sizes(self._db)[0]

    def oldest_at(self) -> float | None:
        """Return the time of what ``shrink`` would remove next; None if nothing is left."""
        with self._transaction() as db:
            size, used = _sizes(db)
            (position,) = db.execute("SELECT min(position) FROM tasks").fetchone()
            if size - used > PAGES_FREED * PAGE_BYTES:
                return 0.0
            if position is not None:
                return moment_at(position)
            (minute,) = db.execute("SELECT max(minute) FROM minutes").fetchone()
            (at,) = db.execute("SELECT max(at) FROM totals").fetchone()
        return max(at or 0, (minute or 0) * MINUTE_S) or None

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        if self._db is not None and not self.path.exists():
            self.close()  # the file was removed, perhaps to free space
        is_first = self._db is None
        db = self._db = self._db or schema.connect(self.path)
        try:
            with db:
                db.execute("BEGIN IMMEDIATE")
                if is_first:
                    _catch_up(db)
                yield db
            self._give_back(db)
        except sqlite3.Error as exc:
            if schema.is_damaged(exc):
                self.close()
                schema.set_aside(self.path, str(exc))
            raise

    def complete_since(self, now: float, oldest: float) -> float:
        """Return the time after which no task was removed. ``oldest`` is the first task's time."""
        try:
            is_full = self.path.stat().st_size >= FULL_PART * self.bytes_max
        except OSError:
            is_full = False
        return max(now - self.kept_s, oldest if is_full else 0.0)

    def close(self) -> None:
        db, self._db = self._db, None
        if db is not None:
            db.close()

    # --- tasks ----------------------------------------------------------------------------------

    def _write_tasks(self, db: sqlite3.Connection, tasks: Sequence[TaskSighting]) -> None:
        whole = [_with_known(db, task) for task in tasks]
        labels = [_labels(task) for task in whole]
        db.executemany(_INSERT_LABELS, set(labels))
        ids = {each: db.execute(_LABELS_ID, each).fetchone()[0] for each in set(labels)}
        texts = {
            (text_id(text), text, int(task.at // DAY_S))
            for task in whole
            for text in (task.exception, task.traceback, task.url)
            if text
        }
        db.executemany(_INSERT_TEXT, texts)
        rows = [_row(task, ids[key]) for task, key in zip(whole, labels, strict=True)]
        positions = {row[0] for row in rows}
        positions -= {each for (each,) in db.execute(_COUNTED, (json.dumps([*positions]),))}
        db.executemany(_INSERT, rows)
        db.execute(_COUNT, (json.dumps([*positions]),))

    # --- figures --------------------------------------------------------------------------------

    def _write_depths(
        self, db: sqlite3.Connection, now: float, queues: Iterable[QueueVitals]
    ) -> None:
        minute = int(now // MINUTE_S)
        # An empty queue needs no row. One row with empty names records that all were sampled.
        rows: list[tuple[object, ...]] = [(minute, "", "", "", 0, 0)]
        rows += [
            (minute, each.place(each.broker), each.name, each.app, each.depth, each.oldest_s)
            for each in queues
            if each.depth
        ]
        db.executemany("INSERT OR REPLACE INTO depths VALUES (?, ?, ?, ?, ?, ?)", rows)

    # --- bounds ---------------------------------------------------------------------------------

    def _remove_old(self, db: sqlite3.Connection, now: float, count: int) -> int:
        if (excess := _sizes(db)[1] - self.bytes_max) > 0:
            removed = _remove_for_room(db, min(count, 1 + excess // TASK_BYTES))
        else:
            removed = db.execute(
                "DELETE FROM tasks WHERE position IN "
                "(SELECT position FROM tasks WHERE position < ? ORDER BY position LIMIT ?)",
                (first_position(now - self.kept_s), count),
            ).rowcount
        if not 0 <= now - self._swept_at < SWEEP_S:
            self._swept_at = now
            self._sweep(db, now)
        return removed

    def _sweep(self, db: sqlite3.Connection, now: float) -> None:
        """Remove expired figures, and the texts and labels that no task uses."""
        minute = int((now - periods.MINUTES_RETENTION_S) // MINUTE_S)
        db.execute("DELETE FROM minutes WHERE minute < ?", (minute,))
        db.execute("DELETE FROM depths WHERE minute < ?", (minute,))
        db.execute("DELETE FROM spans WHERE until < ?", (now - self.kept_s,))
        (oldest,) = db.execute("SELECT min(position) FROM tasks").fetchone()
        day = int((now if oldest is None else moment_at(oldest)) // DAY_S)
        db.execute("DELETE FROM texts WHERE day < ?", (day,))
        db.execute(
            "DELETE FROM labels WHERE NOT EXISTS (SELECT 1 FROM tasks WHERE labels = labels.id)"
        )

    def _give_back(self, db: sqlite3.Connection) -> None:
        """Shrink a file that exceeds its maximum size by releasing free pages."""
        if _sizes(db)[0] > self.bytes_max:
            _free_pages(db)


def check_room(directory: Path, needed: int = 0) -> None:
    """Raise ``OSError`` unless the history may write so many more bytes."""
    if shutil.disk_usage(directory).free < DISK_LEFT + needed:
        why = f"its disk has less than {(DISK_LEFT + needed) // 2**20} MB left"
        raise OSError(errno.ENOSPC, why, str(directory))


def _free_pages(db: sqlite3.Connection) -> None:
    # ``execute`` may stop after the first page.
    db.executescript(f"PRAGMA incremental_vacuum({PAGES_FREED})")


def _remove_for_room(db: sqlite3.Connection, count: int) -> int:
    """Remove the oldest tasks, record their period as missing, and return their number."""
    oldest = "SELECT position FROM tasks ORDER BY position LIMIT ?"
    first, last = db.execute(
        f"SELECT min(position), max(position) FROM ({oldest})", (count,)
    ).fetchone()
    if first is None:
        return 0
    span = {"since": moment_at(first), "until": moment_at(last), "reason": Reason.SIZE_LIMIT.value}
    extend = "UPDATE spans SET until = max(until, :until) WHERE reason = :reason"
    if not db.execute(extend, span).rowcount:
        db.execute("INSERT INTO spans VALUES (:since, :until, :reason, '')", span)
    return db.execute("DELETE FROM tasks WHERE position <= ?", (last,)).rowcount


def _catch_up(db: sqlite3.Connection) -> None:
    """Count the last tasks of a file again, in case an earlier version wrote it."""
    (latest,) = db.execute("SELECT max(position) FROM tasks").fetchone()
    if latest is not None:
        first = int(moment_at(latest) // MINUTE_S) - MINUTES_OPEN
        db.execute(_CATCH_UP, (first_position(first * MINUTE_S),))


def _sizes(db: sqlite3.Connection) -> tuple[int, int]:
    """Return how many bytes a file has, and how many of them are in use."""
    pragmas = ("page_size", "page_count", "freelist_count")
    size, pages, free = (db.execute(f"PRAGMA {each}").fetchone()[0] for each in pragmas)
    return size * pages, size * (pages - free)


def _labels(task: TaskSighting) -> tuple[str, ...]:
    """Return the values that a task shares with other tasks."""
    labels = (task.name, task.queue, task.worker, task.instance, task.app, task.state, task.release)
    return tuple(each or "" for each in labels)


def _row(task: TaskSighting, labels: int) -> tuple[object, ...]:
    at = task.at
    return (
        position_of(at, task.uuid),
        packed_id(task.uuid),
        labels,
        ms_before(at, task.sent_at),
        ms_before(at, task.received_at),
        ms_before(at, task.started_at),
        None if task.runtime_s is None else round(min(task.runtime_s, RUN_S_MAX) * 1e6),
        task.retries or None,
        text_id(task.exception),
        text_id(task.traceback),
        text_id(task.url),
        packed_id(task.root) if task.root else None,
        packed_id(task.parent) if task.parent else None,
        task.args,
        task.kwargs,
        packed_id(task.group) if task.group else None,
        packed_id(task.outer_group)
        if task.outer_group and task.outer_group != task.group
        else None,
        task.plan,
        json.dumps(task.tries) if task.tries else None,
        task.returned,
        None if task.cpu_s is None else round(task.cpu_s * 1e6),
        None if task.peak_bytes is None else task.peak_bytes // 1024,
        None if task.kept_bytes is None else task.kept_bytes // 1024,
    )


def _with_known(db: sqlite3.Connection, task: TaskSighting) -> TaskSighting:
    """Fill the missing fields of a task from its earlier row."""
    is_whole = task.name and (task.traceback or not task.exception)
    row = None if is_whole else db.execute(_KNOWN, (packed_id(task.uuid),)).fetchone()
    if row is None:
        return task
    earlier = sighting(row)
    if earlier.exception == task.exception:
        task = replace(task, traceback=task.traceback or earlier.traceback)
    return completed(task, earlier)
