"""Finds tasks in the history, the newest first, however rare they are.

A search by labels scans the newest rows first, because most matches are there. It finds the rest
through the index that lists the tasks of each set of labels in time order. A text may also be in
the arguments, the result, the exception or the URL, which have an index of their own (``words``).
"""

from __future__ import annotations

import json
import sqlite3
import time
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.fields import Kind
from cyme.watching.attempts.snapshot import FIELDS, TaskSnapshot
from cyme.watching.history import hints, schema, words
from cyme.watching.history.columns import (
    BRIEF_COLUMNS,
    COLUMNS,
    DETAILS,
    packed_id,
    selected,
    snapshots,
)
from cyme.watching.history.connections import limit_time, reading
from cyme.watching.history.text_conditions import (
    HAS_SHADOW,
    ID_FITS,
    LABELS_FIT,
    PUBLIC_FITS,
    SHADOW_FITS,
    texts_fit,
    values_of,
)
from cyme.watching.listing.filters import (
    COUNTED_MAX,
    LIMIT_MAX,
    TaskCount,
    TaskFilter,
    bounds_of,
    is_in_texts,
    is_on_worker,
)
from cyme.watching.listing.merging import Matches
from cyme.watching.listing.positions import ID_BITS, moment_at
from cyme.watching.values.matching import has_part, has_text

#: Number of newest rows that are scanned before the indexes are used. A text search scans fewer,
#: because it is slower.
NEWEST_ROWS: Final = 2_000
NEWEST_READ: Final = 400

#: A count by a text reads each match, so it stops at this many.
TEXTS_COUNTED_MAX: Final = 20_000

#: Rows that the index of words lacks are read in portions of this many.
SCANNED_AT_ONCE: Final = 20_000


#: CROSS JOIN makes ``tasks`` the outer table. Otherwise SQLite would sort all tasks of some labels.
_WITH_LABELS: Final = "CROSS JOIN labels ON labels.id = tasks.labels"
_FROM: Final = f"FROM tasks {_WITH_LABELS}"
_FROM_LABELS: Final = "FROM labels CROSS JOIN tasks ON labels.id = tasks.labels"

#: What a scan of the newest rows reads: a table, and the condition that its index needs.
_ALL: Final = ("tasks", "true")
_NO_SUCCESSES: Final = ("tasks INDEXED BY unsuccessful_tasks", schema.MAY_BE_NO_SUCCESS)
_NO_SUCCESS_WITHIN: Final = (
    "SELECT position FROM {} WHERE {} AND position >= :first AND position < :until"
).format(*_NO_SUCCESSES)

#: The fields of a filter that select few tasks, and their conditions. None of them scans the tasks.
_RELATED: Final = {
    "root": "(root = :root OR uuid = :root)",
    "group": "in_group = :group",
    "due_after": f"position IN (SELECT task FROM due_times WHERE (task >> {ID_BITS}) - due > :due)",
}

_NAMES: Final = "(SELECT value FROM json_each(:name))"
_WITH_SHADOWS: Final = f"SELECT position FROM tasks WHERE shadow IN {_NAMES}"
_HAS_EITHER_NAME: Final = (
    f"position IN ({_WITH_SHADOWS} UNION SELECT position {_FROM_LABELS} WHERE name IN {_NAMES})"
)

#: The fraction of a search's time that the reading of texts, or the counting, may take.
_TEXTS_PART: Final = 0.7


def find(path: Path, uuids: Sequence[str], timeout_s: float) -> list[TaskSnapshot]:
    """Return the full records of tasks. Raises the same errors as ``search``."""
    query = f"SELECT {COLUMNS}, {DETAILS} {_FROM} WHERE uuid IN ({schema.LISTED_IDS})"
    with reading(path, timeout_s) as db:
        return snapshots(db.execute(query, schema.listed_ids(uuids)).fetchall())


