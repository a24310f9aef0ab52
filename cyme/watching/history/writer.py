"""Writes tasks into the history and applies its ``bounds``.

A failure loses only the data that was being written.
"""

from __future__ import annotations

import errno
import shutil
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cyme.models.figures.vitals import QueueVitals
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import bounds, rows, schema
from cyme.watching.history.charts import MINUTE_S
from cyme.watching.history.performance import PerformanceWriter
from cyme.watching.history.words import WordWriter
from cyme.watching.performance.runs import Run

DAY_S: Final = 86_400

#: A file that has reached this fraction of its maximum size may have lost tasks to make room.
FULL_PART: Final = 0.5

#: Bytes of the disk that the history leaves free.
DISK_LEFT: Final = 64 * 1024 * 1024

#: Ids are random, so a batch changes pages all over their index. Its cache grows by this much, or
#: it would read and write the same pages again and again.
CACHE_KIB_PER_TASK: Final = 2
BATCH_CACHE_KIB_MAX: Final = 10 * 1024


class HistoryWriter:
    """Writes a history. Its methods wait for the disk, so call them in a native thread."""

    def __init__(self, path: Path, *, kept_s: float, bytes_max: int) -> None:
        self.path = path
        self.kept_s = kept_s
        self.bytes_max = bytes_max
        self._db: sqlite3.Connection | None = None
        self._bounds = bounds.Bounds()
        self._performance = PerformanceWriter()
        self._words = WordWriter()

    @property
    def is_behind(self) -> bool:
        """Whether the next write has upkeep to do, even without a task."""
        return self._performance.is_behind or self._words.is_behind

    def write(
        self,
        tasks: Sequence[TaskSnapshot],
        now: float,
        queues: Iterable[QueueVitals] | None = None,
        runs: Iterable[Run] = (),
        first: Callable[[sqlite3.Connection], None] = lambda _db: None,
        expiry_now: float | None = None,
    ) -> None:
        """Write tasks, and remove expired ones.

        Args:
            now: Seconds since 1970, UTC.
            queues: The figures of the queues, passed once a minute.
            runs: The runs that have ended since the last write.
            first: Runs at the beginning of the transaction.
            expiry_now: The time by which data expires, if that is not ``now``.

        Raises:
            sqlite3.Error: Nothing was written. A damaged file has been set aside.
            OSError: The same.
        """
        check_room(self.path.parent)
        expiry_now = now if expiry_now is None else expiry_now
        with self._transaction(len(tasks)) as db:
            target = max(self.bytes_max, bounds.used_bytes(db) - bounds.STEP_BYTES)
            first(db)
            self._performance.write(db, runs, expiry_now)
            texts = rows.write(db, tasks)
            if queues is not None:
                self._write_depths(db, now, queues)
            pruned_max = max(bounds.PRUNED_MIN, 2 * len(tasks))
            self._bounds.expire(db, expiry_now, self.kept_s, pruned_max)
            self._index(db, texts)
            self._bounds.make_room(db, target=target, room=self.bytes_max)

    def expire(self, now: float) -> bool:
        """Do a step of the upkeep of a file that gets no tasks; return whether it was the last."""
        with self._transaction() as db:
            self._performance.write(db, (), now)
            removed = self._bounds.expire(db, now, self.kept_s, bounds.PRUNED_IN_UPKEEP)
            self._index(db, {})
        bounds.free_pages(db)
        return not (
            removed == bounds.PRUNED_IN_UPKEEP or self.is_behind or self._bounds.is_sweeping
        )

    def _index(self, db: sqlite3.Connection, added: Mapping[int, str]) -> None:
        self._words.write(db, added, kept_s=self.kept_s, bytes_max=self.bytes_max)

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
    def _transaction(self, tasks: int = 0) -> Iterator[sqlite3.Connection]:
        if self._db is not None and not self.path.exists():
            self.close()  # the file was removed, perhaps to free space
        is_first = self._db is None
        if self._db is None:
            self._db = schema.connect(self.path)
        db = self._db
        cache_kib = schema.CACHE_KIB + min(CACHE_KIB_PER_TASK * tasks, BATCH_CACHE_KIB_MAX)
        try:
            db.execute(f"PRAGMA cache_size = -{cache_kib}")
            with db:
                db.execute("BEGIN IMMEDIATE")
                if is_first:
                    rows.catch_up(db)
                yield db
            size, _ = bounds.sizes(db)
            if size > self.bytes_max:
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
        db = self._db
        self._db = None
        if db is not None:
            db.close()

    # --- figures --------------------------------------------------------------------------------

    def _write_depths(
        self, db: sqlite3.Connection, now: float, queues: Iterable[QueueVitals]
    ) -> None:
        minute = int(now // MINUTE_S)
        # An empty queue needs no row. One row with empty names records that all were sampled.
        depths: list[tuple[object, ...]] = [(minute, "", "", "", 0, 0)]
        depths += [
            (minute, each.place(each.broker), each.name, each.app, each.depth, each.oldest_s)
            for each in queues
            if each.depth
        ]
        db.executemany("INSERT OR REPLACE INTO depths VALUES (?, ?, ?, ?, ?, ?)", depths)


def check_room(directory: Path, needed: int = 0) -> None:
    """Raise ``OSError`` unless the history may write so many more bytes."""
    if shutil.disk_usage(directory).free < DISK_LEFT + needed:
        why = f"its disk has less than {(DISK_LEFT + needed) // 2**20} MB left"
        raise OSError(errno.ENOSPC, why, str(directory))
