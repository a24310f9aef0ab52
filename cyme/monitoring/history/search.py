"""Finds tasks in the history, the newest first, however rare they are.

The newest rows are looked through first, as most of what is wanted is there. What is not is found
by the indexes: each set of labels that fits, and each text, has its tasks in the order of time.
Arguments have no index: the rows are read from the newest on, until the time is used up.
"""

from __future__ import annotations

import json
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from heapq import heappush, heapreplace
from pathlib import Path
from typing import Final

from cyme.monitoring.history import schema
from cyme.monitoring.history.schema import COLUMNS, DETAILS, packed_id, sighting
from cyme.monitoring.positions import moment_at
from cyme.monitoring.task_filter import COUNTED_MAX, TaskCount, TaskFilter, bounds_of, has_argument
from cyme.monitoring.vitals import TaskSighting

#: So many of the newest rows are looked through before the indexes are asked; of those fewer in
#: which a text is looked for, as that takes longer.
NEWEST_ROWS: Final = 2_000
NEWEST_READ: Final = 400

#: Texts that fit what is looked for, at most; tasks that have others alone are not found.
TEXTS_MAX: Final = 1_000

#: SQLite looks at the clock after so many of its steps.
_STEPS: Final = 20_000

#: The tasks come first: SQLite would rather sort all those of some labels.
_FROM: Final = "FROM tasks CROSS JOIN labels ON labels.id = tasks.labels"

#: The fields of a filter that are columns of ``labels``, but for the ``s`` of the plural.
_LABELS: Final = ("names", "queues", "workers", "instances", "apps", "states", "releases")

_LIKE: Final = "LIKE :text ESCAPE '\\'"
_LABELS_FIT: Final = f"(name {_LIKE} OR queue {_LIKE} OR worker {_LIKE} OR labels.release {_LIKE})"
_TEXTS_FIT: Final = f"(SELECT id FROM texts WHERE text {_LIKE})"
_FITS: Final = f"""
({_LABELS_FIT} OR uuid = :uuid OR exception IN {_TEXTS_FIT} OR url IN {_TEXTS_FIT})
"""

#: LIKE leaves few rows for the function, which is slow. It knows the case of ASCII letters only.
_ARGUMENTS_FIT: Final = """
((args LIKE :loose ESCAPE '\\' OR kwargs LIKE :loose ESCAPE '\\')
    AND has_argument(:plain, args, kwargs))
"""

#: Reading arguments may take this part of the time of a search.
_ARGUMENTS_PART: Final = 0.7


def find(path: Path, uuids: Sequence[str], timeout_s: float) -> list[TaskSighting]:
    """Return all that is kept of tasks; errors as in ``search``."""
    query = f"SELECT {COLUMNS}, {DETAILS} {_FROM} WHERE uuid = ?"
    with reading(path, timeout_s) as db:
        rows = [db.execute(query, (packed_id(uuid),)).fetchone() for uuid in uuids]
    return [sighting(row) for row in rows if row is not None]


def find_with_oldest(
    path: Path, uuids: Sequence[str], timeout_s: float
) -> tuple[list[TaskSighting], float]:
    """Return the same, and the time of the oldest task in the file; infinity if it has none."""
    found = find(path, uuids, timeout_s / 2)
    with reading(path, timeout_s / 2) as db:
        (oldest,) = db.execute("SELECT min(position) FROM tasks").fetchone()
    return found, float("inf") if oldest is None else moment_at(oldest)


def search(path: Path, wanted: TaskFilter, limit: int, timeout_s: float) -> list[TaskSighting]:
    """Return the tasks that are wanted, the newest first, at most ``limit``.

    Raises:
        sqlite3.Error: The file cannot be read, or that would take longer than it may.
    """
    began = time.monotonic()
    with reading(path, timeout_s) as db:
        finder = _Search(db, wanted, limit)
        positions = finder.positions()
        if wanted.text and wanted.in_arguments:
            _limit_time(db, began + timeout_s * _ARGUMENTS_PART)
            positions = finder.with_arguments(positions)
            _limit_time(db, began + timeout_s)
        rows = db.execute(
            f"SELECT {COLUMNS} {_FROM} WHERE position IN (SELECT value FROM json_each(?))"
            " ORDER BY position DESC",
            (json.dumps(positions),),
        )
        return [sighting(row) for row in rows]


def count(path: Path, wanted: TaskFilter, left_out: Sequence[str], timeout_s: float) -> TaskCount:
    """Count the tasks that are wanted, except those of some ids; errors as in ``search``."""
    with reading(path, timeout_s) as db:
        return _Search(db, wanted, COUNTED_MAX).count(left_out)


def _limit_time(db: sqlite3.Connection, deadline: float) -> None:
    db.set_progress_handler(lambda: time.monotonic() > deadline, _STEPS)


@contextmanager
def reading(path: Path, timeout_s: float) -> Iterator[sqlite3.Connection]:
    """Open a history within a block, in which no query may take longer than that together."""
    deadline = time.monotonic() + timeout_s
    with closing(schema.connect_to_read(path)) as db:
        _limit_time(db, deadline)
        yield db