def find_with_oldest(
    path: Path, uuids: Sequence[str], timeout_s: float
) -> tuple[list[TaskSnapshot], float]:
    """Return the result of ``find`` and the time of the oldest task, or infinity for no tasks."""
    tasks = find(path, uuids, timeout_s / 2)
    with reading(path, timeout_s / 2) as db:
        (oldest,) = db.execute("SELECT min(position) FROM tasks").fetchone()
    return tasks, float("inf") if oldest is None else moment_at(oldest)


def search(path: Path, wanted: TaskFilter, limit: int, timeout_s: float) -> Matches:
    """Return at most ``limit`` matching tasks, the newest first.

    Raises:
        sqlite3.Error: The file cannot be read, or the search timed out.
    """
    began = time.monotonic()
    with reading(path, timeout_s) as db:
        db.execute("BEGIN")  # the writer moves tasks into the index of words meanwhile
        finder = _Search(db, wanted, limit)
        positions = finder.positions()
        is_in_time = True
        if wanted.text:
            limit_time(db, began + timeout_s * _TEXTS_PART)
            positions, is_in_time = finder.with_texts(positions)
            limit_time(db, began + timeout_s)
        columns = BRIEF_COLUMNS if wanted.is_brief else COLUMNS
        rows = db.execute(
            f"SELECT {columns} {_FROM} WHERE position IN (SELECT value FROM json_each(?))"
            " ORDER BY position DESC",
            (json.dumps(positions),),
        ).fetchall()
        return Matches(snapshots(rows), is_late=not is_in_time)


def start_of_newest(path: Path, wanted: TaskFilter, count: int, timeout_s: float) -> float:
    """Return the time from which on ``count`` tasks match; 0 if fewer do. Raises like a search."""
    with reading(path, timeout_s) as db:
        # This reads only an index, and so is many times as fast as a search.
        if not db.execute("SELECT 1 FROM tasks LIMIT 1 OFFSET ?", (count - 1,)).fetchone():
            return 0.0
        positions = _Search(db, wanted, count).positions()
    return moment_at(positions[-1]) if len(positions) >= count else 0.0


def counts(
    path: Path, filters: Sequence[TaskFilter], left_out: Sequence[str], timeout_s: float
) -> list[TaskCount]:
    """Count the tasks of each filter, except those in ``left_out``. Raises like ``search``.

    A count that runs out of time is not exact. Successes take longest, so they come last.
    """
    deadline = time.monotonic() + timeout_s * _TEXTS_PART
    with reading(path, timeout_s) as db:
        db.create_function("packed_id", 1, packed_id)
        db.execute("BEGIN")  # all counts see the same rows
        db.execute(
            "CREATE TEMP TABLE left_out AS SELECT position AS id FROM tasks"
            " WHERE uuid IN (SELECT packed_id(value) FROM json_each(?))",
            (json.dumps(left_out),),
        )
        limit_time(db, deadline)
        are_successes = [TaskState.SUCCESS in (each.states or ()) for each in filters]
        in_order = sorted(range(len(filters)), key=are_successes.__getitem__)
        found = {at: _count(db, filters[at]) for at in in_order}
        return [found[at] for at in sorted(found)]


def _count(db: sqlite3.Connection, wanted: TaskFilter) -> TaskCount:
    try:
        return _Search(db, wanted, TEXTS_COUNTED_MAX if wanted.text else COUNTED_MAX).count()
    except sqlite3.OperationalError as exc:
        if exc.sqlite_errorcode != sqlite3.SQLITE_INTERRUPT:
            raise
        return TaskCount(0, is_exact=False)


def conditions_of(db: sqlite3.Connection, wanted: TaskFilter) -> tuple[str, dict[str, object]]:
    """Return the SQL condition of a filter and its values, without the time."""
    return _Search(db, wanted, wanted.limit).conditions()


def _labels_for(condition: str) -> str:
    """Return the join of the labels, which takes most of a scan's time, if it may be needed."""
    return "" if condition == "true" else _WITH_LABELS


