"""Which watch writes a store, and what it does while the store fails."""

import shutil

import pytest

from cyme.branch.directory import CLUSTER_TOKENS_FILE, MUTES_FILE
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.storing import mirror, server
from cyme.errors import DatabaseUnusable, SchemaTooNew, SettingsError
from cyme.models.access import Role
from tests.branch.storing.conftest import task
from tests.own_servers import pgbouncer
from tests.servers import is_required

pytestmark = pytest.mark.postgres

NOBODY = "postgresql://ann:hunter2@127.0.0.1:1/shop"

FULL = """
CREATE FUNCTION cyme.refuse() RETURNS trigger LANGUAGE plpgsql AS
$$ BEGIN RAISE disk_full USING MESSAGE = 'No space left on device'; END $$;
CREATE TRIGGER is_full BEFORE INSERT ON cyme.stored_tasks EXECUTE FUNCTION cyme.refuse();
CREATE TRIGGER is_full BEFORE INSERT ON cyme.stored_files EXECUTE FUNCTION cyme.refuse();
"""
EXPIRE = "UPDATE cyme.store SET renewed_at = now() - interval '1 day'"


@pytest.fixture
def first(start):
    watch = start("first")
    watch.write(task(1))
    (watch.directory / CLUSTER_TOKENS_FILE).write_text("ann")
    (watch.directory / MUTES_FILE).write_text("muted")
    return watch.settle()


def test_a_second_watch_has_the_tokens_and_takes_over_after_a_stop(start, first):
    second = start()
    assert (second.is_writer, second.is_over(), second.store.has_tokens()) == (False,) * 3
    (first.directory / CLUSTER_TOKENS_FILE).write_text("revoked")
    first.settle()
    assert second.is_over()
    assert (second.begin().directory / CLUSTER_TOKENS_FILE).read_text() == "revoked"
    for each in (first, second):
        each.write(task(2))
    first.stop()
    assert second.is_over()
    assert second.begin().settle().select("SELECT sum(ended) FROM minutes") == [(2,)]


def test_a_revocation_at_a_second_watch_outlasts_its_restarts_and_its_takeover(start):
    def valid(watch):
        return [each.name for each in DirectoryTokens(watch.directory).valid()]

    first = start()
    for name in ("ann", "bob"):
        DirectoryTokens(first.directory).create(name, Role.VIEWER)
    first.settle()
    second = start()
    DirectoryTokens(second.directory).revoke("ann")
    assert valid(second.begin()) == ["bob"]
    first.stop()
    assert valid(second.begin()) == ["bob"]
    second.stop()
    assert valid(start()) == ["bob"]


def test_a_second_watch_names_the_history_that_it_lacks(start, first):
    assert start().select("SELECT since, reason FROM spans") == [(0, "not-loaded")]


def test_behind_a_pool_the_lease_expires_and_the_second_keeps_what_it_heard(start, url, sql):
    with pgbouncer(url, "transaction", is_required=is_required("pgbouncer")) as pooled:
        first = start(url=pooled)
        first.write(task(1))
        first.settle().kill()
        second = start(url=pooled)
        second.write(task(2))
        assert not second.is_over()
        sql(EXPIRE)
        assert second.is_over()
        assert len(second.begin().settle().tasks()) == 2
        second.stop()
    assert sql("SELECT count(*) FROM cyme.tasks") == [(2,)]


def test_a_watch_that_has_lost_its_lease_writes_nothing(start, first, sql):
    sql(EXPIRE)
    second = start().settle()
    second.stop()
    (first.directory / MUTES_FILE).write_text("stale")
    first.write(task(2))
    assert first.settle().is_over()
    first.begin().settle()
    assert ((first.directory / MUTES_FILE).read_text(), len(first.tasks())) == ("muted", 1)


def test_an_old_copy_of_the_directory_gives_way(start, first, tmp_path):
    first.stop()
    shutil.copytree(first.directory, tmp_path / "snapshot")
    (first.begin().directory / CLUSTER_TOKENS_FILE).write_text("revoked")
    first.stop()
    assert (start("snapshot").directory / CLUSTER_TOKENS_FILE).read_text() == "revoked"


