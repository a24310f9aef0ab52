"""Finds tasks in the history, the newest first, however rare they are.

A search scans the newest rows first, because most matches are there. It finds the rest through the
indexes, which list the tasks of each set of labels and each text in time order. Arguments have no
index: the search scans the rows from the newest until its time is used up.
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
from cyme.monitoring.positions import ID_BITS, moment_at
from cyme.monitoring.task_filter import COUNTED_MAX, TaskCount, TaskFilter, bounds_of, has_argument
from cyme.monitoring.vitals import TaskSighting
from cyme.monitoring.workflows import Ties, WorkflowTask

#: Number of newest rows that are scanned before the indexes are used. A text search scans fewer,
#: because it is slower.
NEWEST_ROWS: Final = 2_000
NEWEST_READ: Final = 400

#: Maximum number of matching texts. Tasks that have only further matching texts are not found.
TEXTS_MAX: Final = 1_000

#: SQLite checks the deadline after this many steps.
_STEPS: Final = 20_000

#: CROSS JOIN makes ``tasks`` the outer table. Otherwise SQLite would sort all tasks of some labels.
_FROM: Final = "FROM tasks CROSS JOIN labels ON labels.id = tasks.labels"
_FROM_LABELS: Final = "FROM labels CROSS JOIN tasks ON labels.id = tasks.labels"

#: The fields of a filter that are columns of ``labels``. The column names lack the plural ``s``.
_LABELS: Final = ("names", "queues", "workers", "instances", "apps", "states", "releases")

#: The fields of a filter that select few tasks, and their conditions. None of them scans the tasks.
_RELATED: Final = {
    "root": "(root = :root OR uuid = :root)",
    "group": "in_group = :group",
    "due_after": f"position IN (SELECT task FROM due_times WHERE (task >> {ID_BITS}) - due > :due)",
}

_LIKE: Final = "LIKE :text ESCAPE '\\'"
_LABELS_FIT: Final = f"(name {_LIKE} OR queue {_LIKE} OR worker {_LIKE} OR labels.release {_LIKE})"
_TEXTS_FIT: Final = f"(SELECT id FROM texts WHERE text {_LIKE})"
_FITS: Final = f"""
({_LABELS_FIT} OR uuid = :uuid OR exception IN {_TEXTS_FIT} OR url IN {_TEXTS_FIT})
"""

#: LIKE filters first, because the function is slow. LIKE ignores case only for ASCII letters.
_ARGUMENTS_FIT: Final = """
((args LIKE :loose ESCAPE '\\' OR kwargs LIKE :loose ESCAPE '\\')
    AND has_argument(:plain, args, kwargs))
"""

#: The fraction of a search's time that the scan of arguments may take.
_ARGUMENTS_PART: Final = 0.7


def find(path: Path, uuids: Sequence[str], timeout_s: float) -> list[TaskSighting]:
    """Return the full records of tasks. Raises the same errors as ``search``."""
    query = f"SELECT {COLUMNS}, {DETAILS} {_FROM} WHERE uuid = ?"
    with reading(path, timeout_s) as db:
        rows = [db.execute(query, (packed_id(uuid),)).fetchone() for uuid in uuids]
    return [sighting(row) for row in rows if row is not None]


def find_with_oldest(
    path: Path, uuids: Sequence[str], timeout_s: float
) -> tuple[list[TaskSighting], float]:
    """Return the result of ``find`` and the time of the oldest task, or infinity for no tasks."""
    sightings = find(path, uuids, timeout_s / 2)
    with reading(path, timeout_s / 2) as db:
        (oldest,) = db.execute("SELECT min(position) FROM tasks").fetchone()
    return sightings, float("inf") if oldest is None else moment_at(oldest)


def search(path: Path, wanted: TaskFilter, limit: int, timeout_s: float) -> list[TaskSighting]:
    """Return at most ``limit`` matching tasks, the newest first.

    Raises:
        sqlite3.Error: The file cannot be read, or the search timed out.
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


def tied(
    path: Path, ties: Ties, cursor: int, limit: int, timeout_s: float
) -> list[tuple[int, WorkflowTask]]:
    """Return the tasks of some ties after a position, the oldest first. Raises like ``search``."""
    ids = {"uuid": ties.uuids, "root": ties.roots}
    ids |= dict.fromkeys(("in_group", "outer_group"), ties.groups)
    # The + keeps SQLite from scanning all positions after the cursor.
    positions = " UNION ".join(
        f"SELECT position FROM tasks WHERE {column} IN ({','.join('?' * len(values))})"
        f" AND +position > {cursor:d}"
        for column, values in ids.items()
    )
    with reading(path, timeout_s) as db:
        rows = db.execute(
            f"SELECT {schema.WORKFLOW_COLUMNS} {_FROM}"
            f" WHERE position IN ({positions} ORDER BY 1 LIMIT {limit:d}) ORDER BY position",
            [packed_id(each) for values in ids.values() for each in values],
        )
        return [(row[0], schema.workflow_task(row)) for row in rows.fetchall()]


