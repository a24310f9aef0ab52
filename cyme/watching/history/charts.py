"""Reads the figures for charts from the task history."""

from __future__ import annotations

import json
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from cyme.values import asdict, replace
from cyme.watching.history.chart_figures import (
    STEPS_MIN,
    ChartFilter,
    ChartPoint,
    NameFigures,
    added_up,
    by_name,
)
from cyme.watching.history.columns import DUE
from cyme.watching.history.connections import reading
from cyme.watching.history.period_figures import ROWS_MAX, Minutes, PeriodFigures, QueuePeak
from cyme.watching.listing.positions import ID_BITS

MINUTE_S: Final = 60

#: The tasks that ended, by minute: rows for the table ``minutes``. ``{which}`` chooses the tasks.
#: Celery reports no run time of a task that fails, so that runs from its start to its last event.
MINUTES: Final = f"""
SELECT minute, app, queue, name, count(*), sum(state = 'FAILURE'), sum(coalesce(retries, 0)),
    count(run_us), coalesce(sum(run_us), 0) / 1e3, coalesce(max(run_us), 0) / 1e3,
    count(wait), coalesce(sum(wait), 0), coalesce(max(wait), 0)
FROM (
    SELECT (position >> {ID_BITS}) / {MINUTE_S * 1000} AS minute, app, queue, name, state, retries,
        coalesce(run_us, 1000 * max(0, started)) AS run_us,
        max(0, coalesce({DUE}, sent, received) - started) AS wait
    FROM tasks CROSS JOIN labels ON labels.id = tasks.labels
    WHERE {{which}} AND state IN ('SUCCESS', 'FAILURE')
) GROUP BY minute, app, queue, name
"""

_WITHIN: Final = "minute >= :first AND minute < :end"

#: Columns are the fields of ``ChartPoint`` and ``NameFigures``, and times are in seconds.
_FIGURES: Final = """
    sum(ended) AS ended, sum(failed) AS failed, sum(retried) AS retried, sum(runs) AS runs,
    sum(run_ms) / 1e3 AS run_s, max(run_ms_max) / 1e3 AS run_s_max, sum(waits) AS waits,
    sum(wait_ms) / 1e3 AS wait_s, max(wait_ms_max) / 1e3 AS wait_s_max
"""

#: The table is in the order of its minutes, so a row for each minute needs no sorting.
_TASKS: Final = f"""
SELECT (minute - minute % :step) * 60 AS at, {_FIGURES}
FROM minutes WHERE {_WITHIN} AND {{where}} GROUP BY minute
"""

_NAMES: Final = f"""
SELECT app, name, {_FIGURES}
FROM minutes WHERE {_WITHIN} AND {{where}} GROUP BY app, name
"""

#: A queue that several apps know has one row for each app.
_DEPTHS: Final = f"""
SELECT (minute - minute % :step) * 60 AS at, max(depth) AS depth, max(oldest) AS oldest_s FROM (
    SELECT minute, sum(depth) AS depth, max(oldest) AS oldest FROM (
        SELECT minute, max(depth) AS depth, max(oldest_s) AS oldest
        FROM depths WHERE {_WITHIN} AND (queue = '' OR {{where}})
        GROUP BY minute, broker, queue
    ) GROUP BY minute
) GROUP BY 1
"""

#: SQLite takes the other columns from the row that has the maximum.
_PEAKS: Final = f"""
SELECT app, queue AS name, max(depth) AS depth, minute * 60 AS at
FROM depths WHERE {_WITHIN} AND queue != '' AND {{where}} GROUP BY app, queue
ORDER BY 3 DESC LIMIT {ROWS_MAX}
"""


def chart(path: Path, wanted: ChartFilter, now: float, timeout_s: float) -> tuple[ChartPoint, ...]:
    """Return the points of a chart, the oldest first. Steps without data are left out.

    Raises:
        sqlite3.Error: The history cannot be read, or the query timed out.
    """
    with reading(path, timeout_s) as db:
        return _points(db, wanted, _last_hours(wanted, now))


def names(path: Path, wanted: ChartFilter, now: float, timeout_s: float) -> tuple[NameFigures, ...]:
    """Return the figures for each task name. Raises the same errors as ``chart``."""
    with reading(path, timeout_s) as db:
        return _names(db, wanted, _last_hours(wanted, now))


def period(
    path: Path, minutes: Minutes, apps: tuple[str, ...] | None, timeout_s: float
) -> PeriodFigures:
    """Return the figures of some apps, or of all, in a period. Raises like ``chart``."""
    wanted = ChartFilter(apps=apps)
    with reading(path, timeout_s) as db:
        return PeriodFigures(
            points=_points(db, wanted, minutes),
            names=_names(db, wanted, minutes)[:ROWS_MAX],
            queues=tuple(QueuePeak(**row) for row in _rows(db, _PEAKS, wanted, minutes)),
        )


def _last_hours(wanted: ChartFilter, now: float) -> Minutes:
    step = STEPS_MIN[wanted.hours]
    minute = int(now // MINUTE_S)
    # The clock of a worker may be ahead.
    return Minutes(minute - minute % step - wanted.hours * 60, sys.maxsize, step)


def _points(
    db: sqlite3.Connection, wanted: ChartFilter, minutes: Minutes
) -> tuple[ChartPoint, ...]:
    tasks = list(_rows(db, _TASKS, wanted, minutes))
    # A filter on task names does not apply to the depths of queues.
    depths = list(_rows(db, _DEPTHS, replace(wanted, names=None), minutes))
    return added_up(ChartPoint(**row) for row in tasks + depths)


def _names(
    db: sqlite3.Connection, wanted: ChartFilter, minutes: Minutes
) -> tuple[NameFigures, ...]:
    return by_name(NameFigures(**row) for row in _rows(db, _NAMES, wanted, minutes))


def _rows(
    db: sqlite3.Connection, query: str, wanted: ChartFilter, minutes: Minutes
) -> Iterator[dict[str, Any]]:
    given = {"app": wanted.apps, "queue": wanted.queues, "name": wanted.names}
    values: dict[str, object] = asdict(minutes)
    fits = []
    for column, choices in given.items():
        if choices is not None:
            values[column] = json.dumps(choices)
            fits.append(f"{column} IN (SELECT value FROM json_each(:{column}))")
    cursor = db.execute(query.format(where=" AND ".join(fits) or "true"), values)
    columns = [column for column, *_ in cursor.description]
    return (dict(zip(columns, row, strict=True)) for row in cursor)
