"""Writes here and records from elsewhere cross, and nothing of either is lost."""

from functools import reduce

import gevent
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cyme.errors import DeadlineExceeded, StorageFull
from cyme.models.records.merging import merged
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.rules import records
from tests.store.records.known import APP, INSTANCE, TAKEN, Gate
from tests.support import WALL_S, FakeClock, MemoryStore
from tests.waiting import eventually


def test_a_change_that_failed_does_not_come_back_with_what_arrived_meanwhile(record_store, store):
    gate = Gate(store)
    changed = replace(INSTANCE, stamp=record_store.next_stamp(), version=2, pinned=True)
    failing = gevent.spawn(record_store.commit, [changed], 5.0)
    eventually(lambda: gate.asked == 1)
    arriving = gevent.spawn(record_store.merge, [TAKEN], 5.0)
    gevent.idle()
    store.failure = StorageFull("The disk is full.")

    def mend(_records):
        store.failure = None

    store.before_write = mend
    gate.open()
    gevent.joinall([failing, arriving])
    assert isinstance(failing.exception, StorageFull)
    assert arriving.exception is None
    assert record_store.instance("w1") == TAKEN
    assert TAKEN in store.load()


def test_writes_of_different_records_do_not_wait_for_each_other_those_of_one_do(
    record_store, store
):
    gate = Gate(store)
    later = replace(APP, stamp=record_store.next_stamp())
    writing = [
        gevent.spawn(record_store.commit, [later], 5.0),
        gevent.spawn(record_store.merge, [records.app("theirs")], 5.0),
    ]
    eventually(lambda: gate.asked == 2)
    for action in (record_store.commit, record_store.merge):
        for timeout_s in (0.01, 0.0):
            with pytest.raises(DeadlineExceeded, match="did not end in time; nothing changed"):
                action([replace(APP, stamp=record_store.next_stamp())], timeout_s)
    assert gate.asked == 2
    gate.open()
    gevent.joinall(writing, raise_error=True)
    with pytest.raises(DeadlineExceeded, match="no time left to write; nothing changed"):
        record_store.commit([records.app("late")], 0.0)
    assert record_store.app("late") is None


def test_what_an_owner_answered_with_is_known_while_gossip_of_it_is_still_written(
    record_store, store
):
    gate = Gate(store)
    gossip = gevent.spawn(record_store.merge, [TAKEN], 5.0)
    eventually(lambda: gate.asked == 1)
    later = replace(TAKEN, stamp=record_store.next_stamp(), version=2)
    record_store.learn([later])
    assert record_store.instance("w1") == later
    gate.open()
    gossip.get()
    assert record_store.instance("w1") == later
    record_store.keep_learned()
    assert later in store.load()


def test_what_is_learned_while_a_slow_disk_writes_is_written_next(record_store, store):
    gate = Gate(store)
    record_store.learn([TAKEN])
    first = gevent.spawn(record_store.keep_learned)
    eventually(lambda: gate.asked == 1)
    record_store.learn([records.app("new")])
    second = gevent.spawn(record_store.keep_learned)
    gevent.idle()
    gate.open()
    gevent.joinall([first, second], raise_error=True)
    assert {TAKEN, records.app("new")} <= set(store.load())
    assert record_store._learned == {}


_recent = records.instances.map(lambda instance: replace(instance, updated_at=WALL_S))
_versions = st.lists(_recent, min_size=1, max_size=3)


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    st.lists(
        st.tuples(st.sampled_from(["commit", "merge", "learn"]), _versions), min_size=1, max_size=6
    ),
    st.lists(st.integers(0, 3), min_size=6, max_size=6),
)
def test_whatever_crosses_memory_and_store_come_to_the_same(actions, switches):
    store = MemoryStore()
    record_store = RecordStore(store, FakeClock(), "b1")
    notified, remaining = [], iter(switches)
    record_store.listen(lambda heard, _here: notified.extend(heard))

    def dawdle(_records):
        for _ in range(next(remaining, 0)):
            gevent.sleep(0)

    store.before_write = dawdle
    writing = [
        gevent.spawn(getattr(record_store, how), versions, *([5.0] if how != "learn" else []))
        for how, versions in actions
    ]
    gevent.joinall(writing, raise_error=True)
    record_store.keep_learned()
    together = reduce(merged, [version for _, versions in actions for version in versions])
    assert [record_store.same(together)] == [together] == store.load()
    assert (notified[-1], record_store._being_written) == (together, set())
