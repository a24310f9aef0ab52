"""How the branches that are late, have failed or are gone appear to use cases."""

import pytest

from cyme.errors import OwnerUnreachable
from cyme.models.branches import BranchInfo, BranchState
from cyme.peers.failures import UNSENT_S, Failures
from cyme.peers.late_branches import late_branches
from cyme.peers.peers import Peers
from tests.doubles import stub
from tests.support import FakeMembers


@pytest.fixture
def members():
    return FakeMembers(*(BranchInfo(id=each) for each in "abcd"))


@pytest.fixture
def peers(members):
    return Peers(members, "a")


def test_a_branch_without_a_description_is_not_listed(members, peers):
    stub(members, "ids", return_value=["a", "deleted"])
    assert [each.id for each in peers.infos()] == ["a"]


def test_a_failed_branch_counts_until_it_is_gone(members, peers):
    members.change("b", state=BranchState.FAILED)
    members.change("c", state=BranchState.FAILED, is_gone=True)
    assert [each.id for each in peers.counted()] == ["a", "b", "d"]


def test_only_a_present_branch_is_late(members, peers):
    members.change("b", state=BranchState.FAILED)
    stub(members, "answer", side_effect=OwnerUnreachable("It is silent."))
    with late_branches() as late:
        peers.ask_all("bc", print, timeout_s=30.0)
    assert late == {"c"}


def test_only_a_branch_that_has_failed_may_have_lost_its_last_seconds(members, peers):
    failures = Failures(peers)
    assert failures.last_seconds(100.0) == []
    members.change("b", state=BranchState.FAILED, heard_s=10.0)
    members.change("c", state=BranchState.LEFT)
    members.delete("d")
    assert failures.last_seconds(100.0) == [(90.0 - UNSENT_S, 90.0 + UNSENT_S)]
