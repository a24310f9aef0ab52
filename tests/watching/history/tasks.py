"""Tasks as tests write them into a history."""

import sqlite3
from contextlib import closing
from uuid import UUID

from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.writer import DAY_S, HistoryWriter

NOW = 1_780_000_000.0


def task(number, **more):
    """Return a task that ended so many seconds after ``NOW``."""
    at = more.pop("at", NOW + number)
    given = {
        "uuid": str(UUID(int=number, version=4)),
        "name": "shop.add",
        "app": "shop",
        "instance": "w1",
        "worker": "w1@b1",
        "queue": "orders",
        "state": "SUCCESS",
        "at": at,
        "received_at": at - 2,
        "started_at": at - 1,
        "ended_at": at,
        "runtime_s": 0.5,
        **more,
    }
    return TaskSnapshot(**given)


def writer(path, **more):
    """Return who writes the history of a test."""
    return HistoryWriter(path / "tasks.sqlite", **{"kept_s": DAY_S, "bytes_max": 1 << 30, **more})


def as_version_4(history):
    """Close a history, and take from its file what version 4 lacked."""
    history.close()
    with closing(sqlite3.connect(history.path)) as db:
        db.execute("DROP INDEX tied_tasks")
        for table in ("due_times", "totals", "details", "uncounted"):
            db.execute(f"DROP TABLE {table}")
        for column in ("cpu_us", "peak_kib", "kept_kib"):
            db.execute(f"ALTER TABLE tasks DROP COLUMN {column}")
        db.execute("PRAGMA user_version = 4")
