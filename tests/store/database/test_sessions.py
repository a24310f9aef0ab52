"""Opening a database, and what a failed work leaves of its connection."""

import json
import sqlite3
from contextlib import closing
from types import SimpleNamespace
from urllib.parse import urlsplit

import gevent
import peewee
import pytest

from cyme.errors import CymeError, DatabaseUnusable, DirectoryLocked, SettingsError
from cyme.store.database import servers
from cyme.store.database.records import row_of
from cyme.store.database.servers import Mysql, Postgres
from cyme.store.database.session import DatabaseSession, Failed
from cyme.store.database.sqlite import Sqlite
from tests.rules.cluster import known

from .samples import BRANCH

T = 30.0
NOTES = (("CREATE TABLE notes (size INTEGER CHECK (size > 0))",),)


@pytest.fixture
def session(sqlite_path, tmp_path):
    backend = Sqlite(sqlite_path, tmp_path / "backups")
    with closing(DatabaseSession(backend, branch_id=BRANCH, migrations=NOTES)) as session:
        session.open()
        yield session


def test_a_damaged_database_is_refused_and_a_missing_backup_is_named(session, sqlite_path):
    session.close()
    with closing(sqlite3.connect(sqlite_path)) as other:
        other.executescript("PRAGMA ignore_check_constraints = ON; INSERT INTO notes VALUES (0)")
    with pytest.raises(DatabaseUnusable, match=r"is damaged .* There is no backup in"):
        session.open()


def test_a_work_that_fails_halfway_leaves_nothing(session):
    def half(session):
        session.execute("INSERT INTO notes VALUES (1)")
        session.execute("INSERT INTO notes VALUES (0)")

    [outcome] = session.perform([half])
    assert isinstance(outcome, Failed)
    assert session.execute("SELECT * FROM notes").fetchall() == []


def test_a_work_whose_connection_is_lost_is_repeated_on_a_new_one(session):
    lost = session.db

    def work(session):
        if session.db is lost:
            raise peewee.InterfaceError("the connection is closed")
        return "done"

    assert session.perform([work]) == ["done"]


def test_refused_content_does_not_make_a_database_unhealthy(database, sqlite_url):
    store = database(sqlite_url, migrations=NOTES)
    with pytest.raises(CymeError):
        store.do(lambda session: session.execute("INSERT INTO notes VALUES (0)"), T)
    assert store.fault() is None


def test_a_work_that_waits_when_the_database_closes_is_done(database, sqlite_url):
    store = database(sqlite_url, migrations=NOTES)
    working = gevent.spawn(store.do, lambda _session: "done", T)
    gevent.spawn(store.close, T).join(T)
    assert working.get(timeout=T) == "done"


def test_the_url_of_an_unknown_database_is_quoted_without_its_password(database):
    with pytest.raises(SettingsError, match="names no database") as raised:
        database("oracle://ann:hush-hush@127.0.0.1/cyme")
    assert "hush" not in str(raised.value)


def test_the_content_of_a_release_repeats_none_of_its_columns():
    row = row_of(known.release())
    assert json.loads(row["content"]).keys().isdisjoint([*row, "stamp"])


class Server:
    """Stands for a database class of peewee, and keeps the connections that are opened."""

    def __init__(self):
        self.connections = []
        self.greeting_pid = 7  # a pool makes one up
        self.is_locked = False

    def __call__(self, *_arguments, **_options):
        self.connections.append(Connection(self))
        return self.connections[-1]

    def open_connections(self):
        return [each for each in self.connections if each.is_open]


class Connection:
    def __init__(self, server):
        self.server = server
        self.is_open = False

    def connect(self):
        self.is_open = True

    def close(self):
        self.is_open = False

    def connection(self):
        return SimpleNamespace(info=SimpleNamespace(backend_pid=self.server.greeting_pid))

    def execute_sql(self, sql, _parameters):
        answer = 7 if "pg_backend_pid" in sql else int(not self.server.is_locked)
        return SimpleNamespace(fetchone=lambda: (answer,))


@pytest.fixture
def server(monkeypatch):
    server = Server()
    monkeypatch.setattr(peewee, "PostgresqlDatabase", server)
    monkeypatch.setattr(peewee, "MySQLDatabase", server)
    monkeypatch.setattr(servers, "LOCK_WAIT_S", -1.0)
    return server


def connect(backend):
    return backend(urlsplit("any://127.0.0.1/cyme")).connect()


def test_a_direct_connection_to_postgresql_is_the_only_one(server):
    assert [connect(Postgres)] == server.connections


def test_a_pool_that_shares_sessions_is_refused(server):
    server.greeting_pid = 1234
    with pytest.raises(DatabaseUnusable, match="pool in transaction mode"):
        connect(Postgres)
    assert server.open_connections() == []


@pytest.mark.parametrize("backend", [Postgres, Mysql])
def test_the_database_of_another_running_branch_is_refused(server, backend):
    server.is_locked = True
    with pytest.raises(DirectoryLocked, match="Another branch uses"):
        connect(backend)
    assert server.open_connections() == []
