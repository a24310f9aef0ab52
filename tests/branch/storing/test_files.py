"""The small state of a watch travels to a store and back, without the broker's password."""

import sqlite3
from contextlib import closing

import pytest

from cyme.branch.directory import MUTES_FILE, database_url
from cyme.branch.registry import ADMIN_TOKEN_FILE
from cyme.branch.storing.server import PART_BYTES
from cyme.models.records import App, Broker, Release, ReleaseKind, Revision, Stamp, WorkerSpec
from cyme.store.database.records import broker_digest
from cyme.store.database.store import Database
from cyme.values import replace
from cyme.watching.audit.file import AUDIT_FILE, AuditFile
from tests.branch.storing.conftest import BROKER

pytestmark = pytest.mark.postgres


def records(watch):
    database = Database(database_url(watch.directory), branch_id="b1", backup_dir=watch.directory)
    database.open()
    watch.parts.at_end(lambda: database.close(5))
    return database


def test_the_store_has_no_password_and_a_successor_uses_its_own(start, sql):
    first = start()
    spec = WorkerSpec(broker=Broker(BROKER), result_backend=BROKER.replace("/0", "/1"))
    app = App(name="shop", spec=spec, stamp=Stamp(1, 0, "b1"), created_at=1.0, updated_at=1.0)
    earlier = replace(spec, broker=Broker(BROKER.replace("hunter2", "hunter1")))
    release = Release(
        app="shop",
        name="1",
        kind=next(iter(ReleaseKind)),
        by="ann",
        before=Revision(spec=earlier),
        after=Revision(spec=spec),
        app_created_at=1.0,
        app_stamp=app.stamp,
        stamp=app.stamp,
    )
    records(first).write([app, release], timeout_s=5)
    (first.directory / ADMIN_TOKEN_FILE).write_text("cyme_a_token")
    first.settle().kill()
    everything = b"".join(part for (part,) in sql("SELECT content FROM cyme.stored_files"))
    assert b"shop" in everything
    for secret in ("hunter1", "hunter2", broker_digest(BROKER), "cyme_a_token"):
        assert secret.encode() not in everything
    rotated = BROKER.replace("hunter2", "rotated")
    app, release = records(start(broker=rotated)).load()
    assert (app.spec.broker.url, release.after.spec) == (rotated, app.spec)


def test_only_the_changed_parts_of_a_file_are_sent(start, sql):
    watch = start()
    path = watch.directory / MUTES_FILE
    path.write_bytes(b"a" * 3 * PART_BYTES)
    watch.settle()
    versions = "SELECT xmin::text FROM cyme.stored_files ORDER BY part"
    before = sql(versions)
    path.write_bytes(b"a" * PART_BYTES + b"b")
    watch.settle().kill()
    assert [each in before for each in sql(versions)] == [True, False]
    assert (start().directory / MUTES_FILE).read_bytes() == b"a" * PART_BYTES + b"b"


def test_a_missing_file_stays_in_the_store_and_comes_back(start):
    watch = start()
    path = watch.directory / MUTES_FILE
    path.write_text("kept")
    watch.settle()
    path.unlink()
    watch.settle().begin()
    assert path.read_text() == "kept"


def test_an_empty_file_in_place_of_a_damaged_one_does_not_reach_the_store(start):
    watch = start()
    path = watch.directory / AUDIT_FILE
    with closing(sqlite3.connect(path)) as db:
        db.execute("CREATE TABLE kept (a)")
    watch.settle()
    path.replace(path.with_suffix(".damaged"))
    AuditFile(path).end()
    assert watch.settle().is_over()
    assert watch.begin().is_writer
    assert b"kept" in path.read_bytes()
