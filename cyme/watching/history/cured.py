"""Finds the tasks that have succeeded at a retry, each with the error that the retry has cured.

An index lists the tasks that Celery has retried, so all others cost nothing. A task that has
failed, and has succeeded when it was sent again, is found by its failed attempt. It is listed at
the time of that failure, so an outage stays in its period.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from heapq import merge
from itertools import groupby, islice
from operator import itemgetter
from pathlib import Path
from typing import Final

from cyme.models.task_events import WAITS, cause_in, location_in
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.columns import COLUMNS, snapshot
from cyme.watching.history.connections import reading
from cyme.watching.history.schema import IS_RETRIED
from cyme.watching.history.search import conditions_of
from cyme.watching.listing.filters import (
    COUNTED_MAX,
    NOWHERE,
    TaskCount,
    TaskFilter,
    bounds_of,
    matcher,
)
from cyme.watching.listing.merging import Matches
from cyme.watching.listing.positions import first_position, moment_at, position_of

#: A column of the latest attempt of a task that has asked for a retry with an exception.
_OF_ERROR: Final = f"""(
    SELECT (SELECT text FROM texts WHERE id = attempts.{{}}) FROM attempts
    WHERE attempts.uuid = tasks.uuid AND attempts.state = 'RETRY'
    AND (SELECT text FROM texts WHERE id = attempts.exception) != '{WAITS}'
    ORDER BY attempts.at DESC LIMIT 1
)"""

#: The failed attempts of a task. Senders choose ids, so another app may have had the same one.
_FAILURES: Final = """
FROM attempts WHERE attempts.uuid = tasks.uuid AND attempts.state = 'FAILURE'
AND attempts.exception IS NOT NULL
AND (attempts.app = labels.app OR attempts.worker = labels.worker)
"""

_RETRIED: Final = f"""
SELECT {_OF_ERROR.format("exception")} AS error, {_OF_ERROR.format("traceback")}, {COLUMNS}
FROM tasks INDEXED BY retried_tasks CROSS JOIN labels ON labels.id = tasks.labels
WHERE {IS_RETRIED} AND position >= :first AND position < :until AND {{}} AND error IS NOT NULL
AND NOT EXISTS (SELECT 1 {_FAILURES})
ORDER BY position DESC
"""

_SENT_AGAIN: Final = f"""
SELECT failed_at, (SELECT text FROM texts WHERE id = error),
    (SELECT text FROM texts WHERE id = frames), {COLUMNS}
FROM (
    SELECT rowid AS attempt, uuid AS task_id, position AS failed_at, exception AS error,
        traceback AS frames
    FROM attempts INDEXED BY attempts_by_position
    WHERE position >= :first AND position < :until AND state = 'FAILURE'
) CROSS JOIN tasks ON tasks.uuid = task_id CROSS JOIN labels ON labels.id = tasks.labels
WHERE {{}} AND attempt = (SELECT attempts.rowid {_FAILURES} ORDER BY attempts.at DESC LIMIT 1)
ORDER BY failed_at DESC
"""


def search(path: Path, wanted: TaskFilter, limit: int, timeout_s: float) -> Matches:
    """Return at most ``limit`` matching tasks, the newest first. Raises like any search."""
    with reading(path, timeout_s) as db:
        return Matches(list(islice(_matching(db, wanted), limit)))


def count(path: Path, wanted: TaskFilter, timeout_s: float) -> TaskCount:
    with reading(path, timeout_s) as db:
        found = sum(1 for _ in islice(_matching(db, wanted), COUNTED_MAX))
    return TaskCount(found, is_exact=found < COUNTED_MAX)


def _matching(db: sqlite3.Connection, wanted: TaskFilter) -> Iterator[TaskSnapshot]:
    fits, values = conditions_of(db, replace(wanted, states=("SUCCESS",), text=None))
    first, until = bounds_of(wanted)
    # The position of an attempt has no part of an id, so it is compared by whole milliseconds.
    values = {**values, "first": first_position(moment_at(first)), "until": until}
    retried = _retried(db.execute(_RETRIED.format(fits), values))
    sent_again = _sent_again(db.execute(_SENT_AGAIN.format(fits), values))
    # The text may be in the error, which the row of the task lacks.
    matches = matcher(replace(wanted, apps=None, instances=None), lambda _node: NOWHERE)
    return filter(matches, merge(retried, sent_again, key=_position, reverse=True))


def _retried(rows: sqlite3.Cursor) -> Iterator[TaskSnapshot]:
    for exception, traceback, *row in rows:
        task = snapshot(row)
        place = location_in(cause_in(traceback or ""), task.name) or None
        yield replace(task, exception=exception, place=place)


def _sent_again(rows: sqlite3.Cursor) -> Iterator[TaskSnapshot]:
    for position, of_one_moment in groupby(rows, itemgetter(0)):
        tasks = []
        for _, exception, traceback, *row in of_one_moment:
            task = snapshot(row)
            place = location_in(traceback or "", task.name) or None
            at = moment_at(position)
            tasks.append(replace(task, at=at, exception=exception, place=place))
        yield from sorted(tasks, key=_position, reverse=True)


def _position(task: TaskSnapshot) -> int:
    return position_of(task.at, task.uuid)
