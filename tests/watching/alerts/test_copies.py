"""Other branches resolve the alerts of a branch that is away."""

import pytest

from cyme.hosting.cluster.codec import calls
from cyme.models.alerts import Alert
from cyme.models.branches import BranchState
from cyme.models.catalogue import Cause
from cyme.models.status import InstanceState
from cyme.peers.remote import CALLS
from cyme.watching.alerts.copies import AWAY_S
from cyme.watching.alerts.facts import Thresholds
from tests.watching.alerts.lookout import Lookout


@pytest.fixture
def three():
    """Three branches that give each other their alerts, as bytes."""
    lookouts = {here: Lookout(3, here) for here in ("b1", "b2", "b3")}

    def carry(branch, call, arguments):
        assert call == "keep_alerts_here"
        types, required = CALLS[call].arguments, CALLS[call].required
        given = calls.decode_arguments(calls.encode(arguments), types, required)
        return lookouts[branch].house.peers.perform(call, given, timeout_s=1.0)

    for lookout in lookouts.values():
        lookout.house.members.answer = carry
    yield lookouts
    for lookout in lookouts.values():
        lookout.house.stop()


def received_by(*lookouts):
    """Return what branches told of the worker: the state and the id of its alert."""
    events = [event for it in lookouts for event in it.house.journal.recent(99)]
    return [
        (event.kind.removeprefix("alert."), event.data["id"])
        for event in events
        if event.instance == "w1" and "alert" in event.data
    ]


def restart(branch):
    branch.watch = branch.of(Thresholds())
    branch.watch.resume()


def cut_off(branch):
    for state in (BranchState.FAILED, BranchState.ALIVE):
        for other in ("b2", "b3"):
            branch.house.members.change(other, state=state)
        branch.wait(5)


def stand_still(branch):
    branch.house.members.change("b1", incarnation=1)


@pytest.mark.parametrize("come_back", [restart, cut_off, stand_still])
def test_an_alert_of_a_branch_that_is_away_is_ended_by_one_of_the_others(three, come_back):
    away, *others = three.values()
    away.status(InstanceState.DISABLED)
    away.wait(5)
    ((_, alert_id),) = received_by(away)
    for heard_s, ended in ((AWAY_S - 1, []), (AWAY_S, [("resolved", alert_id)])):
        for other in others:
            other.house.members.change("b1", state=BranchState.FAILED, heard_s=heard_s)
            other.wait(50)
        assert received_by(*others) == ended
    come_back(away)  # and its worker is no better
    away.wait(50)
    _, ended, (state, next_id) = received_by(away)
    assert (ended, state) == (("resolved", alert_id), "firing")
    assert next_id != alert_id


def test_a_branch_that_came_later_leaves_the_alerts_to_those_that_know_them(three):
    """Of so many newcomers one would be first to speak for the branch that is away."""
    away, *others = three.values()
    away.status(InstanceState.DISABLED)
    away.wait(5)
    for other in others:
        for number in range(4, 40):
            other.house.members.change(f"b{number}")
        other.house.members.change("b1", state=BranchState.LEFT, heard_s=AWAY_S)
        other.wait(5)
    assert len(received_by(*others)) == 1


@pytest.mark.parametrize("state", [BranchState.FAILED, BranchState.ALIVE])
def test_that_a_branch_failed_is_not_over_because_another_one_went(state):
    """Whoever tells of it from now on does that by the same id."""
    lookout = Lookout(2, "b2")
    failed = Alert(id="x", kind=Cause.BRANCH_FAILED, subject="b3", app=None, reason="", since=1.0)
    copies = {"branch": "b1", "alerts": (failed,)}
    lookout.house.peers.perform("keep_alerts_here", copies, timeout_s=1.0)
    lookout.house.members.change("b3", state=state)
    lookout.house.members.delete("b1")
    lookout.wait(5)
    ended = [event.data["id"] for event in lookout.house.journal.recent(99) if event.reason == ""]
    assert ended == (["x"] if state is BranchState.ALIVE else [])
    lookout.house.stop()
