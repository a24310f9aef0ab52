"""Keeps a file of the history within its age and its size.

Laws:

* every table gives way: texts, labels and the parts of the index of words go with their last task,
  and figures have a share;
* the figures of a full file take half of it at most, so new tasks always have room;
* a write to a full file frees at least the bytes that it has added;
* all other upkeep takes small steps, so that it delays no task.
"""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from typing import Final, NamedTuple

from cyme.watching.history import period_figures as periods
from cyme.watching.history import words
from cyme.watching.history.charts import MINUTE_S
from cyme.watching.history.missing_periods import Reason
from cyme.watching.listing.positions import first_position, moment_at

#: Minimum number of expired tasks to remove per write. A write removes up to twice as many tasks as
#: it adds, if that is more.
PRUNED_MIN: Final = 500

#: One step of upkeep without a write removes at most this many expired tasks.
PRUNED_IN_UPKEEP: Final = 5_000

#: The bytes of a plain task, and of one with a long traceback of its own.
SMALL_TASK_BYTES: Final = 100
LARGE_TASK_BYTES: Final = 8192

#: Number of pages that are returned to the file system at a time.
PAGES_FREED: Final = 256
PAGE_BYTES: Final = 4096

#: A file that is far too large, as after its limit was lowered, loses this much in one step.
STEP_BYTES: Final = PAGES_FREED * PAGE_BYTES

#: Seconds between two sweeps for expired figures, and for rows that no task refers to.
SWEEP_S: Final = 3600.0

#: Measuring the figures reads them all. It is repeated when this share of a file has been replaced.
MEASURING_SHARE: Final = 0.05

#: A file keeps this many spans, the latest. The time before them counts as missing.
SPANS_MAX: Final = 5_000

#: The tables whose rows tasks share, and the tables and columns that refer to them.
_SHARED: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "texts": {"tasks": ("exception", "traceback", "url"), "attempts": ("exception", "traceback")},
    "labels": {"tasks": ("labels",)},
}

_FIRST_ID: Final = -(2**63)


class _Figures(NamedTuple):
    """Tables of figures, their column of time, the bytes of a row, and their share of a file."""

    tables: tuple[str, ...]
    time: str
    row_bytes: str
    share: float


#: SQLite gives a row of more than 1,000 bytes a further page of its own.
_SUMMARY_BYTES: Final = f"""
250 + 2 * length(name || app) + length(details)
+ {PAGE_BYTES} * (length(name || app) + length(details) > 980)
"""

_FIGURES: Final = (
    _Figures(("details", "totals"), "at", _SUMMARY_BYTES, 0.25),
    _Figures(("minutes",), "minute", "40 + length(app || queue || name)", 0.15),
    _Figures(("depths",), "minute", "25 + length(broker || queue || app)", 0.05),
)


