"""Moves that must not happen, or not twice."""

import gevent
import pytest

from cyme.errors import Conflict, Unavailable, WorkerStartFailed
from cyme.hosting.placement.draining import TRIES_MAX
from cyme.models.branches import BranchState
from tests.controller.town import create
from tests.waiting import eventually


@pytest.fixture
def town(three):
    """Three branches; b1 has the instance w1."""
    create(three, "b1", "w1")
    three.gossip()
    three.asked.clear()
    yield three
    for house in three:
        house.service.hosting.draining.stop()


def test_a_fenced_branch_moves_no_instance_of_a_failed_one(town):
    town.change("b1", state=BranchState.FAILED)
    town["b2"].members.fenced = True
    with pytest.raises(Unavailable, match="synchronizing"):
        town["b2"].operator.hosting.moves.move("w1", branch="b3")
    assert town.owner("w1") == "b1"


def test_a_move_to_the_owner_succeeds_even_if_that_is_drained(town):
    town.change("b1", drained=True)
    assert not town["b1"].operator.hosting.moves.move("w1", branch="b1").changed


def test_a_branch_takes_no_instance_whose_app_it_does_not_know(three):
    create(three, "b1", "w1")
    with pytest.raises(Conflict, match="does not know the app 'shop'"):
        three["b2"].operator.hosting.moves.take_here(three["b1"].records.instance("w1"), context=())


def test_moving_no_instances_asks_no_branch(town):
    assert town["b1"].operator.hosting.draining.move_to(["b2"], []) == []
    assert town.asked == []


def test_a_drain_that_is_resumed_twice_tries_each_move_once(town):
    house = town["b1"]
    for other in ("b2", "b3"):
        town[other].members.failure = WorkerStartFailed("It does not start.")
    house.members.drain(True)
    house.service.hosting.draining.resume()
    house.service.hosting.draining.resume()
    eventually(lambda: "instance.not-moved" in house.kinds())
    gevent.idle()
    assert house.kinds().count("instance.not-moved") == 1


def test_the_search_for_new_homes_ends_when_a_deleted_branch_has_no_instance_left(town):
    town.change("b1", state=BranchState.FAILED)
    town["b2"].operator.hosting.draining.delete_branch("b1")
    eventually(lambda: town["b2"].records.instance("w1").owner != "b1")
    for _ in range(TRIES_MAX):
        gevent.idle()
    assert town.asked.count(("b3", "resources_here")) < 5
