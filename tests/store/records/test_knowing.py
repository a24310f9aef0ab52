"""A record store knows what its store has, and changes both together."""

import pytest

from cyme.errors import DeadlineExceeded, StorageFull
from cyme.models.changes import tombstone
from cyme.models.records import BranchId, ReleaseState, Stamp
from cyme.values import replace
from tests.rules import records
from tests.rules.cluster import known
from tests.store.records.known import APP, INSTANCE, QUEUE, TAKEN
from tests.support import WALL_S


def test_knows_what_the_store_had_and_nothing_else(record_store):
    assert record_store.loaded
    assert (record_store.app("shop"), record_store.queue("shop", "tasks")) == (APP, QUEUE)
    assert record_store.instances_of("shop") == record_store.instances_owned() == [INSTANCE]
    assert record_store.queues_consumed(INSTANCE) == [QUEUE]
    assert set(record_store.records()) == {APP, INSTANCE, QUEUE}
    unknown = [
        record_store.app("x"),
        record_store.app_or_tombstone("x"),
        record_store.instance("x"),
        record_store.queue("shop", "x"),
        record_store.queue("x", "tasks"),
        record_store.same(records.queue("tasks", app="x")),
    ]
    assert unknown == [None] * 6
    assert record_store.queues_of("x") == record_store.instances_of("x") == []
    assert record_store.instances_owned("b2") == []


def test_lists_by_name(record_store):
    more = [records.app("bar"), records.instance("a1"), records.queue("fast")]
    record_store.commit([*more, records.instance("z", app="bar")], 1.0)
    for listed, names in (
        (record_store.apps(), ["bar", "shop"]),
        (record_store.instances(), ["a1", "w1", "z"]),
        (record_store.instances_of("shop"), ["a1", "w1"]),
        (record_store.queues_of("shop"), ["fast", "tasks"]),
    ):
        assert [record.name for record in listed] == names
    assert record_store.count_owned("b1") == 3


def test_what_is_deleted_is_known_as_a_tombstone_only(record_store):
    later = record_store.next_stamp()
    gone = [tombstone(each, later, WALL_S) for each in (APP, QUEUE, INSTANCE)]
    record_store.commit(gone, 1.0)
    assert record_store.apps() == record_store.instances() == record_store.queues_of("shop") == []
    assert record_store.instances_of("shop") == record_store.instances_owned() == []
    assert [
        record_store.app_or_tombstone("shop"),
        record_store.queue_or_tombstone("shop", "tasks"),
        record_store.instance_or_tombstone("w1"),
    ] == gone


def test_an_instance_that_changes_hands_changes_lists(record_store):
    record_store.apply([replace(INSTANCE, owner=BranchId("b2"), epoch=2)])
    assert record_store.instances_owned() == []
    assert [instance.name for instance in record_store.instances_owned("b2")] == ["w1"]
    assert [instance.name for instance in record_store.instances_of("shop")] == ["w1"]


def test_older_records_change_nothing(record_store):
    old = Stamp(-1, 0, "b1")
    record_store.apply([replace(each, stamp=old, version=9) for each in (APP, QUEUE, INSTANCE)])
    assert set(record_store.records()) == {APP, INSTANCE, QUEUE}


def test_a_commit_is_durable_then_applied_then_announced(record_store, store):
    record_store.apply([TAKEN])
    changed = replace(INSTANCE, stamp=record_store.next_stamp(), version=2)
    both = replace(changed, owner=TAKEN.owner, epoch=TAKEN.epoch)
    assert record_store.commit([changed], 1.0) == [both]
    assert record_store.commit([INSTANCE], 1.0) == [both]
    assert store.writes == [(both,)]
    assert record_store.notified == [([both], True)] * 2


@pytest.mark.parametrize("failure", [StorageFull("The disk is full."), DeadlineExceeded("slow")])
def test_what_the_store_refuses_is_not_applied(record_store, store, failure):
    new, store.failure = records.app("new"), failure
    with pytest.raises(type(failure)):
        record_store.commit([new], 1.0)
    assert (record_store.app("new"), record_store.notified) == (None, [])
    is_full = isinstance(failure, StorageFull)
    assert record_store.storage_fault() == ("The disk is full." if is_full else None)
    store.failure = None
    assert record_store.storage_fault() is None
    assert record_store.commit([new], 1.0) == [new]


def test_stamps_are_later_than_everything_seen(record_store, clock):
    first = record_store.next_stamp()
    assert (first.time_ms, first.origin) == (int(WALL_S * 1000), "b1")
    assert record_store.next_stamp() > first
    ahead_ms = first.time_ms + 60_000
    for take, record, counter in (
        (record_store.apply, APP, 5),
        (record_store.apply, QUEUE, 9),
        (lambda arrived: record_store.merge(arrived, 1.0), INSTANCE, 20),
    ):
        take([replace(record, stamp=Stamp(ahead_ms, counter, "b2"))])
        assert record_store.next_stamp() == Stamp(ahead_ms, counter + 1, "b1")
    clock.advance(120.0)
    assert record_store.next_stamp().counter == 0


def test_a_new_app_has_no_policy_of_a_deleted_one_with_its_name(record_store):
    # Cyme 0.1 deletes an app and leaves its policies.
    policy = replace(known.policy(), app_created_at=APP.created_at)
    record_store.commit([policy], 1.0)
    assert record_store.policies_of("shop") == [policy]
    again = replace(APP, created_at=APP.created_at + 60, stamp=record_store.next_stamp())
    record_store.commit([again], 1.0)
    assert (record_store.policies_of("shop"), record_store.policy("shop", "scaling")) == ([], None)


def test_the_instances_of_a_revision_share_their_app_until_a_record_changes(record_store):
    instances = [records.instance(name) for name in ("w1", "w2", "w3")]
    assert record_store.released_app(INSTANCE) == APP
    release = replace(known.release(state=ReleaseState.RUNNING), reached="w2")
    record_store.commit([release], 1.0)
    first, second, third = map(record_store.released_app, instances)
    assert first is second
    assert (first.spec.workdir, third.spec.workdir) == ("/srv/43", "/srv/42")

    record_store.commit([replace(release, name="2", after=release.before)], 1.0)
    assert record_store.released_app(INSTANCE).spec.workdir == "/srv/42"
    disabled = replace(records.app(is_enabled=False), stamp=record_store.next_stamp())
    record_store.commit([disabled], 1.0)
    assert record_store.released_app(INSTANCE).spec.is_enabled is False
