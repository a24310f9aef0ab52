"""The tables of the history, and how its file is opened. ``columns`` stores a task in them.

A task is a row of small numbers. Values that many tasks share are stored once: names, queues,
workers and states in ``labels``, and long texts in ``texts`` by their hash. The key of a task is
its position (``cyme.watching.listing.positions``), so rows are in time order without an extra
index.
"""

from __future__ import annotations

import json
import logging
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from cyme.watching.attempts.snapshot import FIELDS
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.history.columns import TYPES, UNDER_WAY, id_text, packed_id, tries_in
from cyme.watching.listing.positions import moment_at

logger = logging.getLogger(__name__)

#: Identify a history file: "cyme" in ASCII, and the version of the tables.
APPLICATION_ID: Final = 0x63796D65
VERSION: Final = 5

#: The page cache of each connection, in KiB.
CACHE_KIB: Final = 512

#: Maximum seconds that a reader and the writer wait for each other.
BUSY_TIMEOUT_S: Final = 5.0

WAL_BYTES_KEPT_MAX: Final = 16 * 1024 * 1024

#: The suffix that an unusable file gets.
ASIDE: Final = ".damaged"
#: The suffix of files that are not complete yet.
PARTIAL: Final = ".partial"

_DAMAGED: Final = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_SCHEMA}
_REFUSED: Final = {
    sqlite3.SQLITE_ERROR,
    sqlite3.SQLITE_TOOBIG,
    sqlite3.SQLITE_CONSTRAINT,
    sqlite3.SQLITE_MISMATCH,
}

_LABELS: Final = """
CREATE TABLE labels (
    id INTEGER PRIMARY KEY,
    name TEXT, queue TEXT, worker TEXT, instance TEXT, app TEXT, state TEXT, "release" TEXT,
    UNIQUE (name, queue, worker, instance, app, state, "release")
);
"""

_GROUPS: Final = """
CREATE INDEX tasks_by_group ON tasks (in_group) WHERE in_group IS NOT NULL;
"""

_OUTER_GROUPS: Final = """
CREATE INDEX tasks_by_outer_group ON tasks (outer_group) WHERE outer_group IS NOT NULL;
"""

#: ``cyme.watching.history.performance`` has the meaning of these tables. The tasks before the
#: position in ``uncounted`` are not in the other two yet.
_PERFORMANCE: Final = """
CREATE TABLE totals (
    name TEXT, app TEXT, "release" INTEGER, at INTEGER,
    runs INTEGER, failed INTEGER, retried INTEGER,
    wait_s_samples INTEGER, wait_s_total REAL, wait_s_squares REAL, wait_s_largest REAL,
    run_s_samples INTEGER, run_s_total REAL, run_s_squares REAL, run_s_largest REAL,
    cpu_s_samples INTEGER, cpu_s_total REAL, cpu_s_squares REAL, cpu_s_largest REAL,
    peak_bytes_samples INTEGER, peak_bytes_total REAL, peak_bytes_squares REAL,
    peak_bytes_largest REAL,
    kept_bytes_samples INTEGER, kept_bytes_total REAL, kept_bytes_squares REAL,
    kept_bytes_largest REAL,
    PRIMARY KEY (name, app, "release", at)
) WITHOUT ROWID;
CREATE TABLE details (
    name TEXT, app TEXT, "release" INTEGER, at INTEGER, details BLOB,
    PRIMARY KEY (name, app, "release", at)
) WITHOUT ROWID;
CREATE TABLE uncounted (position INTEGER);
"""

#: The migrations, each from one version to the next.
_STEPS: Final = {
    1: f"""
ALTER TABLE labels RENAME TO labels_before;
{_LABELS}
INSERT INTO labels SELECT id, name, queue, worker, instance, app, state, '' FROM labels_before;
DROP TABLE labels_before;
ALTER TABLE tasks ADD COLUMN in_group BLOB;
{_GROUPS}
""",
    2: f"""
ALTER TABLE tasks ADD COLUMN outer_group BLOB;
ALTER TABLE tasks ADD COLUMN plan TEXT;
ALTER TABLE tasks ADD COLUMN tries TEXT;
{_OUTER_GROUPS}
""",
    3: "ALTER TABLE tasks ADD COLUMN returned TEXT;",
    4: f"""
ALTER TABLE tasks ADD COLUMN cpu_us INTEGER;
ALTER TABLE tasks ADD COLUMN peak_kib INTEGER;
ALTER TABLE tasks ADD COLUMN kept_kib INTEGER;
{_PERFORMANCE}
INSERT INTO uncounted SELECT position + 1 FROM tasks ORDER BY position DESC LIMIT 1;
""",
}

