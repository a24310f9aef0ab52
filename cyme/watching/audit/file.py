"""The file of the audit record. All methods wait for the disk, and are called one at a time.

A row gets a new, higher serial whenever it is added or its number of requests grows. So "all rows
after a serial" is everything that another branch has not received from this file.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from cyme.errors import StorageUnavailable
from cyme.values import asdict
from cyme.watching.audit.rules import (
    AUDIT_KEPT_S,
    ENTRIES_MAX,
    GAPS,
    AuditFilter,
    Entry,
    entry_id,
    is_false_change,
)
from cyme.watching.history.schema import ASIDE, BUSY_TIMEOUT_S, is_damaged

logger = logging.getLogger(__name__)

AUDIT_FILE: Final = "audit.sqlite"

_COLUMNS: Final = ", ".join(Entry._fields)

_TABLES: Final = f"""
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS entries (
    serial INTEGER PRIMARY KEY AUTOINCREMENT, {_COLUMNS}, UNIQUE (id)
);
CREATE INDEX IF NOT EXISTS entries_by_pool ON entries (pool, id);
CREATE TABLE IF NOT EXISTS received (file TEXT PRIMARY KEY, serial INTEGER, at REAL);
CREATE TABLE IF NOT EXISTS identity AS SELECT hex(randomblob(8)) AS file;
PRAGMA user_version = 1;
COMMIT;
"""

_ADD: Final = f"""
INSERT OR REPLACE INTO entries ({_COLUMNS}) SELECT :{", :".join(Entry._fields)}
WHERE NOT EXISTS (SELECT 1 FROM entries WHERE id = :id AND requests >= :requests)
"""

_OLDEST_KEPT: Final = "SELECT id, at FROM entries WHERE pool = ? ORDER BY id DESC LIMIT ?, 1"

_CONDITIONS: Final = {
    "caller": "caller = :caller",
    "text": "instr(lower(printf('%s %s %s %s', action, path, parameters, address)), lower(:text))",
    "since": "last_at >= :since",
    "until": "at < :until",
    "before": "id < :before",
}


class AuditFile:
    """Methods raise ``StorageUnavailable``. A damaged file is set aside."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def add(self, entries: Sequence[Entry], now: float) -> None:
        with self._opened() as db:
            _add(db, entries, now)

    def receive(
        self, file: str, after: int, last: int, entries: Sequence[Entry], now: float
    ) -> int:
        """Add the rows of another file between two serials; return up to which all are here."""
        with self._opened() as db:
            _add(db, entries, now)
            row = db.execute("SELECT serial FROM received WHERE file = ?", (file,)).fetchone()
            reached: int = row[0] if row else 0
            if reached < after or reached == last:
                return reached
            db.execute("INSERT OR REPLACE INTO received VALUES (?, ?, ?)", (file, last, now))
            db.execute("DELETE FROM received WHERE at < ?", (now - AUDIT_KEPT_S,))
            return last

    def end(self) -> tuple[str, int]:
        """Return the random name of this file, and its highest serial."""
        with self._opened() as db:
            query = "SELECT file, (SELECT coalesce(max(serial), 0) FROM entries) FROM identity"
            file, serial = db.execute(query).fetchone()
        return file, serial

    def after(self, serial: int, limit: int) -> tuple[list[Entry], int]:
        """Return the next entries, and the serial of the last."""
        query = f"SELECT serial, {_COLUMNS} FROM entries WHERE serial > ? ORDER BY 1 LIMIT ?"
        with self._opened() as db:
            rows = db.execute(query, (serial, limit)).fetchall()
        return [Entry(*row[1:]) for row in rows], rows[-1][0] if rows else serial

    def search(self, wanted: AuditFilter) -> list[Entry]:
        """Return the matching entries, the newest first."""
        values = asdict(wanted)
        given = (sql for name, sql in _CONDITIONS.items() if values[name] is not None)
        kinds = {None: f"kind != '{GAPS}'", GAPS: "pool = :kind"}  # the pool has an index
        where = " AND ".join([kinds.get(wanted.kind, "kind = :kind"), *given])
        query = f"SELECT {_COLUMNS} FROM entries WHERE {where} ORDER BY id DESC LIMIT :limit"
        with self._opened() as db:
            return [Entry(*row) for row in db.execute(query, values)]

    def full_since(self) -> dict[str, float]:
        """Return the time of the oldest entry of each pool that is full."""
        with self._opened() as db:
            rows = {pool: _oldest_kept(db, pool) for pool in ENTRIES_MAX}
        return {pool: row[1] for pool, row in rows.items() if row}

    @contextmanager
    def _opened(self) -> Iterator[sqlite3.Connection]:
        try:
            if not self.path.exists():
                os.close(os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))
            with closing(sqlite3.connect(self.path, timeout=BUSY_TIMEOUT_S)) as db, db:
                if db.execute("PRAGMA user_version").fetchone() == (0,):
                    db.executescript(_TABLES)
                yield db
        except (sqlite3.Error, OSError) as exc:
            if isinstance(exc, sqlite3.Error) and is_damaged(exc):
                with suppress(OSError):
                    aside = self.path.replace(f"{self.path}{ASIDE}")
                    logger.warning("the audit record is damaged (%s); it is now %s", exc, aside)
            raise StorageUnavailable(f"{self.path} cannot be used: {exc}.") from exc


def _add(db: sqlite3.Connection, entries: Sequence[Entry], now: float) -> None:
    db.executemany(_ADD, [each._asdict() for each in entries if not is_false_change(each)])
    db.execute("DELETE FROM entries WHERE id < ?", (entry_id(now - AUDIT_KEPT_S, ""),))
    for pool in {each.pool for each in entries}:
        if oldest := _oldest_kept(db, pool):
            db.execute("DELETE FROM entries WHERE pool = ? AND id < ?", (pool, oldest[0]))


def _oldest_kept(db: sqlite3.Connection, pool: str) -> tuple[str, float] | None:
    most = ENTRIES_MAX.get(pool, min(ENTRIES_MAX.values()))  # a later version may have more pools
    row: tuple[str, float] | None = db.execute(_OLDEST_KEPT, (pool, most - 1)).fetchone()
    return row
