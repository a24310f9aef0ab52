"""Which branches count, for the lists of a branch, a majority and the order of a takeover."""

import pytest

from cyme.hosting.cluster.protocol.actions import Abandon, Examine, Write
from cyme.hosting.cluster.protocol.departures import newly_gone
from cyme.hosting.cluster.protocol.membership import GONE_S
from cyme.hosting.cluster.protocol.ownership import REHOME_PERIOD_S
from cyme.hosting.cluster.protocol.ownership_policy import Availability, TakeoverOrder
from tests.rules import records
from tests.rules.cluster.nodes import ALIVE, FAILED, LEFT, of
from tests.rules.cluster.ownership_view import Seat, home, instance, only


def gone_after(seat, seconds):
    return [each.id for each in newly_gone(seat.now + seconds, seat.view, seat.policy)]


def order_of(seat):
    order = TakeoverOrder(seat.policy)
    order.update(seat.view)
    return order


def test_a_deleted_branch_is_not_listed():
    seat = Seat("me", "a", "b").delete("b")
    assert [each.branch for each in seat.view.statements()] == ["a", "me"]


def test_a_deleted_branch_is_remembered_as_long_as_any_absent_one():
    seat = Seat("me", "a").delete("a")
    assert seat.view.members.forget_gone(seat.now + GONE_S) == []
    assert seat.view.members.forget_gone(seat.now + GONE_S + 1) == ["a"]


def test_only_absent_and_unknown_owners_are_gone():
    seat = Seat("me", "alive", "failed").fate("failed", FAILED)
    seat.know(*(instance(f"on-{each}", each) for each in ("me", "alive", "failed", "unknown")))
    assert seat.view.owners_gone() == ["failed", "unknown"]


def test_a_branch_that_has_left_counts_until_the_wait_for_it_is_over():
    seat = Seat("me", "a").fate("a", LEFT)
    assert gone_after(seat, seat.policy.leave_s - 1) == []
    assert gone_after(seat, seat.policy.leave_s) == ["a"]


def test_a_minority_goes_on_counting_failed_branches_whose_instances_could_move():
    seat = Seat("me", "a", "b").know(instance(home="a")).fate("a", FAILED).fate("b", FAILED)
    assert gone_after(seat, 3600) == []


@pytest.mark.parametrize(("is_fenced", "gone"), [(True, []), (False, ["a"])])
def test_a_fenced_branch_does_not_stop_counting_a_failed_one(is_fenced, gone):
    seat = Seat("me", "a").fate("a", FAILED)
    seat.fence(up=is_fenced)
    assert gone_after(seat, 1) == gone


def test_a_gone_branch_counts_again_when_it_returns():
    seat = Seat("me", "a").fate("a", FAILED)
    seat.view.members.mark_gone(seat.view.members["a"], seat.now)
    assert not seat.fate("a", ALIVE).view.is_gone("a")


def test_branches_that_have_left_do_not_make_a_minority_a_majority():
    seat = Seat("me", "a", "b", "c", "d").fate("a", FAILED).fate("b", FAILED)
    seat.fate("c", LEFT).fate("d", LEFT)
    assert order_of(seat).grace_s(seat.view, "a") == seat.policy.minority_s


def test_gone_branches_do_not_make_a_majority_a_minority():
    seat = Seat("me", "a", "b").fate("a", FAILED).fate("b", FAILED)
    seat.view.members.mark_gone(seat.view.members["b"], seat.now)
    assert order_of(seat).grace_s(seat.view, "a") < seat.policy.minority_s


def test_a_full_branch_has_no_turn_in_a_takeover():
    seat = Seat("me", "a", "full").fate("a", FAILED).change("full", instances_max=1)
    order = order_of(seat.know(instance("own", "full")))
    ranks = [order.rank(each, instance(home="a"), records.app()) for each in ("me", "full")]
    assert ranks == [0, None]


def test_the_reason_against_a_takeover_ends_when_the_owner_returns():
    seat = Seat("me", "a", "b").know(instance("w", "a"), instance("v", "b", pinned=True))
    seat.fate("a", FAILED).fate("b", LEFT)
    seat.examined(only(Examine, seat.wait(35)).instance, Availability.ALIVE)
    assert "still alive" in seat.ownership.why_not_taken_over("w")
    seat.fate("a", ALIVE).wait(2)
    assert seat.ownership.why_not_taken_over("w") == ""


def test_a_drained_home_does_not_try_to_take_an_instance_back():
    assert home().change("b1", drained=True).wait(5) == []


def test_an_instance_whose_home_was_deleted_gets_a_new_one_with_one_write_in_a_period():
    seat = Seat("me", "a").know(instance(home="a", owner="me")).delete("a")
    assert [each.instance.home for each in of(Write, seat.wait(REHOME_PERIOD_S))] == ["me"]


def test_a_full_branch_refuses_a_move_at_once_even_while_it_is_fenced():
    seat = Seat("me", "a").change("me", instances_max=0)
    seat.fence(up=True)
    assert only(Abandon, seat.take(instance(home="a"))).why == "this branch is full"