def test_a_directory_that_the_store_has_never_seen_is_kept_aside(start, first, tmp_path):
    first.stop()
    (tmp_path / "volume").mkdir(mode=0o700)
    (tmp_path / "volume" / MUTES_FILE).write_text("other")
    directory = start("volume").settle().directory
    assert (directory / MUTES_FILE).read_text() == "muted"
    assert [each.read_text() for each in directory.glob("before-store-*/*")] == ["other"]


def test_a_full_store_is_reported_and_gets_everything_afterwards(start, first, sql, monkeypatch):
    monkeypatch.setattr(mirror, "CONFIRM_TIMEOUT_S", 0.0)
    sql(FULL)
    first.write(task(2))
    (first.directory / CLUSTER_TOKENS_FILE).write_text("revoked")
    assert "No space left" in first.settle().store.fault()
    assert not first.store.has_tokens()
    assert not start().is_writer
    sql("DROP FUNCTION cyme.refuse CASCADE")
    assert (first.settle().store.fault(), first.store.has_tokens()) == ("", True)
    assert sql("SELECT count(*) FROM cyme.tasks") == [(2,)]


def test_a_new_watch_serves_as_the_second_while_the_store_is_read_only(start, first, url):
    first.stop()
    watch = start(url=f"{url}?options=-cdefault_transaction_read_only%3Don")
    assert (watch.is_writer, watch.is_over()) == (False, False)
    assert "read-only" in watch.store.fault()
    assert (watch.directory / MUTES_FILE).read_text() == "muted"


def test_only_a_watch_that_has_read_its_store_starts_without_it(start, first, caplog):
    first.stop()
    assert start(url=NOBODY).store is None
    alone = start("first", url=NOBODY)
    alone.write(task(2))
    assert "127.0.0.1:1/shop" in alone.settle().store.fault()
    alone.stop()
    assert "hunter2" not in caplog.text
    start("first").stop()
    assert len(start().settle().tasks()) == 2


def test_after_a_common_outage_the_holder_comes_first(start, first, sql, monkeypatch):
    second = start()
    sql(
        "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity"
        " WHERE datname = current_database() AND application_name = 'cyme'"
    )
    assert not second.is_over()
    assert not second.is_over()
    monkeypatch.setattr(server, "LEASE_S", 0.0)
    assert second.is_over()


@pytest.mark.parametrize(
    "loss",
    [
        "DROP SCHEMA cyme CASCADE",
        "TRUNCATE cyme.stored_tasks, cyme.stored_files; UPDATE cyme.store SET round = 0",
    ],
)
def test_a_store_that_has_lost_changes_gets_them_again(start, first, sql, loss):
    sql(loss)
    first.settle().settle().kill()
    second = start().settle()
    assert ((second.directory / MUTES_FILE).read_text(), len(second.tasks())) == ("muted", 1)


def test_a_store_of_another_broker_or_of_a_later_version_is_refused(start, first, sql):
    first.stop()
    with pytest.raises(DatabaseUnusable, match="belongs to the workers on redis://localhost"):
        start(workers="amqp://rabbit:5672//")
    sql("UPDATE cyme.store SET broker = NULL")
    assert start(workers="amqp://rabbit:5672//").settle().tasks()
    sql("UPDATE cyme.store SET version = 99")
    with pytest.raises(SchemaTooNew, match="Upgrade Cyme"):
        start("first")


def test_a_wrong_url_is_refused_without_its_password(start, url):
    with pytest.raises(DatabaseUnusable, match="does not exist"):
        start(url=f"{url}_none")
    with pytest.raises(SettingsError) as refusal:
        start(url=f"{NOBODY}?colour=red")
    assert "hunter2" not in str(refusal.value)


def test_a_user_needs_only_the_schema(start, url, sql):
    role = url.rpartition("/")[2]
    as_role = f"{url}?options=-crole%3D{role}"
    sql(f"CREATE ROLE {role}")
    try:
        with pytest.raises(DatabaseUnusable, match="CREATE SCHEMA cyme AUTHORIZATION"):
            start(url=as_role)
        sql(f"CREATE SCHEMA cyme AUTHORIZATION {role}")
        first = start(url=as_role)
        first.write(task(1))
        first.settle()
        second = start(url=as_role)
        assert not second.is_writer
        first.kill()
        assert len(second.begin().settle().tasks()) == 1
        second.stop()
    finally:
        sql(f"DROP OWNED BY {role} CASCADE; DROP ROLE {role}")
