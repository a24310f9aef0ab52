"""The SQLite backend: a database in a file of the branch.

It runs in WAL mode with ``synchronous=FULL``. A commit is on the disk when it returns, and a
reader, such as the SQLite shell, never blocks the writer. The file is private (0600), and SQLite
gives its ``-wal`` and ``-shm`` files the same permissions.
"""

from __future__ import annotations

import logging
import os
import re
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import closing
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any
from urllib.parse import SplitResult, unquote_to_bytes

import peewee

from cyme.base.runtime import sqlite_library
from cyme.errors import DatabaseUnusable, DirectoryLocked, SettingsError, StorageUnavailable
from cyme.store.database.backend import Backend, run
from cyme.store.database.faults import cause_of, first_line
from cyme.store.files import flush, lock_file

logger = logging.getLogger(__name__)

BUSY_TIMEOUT_S = 5.0
WAL_BYTES_KEPT_MAX = 16 * 1024 * 1024
BACKUPS_MAX = 5

_PRAGMAS = (
    ("foreign_keys", "ON"),
    ("synchronous", "FULL"),
    ("fullfsync", "ON"),  # otherwise macOS does not flush the disk's own cache
    ("journal_size_limit", WAL_BYTES_KEPT_MAX),
)
_DAMAGED = {11, 26}  # SQLITE_CORRUPT, SQLITE_NOTADB
_BACKUP = re.compile(r"cyme-schema\d+-\d{8}T\d{12}Z\.sqlite")


