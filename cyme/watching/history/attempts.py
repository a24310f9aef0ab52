"""Writes and reads the records of attempts.

They are rows of their own, so a task's next attempt cannot replace them, however late it comes. A
task that succeeds at once has none. Each leaves the history with the tasks of its time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from cyme.watching.attempts.attempt import ATTEMPTS_MAX, Attempt, Cause
from cyme.watching.attempts.timeline import attempts_in
from cyme.watching.history import rows
from cyme.watching.history.columns import id_text, packed_id, text_id
from cyme.watching.history.connections import reading
from cyme.watching.history.schema import LISTED_IDS, listed_ids
from cyme.watching.listing.positions import first_position

#: In the order of ``_row``. A later record of an attempt replaces the earlier one.
_INSERT: Final = """
INSERT INTO attempts (
    uuid, is_note, at, position, state, started, ended, app, worker, "release",
    exception, traceback, next_cause, next_by, next_at,
    next_uuid, seen_at, request, is_unconfirmed
) VALUES {}
ON CONFLICT (uuid, is_note, at) DO UPDATE SET
    position = excluded.position, state = excluded.state, ended = excluded.ended,
    exception = excluded.exception, traceback = excluded.traceback,
    next_cause = excluded.next_cause, next_by = excluded.next_by, next_at = excluded.next_at,
    next_uuid = excluded.next_uuid, seen_at = excluded.seen_at, request = excluded.request,
    is_unconfirmed = excluded.is_unconfirmed
"""

_CROWDED: Final = f"""
SELECT uuid, is_note FROM attempts WHERE uuid IN (VALUES {{}})
GROUP BY uuid, is_note HAVING count(*) > {ATTEMPTS_MAX}
"""

_OF_TASK: Final = "uuid = :uuid AND is_note = :is_note"
_FIRST: Final = f"(SELECT min(at) FROM attempts WHERE {_OF_TASK})"

_DROP_MIDDLE: Final = f"""
DELETE FROM attempts WHERE {_OF_TASK} AND at > {_FIRST}
AND at NOT IN (SELECT at FROM attempts WHERE {_OF_TASK} ORDER BY at DESC LIMIT {ATTEMPTS_MAX - 1})
"""

_COUNT_DROPPED: Final = f"""
UPDATE attempts SET left_out = left_out + :dropped WHERE {_OF_TASK} AND at = {_FIRST}
"""

_SELECT: Final = """
SELECT attempts.*,
    (SELECT text FROM texts WHERE id = attempts.exception) AS exception_text,
    (SELECT text FROM texts WHERE id = attempts.traceback) AS traceback_text
FROM attempts
"""


def write(db: sqlite3.Connection, attempts: Sequence[Attempt]) -> None:
    """Store records. Call it before the rows of their tasks are replaced."""
    retried = {each.uuid for each in attempts if each.is_operators_note}
    earlier = []
    for uuid in retried:
        earlier += _only_in_row(db, uuid)
    attempts = [*earlier, *attempts]
    texts = []
    for attempt in attempts:
        texts.append((attempt.exception, attempt.at))
        texts.append((attempt.traceback, attempt.at))
    rows.write_texts(db, texts)
    rows.execute(db, _INSERT, list(map(_row, attempts)))
    uuids = {(packed_id(each.uuid),) for each in attempts}
    for uuid, is_note in rows.execute(db, _CROWDED, list(uuids)):
        task = {"uuid": uuid, "is_note": is_note}
        dropped = db.execute(_DROP_MIDDLE, task).rowcount
        if not is_note:
            db.execute(_COUNT_DROPPED, {**task, "dropped": dropped})


def _only_in_row(db: sqlite3.Connection, uuid: str) -> list[Attempt]:
    """Return the attempts of a task that an earlier Cyme has written, without such records."""
    if db.execute("SELECT 1 FROM attempts WHERE uuid = ?", (packed_id(uuid),)).fetchone():
        return []
    task = rows.known(db, uuid)
    return [] if task is None else list(attempts_in(task))


def _row(attempt: Attempt) -> tuple[Any, ...]:
    return (
        packed_id(attempt.uuid),
        attempt.is_operators_note,
        attempt.at,
        first_position(attempt.ended_at or attempt.at),
        attempt.state,
        attempt.started_at,
        attempt.ended_at,
        attempt.app,
        attempt.worker,
        attempt.release,
        text_id(attempt.exception),
        text_id(attempt.traceback),
        attempt.next_cause,
        attempt.next_by,
        attempt.next_at,
        attempt.next_uuid,
        attempt.seen_at,
        attempt.request,
        attempt.is_unconfirmed or None,
    )


def find(path: Path, uuid: str, timeout_s: float) -> list[Attempt]:
    """Return the records of a task. Raises the same errors as ``search``."""
    return _selected(path, "uuid = ?", (packed_id(uuid),), timeout_s)


def notes(path: Path, uuids: Sequence[str], timeout_s: float) -> list[Attempt]:
    """Return the operators' notes on some tasks. Raises the same errors as ``search``."""
    return _selected(path, f"uuid IN ({LISTED_IDS}) AND is_note = 1", listed_ids(uuids), timeout_s)


def _selected(path: Path, where: str, values: Sequence[object], timeout_s: float) -> list[Attempt]:
    with reading(path, timeout_s) as db:
        db.row_factory = sqlite3.Row
        found = db.execute(f"{_SELECT} WHERE {where}", values).fetchall()
    return [_attempt(row) for row in found]


def _attempt(row: sqlite3.Row) -> Attempt:
    return Attempt(
        uuid=id_text(row["uuid"]),
        state=row["state"],
        started_at=row["started"],
        ended_at=row["ended"],
        app=row["app"],
        worker=row["worker"],
        release=row["release"],
        exception=row["exception_text"],
        traceback=row["traceback_text"],
        next_cause=Cause(row["next_cause"]) if row["next_cause"] else None,
        next_by=row["next_by"],
        next_at=row["next_at"],
        left_out=row["left_out"],
        next_uuid=row["next_uuid"],
        seen_at=row["seen_at"],
        request=row["request"],
        is_unconfirmed=bool(row["is_unconfirmed"]),
    )
