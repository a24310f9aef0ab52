"""A record that is learned from another branch waits for no write, and no write undoes it."""

import pytest

from cyme.models.records import Stamp, tombstones
from cyme.values import replace
from tests.doubles import spy, stub
from tests.store.records.known import APP, INSTANCE, QUEUE, TAKEN

DELETED = replace(QUEUE, deleted=True, stamp=Stamp(2, 0, "b2"), version=2)


@pytest.fixture
def prune(record_store, clock, monkeypatch):
    """Forgets every tombstone."""
    monkeypatch.setattr(tombstones, "KEPT_MAX", 0)
    return lambda: record_store.prune(clock.wall())


def test_a_takeover_that_is_learned_during_a_write_outlasts_it(record_store, store):
    store.before_write = lambda _records: record_store.learn([TAKEN])
    record_store.commit([replace(INSTANCE, queues=(), stamp=Stamp(5, 0, "b1"), version=2)], 5.0)
    instance = record_store.instance(INSTANCE.name)
    assert (instance.owner, instance.queues) == ("b2", ())


def test_a_learned_tombstone_that_is_forgotten_is_not_stored(record_store, store, prune):
    record_store.learn([DELETED])
    assert prune() == 1
    record_store.keep_learned()
    assert (store.writes, store.load()) == ([], [APP, INSTANCE])


def test_a_record_that_is_created_while_its_tombstone_is_forgotten_stays(
    record_store, store, prune
):
    again = replace(QUEUE, stamp=Stamp(3, 0, "b2"), version=3)
    record_store.apply([DELETED])
    stub(store, "forget", side_effect=lambda _records: record_store.learn([again]))
    assert prune() == 0
    assert record_store.queue("shop", QUEUE.name) == again


def test_without_old_tombstones_the_store_is_left_alone(store, prune):
    forget = spy(store, "forget")
    assert prune() == 0
    forget.assert_not_called()
