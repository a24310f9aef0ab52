"""Finds the tasks in the history that belong to workflows, and counts those of one workflow.

An index lists them by time, so other tasks cost nothing. The search reads it from the newest, a
window at a time. If a filter matches few of them, it reports how far it came.
"""

from __future__ import annotations

import json
import sqlite3
import time
from collections.abc import Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

from cyme.models.tasks import TaskState
from cyme.watching.attempts.workflows import Lead, Leads, Tally, Ties, WorkflowTask
from cyme.watching.history import schema
from cyme.watching.history.columns import id_text, packed_id
from cyme.watching.history.connections import reading
from cyme.watching.history.schema import IS_TIED
from cyme.watching.history.search import conditions_of
from cyme.watching.listing.filters import TaskFilter, bounds_of
from cyme.watching.listing.positions import moment_at

WINDOW_ROWS: Final = 5_000

#: The search begins no further window after this many seconds.
SCAN_S: Final = 0.4

_FROM: Final = "FROM tasks CROSS JOIN labels ON labels.id = tasks.labels"

#: As ``key_of``.
_KEY: Final = "coalesce(outer_group, in_group, root, uuid)"

_UNDER_WAY: Final = ", ".join(f"'{each.value}'" for each in TaskState if not each.is_final)

#: A chain is also open while its next step waits in a queue, where no event reports it.
_IS_OPEN: Final = f"""
(state IN ({_UNDER_WAY}) OR (state = 'SUCCESS' AND plan IS NOT NULL AND awaits_step(plan)))
"""


def leads(path: Path, wanted: TaskFilter, only_open: bool, timeout_s: float) -> Leads:
    """Return the newest matching task of each key. Raises ``sqlite3.Error`` like a search."""
    ends_at = time.monotonic() + min(SCAN_S, timeout_s / 2)
    first, until = bounds_of(wanted)
    positions_by_key: dict[bytes | str, int] = {}
    with reading(path, timeout_s) as db:
        fits, values = conditions_of(db, wanted)
        awaits_step = lru_cache(WINDOW_ROWS)(partial(_awaits_step, db))
        db.create_function("awaits_step", 1, awaits_step)
        matching = f"SELECT 1 {_FROM} WHERE {fits} AND {_IS_OPEN if only_open else 'true'}"
        # A task that has only sent others is not in the index, so they match in its place.
        query = f"""
            SELECT max(position), {_KEY} FROM tasks AS tied INDEXED BY tied_tasks
            WHERE {IS_TIED} AND position >= :low AND position < :until AND (
                EXISTS ({matching} AND position = tied.position)
                OR EXISTS ({matching} AND uuid = tied.root AND NOT {IS_TIED})
            ) GROUP BY 2 ORDER BY 1 DESC LIMIT {wanted.limit:d}
        """
        while until > first:
            low = _window_start(db, first, until)
            rows = db.execute(query, {**values, "low": low, "until": until}).fetchall()
            until = low
            for position, key in rows:
                positions_by_key.setdefault(key, position)
                if len(positions_by_key) >= wanted.limit:
                    until = position
                    break
            if len(positions_by_key) >= wanted.limit or time.monotonic() > ends_at:
                break
    return Leads(
        leads=tuple(Lead(position, id_text(key)) for key, position in positions_by_key.items()),
        cursor=until if until > first else None,
    )


def _window_start(db: sqlite3.Connection, first: int, until: int) -> int:
    """Return the lowest position of the window that ends before ``until``."""
    row = db.execute(
        f"SELECT position FROM tasks INDEXED BY tied_tasks WHERE {IS_TIED}"
        " AND position < ? ORDER BY 1 DESC LIMIT 1 OFFSET ?",
        (until, WINDOW_ROWS - 1),
    ).fetchone()
    return first if row is None else max(first, int(row[0]))


def _awaits_step(db: sqlite3.Connection, plan: str) -> bool:
    """Return whether the last task that a plan announces is missing from the history."""
    try:
        named = [str(uuid) for uuid, name, *_ in json.loads(plan)[1:] if name]
    except (ValueError, TypeError, LookupError, RecursionError):  # any client can send events
        return False
    query = "SELECT 1 FROM tasks WHERE uuid = ?"
    return bool(named) and db.execute(query, (packed_id(named[-1]),)).fetchone() is None


def tied(
    path: Path, ties: Ties, cursor: int, limit: int, timeout_s: float
) -> list[tuple[int, WorkflowTask]]:
    """Return the tasks of some ties after a position, the oldest first. Raises like ``search``."""
    selects, ids = selects_of(ties)
    # The + keeps SQLite from scanning all positions after the cursor.
    positions = " UNION ".join(f"{select} AND +position > {cursor:d}" for select in selects)
    with reading(path, timeout_s) as db:
        rows = db.execute(
            f"SELECT {schema.WORKFLOW_COLUMNS} {_FROM}"
            f" WHERE position IN ({positions} ORDER BY 1 LIMIT {limit:d}) ORDER BY position",
            ids,
        )
        return [(row[0], schema.workflow_task(row)) for row in rows.fetchall()]


def selects_of(ties: Ties) -> tuple[list[str], list[bytes | str]]:
    """Return queries that together select the positions of some ties, and all their values."""
    ids_by_column = {
        "uuid": ties.uuids,
        "root": ties.roots,
        "in_group": ties.groups,
        "outer_group": ties.groups,
    }
    selects = []
    values: list[bytes | str] = []
    for column, ids in ids_by_column.items():
        selects.append(f"SELECT position FROM tasks WHERE {column} IN ({schema.LISTED_IDS})")
        values.extend(schema.listed_ids(ids))
    return selects, values


def tally(path: Path, ties: Ties, left_out: Sequence[str], timeout_s: float) -> list[Tally]:
    """Count the tasks of some ties by their states. Raises ``sqlite3.Error`` like a search."""
    selects, ids = selects_of(ties)
    tied = " UNION ALL ".join(selects)
    with reading(path, timeout_s) as db:
        db.execute("CREATE TEMP TABLE left_out (id PRIMARY KEY)")
        db.executemany("INSERT INTO left_out VALUES (?)", [(packed_id(it),) for it in left_out])
        rows = db.execute(
            "SELECT state, tasks, latest, (SELECT text FROM texts WHERE id = exception) FROM"
            f" (SELECT state, count(*) AS tasks, max(position) AS latest, exception {_FROM}"
            f" WHERE position IN ({tied}) AND uuid NOT IN left_out GROUP BY state)",
            ids,
        ).fetchall()
    return [Tally(state, count, moment_at(at), text or "") for state, count, at, text in rows]
