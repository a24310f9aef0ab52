"""Writes tasks into the history and applies its ``bounds``.

Laws:

* a task has one row, and later data replaces earlier data;
* each end of a task is added once to the figures of its minute, so a retry does not change them;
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

from cyme.monitoring.history import bounds, schema
from cyme.monitoring.history.charts import MINUTE_S, MINUTES
from cyme.monitoring.history.performance import PerformanceWriter
from cyme.monitoring.history.schema import COLUMNS, DETAILS, ms_before, packed_id, sighting, text_id
from cyme.monitoring.performance.runs import RUN_S_MAX, Run
from cyme.monitoring.positions import first_position, moment_at, position_of
from cyme.monitoring.task_lists import completed
from cyme.monitoring.vitals import QueueVitals, TaskSighting

DAY_S: Final = 86_400

#: Version 0.1.0 counts tasks once a minute, so its file may lack those of this many last minutes.
MINUTES_OPEN: Final = 4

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
        self._bounds = bounds.Bounds()
        self._performance = PerformanceWriter()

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
            target = max(self.bytes_max, bounds.used_bytes(db) - bounds.STEP_BYTES)
            first(db)
            self._performance.write(db, runs, now)
            self._write_tasks(db, tasks)
            if queues is not None:
                self._write_depths(db, now, queues)
            self._bounds.expire(db, now, self.kept_s, max(bounds.PRUNED_MIN, 2 * len(tasks)))
            self._bounds.make_room(db, target=target, room=self.bytes_max)

    def expire(self, now: float) -> bool:
        """Do a step of the upkeep of a file that gets no tasks; return whether it was the last."""
        with self._transaction() as db:
            self._performance.write(db, (), now)
            removed = self._bounds.expire(db, now, self.kept_s, bounds.PRUNED_IN_UPKEEP)
        bounds.free_pages(db)
        return not (
            removed == bounds.PRUNED_IN_UPKEEP or self.is_behind or self._bounds.is_sweeping
        )

    def shrink(self, excess: int, room: int) -> None:
        """Do a step towards a file with fewer bytes.

        Its figures keep their shares of ``room`` bytes until its last task has gone.
        """
        with self._transaction() as db:
            size, used = bounds.sizes(db)
            if size == used:
                bounds.clear_if_without_tasks(db)
                target = used - min(excess, bounds.STEP_BYTES)
                self._bounds.make_room(db, target=target, room=room)
        bounds.free_pages(db)

    def size(self) -> int:
        """Return the bytes of the file, once its log has been applied."""
        return self.path.stat().st_size if self._db is None else bounds.sizes(self._db)[0]

    def oldest_at(self) -> float | None:
        """Return the time of what ``shrink`` would remove next; None if nothing is left."""
        with self._transaction() as db:
            return bounds.oldest_at(db)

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
            if bounds.sizes(db)[0] > self.bytes_max:
                bounds.free_pages(db)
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
        due = [
            (position_of(it.at, it.uuid), ms_before(it.at, it.due_at)) for it in whole if it.due_at
        ]
        db.executemany("INSERT OR REPLACE INTO due_times VALUES (?, ?)", due)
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


def check_room(directory: Path, needed: int = 0) -> None:
    """Raise ``OSError`` unless the history may write so many more bytes."""
    if shutil.disk_usage(directory).free < DISK_LEFT + needed:
        why = f"its disk has less than {(DISK_LEFT + needed) // 2**20} MB left"
        raise OSError(errno.ENOSPC, why, str(directory))


def _catch_up(db: sqlite3.Connection) -> None:
    """Count the last tasks of a file again, in case an earlier version wrote it."""
    (latest,) = db.execute("SELECT max(position) FROM tasks").fetchone()
    if latest is not None:
        first = int(moment_at(latest) // MINUTE_S) - MINUTES_OPEN
        db.execute(_CATCH_UP, (first_position(first * MINUTE_S),))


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
