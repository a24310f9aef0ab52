"""Each invariant of the simulator reports the violation that it is for, and no other state."""

import pytest

from cyme.hosting.cluster.protocol.actions import Examine, Send, Settle
from cyme.hosting.cluster.protocol.messages import Items, Sender
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.models.records import ReleaseState
from cyme.values import replace
from tests.simulation.clusters import formed
from tests.support.simulation import quiescence
from tests.support.simulation.machines import Phase
from tests.support.simulation.releases import (
    one_release_runs_at_a_time,
    releases_end_on_all_workers,
)
from tests.support.simulation.watch import bound_s
from tests.support.simulation.world import DISTURBED_S, World
from tests.support.tests.worlds import DISABLED, SHOP, breaks, deploy, instance, store, worker_on


@pytest.fixture
def world():
    return formed(2)


def says(life, *items):
    message = Items(sender=Sender(life.machine.branch, 1, 0), items=items)
    life.world.watch.performs(life, Send("tcp://b2:9000", message))


def test_an_instance_that_is_sent_before_it_is_durable_is_reported(world):
    with breaks("nothing is gossiped before it is durable"):
        says(world.lives()[0], instance())


def test_only_the_subject_or_its_farewell_may_raise_an_incarnation(world):
    first, second = world.lives()
    raised = replace(first.node.cluster.statement_of("b2"), incarnation=9)
    says(second, raised)
    says(first, replace(raised, has_stopped_workers=True))
    with breaks("only the subject raises its incarnation"):
        says(first, raised)


def test_a_running_worker_has_a_grace_period_if_its_owner_is_known(world):
    life = world.lives()[0]
    worker_on(world, "b2")
    world.watch.performs(life, Examine(instance(owner="stranger")))
    with breaks("a running worker has its grace period"):
        world.watch.performs(life, Examine(instance(owner="b2")))


def test_an_answer_to_a_call_that_nobody_performed_is_reported(world):
    life = world.lives()[0]
    world.watch.calls(life, "c1", life.now + 1)
    with breaks("an answer has a cause"):
        world.watch.settles(life, Settle("c1", ok=True, value=b""))


@pytest.mark.parametrize(
    "excuse",
    [
        lambda world: worker_on(world, "b2"),
        lambda world: world.disturb("b1"),
        lambda world: world.disturb("b2"),
        lambda world: store(world, instance(owner="b2", generation=2, deleted=True)),
        lambda world: store(world, instance(owner="b2", generation=2, spec=DISABLED)),
    ],
    ids=["a successor", "a fault here", "a fault there", "deleted", "disabled"],
)
def test_a_hand_over_that_stops_the_only_worker_needs_an_excuse(world, excuse):
    life = world.lives()[0]
    store(world, instance(owner="b2"))
    worker = worker_on(world, "b1")
    world.timeline.now += DISTURBED_S
    with breaks("a move never leaves zero workers"):
        world.watch.stops(life, worker)
    excuse(world)
    world.watch.stops(life, worker)


def wait_beyond_the_bound(world):
    world.watch.every_instance_is_taken_over()
    world.timeline.now += bound_s(world.policy, 2) + 1
    world.watch.every_instance_is_taken_over()


@pytest.mark.parametrize(
    "excuse",
    [
        lambda world: setattr(world.broker, "up", False),
        lambda world: world.pause("b1"),
        lambda world: worker_on(world, "b2"),
        lambda world: world.machines["b1"].disk.records.clear(),
        lambda world: store(world, instance(owner="b2", generation=2, pinned=True)),
    ],
    ids=["no broker", "nobody acts", "it runs", "unknown", "pinned"],
)
def test_an_instance_that_nobody_takes_over_needs_an_excuse(world, excuse):
    store(world, SHOP, instance(owner="b2"))
    world.crash("b2")
    with breaks("every instance is taken over"):
        wait_beyond_the_bound(world)
    excuse(world)
    wait_beyond_the_bound(world)


def test_the_bound_of_a_takeover_grows_with_timeouts_only():
    policy = OwnershipPolicy()
    bound = bound_s(policy, 2)
    assert bound_s(replace(policy, write_s=policy.write_s + 1), 2) == bound + 1
    assert bound_s(replace(policy, retry_s_max=policy.retry_s_max + 1), 2) == bound
    assert bound_s(replace(policy, takeover_s=None), 2) is None


def test_a_worker_whose_branch_never_returns_is_not_in_the_wrong_place(world):
    store(world, instance())
    worker_on(world, "b1")
    worker_on(world, "b2")
    assert list(quiescence.workers_are_where_they_belong(world)) == [
        "w1 of b1 is to have one worker, and has: running on b1, running on b2"
    ]
    world.crash("b2")
    assert list(quiescence.workers_are_where_they_belong(world)) == []


def test_at_most_ten_violations_are_listed(world):
    store(world, *(instance(f"w{number}") for number in range(12)))
    assert len(quiescence.unrest(world)) == 10


def test_a_cluster_without_running_branches_breaks_no_rule():
    assert quiescence.unrest(World(0, 2)) == []


def test_a_later_generation_outranks_an_acknowledged_write_with_a_later_stamp(world):
    world.watch.acknowledges(world.lives()[0], instance(stamp=SHOP.stamp))
    store(world, instance())
    [violation] = quiescence.acknowledged_writes_survive(world)
    assert violation.endswith("was acknowledged")
    store(world, instance(generation=2))
    assert list(quiescence.acknowledged_writes_survive(world)) == []


def test_an_open_release_is_reported_unless_it_waits_for_absent_owners(world):
    store(world, SHOP, deploy(), instance(owner="b2"), instance("w2", spec=DISABLED))
    assert list(releases_end_on_all_workers(world)) == [
        "release 1 is checking on b1",
        "release 1 is checking on b2",
    ]
    world.crash("b2")
    assert list(releases_end_on_all_workers(world)) == []


def test_a_worker_that_starts_with_half_a_release_is_reported(world):
    store(world, replace(SHOP, spec=replace(SHOP.spec, workdir="other")), instance())
    with breaks("no worker has half a release"):
        world.run(2.0)


def test_a_worker_of_another_release_is_reported(world):
    store(world, SHOP, deploy(state=ReleaseState.DONE), instance())
    worker = worker_on(world, "b1", phase=Phase.RUNNING)
    worker.spec = replace(SHOP.spec, workdir="other")
    with breaks("one release runs at a time"):
        one_release_runs_at_a_time(world.lives()[0])
