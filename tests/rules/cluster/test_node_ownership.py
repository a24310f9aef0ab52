"""What a node passes on between its driver and the rules of ownership."""

from cyme.hosting.cluster.protocol.actions import Examine, Prepare, Write
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.ownership_policy import Availability, OwnershipPolicy
from cyme.values import replace
from tests.rules.cluster import known
from tests.rules.cluster.nodes import FAILED, Network, agree, of

POLICY = OwnershipPolicy(majority_factor=1.0)

#: So long that a branch may have lost what it owned.
STILL_S = STALL_S + 1.0


def _cluster(network):
    """Return two branches, and an instance of the second."""
    one = network.add("a", policy=POLICY)
    other = network.add("b", joins=[one], policy=POLICY)
    network.until(lambda: agree([one, other]), 3.0)
    record = replace(known.instance("w"), owner=other.id, home=other.id)
    other.write(known.app("shop", 1), record)
    network.run(5.0)
    return one, other, record


def test_an_instance_that_another_branch_gives_up_is_prepared_and_then_owned():
    network = Network()
    one, other, record = _cluster(network)
    assert one.do(one.node.take(network.now, record)) == [Prepare(record)]
    assert one.node.ownership.keeps("w")
    (write,) = of(Write, one.do(one.node.on_standby(network.now, record, running=True)))
    assert (write.instance.owner, write.instance.epoch) == (one.id, 2)
    network.run(0.5)
    assert not one.node.ownership.keeps("w")
    assert one.disk[("instance", "w")] == other.disk[("instance", "w")] == write.instance


def test_the_instance_of_a_branch_that_failed_is_examined_and_taken_over():
    network = Network()
    one, other, record = _cluster(network)
    network.kill(other)
    network.until(lambda: one.state(other) is FAILED, 10.0)
    waited_s = network.until(lambda: one.did(Examine) != [], 60.0)
    assert waited_s >= POLICY.takeover_s - 1.0
    assert one.did(Examine) == [Examine(record)]
    (write,) = of(
        Write,
        one.do(one.node.on_examined(network.now, record, Availability.FREE, "nobody answers")),
    )
    assert (write.instance.owner, write.instance.home, write.instance.epoch) == ("a", "b", 2)
    network.run(0.5)
    assert [each.name for each in one.cluster.owned_by(one.id)] == ["w"]
    assert one.event_kinds()[-1] == "instance.claimed"


def test_a_branch_that_is_still_starting_takes_nothing():
    network = Network()
    record = replace(known.instance("w"), owner="x", home="x")
    hasty = OwnershipPolicy(takeover_s=0.1, settle_s=0.1, majority_factor=1.0)
    one = network.add("a", joins=["nobody"], records=[known.app("shop", 1), record], policy=hasty)
    network.run(2.5)
    assert not one.node.joined
    assert one.did(Examine) == []
    network.run(2.5)
    assert one.did(Examine) == [Examine(record)]


def test_what_could_not_be_written_is_not_owned():
    network = Network()
    one, _, record = _cluster(network)
    one.disk_s = None
    one.do(one.node.take(network.now, record))
    (write,) = of(Write, one.do(one.node.on_standby(network.now, record, running=True)))
    one.do(one.node.on_not_written(network.now, write.instance))
    network.run(POLICY.retry_s + 1.0)
    assert one.did(Prepare) == [Prepare(record)] * 2
    assert of(Write, one.do(one.node.on_standby(network.now, record, running=True))) == [write]
    assert one.cluster.owned(one.id) == 0


def test_an_examination_that_ends_after_a_stall_takes_over_nothing():
    network = Network()
    one, other, record = _cluster(network)
    network.kill(other)
    network.until(lambda: one.state(other) is FAILED, 10.0)
    network.until(lambda: one.did(Examine) != [], 60.0)
    actions = one.node.on_examined(network.now + STILL_S, record, Availability.FREE)
    assert one.cluster.fenced
    assert of(Write, actions) == []


def test_a_worker_that_runs_after_a_stall_is_not_owned_before_others_were_heard():
    network = Network()
    one, _, record = _cluster(network)
    one.do(one.node.take(network.now, record))
    actions = one.node.on_standby(network.now + STILL_S, record, running=True)
    assert one.cluster.fenced
    assert of(Write, actions) == []


def test_nothing_is_taken_right_after_a_stall():
    network = Network()
    one, _, record = _cluster(network)
    actions = one.node.take(network.now + STILL_S, record)
    assert one.cluster.fenced
    assert of(Prepare, actions) == []
