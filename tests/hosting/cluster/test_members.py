"""What is told of an instance whose branch cannot tell of it itself."""

from types import SimpleNamespace

import pytest

from cyme.hosting.cluster.members import ClusterMembers
from cyme.models.branches import BranchState
from cyme.models.status import InstanceState
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.hosting.cluster.samples import PROFILE
from tests.rules import records
from tests.support import FakeClock, MemoryStore
from tests.support.clock import WALL_S

INSTANCE = records.instance()


WHY_NOT = "its branch 'b1' failed, but its worker is still alive, so it is not taken over"


def members(
    state, keep_drained=lambda _: None, *, deleted=(), why_not="", was=InstanceState.RUNNING
):
    """The branches, of which the instance's owner told that it runs, and is in a state now."""
    clock = FakeClock()
    view = SimpleNamespace(
        branch=INSTANCE.owner,
        epoch=INSTANCE.epoch,
        state=was,
        reason="it answers",
        pids=(),
        restarts=0,
        since=0.0,
    )
    cluster = SimpleNamespace(
        state=lambda _: state,
        deleted=lambda: deleted,
        heard_at=lambda _: 0.0 if state is None else clock.monotonic(),
        state_since=lambda _: clock.monotonic() - 60.0,
        status_update=lambda _: view,
        profile=PROFILE,
    )
    node = SimpleNamespace(
        cluster=cluster,
        ownership=SimpleNamespace(why_not_taken_over=lambda _: why_not),
        change_profile=lambda _now, profile: [profile],
    )
    driver = SimpleNamespace(node=node, now=clock.monotonic, do=lambda _: None)
    records = RecordStore(MemoryStore(), clock, "b9")
    return ClusterMembers(
        driver, name="test", records=records, clock=clock, keep_drained=keep_drained
    )


@pytest.mark.parametrize("is_pinned", [False, True], ids=["free", "pinned"])
def test_of_what_is_pinned_to_a_failed_branch_it_is_reported_that_no_other_runs_it(is_pinned):
    status, _ = members(BranchState.FAILED).status(replace(INSTANCE, pinned=is_pinned))
    assert status.state is InstanceState.UNKNOWN
    assert "has failed; it was running before that" in status.reason
    assert ("is pinned to that branch, so no other branch takes it" in status.reason) == is_pinned


def test_it_is_unknown_since_its_branch_failed_and_why_nobody_took_it_over():
    status, _ = members(BranchState.FAILED, why_not=WHY_NOT).status(INSTANCE)
    assert status.reason == WHY_NOT
    assert status.since == pytest.approx(WALL_S - 60.0)


def test_what_was_stopped_on_a_branch_that_failed_is_stopped():
    failed = members(BranchState.FAILED, was=InstanceState.STOPPED)
    status, _ = failed.status(replace(INSTANCE, pinned=True))
    assert status.state is InstanceState.STOPPED
    assert status.reason == f"it answers; its branch {INSTANCE.owner!r} has failed"


def test_of_a_branch_that_nobody_knows_that_is_reported():
    status, age_s = members(None).status(INSTANCE)
    assert status.reason.startswith(f"its branch {INSTANCE.owner!r} is unknown")
    assert age_s == 0.0, "no longer than this branch runs"


def test_of_a_branch_that_was_deleted_it_is_explained_what_to_do_with_what_is_pinned_to_it():
    branches = members(None, deleted=[INSTANCE.owner])
    status, _ = branches.status(INSTANCE)
    assert status.reason.startswith(f"its branch {INSTANCE.owner!r} was deleted")
    status, _ = branches.status(replace(INSTANCE, pinned=True))
    assert status.reason.endswith(f"'cyme move {INSTANCE.name} BRANCH' moves it")


def test_what_is_to_be_remembered_of_a_drain_is_written_down():
    written = []
    branches = members(BranchState.ALIVE, written.append)
    branches.drain(True, remembered=False)
    branches.drain(False, remembered=False)
    assert written == []
    branches.drain(True)
    assert written == [True]
