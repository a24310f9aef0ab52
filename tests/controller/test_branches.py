from dataclasses import replace

import pytest

from cyme.errors import StorageUnavailable
from cyme.store.records import RecordStore


def test_ready_when_records_are_read_and_written(house, monkeypatch):
    assert house.service.ready() == []
    house.store.failure = StorageUnavailable("It is read-only.")
    with pytest.raises(StorageUnavailable):
        house.put("w1")
    assert house.service.ready() == ["the database cannot be written: It is read-only."]
    house.store.failure = None
    assert house.service.ready() == []
    unread = RecordStore(house.store, house.clock, "b1")
    monkeypatch.setattr(house.service, "parts", replace(house.service.parts, records=unread))
    assert house.service.ready() == ["the records are not read yet"]
