"""Branches that run, and cannot reach each other."""

from functools import partial
from pathlib import Path

import pytest

from cyme.brokers.embedded.directory import new_rendezvous
from cyme.brokers.interfaces import BrokerView
from cyme.errors import OwnerUnreachable
from cyme.hosting.placement.partitions import Partitions
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from tests.controller.house import BROKER
from tests.doubles import spy

SHARED = Broker("redis://mq:6379/0")


@pytest.fixture
def town(three):
    """Three branches with one broker. ``closed`` has the pairs of a caller and a callee."""
    three.closed, signs = set(), set()

    def carry(caller, callee, call, arguments):
        if (caller, callee) in three.closed:
            raise OwnerUnreachable("It does not answer.")
        return three.carry(callee, call, arguments)

    for house in three:
        house.members.answer = partial(carry, house.peers.here)
        house.controls.views = lambda: [(BROKER, BrokerView(True, 0.0))]
        house.inspections.signs = signs
    return three


def found(house):
    house.service.hosting.partitions.check()
    return house.service.hosting.partitions.parted()


def test_a_cluster_whose_calls_are_answered_is_not_probed(town):
    assert not found(town["b1"])
    assert not town.asked
    assert not town["b1"].inspections.signs


@pytest.mark.parametrize("is_one_way", [True, False])
def test_a_branch_that_only_a_third_one_reaches_is_behind_a_partition(town, is_one_way):
    town.closed = {("b1", "b2")} if is_one_way else {("b1", "b2"), ("b2", "b1")}
    town["b1"].service.vitals.cluster()
    reason = found(town["b1"])["b2"]
    assert "but b3 can" in reason
    assert ("only one direction" in reason) is is_one_way
    town.closed = set()
    assert not found(town["b1"])


def test_a_branch_that_answers_nobody_is_not_behind_a_partition(town):
    town.cut.add("b2")
    town["b1"].service.vitals.cluster()
    assert not found(town["b1"])


def test_a_failed_branch_that_leaves_signs_is_behind_a_partition(town):
    for other in ("b1", "b3"):
        town[other].members.change("b2", state=BranchState.FAILED)
        town["b2"].members.change(other, state=BranchState.FAILED)
    assert not found(town["b1"]) | found(town["b3"])
    found(town["b2"])
    assert [*found(town["b1"]), *found(town["b3"])] == ["b2"]


@pytest.mark.parametrize("sign", ["suspect", "unanswered"])
def test_a_branch_leaves_signs_before_it_counts_the_others_as_failed(town, sign):
    for other in ("b1", "b3"):
        town[other].members.change("b2", state=BranchState.FAILED)
        town.closed.add(("b2", other))
        if sign == "suspect":
            town["b2"].members.change(other, state=BranchState.SUSPECT)
        else:
            town["b2"].peers.unanswered.add(other)
    found(town["b2"])
    assert [*found(town["b1"]), *found(town["b3"])] == ["b2"]


def split(town, one, others):
    for other in others:
        town[other].members.change(one, state=BranchState.FAILED)
        town[one].members.change(other, state=BranchState.FAILED)


def yields(house):
    return house.service.hosting.partitions.must_yield({"b1", "b2"})


def test_the_smaller_side_yields_unless_the_others_are_dead(town):
    split(town, "b1", ["b2", "b3"])
    assert not yields(town["b1"])
    for house in town:
        found(house)
    assert [yields(each) for each in town] == [True, False, False]


@pytest.mark.parametrize(("has_broker", "yielding"), [(True, "b2"), (False, "b1")])
def test_one_side_of_an_even_split_continues(town, has_broker, yielding):
    split(town, "b1", ["b2"])
    town["b1"].controls.views = lambda: [(SHARED, BrokerView(has_broker, 0.0))]
    for name in ("b1", "b2"):
        town[name].members.change("b3", state=BranchState.LEFT)
        found(town[name])
    assert [name for name in ("b1", "b2") if yields(town[name])] == [yielding]


def test_neither_this_branch_nor_a_failed_one_is_probed(town):
    town["b1"].members.change("b2", state=BranchState.FAILED)
    town["b1"].peers.unanswered |= {"b1", "b2"}
    assert (found(town["b1"]), town.asked) == ({}, [])


def test_a_branch_whose_calls_arrive_without_its_heartbeats_is_behind_a_partition(town):
    house = town["b1"]
    partitions = Partitions(
        house.service.context, house.controls, house.inspections, lambda: ["b2"]
    )
    partitions.check()
    assert partitions.parted() == {"b2": "b1 gets no heartbeats of b2, but its calls arrive"}


def test_a_branch_that_is_deleted_while_it_is_probed_is_behind_no_partition(town, capsys):
    house, carry = town["b1"], town["b1"].members.answer

    def delete_and_carry(*call):
        house.members.delete("b2")
        return carry(*call)

    town.closed.add(("b1", "b2"))
    house.peers.unanswered.add("b2")
    house.members.answer = delete_and_carry
    assert (found(house), capsys.readouterr().err) == ({}, "")


def test_the_signs_of_a_branch_that_is_only_suspect_are_not_reported(town):
    for other in ("b1", "b3"):
        town[other].members.change("b2", state=BranchState.SUSPECT)
        town["b2"].members.change(other, state=BranchState.FAILED)
        town[other].peers.is_first = lambda _key: True
    found(town["b2"])
    assert not found(town["b1"]) | found(town["b3"])


def test_a_healthy_cluster_asks_no_broker_for_signs(town):
    swap = spy(town["b1"].inspections, "swap_signs")
    found(town["b1"])
    swap.assert_not_called()


def test_a_broker_that_cannot_keep_signs_gets_none(town):
    split(town, "b1", ["b2"])
    town["b1"].controls.views = lambda: [
        (Broker("sqs://k:s@127.0.0.1:7001"), BrokerView(True, 0.0))
    ]
    found(town["b1"])
    assert not town["b1"].inspections.signs


def test_gone_branches_do_not_take_the_sign_of_the_branch_that_reports_this_one(town):
    split(town, "b1", ["b2", "b3"])
    for number in range(200):
        town["b1"].members.change(f"gone{number}", state=BranchState.FAILED, is_gone=True)
    others = (each for each in town["b1"].peers.infos() if each.is_gone)
    reporter = town["b2"].peers.ranking("branch b1")[0]
    candidates = town["b1"].peers.ranking_among(
        "branch b1", [*others, town["b1"].peers.info(reporter)]
    )
    for later in candidates[-10:]:
        town["b1"].members.change(later, is_gone=False, since=9.0)
    found(town["b1"])
    assert [*found(town[reporter])] == ["b1"]


def test_a_failure_that_does_not_concern_the_work_asks_no_branch(town):
    split(town, "b3", ["b1", "b2"])
    assert (yields(town["b1"]), town.asked) == (False, [])


def test_a_branch_counts_its_side_by_asking_the_others_on_it(town):
    split(town, "b2", ["b1", "b3"])
    assert (yields(town["b1"]), town.asked) == (False, [("b3", "vitals_here")])


def test_a_branch_that_has_left_is_on_neither_side(town):
    split(town, "b1", ["b2"])
    town["b1"].members.change("b3", state=BranchState.LEFT)
    town["b1"].controls.views = list
    assert not yields(town["b1"])


def test_missing_signs_at_an_embedded_broker_do_not_show_that_the_others_are_dead(town):
    split(town, "b1", ["b2", "b3"])
    embedded = Broker(new_rendezvous(Path("valkey")).url(0))
    town["b1"].controls.views = lambda: [(embedded, BrokerView(True, 0.0))]
    assert yields(town["b1"])
