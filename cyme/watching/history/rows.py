"""Writes the rows of tasks and the figures of their minutes, within the writer's transaction.

Laws:

* a task has one row, and later data replaces earlier data. An event of a task that memory has
  forgotten erases nothing, and a late attempt does not replace the retry that has followed it;
* each end of a task is added once to the figures of its minute, so a retry does not change them;
* of two tasks with one position, the second is stored a millisecond later.
"""

from __future__ import annotations

import json
import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain, compress
from operator import attrgetter
from typing import Any, Final

from cyme.base.runtime.sqlite_library import PARAMETERS_MAX
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.charts import MINUTE_S, MINUTES
from cyme.watching.history.columns import (
    COLUMNS,
    DETAILS,
    columns_of,
    ms_before,
    packed_id,
    snapshot,
    text_id,
)
from cyme.watching.history.words import indexed_text
from cyme.watching.listing.merging import completed, is_outdated, lacks_beginning
from cyme.watching.listing.positions import ID_BITS, first_position, moment_at, position_of
from cyme.watching.performance.runs import Run

#: Version 0.1.0 counts tasks once a minute, so its file may lack those of this many last minutes.
MINUTES_OPEN: Final = 4

#: The numbers of rows in one statement. They are few, so that SQLite compiles few statements.
_ROWS_AT_ONCE: Final = (100, 10, 1)

_DAY_S: Final = 86_400

#: A row of the table ``minutes``.
Minute = tuple[int | float | str, ...]

#: The values that a task shares with other tasks.
_labels_of: Final = attrgetter("name", "queue", "worker", "instance", "app", "state", "release")

_LABELS: Final = 'name, queue, worker, instance, app, state, "release"'
_INSERT_LABELS: Final = f"INSERT OR IGNORE INTO labels ({_LABELS}) VALUES {{}}"

_LABEL_IDS: Final = f"""
WITH wanted (number, {_LABELS}) AS (VALUES {{}})
SELECT json_group_array(json_array(number, id)) FROM wanted CROSS JOIN labels USING ({_LABELS})
"""

_INSERT_TEXTS: Final = """
INSERT INTO texts VALUES {}
ON CONFLICT (id) DO UPDATE SET day = excluded.day WHERE day < excluded.day
"""

_AT_POSITIONS: Final = "position IN (SELECT value FROM json_each(?))"

_OWNERS: Final = f"""
SELECT position, uuid, state IN ('SUCCESS', 'FAILURE')
FROM tasks CROSS JOIN labels ON labels.id = tasks.labels WHERE {_AT_POSITIONS}
"""

_SUMS: Final = ("ended", "failed", "retried", "runs", "run_ms", "waits", "wait_ms")
_MAXIMA: Final = ("run_ms_max", "wait_ms_max")

_OR_ADD: Final = f"""
ON CONFLICT (minute, app, queue, name) DO UPDATE SET
{", ".join(f"{each} = {each} + excluded.{each}" for each in _SUMS)},
{", ".join(f"{each} = max({each}, excluded.{each})" for each in _MAXIMA)}
"""

_COUNT: Final = f"INSERT INTO minutes {MINUTES.format(which=_AT_POSITIONS)} {_OR_ADD}"

_CATCH_UP: Final = f"""
INSERT INTO minutes {MINUTES.format(which="position >= ?")}
ON CONFLICT (minute, app, queue, name) DO UPDATE SET
{", ".join(f"{each} = excluded.{each}" for each in (*_SUMS, *_MAXIMA))}
WHERE excluded.ended > ended
"""

_KNOWN: Final = f"""
SELECT {COLUMNS}, {DETAILS} FROM tasks JOIN labels ON labels.id = tasks.labels WHERE uuid = ?
"""

_OPEN: Final = """
SELECT json_group_array(number) FROM (SELECT column1 AS number, column2 AS wanted FROM (VALUES {}))
CROSS JOIN tasks ON uuid = wanted CROSS JOIN labels ON labels.id = tasks.labels
WHERE state NOT IN ('SUCCESS', 'FAILURE')
"""


