"""Workers that their branch forgot, as it is gone, are ended over their broker."""

import pytest

from cyme.hosting.supervisor.orphans import CONFIRM_AFTER_S, LEAVE_ALONE_S, OrphanWorkers
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.records import BranchId
from cyme.models.status import InstanceState, InstanceStatus
from cyme.values import replace
from tests.hosting.supervisor.world import BRANCH, BROKER, OTHER, World, running
from tests.support import FakeMembers, FakeWorkers

THIRD = BranchId("branch3")


class Cluster:
    """A branch, and the worker of w1 that another one left behind."""

    def __init__(self):
        self.world = World()
        self.members = FakeMembers(BranchInfo(id=BRANCH), BranchInfo(id=OTHER))
        self.leader = BRANCH
        self.orphans = OrphanWorkers(
            records=self.world.records,
            find_application=self.world.find_application,
            members=self.members,
            brokers=self.world.brokers,
            journal=self.world.journal,
            clock=self.world.clock,
            default_broker=BROKER,
            leader_of=lambda _: self.leader,
        )
        running(self.world, "w1")
        launch = self.world.workers.of("w1").launch
        self.there = FakeWorkers(self.world.clock)
        self.there.start(replace(launch, node=f"w1@{OTHER}"))
        self.world.controls.workers += (self.there,)

    def run(self, seconds):
        """Let time pass, with a look every ten seconds."""
        for _ in range(max(1, round(seconds / 10))):
            self.world.clock.advance(10)
            self.observe()

    def observe(self):
        self.orphans.observe()

    def fail(self):
        self.members.change(OTHER, state=BranchState.FAILED)

    def ended(self):
        return self.there.alive() == []

    def asked(self):
        """Return how often somebody asked for the worker."""
        return sum(f"w1@{OTHER}" in call for call in self.world.controls.calls_of("poll"))


@pytest.fixture
def cluster():
    return Cluster()


def test_a_worker_whose_instance_runs_elsewhere_ends_when_its_branch_is_gone(cluster):
    cluster.run(60)
    assert cluster.asked() == 0
    cluster.fail()
    cluster.observe()
    assert not cluster.ended(), "its branch may be coming back"
    cluster.run(CONFIRM_AFTER_S)
    assert cluster.ended()
    assert cluster.world.workers.alive() == ["w1"]
    (status,) = (e for e in cluster.world.journal.of_instance("w1") if "orphan" in e.kind)
    assert status.reason.startswith(
        "its worker w1@branch2 was asked to finish its tasks and stop: branch 'branch1' runs its "
        "instance now, and the worker's branch 'branch2' is gone"
    )


def test_one_whose_instance_was_deleted_ends_too(cluster):
    cluster.fail()
    cluster.world.hand_to("w1", OTHER)
    cluster.run(60)
    assert not cluster.ended(), "it is its own"
    record = cluster.world.record("w1")
    stamp = cluster.world.records.next_stamp()
    cluster.world.arrive(replace(record, deleted=True, stamp=stamp))
    cluster.run(20)
    assert cluster.ended()


def test_one_of_a_deleted_branch_ends_too(cluster):
    cluster.members.delete(OTHER)
    cluster.run(20)
    assert cluster.ended()


def test_one_of_a_branch_that_only_the_record_named_ends_too(cluster):
    cluster.members.delete(OTHER)
    cluster.members.deleted.clear()  # as after a restart of all others
    cluster.world.hand_to("w1", OTHER)
    cluster.run(60)
    assert not cluster.ended(), "it is its own"
    cluster.world.hand_to("w1", BRANCH, home=BRANCH)
    cluster.run(20)
    assert cluster.ended()


@pytest.mark.parametrize("leader", [OTHER, None])
def test_one_branch_does_it(cluster, leader):
    cluster.leader = leader
    cluster.fail()
    cluster.run(60)
    assert cluster.asked() == 0


def test_a_branch_that_does_not_know_what_belongs_to_whom_ends_none(cluster):
    cluster.members.fenced = True
    cluster.fail()
    cluster.run(60)
    assert cluster.asked() == 0


@pytest.mark.parametrize("is_same", [True, False])
def test_a_worker_of_another_cluster_that_has_its_name_is_left_alone(cluster, is_same):
    cluster.world.hand_to("w1", OTHER)
    pid = cluster.there.of("w1").process.pid
    pids = (4710, pid if is_same else 4711)  # the first may be a script that runs the interpreter
    status = InstanceStatus(state=InstanceState.RUNNING, reason="it answers", pids=pids)
    cluster.members.statuses["w1"] = (status, 0.0)
    cluster.fail()
    cluster.observe()
    cluster.members.statuses.clear()
    cluster.world.hand_to("w1", BRANCH)
    cluster.run(60)
    assert cluster.ended() is is_same
    assert bool(cluster.world.controls.calls_of("shutdown")) is is_same


def test_one_that_is_started_again_is_left_alone_for_a_while(cluster):
    cluster.fail()
    cluster.run(20)
    assert cluster.ended()
    cluster.there.start(cluster.there.of("w1").launch)
    cluster.run(LEAVE_ALONE_S / 2)
    assert not cluster.ended()
    cluster.run(2 * LEAVE_ALONE_S)
    assert cluster.ended()


def test_one_that_answers_later_does_not_wait_for_that(cluster):
    running(cluster.world, "w2")
    cluster.fail()
    cluster.run(CONFIRM_AFTER_S)
    launch = replace(cluster.world.workers.of("w2").launch, node=f"w2@{OTHER}")
    cluster.there.start(launch)  # as one that was busy until now
    cluster.run(CONFIRM_AFTER_S)
    assert cluster.there.alive() == ["w2"]
    cluster.run(CONFIRM_AFTER_S)
    assert cluster.ended()


def test_where_none_is_found_the_questions_become_rare(cluster):
    cluster.there.kill("w1")
    cluster.fail()
    cluster.run(3600)
    assert 5 < cluster.asked() < 15
    asked = cluster.asked()
    cluster.members.change(THIRD, state=BranchState.LEFT)
    cluster.observe()
    assert cluster.asked() == asked + 1, "what changes is looked at at once"
