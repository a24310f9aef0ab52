"""A record store that has loaded a store."""

import pytest

from cyme.store.records import RecordStore
from tests.store.records.known import APP, INSTANCE, QUEUE
from tests.support import FakeClock, MemoryStore


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def store():
    return MemoryStore([APP, QUEUE, INSTANCE])


@pytest.fixture
def record_store(store, clock):
    record_store = RecordStore(store, clock, "b1")
    record_store.load()
    record_store.notified = []
    record_store.listen(lambda records, here: record_store.notified.append((records, here)))
    return record_store
