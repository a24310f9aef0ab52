"""Sorts the tasks of the history.

This reads every matching row. An index of run times would slow down each write instead.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.columns import COLUMNS, snapshots
from cyme.watching.history.connections import reading
from cyme.watching.history.search import conditions_of
from cyme.watching.listing.filters import TaskFilter, bounds_of
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.listing.positions import ID_BITS

#: SQLite leaves a LEFT JOIN out if no condition needs it.
_FROM: Final = "FROM tasks LEFT JOIN labels ON labels.id = tasks.labels"

#: ``started`` counts the milliseconds before the moment of the position.
_RUN_US: Final = f"""coalesce(
    run_us,
    CASE (SELECT state FROM labels AS own WHERE own.id = tasks.labels)
        WHEN 'STARTED' THEN 1000 * (started + :now_ms - (position >> {ID_BITS}))
        WHEN 'FAILURE' THEN 1000 * started
    END,
    :missing
)"""
_BEYOND_ANY_US: Final = 1 << 62


def first(
    path: Path, wanted: TaskFilter, order: TaskOrder, limit: int, timeout_s: float
) -> list[TaskSnapshot]:
    """Return the first matching tasks of an order, unsorted. Raises like any search."""
    direction = "DESC" if order.is_descending else "ASC"
    by = f"{_RUN_US} {direction}, position DESC" if order.by_runtime else f"position {direction}"
    since, until = bounds_of(wanted)
    given = {
        "first": since,
        "until": until,
        "limit": limit,
        "now_ms": round(1000 * order.now),
        "missing": -_BEYOND_ANY_US if order.is_descending else _BEYOND_ANY_US,
    }
    with reading(path, timeout_s) as db:
        fits, values = conditions_of(db, wanted)
        positions = (
            f"SELECT position {_FROM} WHERE {fits} AND position >= :first AND position < :until"
            f" ORDER BY {by} LIMIT :limit"
        )
        query = f"SELECT {COLUMNS} {_FROM} WHERE position IN ({positions})"
        return snapshots(db.execute(query, values | given).fetchall())
