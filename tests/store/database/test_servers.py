import socket
import sys
import time
from contextlib import ExitStack
from urllib.parse import urlsplit

import gevent
import pytest

from cyme.errors import (
    DatabaseUnusable,
    DeadlineExceeded,
    DirectoryLocked,
    SettingsError,
    StorageUnavailable,
)
from cyme.store.database import servers, writer
from tests import servers as rooms
from tests.own_servers import pgbouncer
from tests.proxy import FreezingProxy
from tests.waiting import eventually

from .samples import app

T = 10.0


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(servers, "LOCK_WAIT_S", 0.5)
    monkeypatch.setattr(writer, "PROBE_PERIOD_S", 0.05)


class Relay(FreezingProxy):
    """A server that comes back where it was, after ``stop``."""

    def come_back(self):
        self._listener = socket.create_server(("127.0.0.1", urlsplit(self.url).port))
        self.start()


@pytest.fixture
def relay(server_url):
    made = Relay(server_url)
    made.start()
    yield made
    made.stop()


def test_a_connection_that_died_unseen_is_replaced(server_url, database):
    store = database(server_url)
    store.write([app("before")], timeout_s=T)
    with pytest.raises(StorageUnavailable):
        store.do(_end_own_connection, T)
    store.write([app("after")], timeout_s=T)
    assert len(store.load()) == 2
    with pytest.raises(DirectoryLocked):
        database(server_url)


@pytest.mark.parametrize("is_used", [True, False])
def test_recovers_by_itself_when_the_server_is_back(relay, database, monkeypatch, is_used):
    monkeypatch.setattr(writer, "IDLE_PROBE_PERIOD_S", 30.0 if is_used else 0.05)
    store = database(relay.url)
    store.write([app("before")], timeout_s=T)
    relay.stop()
    if not is_used:
        eventually(lambda: not store.healthy())
    with pytest.raises(StorageUnavailable, match="cannot be reached"):
        store.write([app("lost")], timeout_s=T)
    assert "cannot be reached" in str(store.fault())
    relay.come_back()
    eventually(store.healthy)
    store.write([app("after")], timeout_s=T)
    assert {record.name for record in store.load()} == {"before", "after"}


def test_a_server_that_hangs_delays_nobody_past_his_deadline(relay, database, monkeypatch):
    monkeypatch.setattr(writer, "STUCK_AFTER_S", 0.2)
    store = database(relay.url)
    relay.freeze()
    started = time.monotonic()
    with pytest.raises(DeadlineExceeded):
        store.write([app("unknown")], timeout_s=0.3)
    assert time.monotonic() - started < 10
    eventually(lambda: not store.healthy())
    assert "has not answered for" in str(store.fault())
    relay.thaw()
    eventually(store.healthy)
    store.write([app("after")], timeout_s=T)


def test_another_branch_may_take_over_and_the_first_writes_no_more(server_url, relay, database):
    first = database(relay.url)
    relay.stop()
    second = database(server_url)
    relay.come_back()
    with pytest.raises(StorageUnavailable, match="Another branch uses"):
        first.write([app("first")], timeout_s=T)
    second.write([app("second")], timeout_s=T)
    assert second.load() == [app("second")]
    second.close(T)
    eventually(first.healthy)
    assert first.load() == [app("second")]


def test_two_databases_of_one_server_do_not_meet(server_url, database):
    room = rooms.postgres_database if "postgres" in server_url else rooms.mysql_database
    with room() as other_url:
        one, two = database(server_url), database(other_url)
        one.write([app("one")], timeout_s=T)
        assert two.load() == []
        two.close(T)


@pytest.mark.parametrize("change", ["password", "database", "port"])
def test_explains_what_is_wrong_when_it_cannot_connect(server_url, change, database):
    url = {
        "password": server_url.replace("@", "nobody:s3cret@"),
        "database": server_url + "_nowhere",
        "port": server_url.replace(":5432", ":1").replace(":3306", ":1"),
    }[change]
    with pytest.raises(DatabaseUnusable, match="Check that the server runs") as caught:
        database(url)
    assert "s3cret" not in caught.value.detail


@pytest.mark.parametrize("scheme", ["postgresql", "mysql"])
def test_what_takes_connections_and_sends_nothing_holds_no_start_up(scheme, database, monkeypatch):
    monkeypatch.setattr(servers, "CONNECT_TIMEOUT_S", 2)
    started = time.monotonic()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        with pytest.raises(DatabaseUnusable, match="Check that the server runs"):
            database(f"{scheme}://u@127.0.0.1:{port}/x?connect_timeout=2")
    assert time.monotonic() - started < 10


@pytest.mark.parametrize(
    ("url", "module"), [("postgresql://h/x", "psycopg"), ("mysql://h/x", "pymysql")]
)
def test_names_the_package_that_is_missing(url, module, database, monkeypatch):
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(DatabaseUnusable, match=f"pip install '{module}"):
        database(url)


@pytest.mark.parametrize("url", ["postgresql://h", "mysql:///x", "postgres://h:port/x"])
def test_refuses_a_url_that_lacks_a_part(url, database):
    with pytest.raises(SettingsError):
        database(url)


def test_options_in_the_url_reach_the_driver(server_url, database):
    option = "connect_timeout=3" if "postgres" in server_url else "charset=utf8mb4"
    database(f"{server_url}?{option}").close(T)
    with pytest.raises(DatabaseUnusable, match="no_such_option"):
        database(f"{server_url}?no_such_option=1")


def test_a_number_in_the_url_is_one_for_the_driver(database):
    with pytest.raises(DatabaseUnusable, match="Can't connect"):
        database("mysql://u@127.0.0.1:1/x?connect_timeout=3")


def _end_own_connection(session):
    if "postgres" in session._backend.name:
        session.execute("SELECT pg_terminate_backend(pg_backend_pid())")
    else:
        session.execute("KILL CONNECTION_ID()")
    gevent.idle()


@pytest.fixture
def pooled(postgres_url):
    """Return what starts a PgBouncer of a pool mode before the database, and returns its URL."""
    with ExitStack() as pools:
        yield lambda mode: pools.enter_context(
            pgbouncer(postgres_url, mode, is_required=rooms.is_required("pgbouncer"))
        )


@pytest.mark.postgres
def test_works_through_a_pool_of_sessions(pooled, database):
    url = pooled("session")
    store = database(url)
    store.write([app("one")], timeout_s=T)
    assert len(store.load()) == 1
    with pytest.raises(DirectoryLocked):
        database(url)


@pytest.mark.postgres
def test_refuses_a_pool_that_keeps_no_lock(pooled, database):
    with pytest.raises(DatabaseUnusable, match="pool_mode=session"):
        database(pooled("transaction"))