class _Search:
    def __init__(self, db: sqlite3.Connection, wanted: TaskFilter, limit: int) -> None:
        self._db = db
        db.create_function("has_argument", 3, has_argument, deterministic=True)
        self._wanted = wanted
        self._limit = limit
        self._from, self._until = bounds_of(wanted)
        escaped = (wanted.text or "").replace("\\", "\\\\").replace("%", "\\%").replace("_", "\\_")
        self._values: dict[str, object] = {
            "text": f"%{escaped}%",
            "loose": "%" + "".join(each if each.isascii() else "_" for each in escaped) + "%",
            "plain": wanted.text,
            "uuid": packed_id(wanted.text or ""),
            "root": packed_id(wanted.root or ""),
            "group": packed_id(wanted.group or ""),
        }
        given = {field.removesuffix("s"): getattr(wanted, field) for field in _LABELS}
        labels = {column: json.dumps(each) for column, each in given.items() if each is not None}
        self._values |= labels
        has_labels = [f"{column} IN (SELECT value FROM json_each(:{column}))" for column in labels]
        self._has_labels = " AND ".join(has_labels) or "true"

    def positions(self) -> list[int]:
        if self._wanted.root is not None:
            return self._newest("(root = :root OR uuid = :root)", self._from, self._until)
        if self._wanted.group is not None:
            return self._newest("in_group = :group", self._from, self._until)
        if self._has_labels == "true" and not self._wanted.text:
            return self._newest("true", self._from, self._until)
        row = self._db.execute(
            "SELECT position FROM tasks WHERE position < ? ORDER BY position DESC LIMIT 1 OFFSET ?",
            (self._until, NEWEST_READ if self._wanted.text else NEWEST_ROWS),
        ).fetchone()
        first = self._from if row is None else max(self._from, row[0])
        fits = f"{self._has_labels} AND {_FITS if self._wanted.text else 'true'}"
        found = self._newest(fits, first, self._until)
        if len(found) < self._limit and first > self._from:
            found += self._by_indexes(first, self._limit - len(found))
        return found

    def with_arguments(self, found: Sequence[int]) -> list[int]:
        """Add the tasks whose arguments fit to those found, as far back as there is time."""
        first = found[-1] if len(found) >= self._limit else self._from
        positions = set(found)
        # A cursor reads one row ahead, so an interruption would lose the row that it has found.
        self._db.create_function("note", 1, positions.add)
        with suppress(sqlite3.OperationalError):
            self._db.execute(
                f"SELECT note(position) {_FROM} WHERE {_ARGUMENTS_FIT} AND {self._has_labels}"
                " AND position >= :first AND position < :until ORDER BY position DESC LIMIT :limit",
                {**self._values, "first": first, "until": self._until, "limit": self._limit},
            ).fetchall()
        return sorted(positions, reverse=True)[: self._limit]

    def count(self, left_out: Sequence[str]) -> TaskCount:
        fits = _FITS if self._wanted.text else "true"
        if self._wanted.text and self._wanted.in_arguments:
            fits = f"({fits} OR {_ARGUMENTS_FIT})"
        where = f"{self._has_labels} AND {fits} AND position >= :first AND position < :until"
        values = {**self._values, "first": self._from, "until": self._until, "limit": self._limit}
        query = f"SELECT count(*) FROM (SELECT 1 {_FROM} WHERE {where} LIMIT :limit)"
        (found,) = self._db.execute(query, values).fetchone()
        if found >= self._limit:
            return TaskCount(found, is_exact=False)
        self._db.execute("CREATE TEMP TABLE left_out (id)")
        self._db.executemany(
            "INSERT INTO left_out VALUES (?)", [(packed_id(id_),) for id_ in left_out]
        )
        query = f"SELECT count(*) {_FROM} WHERE uuid IN (SELECT id FROM left_out) AND {where}"
        return TaskCount(found - self._db.execute(query, values).fetchone()[0])

    def _by_indexes(self, until: int, limit: int) -> list[int]:
        """Return the newest tasks before a position to which one of several indexes leads."""
        found: list[int] = []  # a heap, so that the oldest goes first
        known: set[int] = set()
        for latest, column, value in sorted(self._sources(until), reverse=True):
            first = found[0] + 1 if len(found) >= limit else self._from
            if latest < first:
                break  # and so are all tasks of the others
            fits = "true" if column == "labels" else self._has_labels
            self._values["value"] = value
            for position in self._newest(f"tasks.{column} = :value AND {fits}", first, until):
                if position in known:
                    continue
                known.add(position)
                if len(found) < limit:
                    heappush(found, position)
                elif position > found[0]:
                    heapreplace(found, position)
        return sorted(found, reverse=True)

    def _sources(self, until: int) -> Iterator[tuple[int, str, int]]:
        """Yield columns that have an index, and what stands there in tasks that are wanted.

        Before them stands the position of the latest such task before ``until``.
        """
        fits = _LABELS_FIT if self._wanted.text else "true"
        chosen = {"labels": f"SELECT id FROM labels WHERE {self._has_labels} AND {fits}"}
        if self._wanted.text:
            texts = f"SELECT id FROM texts WHERE text {_LIKE} LIMIT {TEXTS_MAX}"
            chosen |= {"exception": texts, "url": texts}
            of_id = f"SELECT position, 'position', position {_FROM} WHERE uuid = :uuid"
            yield from self._db.execute(of_id, self._values)
        for column, query in chosen.items():
            yield from self._db.execute(
                f"SELECT latest, '{column}', id FROM (SELECT id, (SELECT position FROM tasks"
                f" WHERE {column} = chosen.id AND position < :until ORDER BY position DESC LIMIT 1)"
                f" AS latest FROM ({query}) AS chosen) WHERE latest >= :first",
                {**self._values, "first": self._from, "until": until},
            )

    def _newest(self, where: str, first: int, until: int) -> list[int]:
        """Return the newest tasks between two positions for which something is true."""
        rows = self._db.execute(
            f"SELECT position {_FROM} WHERE {where} AND position >= :first AND position < :until"
            " ORDER BY position DESC LIMIT :limit",
            {**self._values, "first": first, "until": until, "limit": self._limit},
        )
        return [position for (position,) in rows]