def counts(
    path: Path, filters: Sequence[TaskFilter], left_out: Sequence[str], timeout_s: float
) -> list[TaskCount]:
    """Count the tasks of each filter, except those in ``left_out``. Raises like ``search``."""
    with reading(path, timeout_s) as db:
        db.create_function("packed_id", 1, packed_id)
        db.execute("BEGIN")  # all counts see the same rows
        db.execute(
            "CREATE TEMP TABLE left_out AS SELECT position AS id FROM tasks"
            " WHERE uuid IN (SELECT packed_id(value) FROM json_each(?))",
            (json.dumps(left_out),),
        )
        return [_Search(db, each, COUNTED_MAX).count() for each in filters]


def conditions_of(db: sqlite3.Connection, wanted: TaskFilter) -> tuple[str, dict[str, object]]:
    """Return the SQL condition of a filter and its values, without the time and the arguments."""
    return _Search(db, wanted, wanted.limit).conditions()


def _limit_time(db: sqlite3.Connection, deadline: float) -> None:
    db.set_progress_handler(lambda: time.monotonic() > deadline, _STEPS)


@contextmanager
def reading(path: Path, timeout_s: float) -> Iterator[sqlite3.Connection]:
    """Open a history for a block. All queries in the block share the timeout."""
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
            "due": 1000 * (wanted.due_after or 0),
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
        related = [each for field, each in _RELATED.items() if getattr(wanted, field) is not None]
        self._is_related = bool(related)
        #: All conditions but the text and the time.
        self._chosen = " AND ".join([*related, *has_labels]) or "true"

    def conditions(self) -> tuple[str, dict[str, object]]:
        return f"{self._chosen} AND {_FITS if self._wanted.text else 'true'}", self._values

    def positions(self) -> list[int]:
        fits, _ = self.conditions()
        if self._is_related or (self._chosen == "true" and not self._wanted.text):
            return self._newest(fits, self._from, self._until)
        row = self._db.execute(
            "SELECT position FROM tasks WHERE position < ? ORDER BY position DESC LIMIT 1 OFFSET ?",
            (self._until, NEWEST_READ if self._wanted.text else NEWEST_ROWS),
        ).fetchone()
        first = self._from if row is None else max(self._from, row[0])
        positions = self._newest(fits, first, self._until)
        if len(positions) < self._limit and first > self._from:
            positions += self._by_indexes(first, self._limit - len(positions))
        return positions

    def with_arguments(self, found: Sequence[int]) -> list[int]:
        """Add the tasks whose arguments match, searching back until the time is used up."""
        first = found[-1] if len(found) >= self._limit else self._from
        positions = set(found)
        # A cursor reads one row ahead, so an interruption would lose the row that it has found.
        self._db.create_function("note", 1, positions.add)
        with suppress(sqlite3.OperationalError):
            self._db.execute(
                f"SELECT note(position) {_FROM} WHERE {_ARGUMENTS_FIT} AND {self._chosen}"
                " AND position >= :first AND position < :until ORDER BY position DESC LIMIT :limit",
                {**self._values, "first": first, "until": self._until, "limit": self._limit},
            ).fetchall()
        return sorted(positions, reverse=True)[: self._limit]

    def count(self) -> TaskCount:
        fits = _FITS if self._wanted.text else "true"
        if self._wanted.text and self._wanted.in_arguments:
            fits = f"({fits} OR {_ARGUMENTS_FIT})"
        where = f"{self._chosen} AND {fits} AND position >= :first AND position < :until"
        values = {**self._values, "first": self._from, "until": self._until, "limit": self._limit}
        # The index of labels reaches the tasks of a rare state without reading the others.
        source = _FROM_LABELS if self._wanted.states and not self._is_related else _FROM
        query = f"SELECT 1 {source} WHERE {where} AND position NOT IN left_out LIMIT :limit"
        (matches,) = self._db.execute(f"SELECT count(*) FROM ({query})", values).fetchone()
        return TaskCount(matches, is_exact=matches < self._limit)

    def _by_indexes(self, until: int, limit: int) -> list[int]:
        """Return the newest matching tasks before a position, merged from several indexes."""
        newest: list[int] = []  # a heap, so that the oldest is evicted first
        seen: set[int] = set()
        for latest, column, value in sorted(self._sources(until), reverse=True):
            first = newest[0] + 1 if len(newest) >= limit else self._from
            if latest < first:
                break  # the remaining sources have only older tasks
            fits = "true" if column == "labels" else self._has_labels
            self._values["value"] = value
            for position in self._newest(f"tasks.{column} = :value AND {fits}", first, until):
                if position in seen:
                    continue
                seen.add(position)
                if len(newest) < limit:
                    heappush(newest, position)
                elif position > newest[0]:
                    heapreplace(newest, position)
        return sorted(newest, reverse=True)

    def _sources(self, until: int) -> Iterator[tuple[int, str, int]]:
        """Yield ``(latest, column, value)`` for each indexed value that matching tasks have.

        ``latest`` is the position of the latest such task before ``until``.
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
        """Return the newest tasks between two positions that satisfy an SQL condition."""
        rows = self._db.execute(
            f"SELECT position {_FROM} WHERE {where} AND position >= :first AND position < :until"
            " ORDER BY position DESC LIMIT :limit",
            {**self._values, "first": first, "until": until, "limit": self._limit},
        )
        return [position for (position,) in rows]