class _Search:
    def __init__(self, db: sqlite3.Connection, wanted: TaskFilter, limit: int) -> None:
        self._db = db
        db.create_function("is_in_texts", 5, partial(is_in_texts, wanted))
        db.create_function("is_on_worker", 2, partial(is_on_worker, wanted))
        db.create_function("has_text", 2, has_text, deterministic=True)
        db.create_function("has_part", 2, has_part, deterministic=True)
        self._wanted = wanted
        self._limit = limit
        self._from, self._until = bounds_of(wanted)
        self._values = values_of(wanted)
        has_labels: list[str] = []
        related = [each for field, each in _RELATED.items() if getattr(wanted, field) is not None]
        for name, choices in wanted.choices().items():
            self._values[name] = json.dumps(choices)
            if name == "name" and db.execute(f"{_WITH_SHADOWS} LIMIT 1", self._values).fetchone():
                related.append(_HAS_EITHER_NAME)
                continue
            conditions = has_labels if FIELDS[name].kind is Kind.LABEL else related
            conditions.append(f"{selected(name)} IN (SELECT value FROM json_each(:{name}))")
        is_no_success = wanted.states and TaskState.SUCCESS not in wanted.states
        if is_no_success:
            has_labels.append(schema.IS_NO_SUCCESS)  # SQLite uses that index only with these words
        if wanted.hidden:
            self._values["hidden"] = json.dumps(wanted.hidden)
            has_labels.append("name NOT IN (SELECT value FROM json_each(:hidden))")
        if wanted.has_gap:
            related.append(words.WITH_GAP)
        #: Whether the index of labels reaches the tasks without reading many others.
        self._is_rare = not related and bool(is_no_success or wanted.names or wanted.workers)
        #: Whether a scan can leave out the successes, and then finds many matches.
        self._is_by_state = bool(is_no_success) and not (related or wanted.names or wanted.workers)
        if wanted.hint and wanted.hint.texts:
            has_texts, values = hints.may_have_texts(wanted.hint.texts)
            self._values |= values
            (has_labels if self._is_rare else related).append(has_texts)
        elif wanted.hint and not wanted.text:
            first, until = bounds_of(replace(wanted, cursor=None))  # the same for all pages
            within = [*related, *has_labels, f"position >= {first:d}", f"position < {until:d}"]
            rows = f"{_FROM_LABELS if self._is_rare else _FROM} WHERE {' AND '.join(within)}"
            related.append(hints.is_among_first(db, wanted.hint, rows))
        self._has_labels = " AND ".join(has_labels) or "true"
        self._is_related = bool(related)
        #: All conditions but the text and the time.
        self._chosen = " AND ".join([*related, *has_labels]) or "true"
        self._texts_fit = texts_fit(wanted) if wanted.in_arguments else PUBLIC_FITS

    def conditions(self) -> tuple[str, dict[str, object]]:
        if not self._wanted.text:
            return self._chosen, self._values
        fits = f"{LABELS_FIT} OR {ID_FITS} OR {HAS_SHADOW} OR {self._texts_fit}"
        if self._wanted.is_wide and self._wanted.in_arguments:
            fits += f" OR {PUBLIC_FITS}"
        return f"{self._chosen} AND ({fits})", self._values

    def positions(self) -> list[int]:
        """Return the newest tasks that match by their labels or their ids."""
        fits = self._chosen
        if self._wanted.text:
            fits += f" AND ({LABELS_FIT} OR {ID_FITS})"
        if self._is_related or (self._chosen == "true" and not self._wanted.text):
            return self._newest(fits, self._from, self._until)
        table, is_scanned = _NO_SUCCESSES if self._is_by_state else _ALL
        row = self._db.execute(
            f"SELECT position FROM {table} WHERE {is_scanned} AND position < ?"
            " ORDER BY position DESC LIMIT 1 OFFSET ?",
            (self._until, self._rows_to_scan()),
        ).fetchone()
        first = self._from if row is None else max(self._from, row[0])
        positions = self._newest(f"{is_scanned} AND {fits}", first, self._until, table)
        if len(positions) < self._limit and first > self._from:
            positions += self._by_indexes(first, self._limit - len(positions))
        return positions

    def _rows_to_scan(self) -> int:
        """Return how many of the newest rows may be enough, so that the indexes are not needed."""
        usual = NEWEST_READ if self._wanted.text else NEWEST_ROWS
        if self._limit < LIMIT_MAX:
            return usual
        if self._is_rare and not self._is_by_state:
            return 0
        return max(usual, min(2 * self._limit, SCANNED_AT_ONCE))

    def with_texts(self, found: Sequence[int]) -> tuple[list[int], bool]:
        """Add the tasks whose texts match, and return whether there was time to read them all."""
        positions = sorted(found, reverse=True)
        seen = set(found)
        try:
            for source in (SHADOW_FITS, *self._text_sources()):
                first = positions[-1] + 1 if len(positions) >= self._limit else self._from
                for some in filter(None, self._matching_in(source, first)):
                    positions += (each for each in some if each not in seen)
                    seen.update(some)
                    positions.sort(reverse=True)  # two sorted runs, which it merges quickly
                    del positions[self._limit :]
        except sqlite3.OperationalError as exc:
            if exc.sqlite_errorcode != sqlite3.SQLITE_INTERRUPT:
                raise
            return positions, False
        return positions, True

    def _text_sources(self) -> list[words.Part | str]:
        """Return the parts of the index, and a condition for the rows that they lack."""
        if not self._wanted.in_arguments:
            return [PUBLIC_FITS]
        # Words are found inside longer ones anyway, so only digits at an edge need this.
        text = self._wanted.text or ""
        needs_parts = self._wanted.is_wide and (text[0].isdecimal() or text[-1].isdecimal())
        parts = [PUBLIC_FITS] if needs_parts else []
        if self._is_related or not words.has_fts5():
            return [*parts, words.HAS_TEXT]
        return [*words.parts(self._db), *parts, words.UNINDEXED]

    def _matching_in(self, source: words.Part | str, first: int) -> Iterator[list[int]]:
        """Yield the newest matches of a source, in portions, so that a timeout loses few."""
        if source in (PUBLIC_FITS, SHADOW_FITS):
            yield self._newest(f"{source} AND {self._chosen}", first, self._until)
            return
        if isinstance(source, str):
            yield from self._scanned(source, first, self._until)
            return
        first = max(first, source.first)
        until = min(self._until, source.last + 1)
        if first >= until:
            return
        if self._query is None:  # no indexed task has the text
            return
        if self._query:
            yield self._looked_up(source.table, self._query, first, until)
        else:  # the index cannot narrow the search
            yield from self._scanned(words.HAS_TEXT, first, until)

    @cached_property
    def _query(self) -> str | None:
        return words.query_for(self._db, self._wanted.text or "")

    def _looked_up(self, table: str, query: str, first: int, until: int) -> list[int]:
        # A common word is in many successes, and the index of the others spares reading their rows.
        # The + keeps SQLite from searching the words once for each of those others.
        may_fit = f"+{table}.rowid IN ({_NO_SUCCESS_WITHIN})" if self._is_by_state else "true"
        return self._positions_of(
            f"SELECT position FROM {table} CROSS JOIN tasks ON position = {table}.rowid"
            f" {_labels_for(self._chosen)} WHERE {table} MATCH :query"
            f" AND {table}.rowid >= :first AND {table}.rowid < :until AND {may_fit}"
            f" AND {self._chosen} AND {self._texts_fit} ORDER BY {table}.rowid DESC LIMIT :limit",
            {"query": query, "first": first, "until": until},
        )

    def _scanned(self, rows: str, first: int, until: int) -> Iterator[list[int]]:
        left = self._limit
        while left > 0 and first < until:
            row = self._db.execute(
                f"SELECT position FROM tasks WHERE {rows} AND position >= ? AND position < ?"
                " ORDER BY position DESC LIMIT 1 OFFSET ?",
                (first, until, SCANNED_AT_ONCE),
            ).fetchone()
            low = first if row is None or self._is_related else row[0]
            some = self._newest(f"{rows} AND {self._chosen} AND {self._texts_fit}", low, until)
            yield some
            left -= len(some)
            until = low

    def count(self) -> TaskCount:
        if self._wanted.text and not self._are_labels_rarer():
            positions, is_whole = self.with_texts(self.positions())
            left_out = {each for (each,) in self._db.execute("SELECT id FROM left_out")}
            is_exact = is_whole and len(positions) < self._limit
            return TaskCount(len(set(positions) - left_out), is_exact)
        fits, _ = self.conditions()
        matches = self._counted(f"{fits} AND position NOT IN left_out", self._limit)
        return TaskCount(matches, is_exact=matches < self._limit)

    def _counted(self, fits: str, limit: int) -> int:
        # The index of labels reaches the tasks of a rare state without reading the others.
        is_by_labels = self._is_rare or (self._wanted.states and not self._is_related)
        source = _FROM_LABELS if is_by_labels else f"FROM tasks {_labels_for(self._chosen)}"
        where = f"{fits} AND position >= :first AND position < :until"
        values = {**self._values, "first": self._from, "until": self._until, "limit": limit}
        query = f"SELECT count(*) FROM (SELECT 1 {source} WHERE {where} LIMIT :limit)"
        return int(self._db.execute(query, values).fetchone()[0])

    def _are_labels_rarer(self) -> bool:
        """Return whether the labels select fewer tasks than the index of words does."""
        if not (self._is_rare and self._wanted.in_arguments and words.has_fts5() and self._query):
            return False
        left = self._counted(self._has_labels, COUNTED_MAX)
        if left >= COUNTED_MAX:
            return False
        for table in (part.table for part in words.parts(self._db)):
            query = f"SELECT count(*) FROM (SELECT 1 FROM {table} WHERE {table} MATCH ? LIMIT ?)"
            left -= self._db.execute(query, (self._query, left)).fetchone()[0]
        return left == 0

    def _by_indexes(self, until: int, limit: int) -> list[int]:
        """Return the newest tasks before a position that match by their labels or their ids."""
        bounds: dict[str, object] = {"first": self._from, "until": until}
        fits = LABELS_FIT if self._wanted.text else "true"
        # SQLite leaves the tasks of a set of labels at the first one that is too old for the limit.
        positions = self._positions_of(
            f"SELECT position {_FROM_LABELS} WHERE {self._has_labels} AND {fits}"
            " AND position >= :first AND position < :until ORDER BY position DESC LIMIT :limit",
            bounds,
        )
        if self._wanted.text:
            # The + keeps SQLite from scanning the positions instead of the ids.
            positions += self._positions_of(
                f"SELECT position {_FROM} WHERE {ID_FITS} AND {self._has_labels}"
                " AND +position >= :first AND +position < :until"
                " ORDER BY +position DESC LIMIT :limit",
                bounds,
            )
        return sorted(set(positions), reverse=True)[:limit]

    def _newest(self, where: str, first: int, until: int, table: str = "tasks") -> list[int]:
        """Return the newest tasks between two positions that satisfy an SQL condition."""
        source = f"FROM {table} {_labels_for(where)}"
        return self._positions_of(
            f"SELECT position {source} WHERE {where} AND position >= :first AND position < :until"
            " ORDER BY position DESC LIMIT :limit",
            {"first": first, "until": until},
        )

    def _positions_of(self, query: str, values: dict[str, object]) -> list[int]:
        """Return the result of a query. It comes as one row, as each row waits for Python."""
        (positions,) = self._db.execute(
            f"SELECT json_group_array(position) FROM ({query})",
            {**self._values, **values, "limit": self._limit},
        ).fetchone()
        return sorted(json.loads(positions), reverse=True)
