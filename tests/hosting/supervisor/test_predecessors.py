"""Other branches are asked whether the last worker of an instance has ended."""

import pytest

from cyme.errors import OwnerUnreachable
from cyme.hosting.supervisor.predecessors import FAILURES_MAX, Predecessors
from cyme.models.branches import BranchInfo, BranchState
from cyme.peers.peers import Peers
from tests.support import FakeMembers


@pytest.fixture
def members():
    return FakeMembers(*(BranchInfo(id=name) for name in ("b1", "b2", "b3")))


def asked(predecessors, instance="w1"):
    predecessors.branch_of(instance)
    predecessors.ask()
    return predecessors.branch_of(instance)


def test_an_instance_waits_until_every_branch_has_denied_to_run_it(members):
    running = {"b2": {}, "b3": {"w1": 5.0}}
    members.answer = lambda branch, *_: running[branch]
    predecessors = Predecessors(Peers(members, "b1"))
    assert predecessors.branch_of("w1") == "b2"
    assert (asked(predecessors), asked(predecessors, "w2")) == ("b3", "")
    running["b3"] = {}
    assert asked(predecessors) == ""


def test_a_branch_that_has_failed_is_not_waited_for(members):
    members.answer = lambda *_: {"w1": 5.0}
    predecessors = Predecessors(Peers(members, "b1"))
    assert asked(predecessors) == "b2"
    for branch in ("b2", "b3"):
        members.change(branch, state=BranchState.FAILED)
    assert asked(predecessors) == ""


def test_a_branch_that_does_not_answer_is_waited_for_a_few_times(members):
    def fail(*_):
        raise OwnerUnreachable("It does not answer.")

    members.answer = fail
    predecessors = Predecessors(Peers(members, "b1"))
    assert [asked(predecessors) for _ in range(FAILURES_MAX)][-2:] == ["b2", ""]


def test_no_branch_is_asked_again_about_an_instance_that_has_its_answer(members):
    questions = []
    members.answer = lambda _branch, _call, given: questions.append(given["instances"]) or {}
    predecessors = Predecessors(Peers(members, "b1"))
    assert (asked(predecessors, "w1"), asked(predecessors, "w2")) == ("", "")
    assert questions == [("w1",), ("w1",), ("w2",), ("w2",)]
