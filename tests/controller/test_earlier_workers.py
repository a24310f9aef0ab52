"""Earlier workers on other branches."""

import pytest

from cyme.errors import OwnerUnreachable
from cyme.models.access import Caller, Role
from cyme.models.workers import EarlierWorker, FinishingTask
from tests.controller.town import Town, put


@pytest.fixture
def town():
    town = Town()
    town["b1"].declare("q")
    town.gossip()
    put(town, "w1", branch="b2")
    return town


def end(town):
    caller = Caller(Role.OPERATOR, "tests")
    return town["b1"].service.earlier_workers.end("w1", pid=None, caller=caller, timeout_s=5)


def test_those_of_all_branches_are_listed_and_ended(town):
    for pid, branch in ((8, "b1"), (7, "b2")):
        tasks = (FinishingTask(f"u{pid}", "hang", 1.0),)
        town[branch].supervisor.earlier = [
            EarlierWorker(instance="w1", app="shop", branch=branch, pid=pid, since=pid, tasks=tasks)
        ]
    assert [(each.branch, each.tasks[0].uuid) for each in end(town)] == [("b2", "u7"), ("b1", "u8")]
    assert [town[each].supervisor.ended for each in ("b1", "b2")] == [[("w1", 8)], [("w1", 7)]]


def test_a_silent_owner_is_not_taken_to_have_none(town):
    assert end(town) == ()
    town.cut.add("b2")
    with pytest.raises(OwnerUnreachable):
        end(town)
