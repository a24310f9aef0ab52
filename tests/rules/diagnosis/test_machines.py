"""Findings about one machine, and about the network between machines."""

import pytest

from cyme.models.branches import BranchInfo, BranchState
from cyme.models.broker import REDIS
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, with_cluster
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.observations import observed
from tests.rules.diagnosis import builders
from tests.rules.diagnosis.builders import supervised, worker


def own(cause, subject):
    return observed(cause, subject, "it is so")


def test_a_broker_that_answers_another_branch_is_not_blamed():
    facts = Facts(now=0.0, kind=REDIS, failure="silent", branch="b1", witnesses=("b3",))
    findings = tuple(own(Cause.BRANCH_CUT_OFF, each) for each in ("b1", "b2"))
    found = with_cluster(diagnose(facts), ClusterFacts(now=0.0, observed=findings)).findings
    assert [(each.cause, each.remedy.branch) for each in found] == [
        (Cause.BRANCH_CUT_OFF, "b1"),
        (Cause.BRANCH_CUT_OFF, "b2"),
    ]
    assert "which answers b3" in found[0].reason


def test_a_branch_behind_a_partition_has_not_failed():
    branches = tuple(BranchInfo(id=each, state=BranchState.FAILED) for each in ("b2", "b3"))
    facts = ClusterFacts(now=0.0, branches=branches, observed=(own(Cause.PARTITION, "b2"),))
    found = with_cluster(Diagnosis(), facts).findings
    assert [(each.cause, each.remedy.branch) for each in found] == [
        (Cause.PARTITION, "b2"),
        (Cause.BRANCH_FAILED, "b3"),
    ]


def test_nobody_is_told_to_start_a_branch_that_runs_behind_a_partition():
    facts = ClusterFacts(
        now=0.0,
        branches=(BranchInfo(id="b2", state=BranchState.FAILED),),
        observed=(own(Cause.PARTITION, "b2"),),
    )
    silent = worker(
        "w2", answers=False, is_heard=False, state=InstanceState.UNKNOWN, lost_branch="b2"
    )
    partition, instance = with_cluster(diagnose(builders.facts(silent, depth=0)), facts).findings
    assert instance.reason == "w2 is on the branch b2, which is behind the partition."
    assert instance.advice == partition.advice


def test_a_branch_that_reaches_nobody_suspects_its_own_network():
    def causes(*states, failure="silent"):
        states = (BranchState.ALIVE, *states)
        branches = tuple(BranchInfo(id=f"b{n}", state=it) for n, it in enumerate(states))
        broker = diagnose(Facts(now=0.0, kind=REDIS, failure=failure))
        found = with_cluster(broker, ClusterFacts(now=0.0, here="b0", branches=branches))
        return [each.cause for each in found.findings]

    failed = BranchState.FAILED
    assert causes(failed, failed, BranchState.LEFT) == [Cause.BRANCH_CUT_OFF]
    assert causes(failed, failed, BranchState.ALIVE)[0] is Cause.BROKER_AWAY
    assert causes(failed)[0] is Cause.BROKER_AWAY
    assert causes(failed, failed, failure="")[0] is Cause.BRANCH_FAILED


def test_a_full_disk_comes_before_what_fails_on_its_branch():
    def causes(owner, *findings):
        facts = ClusterFacts(
            now=0.0,
            instances=(WorkerFacts(model=supervised("w2", app=""), state=InstanceState.DISABLED),),
            owners={"w2": owner},
            observed=(own(Cause.DISK_NEARLY_FULL, "b2"), *findings),
        )
        return [each.cause for each in with_cluster(Diagnosis(), facts).findings]

    disk, down = Cause.DISK_NEARLY_FULL, Cause.INSTANCE_NOT_RUNNING
    assert (causes("b2"), causes("b1")) == ([disk, down], [down, disk])
    assert causes("b1", own(Cause.DATABASE_LOST, "b2")) == [disk, Cause.DATABASE_LOST, down]


def test_workers_that_answer_on_another_server_are_named():
    facts = Facts(now=0.0, kind=REDIS, server="new", servers={"w1": "old", "w2": "new"})
    [found] = diagnose(facts).findings
    assert (found.cause, found.instances) == (Cause.BROKER_MOVED, ("w1",))


@pytest.mark.parametrize(
    ("answers", "is_heard", "said"),
    [
        (True, False, "Nothing is stuck, but no branch supervises w2, as b2 has stopped."),
        (False, True, "Nothing is stuck, but no branch supervises w2, as b2 has stopped."),
        (False, False, "w2 is on the branch b2, which has stopped."),
    ],
)
def test_a_worker_that_outlives_its_branch_is_not_down(answers, is_heard, said):
    lost = {"state": InstanceState.UNKNOWN, "lost_branch": "b2", "has_branch_left": True}
    orphan = worker("w2", answers=answers, is_heard=is_heard, **lost)
    cluster = ClusterFacts(now=0.0, instances=(replace(orphan, answer=None),))
    found = with_cluster(diagnose(builders.facts(orphan, depth=0)), cluster)
    assert found.verdict(has_muted=False).startswith(said)
    assert not with_cluster(Diagnosis(), cluster).findings
