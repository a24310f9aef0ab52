"""Watches with a real store. The tests take the rounds, and write in place of a branch's parts."""

import sqlite3
import time
from contextlib import closing
from types import SimpleNamespace

import psycopg
import pytest

from cyme.branch.directory import TASKS_FILE
from cyme.branch.settings import Loaded, Settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.branch.storing import files
from cyme.branch.storing.mirror import Mirror
from cyme.branch.storing.serving import StoredWatch
from cyme.watching.history import rows
from cyme.watching.history.columns import id_text
from cyme.watching.history.volume_file import Batch, write_original
from cyme.watching.history.writer import DAY_S, HistoryWriter
from tests import servers
from tests.waiting import eventually
from tests.watching.history import tasks

NOW = float(int(time.time())) - 7200
BROKER = "redis://:hunter2@localhost:6379/0"


def task(number, **more):
    return tasks.task(number, **{"at": NOW + number, **more})


class Watch:
    def __init__(self, home, url, workers, **options):
        self.settings = Settings(watch=True, instance_dir=home, store=url, **options)
        signals = SimpleNamespace(is_stop_asked=bool)
        self.watch = StoredWatch(Loaded(self.settings), workers, signals, self._start)
        self.parts = ShutdownStack(bool)
        self.directory = self.store = self.is_over = None

    def _start(self, loaded, parts, store):
        self.directory = loaded.settings.instance_dir
        self.store = store
        kept_s = self.settings.task_history_days * DAY_S
        self._writer = HistoryWriter(self.directory / TASKS_FILE, kept_s=kept_s, bytes_max=1 << 30)
        parts.at_end(self._writer.close)

    def begin(self):
        self.parts.stop()
        self.directory = self.store = None
        self.is_over = self.watch.begin(self.parts)
        return self

    @property
    def is_writer(self):
        return isinstance(self.store, Mirror)

    def write(self, *some, **more):
        write_original(self._writer, Batch(now=time.time(), tasks=some, **more), "b1", "life")

    def settle(self):
        self.store.step()
        while self.store.has_work and not self.store.fault():
            self.store.step()
        return self

    def stop(self):
        self.parts.stop()
        self.watch._server.close()

    def kill(self):
        """End without a last round, and leave the lease as it is."""
        server = self.watch._server
        pid = server._db.info.backend_pid
        server.close()
        server._options["port"] = 1
        self.stop()
        query = "SELECT 1 FROM pg_stat_activity WHERE pid = %s"
        eventually(lambda: not run(self.settings.store, query, pid))

    def select(self, query):
        with closing(sqlite3.connect(self.directory / TASKS_FILE)) as db:
            return db.execute(query).fetchall()

    def tasks(self):
        with closing(sqlite3.connect(self.directory / TASKS_FILE)) as db:
            uuids = db.execute("SELECT uuid FROM tasks ORDER BY position").fetchall()
            return [rows.known(db, id_text(uuid)) for (uuid,) in uuids]


def run(url, statement, *values):
    with psycopg.connect(url, autocommit=True) as db:
        cursor = db.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else None


@pytest.fixture(scope="session")
def store_room():
    with servers.postgres_database() as url:
        yield url


@pytest.fixture
def url(store_room):
    run(store_room, "DROP SCHEMA IF EXISTS cyme CASCADE")
    return store_room


@pytest.fixture
def sql(url):
    return lambda statement, *values: run(url, statement, *values)


@pytest.fixture
def start(tmp_path, url, monkeypatch):
    """Return a function that starts a watch, on an empty disk unless it names an earlier one."""
    monkeypatch.setattr(Mirror, "start", lambda _mirror: None)
    monkeypatch.setattr(files, "_TICK_NS", 0)
    watches = []

    def start(disk=None, *, url=url, workers="redis://localhost:6379/0", **options):
        home = tmp_path / (disk or f"disk{len(watches)}")
        watches.append(Watch(home, url, workers, **{"broker": BROKER, **options}))
        return watches[-1].begin()

    yield start
    for each in watches:
        each.stop()
