"""A branch that is gone costs nothing, and a minority stays careful."""

import pytest

from cyme.hosting.cluster.protocol import membership, peers
from cyme.hosting.cluster.protocol.actions import Examine
from cyme.hosting.cluster.protocol.membership import GONE_S
from cyme.hosting.cluster.protocol.messages import Farewell, Pong
from cyme.hosting.cluster.protocol.ownership_policy import Availability, OwnershipPolicy
from cyme.values import replace
from tests.rules import records
from tests.rules.cluster.nodes import (
    ALIVE,
    FAILED,
    LEFT,
    Network,
    agree,
    calls_at,
    gossiped_items,
    hello,
    lone,
    messages,
    sender,
    statement,
)
from tests.rules.cluster.ownership_view import instance

POLICY = OwnershipPolicy()


def with_instance(count, **fields):
    """Return a network and its branches, of which the last has an instance."""
    network = Network()
    branches = network.cluster(count)
    branches[-1].write(records.app(), instance(home=branches[-1].id, **fields))
    network.run(5)
    return network, *branches


def gone(branch):
    return {each.id for each in branch.cluster.members if each.is_gone}


def long_gone(name, gone_s):
    return replace(statement(name, FAILED, by="b"), gone_s=gone_s)


def stop(network, branch, **how):
    branch.do(branch.node.left(network.now, **how))
    network.kill(branch)


def farewell(branch, nonce=None):
    return Farewell(sender=sender(branch.id), nonce=nonce or branch.settings.profile.nonce)


def test_only_the_majority_of_a_partition_stops_counting_the_other_side():
    network, *branches = with_instance(5)
    network.cut(branches[:2], branches[2:])
    network.run(POLICY.minority_s)
    assert not any(each.did(Examine) for each in branches)
    network.run(60)
    assert [gone(each) for each in branches] == [set()] * 2 + [{"b0", "b1"}] * 3
    network.heal()
    network.until(lambda: agree(branches), 30)
    assert not any(map(gone, branches))


def test_a_minority_stops_counting_when_it_has_waited_and_no_instance_can_move():
    network, me, *others = with_instance(3, pinned=True)
    network.kill(*others)
    assert network.until(lambda: gone(me) == {"b1", "b2"}, 300) > POLICY.minority_s


def test_a_new_branch_inherits_the_age_of_a_gone_one_without_an_event():
    network, first, dead = with_instance(2)
    network.kill(dead)
    network.run(100)
    new = network.add("new", joins=[first])
    network.until(lambda: gone(new) == {"b1"}, 1)
    since = first.cluster.members["b1"].since
    assert new.cluster.members["b1"].entered_at == pytest.approx(since, abs=0.1)
    assert "branch.failed" not in new.event_kinds()


def test_a_gone_branch_is_forgotten_by_its_age_and_stays_forgotten():
    network, me = lone("b")
    news = gossiped_items("b", long_gone("old", GONE_S - 1), long_gone("recent", 60))
    me.hear(news)
    network.run(peers.FORGET_PERIOD_S + 1)
    me.hear(news)
    assert (me.state("old"), me.state("recent")) == (None, FAILED)


def test_gone_branches_make_room_in_the_table_and_in_the_saved_addresses(monkeypatch):
    monkeypatch.setattr(membership, "MEMBERS_MAX", 101)
    _, me = lone("b")
    me.hear(gossiped_items("b", *(long_gone(f"g{age}", age) for age in range(100))))
    me.hear(hello("new", at="g0"))
    assert (me.state("new"), me.state("g99"), me.state("g98")) == (ALIVE, None, FAILED)
    assert me.known[calls_at("g0")] == "new"
    assert me.gone == {f"g{age}" for age in range(1, peers.GONE_REMEMBERED_MAX)}


def test_a_partition_heals_soon_beside_hundreds_of_gone_branches():
    network, one, other = with_instance(2)
    one.hear(gossiped_items("b1", *(long_gone(f"g{n}", 1000) for n in range(200))))
    network.kill(other)
    other = network.restart(other)  # without --join, which would heal it too
    network.run(10)
    network.cut([one], [other])
    network.until(lambda: one.state(other) is other.state(one) is FAILED, 60)
    network.heal()
    network.until(lambda: one.state(other) is ALIVE, 20)


@pytest.mark.parametrize("has_stopped_workers", [True, False])
def test_only_stopped_workers_end_the_wait_for_a_branch_that_has_left(has_stopped_workers):
    network, me, owner = with_instance(2)
    stop(network, owner, has_stopped_workers=has_stopped_workers)
    waited_s = network.until(lambda: me.did(Examine), POLICY.leave_s + 2)
    assert waited_s == pytest.approx(0 if has_stopped_workers else POLICY.leave_s, abs=2)
    assert gone(me) == {"b1"}


def test_a_reboot_during_the_check_keeps_the_instance_at_home():
    network, me, owner = with_instance(2)
    stop(network, owner, has_stopped_workers=True)
    network.until(lambda: me.did(Examine), 2)
    network.restart(owner)
    network.run(1)
    assert me.node.on_examined(network.now, me.did(Examine)[0].instance, Availability.FREE) == []


def test_a_farewell_ends_the_pause_after_a_worker_has_answered():
    network, me, owner = with_instance(2)
    network.kill(owner)
    network.until(lambda: me.did(Examine), 60)
    me.do(me.node.on_examined(network.now, me.did(Examine)[0].instance, Availability.ALIVE))
    assert messages(Pong, me.hear(farewell(owner)))
    network.until(lambda: len(me.did(Examine)) == 2, 2)


def test_a_farewell_reaches_all_and_applies_only_to_its_own_silent_life():
    network, me, third, owner = with_instance(3)
    assert not messages(Pong, me.hear(farewell(owner)))
    stop(network, owner)
    network.run(1)
    me.hear(farewell(owner, nonce="an earlier life"))
    assert (me.state(owner), me.cluster.has_no_workers("b2")) == (LEFT, False)
    me.hear(farewell(owner))
    network.until(lambda: third.cluster.has_no_workers("b2"), 1)


@pytest.mark.parametrize(("is_restored", "wait_s"), [(True, 3), (False, POLICY.minority_s)])
def test_a_restored_branch_does_not_wait_for_the_owners_in_its_records(is_restored, wait_s):
    network = Network()
    known = [records.app(), *(instance(f"w{n}", home=f"lost{n}") for n in range(3))]
    me = network.add("me", records=known, is_restored=is_restored)
    assert network.until(lambda: len(me.did(Examine)) == 3, 200) == pytest.approx(wait_s, abs=2)


def test_stale_branches_wait_for_one_that_has_kept_running():
    network, current, *old = with_instance(3)
    network.kill(*old)
    current.write(instance(home="b2", deleted=True))
    network.cut([current], old)
    stale = [network.restart(each, is_stale=True) for each in old]
    network.run(POLICY.stale_s - 30)
    assert all(each.cluster.fenced for each in stale)
    network.heal()
    network.until(lambda: not stale[1].cluster.fenced, 25)
    assert stale[1].cluster.instance("w").deleted
    assert stale[1].cluster.fence.has_caught_up


@pytest.mark.parametrize(("returning", "wait_s"), [(3, 6), (2, POLICY.stale_s)])
def test_a_stale_cluster_acts_when_it_is_whole_or_has_waited(returning, wait_s):
    network, *old = with_instance(3)
    network.kill(*old)
    stale = [network.restart(each, is_stale=True) for each in old[:returning]]
    waited_s = network.until(lambda: not any(each.cluster.fenced for each in stale), 100)
    assert waited_s == pytest.approx(wait_s, abs=6)