_TABLES: Final = f"""
{_LABELS}
CREATE TABLE texts (id INTEGER PRIMARY KEY, text TEXT, day INTEGER);
CREATE TABLE tasks (
    position INTEGER PRIMARY KEY,
    uuid BLOB UNIQUE,
    labels INTEGER,
    -- Milliseconds before the moment of the position.
    sent INTEGER, received INTEGER, started INTEGER,
    run_us INTEGER,
    retries INTEGER,
    exception INTEGER, traceback INTEGER, url INTEGER,
    root BLOB, parent BLOB,
    args TEXT, kwargs TEXT,
    -- The outer group is null if it is the group itself. The plan and the tries are JSON.
    in_group BLOB, outer_group BLOB, plan TEXT, tries TEXT,
    returned TEXT,
    cpu_us INTEGER, peak_kib INTEGER, kept_kib INTEGER
);
{_PERFORMANCE}
{_GROUPS}
{_OUTER_GROUPS}
CREATE INDEX tasks_by_labels ON tasks (labels);
CREATE INDEX tasks_by_exception ON tasks (exception) WHERE exception IS NOT NULL;
CREATE INDEX tasks_by_url ON tasks (url) WHERE url IS NOT NULL;
CREATE INDEX tasks_by_root ON tasks (root) WHERE root IS NOT NULL;
CREATE TABLE minutes (
    minute INTEGER, app TEXT, queue TEXT, name TEXT,
    ended INTEGER, failed INTEGER, retried INTEGER,
    runs INTEGER, run_ms INTEGER, run_ms_max INTEGER,
    waits INTEGER, wait_ms INTEGER, wait_ms_max INTEGER,
    PRIMARY KEY (minute, app, queue, name)
) WITHOUT ROWID;
CREATE TABLE depths (
    minute INTEGER, broker TEXT, queue TEXT, app TEXT, depth INTEGER, oldest_s INTEGER,
    PRIMARY KEY (minute, broker, queue, app)
) WITHOUT ROWID;
"""

#: A task that names its workflow. Only these cost an entry in the index ``tied_tasks``.
IS_TIED: Final = "coalesce(outer_group, in_group, root, plan) IS NOT NULL"

IS_RETRIED: Final = "retries IS NOT NULL"

#: A wide fleet has labels for each name on each worker. Few of them are those of other states.
IS_NO_SUCCESS: Final = "state != 'SUCCESS'"

#: The same by a task's own row. An earlier Cyme sets the flag for no task.
MAY_BE_NO_SUCCESS: Final = "is_success IS NULL"