def write(db: sqlite3.Connection, tasks: Sequence[TaskSnapshot]) -> dict[int, str]:
    """Write tasks, and return the texts that the index of words must get, by their positions."""
    begun = _with_open_rows(db, tasks)
    joined = (_with_known(db, task, has_open_row=task.uuid in begun) for task in tasks)
    whole = [task for task in joined if task is not None]
    texts = list(map(indexed_text, whole))
    positions, uncounted = insert(db, whole, texts)
    db.execute(_COUNT, (json.dumps(uncounted),))
    return dict(compress(zip(positions, texts, strict=True), texts))


def insert(
    db: sqlite3.Connection, whole: Sequence[TaskSnapshot], texts: Sequence[str] = ()
) -> tuple[list[int], list[int]]:
    """Store rows as they are, and return their positions and those that are not counted yet.

    Without ``texts``, the index of words finds the rows later by itself.
    """
    ids = _label_ids(db, list(set(map(_labels_of, whole))))
    write_texts(db, _texts_of(whole))
    columns = columns_of(whole)
    columns["is_success"] = [1 if task.state == "SUCCESS" else None for task in whole]
    columns["labels"] = [ids[_labels_of(task)] for task in whole]
    positions = [position_of(task.at, task.uuid) for task in whole]
    columns["position"] = positions
    if any(texts):
        columns["is_indexed"] = [1 if each else None for each in texts]
    uncounted = _place(db, positions, columns.get("uuid", ()))
    rows = zip(*columns.values(), strict=True)
    execute(db, f"INSERT OR REPLACE INTO tasks ({', '.join(columns)}) VALUES {{}}", rows)
    _write_due_times(db, positions, whole)
    return positions, uncounted


def _texts_of(tasks: Sequence[TaskSnapshot]) -> list[tuple[str | None, float]]:
    texts = []
    for task in tasks:
        if task.exception or task.traceback or task.url:
            texts.append((task.exception, task.at))
            texts.append((task.traceback, task.at))
            texts.append((task.url, task.at))
    return texts


def _write_due_times(
    db: sqlite3.Connection, positions: Sequence[int], tasks: Sequence[TaskSnapshot]
) -> None:
    due = []
    for position, task in zip(positions, tasks, strict=True):
        if task.due_at:
            due.append((position, ms_before(task.at, task.due_at)))
    execute(db, "INSERT OR REPLACE INTO due_times VALUES {}", due)