class Bounds:
    """The upkeep of one file. Its methods run within a transaction of the history's writer."""

    def __init__(self) -> None:
        self._swept_at = float("-inf")
        self._freed_since_measuring = float("inf")
        self._sweeping: dict[str, int] = {}  # the next id of each table whose sweep is under way

    @property
    def is_sweeping(self) -> bool:
        return bool(self._sweeping)

    def expire(self, db: sqlite3.Connection, now: float, kept_s: float, count: int) -> int:
        """Remove up to ``count`` expired tasks and some other rows; return the number of tasks."""
        if not 0 <= now - self._swept_at < SWEEP_S:
            self._swept_at = now
            self._begin_sweep()
            _remove_expired_figures(db, now, kept_s)
        self._sweep(db, count)
        (last,) = db.execute(
            "SELECT max(position) FROM"
            " (SELECT position FROM tasks WHERE position < ? ORDER BY position LIMIT ?)",
            (first_position(now - kept_s), count),
        ).fetchone()
        return 0 if last is None else _remove_tasks(db, last)

    def make_room(self, db: sqlite3.Connection, *, target: int, room: int) -> None:
        """Remove the oldest data until the file uses at most ``target`` bytes.

        Args:
            room: The bytes of which the figures get their shares.
        """
        excess = used_bytes(db) - target
        if excess <= 0:
            return
        self._freed_since_measuring += excess
        if self._freed_since_measuring > MEASURING_SHARE * room:
            self._freed_since_measuring = 0
            _trim_figures(db, room)
        self._begin_sweep()
        while self._sweep(db, PRUNED_MIN):
            if used_bytes(db) <= target:
                break
        # Tasks differ a hundredfold in size, so the steps begin small and double.
        count = 1 + (used_bytes(db) - target) // LARGE_TASK_BYTES
        while (excess := used_bytes(db) - target) > 0:
            if not _remove_for_room(db, min(count, 1 + excess // SMALL_TASK_BYTES)):
                return
            count = min(2 * count, PRUNED_IN_UPKEEP)

    def _begin_sweep(self) -> None:
        """Begin the sweep of each table. One that is under way keeps its place."""
        self._sweeping = dict.fromkeys(_SHARED, _FIRST_ID) | self._sweeping

    def _sweep(self, db: sqlite3.Connection, count: int) -> int:
        """Check the next texts and labels, remove the unused ones, and return their number.

        A task leaves those behind when its row is replaced, as with each retry.
        """
        removed = 0
        for table, first in list(self._sweeping.items()):
            some = f"SELECT id FROM {table} WHERE id >= {first} ORDER BY id"
            following = db.execute(f"{some} LIMIT 1 OFFSET {count}").fetchone()
            removed += _remove_unused(db, table, f"{some} LIMIT ?", count)
            if following is None:
                del self._sweeping[table]
            else:
                self._sweeping[table] = following[0]
        return removed


def sizes(db: sqlite3.Connection) -> tuple[int, int]:
    """Return how many bytes a file has, and how many of them are in use."""
    size, pages, free = db.execute(
        "SELECT * FROM pragma_page_size, pragma_page_count, pragma_freelist_count"
    ).fetchone()
    return size * pages, size * (pages - free)


def used_bytes(db: sqlite3.Connection) -> int:
    return sizes(db)[1]


def free_pages(db: sqlite3.Connection) -> None:
    """Return some unused pages to the file system. Call it outside a transaction."""
    # ``execute`` may stop after the first page.
    db.executescript(f"PRAGMA incremental_vacuum({PAGES_FREED})")


def oldest_at(db: sqlite3.Connection) -> float | None:
    """Return the time of what a file would lose next; None if nothing is left."""
    size, used = sizes(db)
    (position,) = db.execute("SELECT min(position) FROM tasks").fetchone()
    if size - used > STEP_BYTES:
        return 0.0
    if position is not None:
        return moment_at(position)
    (minute,) = db.execute("SELECT max(minute) FROM minutes").fetchone()
    (at,) = db.execute("SELECT max(at) FROM totals").fetchone()
    return max(at or 0, (minute or 0) * MINUTE_S) or None


def clear_if_without_tasks(db: sqlite3.Connection) -> None:
    if db.execute("SELECT 1 FROM tasks LIMIT 1").fetchone() is None:
        words.remove_unused(db)
        tables = [*_SHARED, "due_times", "attempts"]
        for figures in _FIGURES:
            tables += figures.tables
        for table in tables:
            db.execute(f"DELETE FROM {table}")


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
    return _remove_tasks(db, last)


def _remove_tasks(db: sqlite3.Connection, last: int) -> int:
    """Remove the tasks up to a position, with the rows that only they use; return their number."""
    referred = {table: _referred_up_to(db, table, last) for table in _SHARED}
    db.execute("DELETE FROM attempts WHERE position <= ?", (last,))
    removed = db.execute("DELETE FROM tasks WHERE position <= ?", (last,)).rowcount
    db.execute("DELETE FROM due_times WHERE task <= ?", (last,))
    words.remove_unused(db)
    for table, ids in referred.items():
        _remove_unused(db, table, "SELECT value FROM json_each(?)", json.dumps(ids))
    return removed


def _referred_up_to(db: sqlite3.Connection, table: str, last: int) -> list[int | None]:
    """Return the ids in a shared table that the rows up to a position refer to."""
    referred = []
    for user, columns in _SHARED[table].items():
        lists = ", ".join(f"json_group_array(DISTINCT {each})" for each in columns)
        row = db.execute(f"SELECT {lists} FROM {user} WHERE position <= ?", (last,)).fetchone()
        for ids in row:
            referred += json.loads(ids)
    return referred


def _remove_unused(db: sqlite3.Connection, table: str, ids: str, value: object) -> int:
    """Remove the rows that no task refers to, among those that the query ``ids`` selects."""
    is_unused = " AND ".join(
        f"NOT EXISTS (SELECT 1 FROM {user} WHERE {user}.{column} = {table}.id)"
        for user, columns in _SHARED[table].items()
        for column in columns
    )
    return db.execute(f"DELETE FROM {table} WHERE id IN ({ids}) AND {is_unused}", (value,)).rowcount


def _remove_expired_figures(db: sqlite3.Connection, now: float, kept_s: float) -> None:
    minute = int((now - periods.MINUTES_RETENTION_S) // MINUTE_S)
    db.execute("DELETE FROM minutes WHERE minute < ?", (minute,))
    db.execute("DELETE FROM depths WHERE minute < ?", (minute,))
    last_kept = f"SELECT until FROM spans ORDER BY until DESC LIMIT 1 OFFSET {SPANS_MAX - 1}"
    db.execute(f"DELETE FROM spans WHERE until < ? OR until < ({last_kept})", (now - kept_s,))


def _trim_figures(db: sqlite3.Connection, room: int) -> None:
    """Remove the oldest figures of each kind that exceeds its share."""
    for figures in _FIGURES:
        time = _newest_beyond(db, figures, figures.share * room)
        if time is not None:
            for table in figures.tables:
                db.execute(f"DELETE FROM {table} WHERE {figures.time} <= ?", (time,))


def _newest_beyond(db: sqlite3.Connection, figures: _Figures, left: float) -> int | None:
    """Return the newest time whose rows do not fit into some bytes beside all later rows."""
    query = (
        f"SELECT {figures.time}, total({figures.row_bytes}) FROM {figures.tables[0]}"
        " GROUP BY 1 ORDER BY 1 DESC"
    )
    with closing(db.execute(query)) as rows:
        for time, size in rows:
            left -= size
            if left < 0:
                return int(time)
    return None
