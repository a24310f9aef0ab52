"""What arrives from other branches is merged within bounds, and in time forgotten."""

import gevent
import pytest

from cyme.errors import InvalidRequest, StorageFull, TooLarge
from cyme.models.changes import tombstone
from cyme.models.records import App, Instance, Queue, Stamp, tombstones
from cyme.models.records.tombstones import TOMBSTONE_S
from cyme.store import records as module
from cyme.store.records import DROPPED_LOG_PERIOD_S, MERGED_MAX
from cyme.values import replace
from tests.rules import records
from tests.store.records.known import APP, INSTANCE, QUEUE, TAKEN, Gate
from tests.support import WALL_S
from tests.waiting import eventually


def test_what_is_new_is_made_durable_and_announced_as_written_elsewhere(record_store, store):
    new, later = records.app("new"), replace(QUEUE, stamp=Stamp(2, 0, "b2"), version=2)
    older = replace(INSTANCE, stamp=Stamp(-1, 0, "b2"))
    assert record_store.merge([new, APP, later, INSTANCE, older], 1.0) == []
    assert (record_store.app("new"), record_store.queue("shop", "tasks")) == (new, later)
    assert record_store.merge([new, APP, later, INSTANCE, older], 1.0) == []
    assert (record_store.notified, store.writes) == ([([new, later], False)], [(new, later)])


def test_versions_of_one_record_that_arrive_together_are_one(record_store, store):
    changed = replace(INSTANCE, stamp=Stamp(5, 0, "b1"), version=2, pinned=True)
    record_store.merge([changed, INSTANCE, TAKEN], 1.0)
    both = replace(changed, owner=TAKEN.owner, epoch=TAKEN.epoch)
    assert (record_store.instance("w1"), store.writes) == (both, [(both,)])


def test_what_another_branch_answered_with_is_known_at_once_and_written_later(record_store, store):
    changed = replace(INSTANCE, stamp=Stamp(5, 0, "b1"), version=2)
    record_store.learn([changed, APP])
    assert (record_store.instance("w1"), store.writes) == (changed, [])
    assert record_store.notified == [([changed], False)]
    later = replace(changed, stamp=record_store.next_stamp(), version=3)
    record_store.learn([later, records.app("new")])
    store.failure = StorageFull("The disk is full.")
    with pytest.raises(StorageFull):
        record_store.keep_learned()
    store.failure = None
    record_store.keep_learned()
    assert store.writes == [(later, record_store.app("new"))], "not what it was then, and once"


def test_a_bounded_number_is_merged_at_a_time(record_store, store):
    many = [records.queue(f"q{number}") for number in range(MERGED_MAX + 1)]
    with pytest.raises(TooLarge, match="1001 records came at once; at most 1000"):
        record_store.merge(many, 1.0)
    assert store.writes == []
    assert record_store.merge(many[1:], 1.0) == []


def test_a_bounded_number_of_each_kind_is_held(record_store, clock, monkeypatch, caplog):
    monkeypatch.setattr(module, "HELD_MAX", {App: 2, Instance: 1, Queue: 3})
    queues = [records.queue(f"q{number}", app="other") for number in range(5)]
    apps, instance = [records.app("a1"), records.app("a2")], records.instance("w2")
    assert record_store.merge([*apps, instance, *queues], 1.0) == [apps[1], instance, *queues[2:]]
    assert [record_store.count(kind, deleted=False) for kind in (App, Instance, Queue)] == [2, 1, 3]
    assert record_store.merge([TAKEN], 1.0) == [], "what is known may change"
    expected = (
        "records of other branches are dropped: the limit on the number of records is reached"
    )
    assert caplog.messages == [expected]
    clock.advance(DROPPED_LOG_PERIOD_S)
    assert record_store.merge([apps[1]], 1.0) == [apps[1]]
    assert caplog.messages == [expected, expected]


@pytest.fixture
def _no_room(monkeypatch):
    monkeypatch.setattr(tombstones, "KEPT_MAX", 0)


@pytest.mark.usefixtures("_no_room")
def test_tombstones_take_no_room_of_what_is_there_and_make_room_when_forgotten(
    record_store, monkeypatch
):
    monkeypatch.setattr(module, "HELD_MAX", {App: 1, Instance: 1, Queue: 1})
    record_store.commit([tombstone(QUEUE, record_store.next_stamp(), WALL_S)], 1.0)
    other, third = records.queue("other"), records.queue("third")
    gone = tombstone(records.queue("gone"), Stamp(1, 0, "b2"), WALL_S)
    assert record_store.merge([other, third, gone], 1.0) == [third, gone]
    record_store.prune(WALL_S + TOMBSTONE_S + 1)
    assert record_store.merge([gone], 1.0) == []


def test_what_no_database_stores_spoils_nothing_else(record_store, store, caplog):
    def refuse(written):
        if any(record.name == "bad" for record in written):
            raise InvalidRequest.of("name", "cannot be stored")

    store.before_write = refuse
    good, bad, fine = (records.app(name) for name in ("good", "bad", "fine"))
    assert record_store.merge([good, bad, fine], 1.0) == [bad]
    assert [app.name for app in record_store.apps()] == ["fine", "good", "shop"]
    assert "name: cannot be stored" in caplog.text