#: The label of the volume and its spans (``volume_file``), and later tables and indexes. They raise
#: no version, because an earlier Cyme can ignore them.
_ADDITIONS: Final = f"""
CREATE INDEX IF NOT EXISTS tied_tasks ON tasks (position) WHERE {IS_TIED};
CREATE INDEX IF NOT EXISTS retried_tasks ON tasks (position) WHERE {IS_RETRIED};
CREATE INDEX IF NOT EXISTS labels_by_state ON labels (state) WHERE {IS_NO_SUCCESS};
CREATE INDEX IF NOT EXISTS tasks_by_traceback ON tasks (traceback) WHERE traceback IS NOT NULL;
-- The few tasks that have a ``due_at``, in milliseconds before the moment of their position.
CREATE TABLE IF NOT EXISTS due_times (task INTEGER PRIMARY KEY, due INTEGER);
-- ``cyme.watching.history.attempts``. The position is that of an attempt's end.
CREATE TABLE IF NOT EXISTS attempts (
    uuid BLOB, is_note INTEGER, at REAL, position INTEGER, state TEXT, started REAL, ended REAL,
    app TEXT, worker TEXT, "release" TEXT, exception INTEGER, traceback INTEGER,
    next_cause TEXT, next_by TEXT, next_at REAL, left_out INTEGER DEFAULT 0,
    UNIQUE (uuid, is_note, at)
);
CREATE INDEX IF NOT EXISTS attempts_by_position ON attempts (position);
CREATE INDEX IF NOT EXISTS attempts_by_exception ON attempts (exception);
CREATE INDEX IF NOT EXISTS attempts_by_traceback ON attempts (traceback);
CREATE TABLE IF NOT EXISTS volume (label BLOB);
CREATE TABLE IF NOT EXISTS spans (
    since REAL, until REAL, reason TEXT, broker TEXT, PRIMARY KEY (reason, broker, since)
) WITHOUT ROWID;
-- ``cyme.watching.history.words`` has the meaning of these two.
CREATE TABLE IF NOT EXISTS word_parts (
    id INTEGER PRIMARY KEY AUTOINCREMENT, first INTEGER, last INTEGER, chars INTEGER
);
CREATE TABLE IF NOT EXISTS vocabulary (word TEXT PRIMARY KEY, last INTEGER) WITHOUT ROWID;
"""

#: The columns that a table gets if it lacks them, likewise.
_ADDED_COLUMNS: Final = {
    "tasks": TYPES | {"is_indexed": "INTEGER", "is_success": "INTEGER"},
    "attempts": {
        "next_uuid": "TEXT",
        "seen_at": "REAL",
        "request": "TEXT",
        "is_unconfirmed": "INTEGER",
    },
}


def connect(path: Path) -> sqlite3.Connection:
    """Open a history for writing. An unusable file is set aside and replaced with a new one.

    Raises:
        sqlite3.Error: It cannot be opened, and neither can a new one.
        OSError: The same.
    """
    try:
        return _opened(path)
    except sqlite3.DatabaseError as exc:
        if not is_damaged(exc):
            raise
        set_aside(path, str(exc))
        return _opened(path)


def connect_to_read(path: Path) -> sqlite3.Connection:
    """Open a history for reading, or raise ``sqlite3.Error``."""
    uri = f"{path.absolute().as_uri()}?mode=ro"
    db = sqlite3.connect(uri, uri=True, timeout=BUSY_TIMEOUT_S, check_same_thread=False)
    db.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
    return db


def is_damaged(error: sqlite3.Error) -> bool:
    """Return whether an error means that the file is damaged or is not a history."""
    return (getattr(error, "sqlite_errorcode", 0) & 0xFF) in _DAMAGED


def is_refusal(error: Exception) -> bool:
    """Return whether an error lies in a statement or its values, so that a repeat fails too."""
    if isinstance(error, (OverflowError, UnicodeError, sqlite3.ProgrammingError)):
        return True
    return (getattr(error, "sqlite_errorcode", 0) & 0xFF) in _REFUSED


def set_aside(path: Path, why: str) -> None:
    """Rename a file that cannot be used, so that a new one replaces it."""
    aside = path.with_name(path.name + ASIDE)
    logger.warning("the task history %s cannot be used (%s); it is now %s", path, why, aside.name)
    path.replace(aside)
    _remove_log(path)


def _remove_log(path: Path) -> None:
    for end in ("-wal", "-shm"):
        path.with_name(path.name + end).unlink(missing_ok=True)


def _create(path: Path) -> None:
    """Create the file under another name, so that no reader finds it without its tables."""
    new = path.with_name(path.name + PARTIAL)
    new.unlink(missing_ok=True)
    new.touch(0o600)  # SQLite gives the files beside this one the same permissions.
    with closing(sqlite3.connect(new)) as db:
        _prepare(db)
        db.execute("PRAGMA wal_checkpoint")  # closing would hide an error of the disk
    _remove_log(path)  # that of a removed file would damage this one
    new.replace(path)


def _opened(path: Path) -> sqlite3.Connection:
    if not path.exists():
        _create(path.resolve())
    db = sqlite3.connect(path, timeout=BUSY_TIMEOUT_S, check_same_thread=False)
    try:
        _prepare(db)
    except sqlite3.Error:
        db.close()
        raise
    return db


