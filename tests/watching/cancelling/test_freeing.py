"""An id that one worker has freed is free on all branches."""

import pytest

from cyme.models.branches import BranchState
from cyme.models.task_events import WorkerEvent
from cyme.worker_protocol.cancelled_ids import tombstone_of
from tests.controller.house import BROKER
from tests.support import WALL_S


@pytest.fixture(autouse=True)
def cancelled(town):
    town["b1"].operator.task_cancelling.cancel("sync")


def report(house, at=WALL_S + 0.001):
    event = WorkerEvent("w1@b1", WALL_S, online=True, tombstones=((tombstone_of("sync"), at),))
    house.service.id_freeing.note(BROKER, event)
    house.service.id_freeing.step()


def test_all_branches_free_the_id_and_a_repeated_report_ends_no_later_cancel(town):
    report(town["b1"])
    assert not any("sync" in each.cancelled for each in town)
    town["b2"].operator.task_cancelling.cancel("sync")
    report(town["b1"])
    assert all("sync" in each.cancelled for each in town)


def test_a_branch_that_was_away_learns_of_the_end_of_a_cancel_and_of_the_next(town):
    away = town["b2"]

    def is_cancelled_after(change):
        town.change("b2", state=BranchState.FAILED)
        change()
        town.change("b2", state=BranchState.ALIVE)
        away.service.task_cancelling.learn()
        return "sync" in away.cancelled

    assert not is_cancelled_after(lambda: report(town["b1"]))
    assert is_cancelled_after(lambda: town["b1"].operator.task_cancelling.cancel("sync"))


def test_a_tombstone_from_the_far_future_is_ignored(town):
    report(town["b1"], at=2 * WALL_S)
    assert "sync" in town["b1"].cancelled
