"""Declares how the rows of each table of the history are read for the store, and loaded again.

A task travels as the JSON of a ``TaskSnapshot``. SQLite writes it and PostgreSQL reads it, so that
Python does no work for each task. Any other row travels as a list of its values.

A load adds to what the watch has recorded meanwhile, and never replaces a later state.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import performance, rows
from cyme.watching.history.columns import MOMENT_AT, id_text, task_as_json
from cyme.watching.history.schema import LISTED_IDS, listed_ids
from cyme.watching.listing.merging import completed

Rows = Sequence[Sequence[Any]]


class Table(NamedTuple):
    """A table of the history. Its expressions are SQL.

    Attributes:
        key: The columns that identify a row.
        time: The column of a row's time, and ``seconds`` turns its value into seconds since 1970.
        values: What the store keeps of a row.
        is_sum: Whether a load adds stored rows to those of the index.
    """

    name: str
    key: tuple[str, ...]
    time: str
    seconds: str
    values: str
    load: Callable[[sqlite3.Connection, Any], None]
    is_sum: bool = False

    def moment(self, row: str) -> str:
        return self.seconds.format(f"{row}.{self.time}")


# --- tasks --------------------------------------------------------------------------------------


def _load_tasks(db: sqlite3.Connection, stored: Sequence[TaskSnapshot]) -> None:
    """Insert tasks without counting them, because the store has their figures too."""
    rows.insert(db, stored)


def merged(
    db: sqlite3.Connection, stored: Sequence[TaskSnapshot]
) -> tuple[list[TaskSnapshot], list[TaskSnapshot]]:
    """Return the stored tasks that the index lacks, and the rows of the index that they improve.

    A task may have begun under the last watch, and have ended under this one.
    """
    query = f"SELECT uuid FROM tasks WHERE uuid IN ({LISTED_IDS})"
    found = db.execute(query, listed_ids([task.uuid for task in stored]))
    indexed = {id_text(uuid) for (uuid,) in found}
    new = []
    improved = []
    for task in stored:
        own = rows.known(db, task.uuid) if task.uuid in indexed else None
        if own is None:
            new.append(task)
            continue
        whole = completed(task, own) if task.at > own.at else completed(own, task)
        if whole != own:
            improved.append(whole)
    return new, improved


TASKS: Final = Table(
    "tasks", ("position", "uuid"), "position", MOMENT_AT, task_as_json(), _load_tasks
)

# --- the other tables ---------------------------------------------------------------------------

_OF_ATTEMPT: Final = """
uuid, is_note, at, position, state, started, ended, app, worker, "release", next_cause, next_by,
next_at, left_out, next_uuid, seen_at, request, is_unconfirmed, exception, traceback
"""
_TEXTS: Final = """
(SELECT text FROM texts WHERE id = exception), (SELECT text FROM texts WHERE id = traceback)
"""


def _load_attempts(db: sqlite3.Connection, stored: Rows) -> None:
    attempts = []
    texts = []
    for *values, exception, traceback in stored:
        at = values[2]
        attempts.append(values)
        texts += [(exception, at), (traceback, at)]
    rows.write_texts(db, texts)
    rows.execute(db, f"INSERT OR IGNORE INTO attempts ({_OF_ATTEMPT}) VALUES {{}}", attempts)


def _load_depths(db: sqlite3.Connection, stored: Rows) -> None:
    rows.execute(db, "INSERT OR IGNORE INTO depths VALUES {}", stored)


def _load_spans(db: sqlite3.Connection, stored: Rows) -> None:
    longest = "ON CONFLICT (reason, broker, since) DO UPDATE SET until = max(until, excluded.until)"
    rows.execute(db, f"INSERT INTO spans VALUES {{}} {longest}", stored)


_SUMMARY_KEY: Final = ("name", "app", '"release"', "at")
_DETAILS: Final = " AND ".join(f"details.{each} = totals.{each}" for each in _SUMMARY_KEY)

ATTEMPTS: Final = Table(
    "attempts", ("uuid", "is_note", "at"), "position", MOMENT_AT,
    f"{_OF_ATTEMPT}, {_TEXTS}", _load_attempts,
)  # fmt: skip
MINUTES: Final = Table(
    "minutes", ("minute", "app", "queue", "name"), "minute", "{} * 60",
    "minutes.*", rows.add_minutes, is_sum=True,
)  # fmt: skip
DEPTHS: Final = Table(
    "depths", ("minute", "broker", "queue", "app"), "minute", "{} * 60", "depths.*", _load_depths
)
TOTALS: Final = Table(
    "totals", _SUMMARY_KEY, "at", "{}",
    performance.SUMMARY_COLUMNS.format(details=f"(SELECT details FROM details WHERE {_DETAILS})"),
    performance.add_rows, is_sum=True,
)  # fmt: skip
SPANS: Final = Table("spans", ("reason", "broker", "since"), "since", "{}", "spans.*", _load_spans)

#: The spans come last, because a span claims that the store has its tasks.
TABLES: Final = (MINUTES, TASKS, ATTEMPTS, DEPTHS, TOTALS, SPANS)


class Changes(NamedTuple):
    """The changed rows of a table from a moment on.

    Attributes:
        rows: The key, the moment and the content of each row. Tasks are one JSON array instead.
        removed: The keys of the rows that are gone.
    """

    table: Table
    since: float
    rows: Sequence[tuple[str, float, bytes]] | str
    removed: Sequence[str]
