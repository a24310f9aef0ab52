"""What every kind of database must do alike."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cyme.errors import DatabaseUnusable, DirectoryLocked, InvalidRequest, StorageUnavailable
from cyme.models.records.sync_items import key_of
from cyme.store.database import servers
from cyme.store.database.models import AboutTable, BrokerTable, KeptResult
from cyme.store.database.store import _TABLES

from .samples import ALIKE, app, instance, queue, records, refused, tombstone

T = 10.0


def by_key(found):
    return {key_of(record): record for record in found}


@pytest.mark.long
def test_returns_what_was_written_last_also_after_a_restart(url, database):
    first = database(url)
    for written in ([app("shop", version=2)], ALIKE):
        first.write(written, timeout_s=T)
    first.close(T)
    store = database(url)
    assert by_key(store.load()) == by_key(ALIKE)

    @settings(max_examples=25)
    @given(st.lists(records, max_size=5))
    def any_survive(written):
        store.write(written, timeout_s=T)
        assert by_key(written).items() <= by_key(store.load()).items()

    any_survive()


def test_the_columns_are_those_that_the_models_name(url, database):
    store = database(url)
    for table in (AboutTable, BrokerTable, KeptResult, *_TABLES.values()):
        columns = store.do(lambda session, t=table: session.db.get_columns(t._meta.table_name), T)
        assert {each.name for each in columns} == set(table._meta.columns)


def test_writes_all_records_or_none(url, database):
    store = database(url)
    store.write([app("before")], timeout_s=T)
    with pytest.raises(StorageUnavailable):
        store.write([app("fine"), refused()], timeout_s=T)
    with pytest.raises(InvalidRequest):
        store.write([app("fine"), app("bad", broker="amqp://h/\0")], timeout_s=T)
    assert store.load() == [app("before")]
    assert store.healthy(), "a content that is refused says nothing about the database"


def test_forgets_tombstones_and_nothing_that_lives(url, database):
    store = database(url)
    dead = [tombstone(each) for each in (app("dead"), queue("dead"), instance("dead"))]
    alive = [app("alive"), queue("q")]
    store.write([*dead, *alive], timeout_s=T)
    store.forget([*dead, *alive, instance("never was")])
    assert store.load() == alive


def test_keeps_the_brokers_that_are_used_and_no_others(url, database):
    store = database(url)
    shared = instance(broker="amqp://shared@h//")
    store.write([app(broker="amqp://old:pw@h//"), shared], timeout_s=T)
    store.write([app(broker="amqp://new:pw@h//")], timeout_s=T)
    with pytest.raises(StorageUnavailable):
        store.do(lambda session: session.execute("DELETE FROM cyme_broker"), T)
    urls = store.do(lambda session: {row["url"] for row in session.rows(BrokerTable)}, T)
    assert urls == {"amqp://new:pw@h//", "amqp://shared@h//"}


def test_another_branch_is_kept_out_while_it_is_open_and_for_ever(url, database, monkeypatch):
    monkeypatch.setattr(servers, "LOCK_WAIT_S", 0.2)
    first = database(url, branch_id="branch-a")
    with pytest.raises(DirectoryLocked, match="Another branch uses"):
        database(url, branch_id="branch-a")
    first.write([app()], timeout_s=T)
    first.close(T)
    with pytest.raises(DatabaseUnusable, match=r"'branch-a'.*'branch-b'"):
        database(url, branch_id="branch-b")
    assert database(url, branch_id="branch-a").load() == [app()]


def test_is_closed_after_closing(sqlite_url, database):
    store = database(sqlite_url)
    store.write([], timeout_s=T)
    store.forget([])
    assert (store.healthy(), store.works) == (True, 0)
    store.close(T)
    assert not store.healthy()
    with pytest.raises(StorageUnavailable):
        store.write([app()], timeout_s=T)
    store.close(T)
