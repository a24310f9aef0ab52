"""Branches send a copy only where it is needed, and know whose answers they need."""

from functools import partial

import pytest

from cyme.errors import NotFound, NotSupported, StorageUnavailable
from cyme.models.branches import BranchState
from cyme.watching.history import history as keeping
from cyme.watching.history.copying import loop
from cyme.watching.history.copying.inventories import Inventory
from cyme.watching.history.volume_file import Batch
from cyme.watching.history.volume_store import ALL_COPIED_FILE
from tests.controller.town import Town
from tests.doubles import spy
from tests.support import WALL_S
from tests.watching.history.tasks import task, writer


class Pair(Town):
    """``b1`` has a volume, and ``b2`` can keep a copy. A test does their periodic work itself."""

    def __init__(self, room):
        def history(branch):
            (room / branch).mkdir()
            return writer(room / branch)

        super().__init__(2, history)
        self.first, self.second = (house.service.telemetry.copying for house in self)
        for house in self:
            house.service.telemetry.history.start()
        self.first.inventories.note_loaded()

    def write(self):
        batch = Batch(now=WALL_S, tasks=[task(1, at=WALL_S)])
        self.first.disk.run(partial(self.first.disk.store.write, batch))

    def calls_of_a_copy(self):
        self.asked.clear()
        self.first.copy_own()
        return [call for _, call in self.asked]

    @property
    def volume(self):
        return self.first.disk.store.own


@pytest.fixture
def starting(tmp_path, monkeypatch):
    monkeypatch.setattr(keeping, "WRITE_PERIOD_S", 600.0)
    monkeypatch.setattr(loop, "COPY_PERIOD_S", 600.0)
    pair = Pair(tmp_path)
    yield pair
    pair.close()


@pytest.fixture
def pair(starting):
    starting.second.inventories.note_loaded()
    starting.write()
    starting.first.exchange()
    starting.first.copy_own()
    return starting


def test_a_branch_without_a_history_takes_no_copy(house):
    with pytest.raises(NotSupported, match="keeps no task history"):
        house.service.telemetry.copying.disk.snapshot("f" * 16)


def test_a_volume_that_is_gone_is_not_found(starting):
    with pytest.raises(NotFound, match="no longer has that part"):
        starting.first.disk.snapshot("f" * 16)


def test_a_branch_gives_no_inventory_before_it_has_read_its_disk(starting):
    with pytest.raises(StorageUnavailable, match="has not read its task history yet"):
        starting.second.inventories.history_inventory_here("b1", b"\x80", timeout_s=0.001)


def test_the_others_are_the_other_branches_that_answer(starting):
    assert list(starting.first.inventories.others()) == ["b2"]
    starting.change("b2", state=BranchState.FAILED)
    assert starting.first.inventories.others() == {}


def test_nothing_is_asked_while_nothing_changes(pair):
    assert pair.first.inventories.refresh() == {}
    assert pair.calls_of_a_copy() == []


def test_a_copy_that_is_a_little_behind_gets_only_the_batches(pair):
    pair.write()
    assert pair.calls_of_a_copy() == ["receive_history_here", "keep_history_here"]


def test_a_branch_that_has_refused_gets_no_copy_for_a_while(pair):
    pair.write()
    pair.first.inventories.note_refusal("b2")
    assert pair.calls_of_a_copy() == []


def test_old_news_of_a_copy_cost_no_whole_transfer(pair):
    snapshots = spy(pair.first.disk, "snapshot")
    pair.first.inventories.of("b2").volumes.clear()
    assert pair.calls_of_a_copy() == ["history_inventory_here"]
    pair.write()
    pair.first.inventories.of("b2").volumes.clear()
    pair.first.copy_own()
    assert pair.second.disk.store.copies[pair.volume.id].mark == pair.volume.mark
    snapshots.assert_not_called()


def test_no_file_is_sent_to_a_branch_that_does_not_answer(pair):
    pair.first.inventories.of("b2").volumes.clear()
    pair.cut.add("b2")
    assert pair.calls_of_a_copy() == ["history_inventory_here"]


def test_a_copy_does_not_answer_while_its_writer_may(pair):
    pair.second.inventories.of_others.clear()
    assert not pair.second.inventories.is_first(pair.second.disk.store.copies[pair.volume.id])


def test_a_copy_answers_only_after_the_other_branches_were_asked(pair):
    pair.second.inventories.of_others["b1"] = Inventory()
    assert pair.second.copies.answered() == []
    pair.second.inventories.has_asked = True
    assert pair.second.copies.answered() == [pair.volume.id]


def test_nobody_waits_for_an_absent_branch_whose_volume_is_copied(pair):
    pair.change("b1", state=BranchState.FAILED)
    assert pair.second.copies.needed() == ["b2"]


def test_a_branch_that_stops_notes_that_all_is_copied(pair, tmp_path):
    pair.first.start()
    pair.first.stop(5.0)
    assert (tmp_path / "b1" / ALL_COPIED_FILE).exists()