def write_texts(db: sqlite3.Connection, texts: Iterable[tuple[str | None, float]]) -> None:
    """Store the texts that rows refer to. Each comes with the time of its row."""
    distinct = {(text, int(at // _DAY_S)) for text, at in texts if text}
    execute(db, _INSERT_TEXTS, [(text_id(text), text, day) for text, day in distinct])


def known(db: sqlite3.Connection, uuid: str) -> TaskSnapshot | None:
    """Return a task as its row has it."""
    row = db.execute(_KNOWN, (packed_id(uuid),)).fetchone()
    return None if row is None else snapshot(row)


def remove(db: sqlite3.Connection, uuids: Sequence[str]) -> None:
    execute(db, "DELETE FROM tasks WHERE uuid IN ({})", [(packed_id(each),) for each in uuids])


def add_minutes(db: sqlite3.Connection, minutes: Sequence[Minute]) -> None:
    execute(db, f"INSERT INTO minutes VALUES {{}} {_OR_ADD}", minutes)


def unlisted_minutes(successes: Iterable[tuple[str, Run]]) -> list[Minute]:
    """Return the figures of successful first tries, which come with their queues."""
    groups: defaultdict[Minute, list[Run]] = defaultdict(list)
    for queue, run in successes:
        groups[int(run.at // MINUTE_S), run.series.app, queue, run.series.name].append(run)
    minutes: list[Minute] = []
    failed = 0
    retried = 0
    for key, runs in groups.items():
        run_sums = _sums_ms(runs, "run_s")
        wait_sums = _sums_ms(runs, "wait_s")
        minutes.append((*key, len(runs), failed, retried, *run_sums, *wait_sums))
    return minutes


def _sums_ms(runs: Sequence[Run], measure: str) -> tuple[int, float, float]:
    values = [each for each in map(attrgetter(measure), runs) if each is not None]
    return len(values), 1000 * sum(values), 1000 * max(values, default=0)


def execute(db: sqlite3.Connection, statement: str, rows: Iterable[Sequence[object]]) -> list[Any]:
    """Execute a statement with many rows in place of its ``{}``, and return its results.

    ``executemany`` would wait for Python's global lock after each row, while the branch is busy.
    """
    others = iter(rows)
    first = next(others, None)
    if first is None:
        return []
    values = [*first, *chain.from_iterable(others)]
    width = len(first)
    one_row = ",".join("?" * width)
    done = 0
    results = []
    for count in (min(each, PARAMETERS_MAX // width) for each in _ROWS_AT_ONCE):
        query = statement.format(",".join([f"({one_row})"] * count))
        size = count * width
        while len(values) - done >= size:
            results += db.execute(query, values[done : done + size]).fetchall()
            done += size
    return results


def _label_ids(db: sqlite3.Connection, labels: Sequence[Any]) -> dict[object, int]:
    """Return the id of each set of labels, and store the new ones."""
    stored = []
    numbered = []
    for number, values in enumerate(labels):
        texts = [value or "" for value in values]
        stored.append(texts)
        numbered.append((number, *texts))
    execute(db, _INSERT_LABELS, stored)
    ids = {}
    for (pairs,) in execute(db, _LABEL_IDS, numbered):
        for number, id_ in json.loads(pairs):
            ids[labels[number]] = id_
    return ids


def _place(db: sqlite3.Connection, positions: list[int], uuids: Sequence[bytes | str]) -> list[int]:
    """Give each row a position that no other task has; return those that are not counted yet."""
    owners: dict[int, bytes | str] = {}
    placed = set()
    counted = set()
    rows: Sequence[int] = range(len(positions))
    while rows:
        wanted = json.dumps([positions[row] for row in rows])
        for position, uuid, has_ended in db.execute(_OWNERS, (wanted,)):
            owners[position] = uuid
            if has_ended:
                counted.add(position)
        displaced = []
        for row in rows:
            owner = owners.setdefault(positions[row], uuids[row])
            if owner == uuids[row]:
                placed.add(positions[row])
            else:
                positions[row] += 1 << ID_BITS  # one millisecond
                displaced.append(row)
        rows = displaced
    return sorted(placed - counted)


def catch_up(db: sqlite3.Connection) -> None:
    """Count the last tasks of a file again, in case an earlier version wrote it."""
    (latest,) = db.execute("SELECT max(position) FROM tasks").fetchone()
    if latest is not None:
        first = int(moment_at(latest) // MINUTE_S) - MINUTES_OPEN
        db.execute(_CATCH_UP, (first_position(first * MINUTE_S),))


def _with_open_rows(db: sqlite3.Connection, tasks: Sequence[TaskSnapshot]) -> set[str]:
    """Return the ids of the tasks that lack their sending, and have unfinished rows."""
    # In the order of the index, each of its pages is read once.
    uuids = sorted([task.uuid for task in tasks if task.sent_at is None])
    numbers = []
    for (found,) in execute(db, _OPEN, enumerate(map(packed_id, uuids))):
        numbers += json.loads(found)
    return {uuids[number] for number in numbers}


def _with_known(
    db: sqlite3.Connection, task: TaskSnapshot, *, has_open_row: bool
) -> TaskSnapshot | None:
    """Fill the missing fields of a task from its earlier row; None if that row is to stay."""
    lacks_traceback = task.exception and not task.traceback
    is_partial = has_open_row or lacks_traceback or lacks_beginning(task) or task.state == "RETRY"
    earlier = known(db, task.uuid) if is_partial else None
    if earlier is None:
        return task
    if is_outdated(task, earlier):
        return None
    if earlier.exception == task.exception:
        task = replace(task, traceback=task.traceback or earlier.traceback)
    return completed(task, earlier)
