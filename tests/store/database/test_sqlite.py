import os
import sqlite3
import stat
import subprocess

import gevent
import pytest

from cyme.errors import DatabaseUnusable, SettingsError, StorageFull, StorageUnavailable
from cyme.store.database import sqlite, writer
from cyme.store.database.store import Database
from tests.waiting import eventually

from .samples import BRANCH, app

T = 10.0
BIG = "x" * 20_000


@pytest.fixture(autouse=True)
def _probes_quickly(monkeypatch):
    monkeypatch.setattr(writer, "PROBE_PERIOD_S", 0.05)


def execute(store, statement):
    return store.do(lambda session: session.execute(statement).fetchone()[0], T)


def big(name):
    return app(name, broker=f"amqp://h/{BIG}{name}")


def test_a_commit_is_on_the_disk_when_it_returns_and_the_files_are_their_owners_alone(
    sqlite_url, sqlite_path, database
):
    sqlite_path.touch()
    sqlite_path.chmod(0o666)
    store = database(sqlite_url)
    names = ("journal_mode", "synchronous", "foreign_keys", "busy_timeout")
    assert [execute(store, f"PRAGMA {name}") for name in names] == ["wal", 2, 1, 5000]
    store.write([app()], timeout_s=T)
    files = sorted(sqlite_path.parent.glob(sqlite_path.name + "*"))
    endings = [file.name.removeprefix(sqlite_path.name) for file in files]
    assert endings == ["", "-shm", "-wal", ".lock"]
    assert {stat.S_IMODE(file.stat().st_mode) for file in files} == {0o600}


@pytest.mark.parametrize(
    "url", ["sqlite://relative/path", "sqlite:///", "oracle://h/x", "cyme.sqlite", "sqlite://["]
)
def test_refuses_a_url_that_names_no_database(url, database):
    with pytest.raises(SettingsError, match=r"sqlite:///|not a URL"):
        database(url)


@pytest.mark.parametrize("slashes", ["", "/"])
def test_takes_an_absolute_path_with_three_or_four_slashes(slashes, tmp_path, database):
    database(f"sqlite://{slashes}{tmp_path}/with%20space.sqlite")
    assert (tmp_path / "with space.sqlite").exists()


def test_refuses_a_file_that_is_no_database_and_may_be_opened_later(sqlite_url, sqlite_path):
    sqlite_path.write_bytes(b"not a database " * 1000)
    before = sqlite_path.read_bytes()
    store = Database(sqlite_url, branch_id=BRANCH, backup_dir=sqlite_path.parent)
    with pytest.raises(DatabaseUnusable, match=f"{sqlite_path} is damaged"):
        store.open()
    assert sqlite_path.read_bytes() == before
    sqlite_path.unlink()
    store.open()
    store.write([app()], timeout_s=T)
    store.close(T)


def test_names_the_backups_of_a_damaged_database(sqlite_url, sqlite_path, database):
    store = database(sqlite_url)
    store.write([app(f"a{n}") for n in range(500)], timeout_s=T)
    store.close(T)
    backup = sqlite_path.parent / "backups" / "cyme-schema1-20260101T000000000000Z.sqlite"
    backup.parent.mkdir()
    backup.touch()
    with sqlite_path.open("r+b") as file:
        file.seek(3 * 4096)
        file.write(os.urandom(8 * 4096))
    with pytest.raises(DatabaseUnusable, match=f"is damaged.*{backup}"):
        database(sqlite_url)


@pytest.mark.parametrize("location", ["{0}/file/x", "/proc/cyme.sqlite", "{0}/missing/x", "{0}"])
def test_reports_where_it_cannot_write(location, tmp_path, database):
    (tmp_path / "file").touch()
    path = location.format(tmp_path)
    with pytest.raises(DatabaseUnusable, match=f"{path} cannot be written"):
        database(f"sqlite://{path}")


def test_a_full_database_takes_what_still_fits_and_recovers_by_itself(sqlite_url, database):
    store = database(sqlite_url)
    store.write([app("small")], timeout_s=T)
    execute(store, f"PRAGMA max_page_count = {execute(store, 'PRAGMA page_count')}")
    large = gevent.spawn(store.write, [big("large"), app("half")], timeout_s=T)
    small = gevent.spawn(store.write, [app("small", version=2)], timeout_s=T)
    gevent.joinall([large, small])
    assert isinstance(large.exception, StorageFull)
    assert small.exception is None
    with pytest.raises(StorageFull):
        store.write([big("large")], timeout_s=T)
    assert not store.healthy()
    assert store.load() == [app("small", version=2)], "reads are served, nothing is half written"
    execute(store, "PRAGMA max_page_count = 1000000")
    eventually(store.healthy)
    store.write([big("after")], timeout_s=T)


def test_a_full_disk_refuses_writes_and_recovers_by_itself(small_disk, database):
    store = database(f"sqlite://{small_disk}/cyme.sqlite")
    acknowledged = []

    def fill():
        for number in range(200):
            store.write([big(f"a{number}")], timeout_s=T)
            acknowledged.append(big(f"a{number}"))

    with pytest.raises(StorageFull, match="no room"):
        fill()
    assert not store.healthy()
    assert store.load() == acknowledged != []
    subprocess.run(["mount", "-o", "remount,size=8m", str(small_disk)], check=True)
    eventually(store.healthy)
    store.write([big("after")], timeout_s=T)
    store.close(T)
    assert len(database(f"sqlite://{small_disk}/cyme.sqlite").load()) == len(acknowledged) + 1


def test_does_not_open_on_a_read_only_disk(small_disk, database):
    subprocess.run(["mount", "-o", "remount,ro", str(small_disk)], check=True)
    with pytest.raises(DatabaseUnusable, match="Read-only"):
        database(f"sqlite://{small_disk}/cyme.sqlite")


def test_waits_for_another_program_and_then_gives_up(
    sqlite_url, sqlite_path, database, monkeypatch
):
    monkeypatch.setattr(sqlite, "BUSY_TIMEOUT_S", 0.2)
    store = database(sqlite_url)
    shell = sqlite3.connect(sqlite_path, isolation_level=None)
    shell.execute("BEGIN IMMEDIATE")
    with pytest.raises(StorageUnavailable, match="another program has locked it"):
        store.write([app()], timeout_s=T)
    shell.execute("COMMIT")
    shell.close()
    eventually(store.healthy)
    store.write([app()], timeout_s=T)


@pytest.mark.parametrize(("replaced", "why"), [(False, "is gone"), (True, "was replaced")])
def test_does_not_write_to_a_file_that_nobody_can_find_until_it_is_put_back(
    sqlite_url, sqlite_path, database, replaced, why
):
    store = database(sqlite_url)
    store.write([app("before")], timeout_s=T)
    moved = sqlite_path.rename(sqlite_path.with_suffix(".moved"))
    if replaced:
        sqlite_path.touch()
    with pytest.raises(StorageUnavailable, match=why):
        store.write([app("lost")], timeout_s=T)
    assert not store.healthy()
    moved.rename(sqlite_path)
    eventually(store.healthy)
    store.write([app("after")], timeout_s=T)
    assert {record.name for record in store.load()} == {"before", "after"}


def test_refuses_only_a_sqlite_that_cannot_write_a_record(sqlite_url, database, monkeypatch):
    monkeypatch.setattr(sqlite3, "sqlite_version", "3.22.0")
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 22, 0))
    with pytest.raises(DatabaseUnusable, match=r"has SQLite 3\.22\.0, and Cyme needs 3\.24 or"):
        database(sqlite_url)
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 24, 0))
    assert database(sqlite_url).load() == []