def _prepare(db: sqlite3.Connection) -> None:
    is_new = db.execute("SELECT count(*) FROM sqlite_master").fetchone() == (0,)
    if is_new:
        db.execute("PRAGMA auto_vacuum = INCREMENTAL")
    db.execute("PRAGMA journal_mode = WAL")
    # A power failure may lose the last seconds, but does not corrupt the file.
    db.execute("PRAGMA synchronous = NORMAL")
    # A statement with many rows keeps each page that it changes, and would need a file for that.
    db.execute("PRAGMA temp_store = MEMORY")
    db.execute(f"PRAGMA journal_size_limit = {WAL_BYTES_KEPT_MAX}")
    db.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
    if is_new:
        pragmas = f"PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {VERSION};"
        db.executescript(f"BEGIN; {_TABLES} {pragmas} COMMIT;")
    (kind,) = db.execute("PRAGMA application_id").fetchone()
    (version,) = db.execute("PRAGMA user_version").fetchone()
    while kind == APPLICATION_ID and version in _STEPS:
        db.executescript(f"BEGIN; {_STEPS[version]} PRAGMA user_version = {version + 1}; COMMIT;")
        version += 1
    if (kind, version) != (APPLICATION_ID, VERSION):
        error = sqlite3.DatabaseError("it is not a task history of this version")
        error.sqlite_errorcode = sqlite3.SQLITE_NOTADB
        raise error
    db.executescript(_ADDITIONS)
    for table, columns in _ADDED_COLUMNS.items():
        present = {name for (name,) in db.execute("SELECT name FROM pragma_table_info(?)", [table])}
        for name, kind_of_column in columns.items():
            if name not in present:
                db.execute(f"ALTER TABLE {table} ADD COLUMN {name} {kind_of_column}")
    for column in (each.column for each in FIELDS.values() if each.filter is True):
        index = f"tasks_by_{column} ON tasks ({column}) WHERE {column} IS NOT NULL"
        db.execute(f"CREATE INDEX IF NOT EXISTS {index}")
    index = f"unsuccessful_tasks ON tasks (position, labels) WHERE {MAY_BE_NO_SUCCESS}"
    db.execute(f"CREATE INDEX IF NOT EXISTS {index}")


# --- ids and workflows --------------------------------------------------------------------------

#: The columns of a task as ``workflow_task`` reads them.
WORKFLOW_COLUMNS: Final = """
    position, uuid, name, state, app, instance, root, parent, in_group, outer_group, plan, sent,
    received, started, retries, (SELECT text FROM texts WHERE id = tasks.exception), tries
"""

#: Selects the stored ids from the two parameters that ``listed_ids`` returns.
LISTED_IDS: Final = """
SELECT CASE type WHEN 'integer' THEN substr(?, value, 16) ELSE value END FROM json_each(?)
"""


def listed_ids(uuids: Sequence[str]) -> tuple[bytes, str]:
    """Return any number of ids as two parameters. JSON has no bytes, so it has their offsets."""
    joined = bytearray()
    listed: list[int | str] = []
    for packed in map(packed_id, uuids):
        if isinstance(packed, str):
            listed.append(packed)
        else:
            listed.append(len(joined) + 1)
            joined += packed
    return bytes(joined), json.dumps(listed)


def workflow_task(row: Sequence[Any]) -> WorkflowTask:
    """Return the task of a row of ``WORKFLOW_COLUMNS``."""
    position, uuid, name, state, app, instance, root, parent, group, outer_group, *rest = row
    plan, sent, received, started, retries, exception, tries = rest
    at = moment_at(position)
    return WorkflowTask(
        id_text(uuid),
        name,
        state,
        at,
        app,
        instance,
        id_text(root or ""),
        id_text(parent or ""),
        id_text(group or ""),
        id_text(outer_group or ""),
        plan=plan or "",
        sent_at=None if sent is None else at - sent / 1000,
        received_at=None if received is None else at - received / 1000,
        started_at=None if started is None else at - started / 1000,
        ended_at=None if state in UNDER_WAY else at,
        retries=retries or 0,
        exception=exception or "",
        tries=tries_in(tries),
    )
