"""The file of one volume (``volumes``), and the batches that change it.

A copy applies the same batches as the original, with the same code. A batch and the mark that it
leads to are one transaction, so no batch is applied twice. All functions wait for the disk.
"""

from __future__ import annotations

import os
import secrets
import sqlite3
import tempfile
import zlib
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import BinaryIO

import msgspec

from cyme.base.formats.compressed import inflated
from cyme.models.figures.vitals import QueueVitals
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import attempts, rows, schema
from cyme.watching.history.bounds import SPANS_MAX
from cyme.watching.history.connections import reading
from cyme.watching.history.missing_periods import Span
from cyme.watching.history.volumes import Mark, Volume
from cyme.watching.history.writer import HistoryWriter, check_room
from cyme.watching.performance.runs import Run

#: A copy refuses a batch that unpacks to more, and then receives the whole file.
BATCH_BYTES_MAX = 128 * 1024 * 1024


class Batch(msgspec.Struct, kw_only=True):
    """One write.

    Attributes:
        handed_over: The ids of unfinished tasks that the next event leader has taken, or whose
            ends may have been dropped.
        minutes: The figures of the successes that get no row.
        after: The state that it applies to, and ``mark`` the state that it leads to.
        expiry_now: The time of the ``ExpiryClock``; None from a branch that has none.
    """

    now: float
    tasks: Sequence[TaskSnapshot] = ()
    queues: Sequence[QueueVitals] | None = None
    runs: Sequence[Run] = ()
    spans: Sequence[Span] = ()
    handed_over: Sequence[str] = ()
    after: Mark | None = None
    mark: Mark | None = None
    minutes: Sequence[rows.Minute] = ()
    attempts: Sequence[Attempt] = ()
    expiry_now: float | None = None

    def packed(self) -> bytes:
        return zlib.compress(msgspec.msgpack.encode(self), 1)

    @classmethod
    def unpacked(cls, packed: bytes) -> Batch:
        return msgspec.msgpack.decode(inflated(packed, BATCH_BYTES_MAX), type=cls)


def write_original(writer: HistoryWriter, batch: Batch, branch: str, life: str) -> Volume | None:
    """Write a batch into a branch's own file, and set its marks.

    Returns None while the file has nothing to copy, because its branch has never listened.
    """
    volume = None

    def advance(db: sqlite3.Connection) -> None:
        nonlocal volume
        volume = label_in(db)
        if volume is None:
            began_at = batch.now
            if db.execute("SELECT 1 FROM tasks LIMIT 1").fetchone():
                # An earlier Cyme wrote them, and did not record when it listened.
                began_at = 0.0
                batch.spans = [Span(0.0, batch.now), *batch.spans]
            elif not (batch.tasks or batch.spans or batch.runs or batch.attempts):
                return
            volume = Volume(secrets.token_hex(8), branch, began_at, batch.now, Mark(0, life))
        batch.after = volume.mark
        batch.mark = Mark(volume.mark.serial + 1, life)
        volume = _advance(db, volume, batch)

    writer.write(batch.tasks, batch.now, batch.queues, batch.runs, advance, batch.expiry_now)
    return volume


def write_copy(writer: HistoryWriter, batch: Batch) -> Volume:
    """Apply a batch to a copy. Raises ``ValueError`` if the copy is in another state."""
    advanced: list[Volume] = []

    def advance(db: sqlite3.Connection) -> None:
        volume = label_in(db)
        if volume is None or volume.mark != batch.after:
            raise ValueError("the batch does not follow the last one")
        advanced.append(_advance(db, volume, batch))

    writer.write(batch.tasks, batch.now, batch.queues, batch.runs, advance, batch.expiry_now)
    return advanced[0]


def _advance(db: sqlite3.Connection, volume: Volume, batch: Batch) -> Volume:
    assert batch.mark is not None
    db.executemany("INSERT OR REPLACE INTO spans VALUES (?, ?, ?, ?)", batch.spans)
    attempts.write(db, batch.attempts)
    rows.remove(db, batch.handed_over)
    rows.add_minutes(db, batch.minutes)
    volume = volume._replace(mark=batch.mark, written_at=batch.now)
    _set_label(db, volume)
    return volume


def ensure_label(db: sqlite3.Connection, now: float) -> None:
    """Begin a volume. Tasks in a file without a label would pass for those of an earlier Cyme."""
    if label_in(db) is None:
        _set_label(db, Volume(secrets.token_hex(8), "", now, now, Mark(0, "")))


def label_in(db: sqlite3.Connection) -> Volume | None:
    row = db.execute("SELECT label FROM volume").fetchone()
    return None if row is None else msgspec.json.decode(row[0], type=Volume)


def _set_label(db: sqlite3.Connection, volume: Volume) -> None:
    label = msgspec.json.encode(volume)
    db.execute("INSERT OR REPLACE INTO volume (rowid, label) VALUES (1, ?)", (label,))


def snapshot(path: Path, directory: Path) -> BinaryIO:
    """Return a copy of a volume, as a file without a name in a directory. Writes may go on."""
    directory.mkdir(mode=0o700, exist_ok=True)
    check_room(directory, path.stat().st_size)
    descriptor, name = tempfile.mkstemp(schema.PARTIAL, dir=directory)
    try:
        with closing(schema.connect_to_read(path)) as source, closing(sqlite3.connect(name)) as db:
            db.execute("PRAGMA synchronous = OFF")
            source.backup(db)
            if (volume := label_in(db)) is None:
                raise sqlite3.DatabaseError("the file was replaced")
            with db:
                _set_label(db, volume._replace(depth=volume.depth + 1))
        return Path(name).open("rb")
    finally:
        os.close(descriptor)
        Path(name).unlink()


def spans(path: Path, timeout_s: float) -> list[Span]:
    """Return the latest spans of a volume. Raises ``sqlite3.Error`` like a search."""
    with reading(path, timeout_s) as db:
        found = db.execute(f"SELECT * FROM spans ORDER BY until DESC LIMIT {SPANS_MAX}")
        return [Span(*row) for row in found]