def test_what_the_store_does_not_take_is_not_merged(record_store, store):
    store.failure = StorageFull("The disk is full.")
    with pytest.raises(StorageFull):
        record_store.merge([TAKEN], 1.0)
    assert record_store.instance("w1") == INSTANCE
    assert record_store.storage_fault() == "The disk is full."


def test_what_is_stamped_too_far_ahead_is_not_merged(record_store, clock):
    ahead_ms = int((clock.wall() + module.CLOCK_AHEAD_S_MAX) * 1000)
    far = replace(records.app("far"), stamp=Stamp(ahead_ms + 1, 0, "b2"))
    near = replace(records.app("near"), stamp=Stamp(ahead_ms, 0, "b2"))
    assert record_store.merge([far, near], 1.0) == [far]
    assert record_store.next_stamp().time_ms == ahead_ms


def test_what_is_written_while_others_are_stamped_anew_has_its_turn(record_store, store, clock):
    def write(name):
        record_store.commit([replace(APP, name=name, stamp=record_store.next_stamp())], 1.0)

    days_s = 2 * module.CLOCK_AHEAD_S_MAX
    clock.advance(days_s)
    write("first")
    clock._wall_s -= days_s

    def write_another(_):
        store.before_write = None
        write("second")

    store.before_write = write_another
    record_store.stamp_anew(1.0)
    assert record_store.is_stamped_ahead()
    record_store.stamp_anew(1.0)
    assert not record_store.is_stamped_ahead()
    latest_ms = clock.wall() * 1000
    assert [each.name for each in record_store.apps() if each.stamp.time_ms > latest_ms] == []


# --- forgetting ----------------------------------------------------------------------------------


def test_tombstones_of_any_age_are_kept_and_merged(record_store, clock):
    record_store.commit([tombstone(INSTANCE, record_store.next_stamp(), WALL_S)], 1.0)
    clock.advance(100 * TOMBSTONE_S)
    unknown = tombstone(records.queue("old"), Stamp(3, 0, "b2"), WALL_S)
    assert record_store.merge([unknown], 1.0) == []
    assert record_store.prune(clock.wall()) == 0
    record_store.merge([INSTANCE, records.queue("old")], 1.0)
    assert (record_store.instance("w1"), record_store.queue("shop", "old")) == (None, None)


@pytest.mark.usefixtures("_no_room")
def test_surplus_tombstones_are_forgotten_after_seven_days(record_store, store):
    forgotten = []
    record_store.listen_forgotten(forgotten.extend)
    later, other = record_store.next_stamp(), records.queue("other")
    gone = [tombstone(each, later, WALL_S) for each in (APP, INSTANCE, QUEUE, other)]
    record_store.commit([*gone, records.app("kept")], 1.0)
    assert record_store.prune(WALL_S + TOMBSTONE_S - 1) == 0
    assert record_store.prune(WALL_S + TOMBSTONE_S + 1) == 4
    assert record_store.prune(WALL_S + TOMBSTONE_S + 1) == 0
    assert set(forgotten) == set(gone)
    assert store.load() == record_store.records() == [records.app("kept")]


@pytest.mark.usefixtures("_no_room")
def test_what_is_created_again_while_it_is_forgotten_stays(record_store, store):
    record_store.commit([tombstone(INSTANCE, record_store.next_stamp(), WALL_S)], 1.0)
    again = replace(INSTANCE, generation=2, version=3, stamp=record_store.next_stamp())
    gate = Gate(store)
    creating = gevent.spawn(record_store.commit, [again], 5.0)
    eventually(lambda: gate.asked == 1)
    pruning = gevent.spawn(record_store.prune, WALL_S + TOMBSTONE_S + 1)
    gevent.idle()
    gate.open()
    gevent.joinall([creating, pruning], raise_error=True)
    assert (pruning.value, record_store.instance("w1")) == (0, again)
    assert again in store.load()


@pytest.mark.usefixtures("_no_room")
def test_a_tombstone_that_was_forgotten_is_not_merged_again(record_store, store, clock):
    gone = tombstone(records.instance("old"), Stamp(3, 0, "b2"), WALL_S)
    clock.advance(TOMBSTONE_S + 1)
    assert record_store.merge([gone], 1.0) == []
    assert record_store.prune(clock.wall()) == 1
    assert record_store.merge([gone], 1.0) == [gone]
    assert store.writes == [(gone,)]
    anew = replace(records.instance("old"), created_at=clock.wall(), updated_at=clock.wall())
    record_store.commit([anew], 1.0)
    assert record_store.merge([gone], 1.0) == []
    assert record_store.instance("old") == replace(anew, generation=2)
    assert record_store.merge([tombstone(INSTANCE, Stamp(3, 0, "b2"), WALL_S)], 1.0) == []
    assert record_store.instance("w1") is None, "one of what lived before it deletes"
