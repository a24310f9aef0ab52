"""Finds the tasks that have succeeded at a retry, each with the error that the retry has cured.

An index lists the retried tasks, so all others cost nothing.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

from cyme.models.task_events import WAITS, cause_in, location_in
from cyme.monitoring.history.columns import COLUMNS, sighting
from cyme.monitoring.history.schema import IS_RETRIED
from cyme.monitoring.history.search import conditions_of, reading
from cyme.monitoring.listing.filters import (
    COUNTED_MAX,
    NOWHERE,
    TaskCount,
    TaskFilter,
    bounds_of,
    matcher,
)
from cyme.monitoring.vitals import TaskSighting
from cyme.values import replace

#: A column of the latest attempt of a task that has asked for a retry with an exception.
_OF_ERROR: Final = f"""(
    SELECT (SELECT text FROM texts WHERE id = attempts.{{}}) FROM attempts
    WHERE attempts.uuid = tasks.uuid AND attempts.state = 'RETRY'
    AND (SELECT text FROM texts WHERE id = attempts.exception) != '{WAITS}'
    ORDER BY attempts.at DESC LIMIT 1
)"""

_SELECT: Final = f"""
SELECT {_OF_ERROR.format("exception")} AS error, {_OF_ERROR.format("traceback")}, {COLUMNS}
FROM tasks INDEXED BY retried_tasks CROSS JOIN labels ON labels.id = tasks.labels
WHERE {IS_RETRIED} AND position >= :first AND position < :until AND {{}} AND error IS NOT NULL
ORDER BY position DESC
"""


def search(path: Path, wanted: TaskFilter, limit: int, timeout_s: float) -> list[TaskSighting]:
    """Return at most ``limit`` matching tasks, the newest first. Raises like any search."""
    with reading(path, timeout_s) as db:
        return list(islice(_matching(db, wanted), limit))


def count(path: Path, wanted: TaskFilter, timeout_s: float) -> TaskCount:
    with reading(path, timeout_s) as db:
        found = sum(1 for _ in islice(_matching(db, wanted), COUNTED_MAX))
    return TaskCount(found, is_exact=found < COUNTED_MAX)


def _matching(db: sqlite3.Connection, wanted: TaskFilter) -> Iterator[TaskSighting]:
    fits, values = conditions_of(db, replace(wanted, states=("SUCCESS",), text=None))
    first, until = bounds_of(wanted)
    # The text may be in the error, which the row of the task lacks.
    has_text = matcher(replace(wanted, apps=None, instances=None), lambda _node: NOWHERE)
    rows = db.execute(_SELECT.format(fits), {**values, "first": first, "until": until})
    for exception, traceback, *row in rows:
        task = sighting(row)
        place = location_in(cause_in(traceback or ""), task.name) or None
        task = replace(task, exception=exception, place=place)
        if has_text(task):
            yield task
