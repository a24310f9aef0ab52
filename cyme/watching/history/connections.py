"""Opens the files of a history for reading.

A new connection reads all definitions of the file, which takes forty times as long as finding a
task. So the reads that follow each other closely share one.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Final, TypeVar

from cyme.watching.history import schema

T = TypeVar("T")

#: SQLite checks the deadline after this many steps.
_STEPS: Final = 20_000

#: A file by its path and its inode, so that one which has replaced it is another.
_File = tuple[Path, int]

_idle: ContextVar[dict[_File, sqlite3.Connection]] = ContextVar("idle")


class KeptConnections:
    """The connections that reads have left. A removed file takes room until ``close``."""

    def __init__(self) -> None:
        self._connections: dict[_File, sqlite3.Connection] = {}

    def call(self, read: Callable[..., T], *arguments: object) -> T:
        """Call a function whose ``reading`` takes its connection from here, and leaves it here."""
        token = _idle.set(self._connections)
        try:
            return read(*arguments)
        finally:
            _idle.reset(token)

    def close(self) -> None:
        for file in list(self._connections):
            if db := self._connections.pop(file, None):  # another thread may have taken it
                db.close()


@contextmanager
def reading(path: Path, timeout_s: float) -> Iterator[sqlite3.Connection]:
    """Open a history for a block. All queries in the block share the timeout."""
    deadline = time.monotonic() + timeout_s
    idle = _idle.get(None)
    file = path, _inode_of(path)
    db = (idle and idle.pop(file, None)) or schema.connect_to_read(path)
    is_reusable = False
    try:
        limit_time(db, deadline)
        yield db
        db.set_progress_handler(None, 0)
        db.rollback()  # an open transaction would hide later writes
        is_reusable = not db.execute("SELECT 1 FROM sqlite_temp_master").fetchall()
    finally:
        if idle is None or not is_reusable or idle.setdefault(file, db) is not db:
            db.close()


def limit_time(db: sqlite3.Connection, deadline: float) -> None:
    db.set_progress_handler(lambda: time.monotonic() > deadline, _STEPS)


def _inode_of(path: Path) -> int:
    try:
        return path.stat().st_ino
    except OSError as exc:
        raise sqlite3.OperationalError("unable to open database file") from exc
