import logging

from cyme.branch import cleanup
from cyme.branch.cleanup import Cleanup
from cyme.errors import StorageUnavailable
from cyme.models.records import Schedule
from tests.support import WALL_S, FakeClock


class Records:
    """Records that are pruned, which may fail."""

    error = None
    there = 500

    def count(self, kind, *, deleted):
        return self.there if kind is Schedule and not deleted else 0

    def prune(self, now):
        assert now == WALL_S
        if self.error is not None:
            raise self.error
        return 2


def test_old_tombstones_are_forgotten_now_or_later(caplog):
    records = Records()
    with caplog.at_level(logging.INFO):
        Cleanup(records, FakeClock()).tidy()
        records.error = StorageUnavailable("the disk is gone")
        Cleanup(records, FakeClock()).tidy()
    assert [record.message for record in caplog.records] == [
        "removed 2 old tombstones",
        "the cleanup was postponed: the disk is gone",
    ]


def test_thousands_of_new_records_are_set_apart_from_what_may_go(monkeypatch):
    frozen = []
    monkeypatch.setattr(cleanup.gc, "freeze", lambda: frozen.append(records.there))
    records = Records()
    tidying = Cleanup(records, FakeClock())
    for records.there in (1_499, 1_500, 2_000, 2_500):
        tidying.tidy()
    assert frozen == [1_500, 2_500]