class Sqlite(Backend):
    types = MappingProxyType(
        {"text": "TEXT", "blob": "BLOB", "double": "DOUBLE PRECISION", "table_options": ""}
    )
    can_vanish = False

    def __init__(self, path: Path, backup_dir: Path) -> None:
        self.name = str(path)
        self._path = path
        self._backup_dir = backup_dir
        self._lock: int | None = None
        self._identity: tuple[int, int] | None = None

    @classmethod
    def from_url(cls, parts: SplitResult, backup_dir: Path) -> Sqlite:
        path = os.fsdecode(unquote_to_bytes(parts.path))
        if parts.netloc or parts.query or not path.strip("/"):
            raise SettingsError(
                "A SQLite URL is sqlite:/// and an absolute path, as in "
                "sqlite:///var/lib/cyme/cyme.sqlite"
            )
        # Accept four slashes too, as other tools write them.
        return cls(Path("/" + path.lstrip("/")), backup_dir)

    def connect(self) -> peewee.Database:
        if lack := sqlite_library.lack():
            raise DatabaseUnusable(
                f"The database {self.name} cannot be used: {lack}. Run the branch with another "
                "Python, or name a PostgreSQL or MySQL database with --db."
            )
        if self._lock is None:
            self._lock = self._take_lock()
            self._make_private_file()
        db = peewee.SqliteDatabase(
            str(self._path),
            pragmas=_PRAGMAS,
            timeout=BUSY_TIMEOUT_S,
            # Take the write lock at the start of a transaction, where SQLite waits for it. In the
            # middle of one, SQLite would fail instead.
            lock_type="IMMEDIATE",
            thread_safe=False,
        )
        db.connect()
        return db

    def check(self, db: peewee.Database) -> None:
        """Run SQLite's quick check of every page."""
        problems = [row[0] for row in run(db, "PRAGMA quick_check(1)").fetchall()]
        if problems != ["ok"]:
            raise DatabaseUnusable(self._damaged(str(problems[0]).replace("\n", " ")))

    def back_up(self, db: peewee.Database, schema: int) -> None:
        try:
            make_backup(self._backup_dir, schema, partial(_copy, db))
        except (OSError, sqlite3.Error) as exc:
            raise DatabaseUnusable(
                f"The database {self.name} must be migrated, but its backup cannot be written to "
                f"{self._backup_dir} ({first_line(exc)}); nothing was changed. Free disk space or "
                "fix the permissions there, then start again."
            ) from exc

    def settle(self, db: peewee.Database) -> None:
        """Switch to WAL mode, which persists in the file."""
        (mode,) = run(db, "PRAGMA journal_mode = WAL").fetchone()
        if mode != "wal":
            logger.warning(
                "the database %s cannot use WAL on its file system; writes are slower", self.name
            )

    def verify(self) -> None:
        """Check that the path still leads to the file that was opened.

        Otherwise SQLite would keep writing to a deleted file, or create a new one.
        """
        try:
            status = self._path.stat()
        except OSError as exc:
            raise StorageUnavailable(
                f"The database {self.name} is gone ({exc.strerror}). "
                "Put it back, then restart the branch."
            ) from exc
        if (status.st_dev, status.st_ino) != self._identity:
            raise StorageUnavailable(
                f"The database {self.name} was replaced by another file. "
                "Restart the branch to use that one."
            )

    def advice(self, error: BaseException) -> str:
        """Return advice for a damaged file, or for one that cannot be opened."""
        code = getattr(cause_of(error), "sqlite_errorcode", 0)
        if code & 0xFF in _DAMAGED:
            return self._damaged(first_line(error))
        return (
            f"The database {self.name} cannot be opened: {first_line(error)}. Check the "
            "permissions of the file and its directory, and the free disk space."
        )

    def close(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def _take_lock(self) -> int:
        """Lock a file beside the database.

        The database file itself cannot be used, because closing any descriptor of it would drop
        SQLite's own locks.
        """
        try:
            return lock_file(self._path.with_name(self._path.name + ".lock"))
        except BlockingIOError as exc:
            raise DirectoryLocked(
                f"Another branch uses the database {self.name}. "
                "Stop it first, or name another with --db."
            ) from exc
        except OSError as exc:
            raise DatabaseUnusable(self._unwritable(exc)) from exc

    def _make_private_file(self) -> None:
        try:
            descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.fchmod(descriptor, 0o600)
                status = os.fstat(descriptor)
            finally:
                os.close(descriptor)
        except OSError as exc:
            raise DatabaseUnusable(self._unwritable(exc)) from exc
        self._identity = (status.st_dev, status.st_ino)

    def _unwritable(self, error: OSError) -> str:
        return (
            f"The database {self.name} cannot be written: {error.strerror}. Make its directory "
            "writable for the user that runs the branch, or name another database with --db."
        )

    def _damaged(self, problem: str) -> str:
        return (
            f"The database {self.name} is damaged ({problem}). Move it away, then restore a "
            f"backup or start without it. {_backups_text(self._backup_dir)}"
        )


# --- backups -------------------------------------------------------------------------------------


def _copy(db: peewee.Database, path: Path) -> None:
    """Copy with the backup API, because the statement for that needs SQLite 3.27."""
    source: Any = db.connection()  # type: ignore[no-untyped-call]  # untyped in peewee
    with closing(sqlite3.connect(path)) as copy:
        source.backup(copy)
        copy.execute("PRAGMA journal_mode = DELETE")  # a backup is one file, also once it is read


def backups_in(directory: Path) -> Sequence[Path]:
    """Return the backups, the newest first."""
    if not directory.is_dir():
        return []
    backups = [path for path in directory.iterdir() if _BACKUP.fullmatch(path.name)]
    return sorted(backups, key=lambda path: path.name.split("-")[-1], reverse=True)


def make_backup(directory: Path, schema: int, copy_to: Callable[[Path], None]) -> Path:
    """Make a backup atomically, and remove the oldest backups beyond the limit.

    ``copy_to`` writes the backup into an existing, empty file.
    """
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    now = datetime.now(UTC).strftime("%Y%m%dT%H%M%S%fZ")
    backup = directory / f"cyme-schema{schema}-{now}.sqlite"
    unfinished = backup.with_suffix(".unfinished")
    for left in directory.glob("*.unfinished"):  # left by a branch that was killed
        left.unlink()
    try:
        os.close(os.open(unfinished, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
        copy_to(unfinished)
        flush(unfinished)
        unfinished.rename(backup)
        flush(directory)
    finally:
        unfinished.unlink(missing_ok=True)
    logger.info("backed up the database to %s", backup)
    for old in backups_in(directory)[BACKUPS_MAX:]:
        old.unlink(missing_ok=True)
    return backup


def _backups_text(directory: Path) -> str:
    backups = backups_in(directory)
    if not backups:
        return f"There is no backup in {directory}."
    return "Backups, the newest first: " + ", ".join(str(path) for path in backups) + "."
