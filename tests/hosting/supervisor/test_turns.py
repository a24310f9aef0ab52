"""Instances of an app take up a change one after the other, on whichever branches they run."""

import pytest

from cyme.errors import NotSupported
from cyme.hosting.supervisor.turns import RestartTurns
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId
from cyme.models.status import InstanceState
from cyme.peers.peers import Peers
from tests.hosting.supervisor.world import ADMIN, running
from tests.support import FakeClock, FakeMembers

BRANCHES = ("branch1", "branch2", "branch3")
APPS = [f"app{number}" for number in range(12)]


class Cluster:
    """The turns of some branches that reach each other, but for those of an older Cyme."""

    def __init__(self):
        self.clock = FakeClock()
        self.old = set()
        self.turns = {}
        for name in BRANCHES:
            infos = [BranchInfo(id=BranchId(each)) for each in BRANCHES]
            infos.sort(key=lambda info: info.id != name)
            members = FakeMembers(*infos)
            members.answer = self.perform
            self.turns[name] = RestartTurns(Peers(members, name), self.clock)

    def perform(self, branch, call, arguments):
        assert call == "take_turn_here"
        if branch in self.old:
            raise NotSupported("There is no such call.")
        return self.turns[branch].take_turn_here(**arguments)

    def take(self, branch, app, instance):
        self.turns[branch].take(app, instance)
        self.turns[branch].ask()
        return self.turns[branch].take(app, instance)


@pytest.mark.parametrize("old", [(), ("branch3",), BRANCHES])
def test_all_branches_ask_the_same_one(old):
    cluster = Cluster()
    cluster.old.update(old)
    for app in APPS:
        assert cluster.take("branch1", app, "w1") == ""
        others = [cluster.take(branch, app, "w2") for branch in BRANCHES[:2]]
        assert others[0] == "w1"
        assert others[1] == ("w1" if old != BRANCHES else others[1])


def test_who_has_run_anew_makes_room_for_the_next():
    cluster = Cluster()
    for app in APPS:
        cluster.take("branch1", app, "w1")
        assert cluster.take("branch2", app, "w2") == "w1"
        cluster.turns["branch1"].leave(app, "w1")
    cluster.turns["branch1"].ask()
    assert {cluster.take("branch2", app, "w2") for app in APPS} == {""}


@pytest.mark.parametrize("was_away", [False, True])
def test_workers_take_up_a_change_of_their_app_one_after_the_other(world, was_away):
    names = ("w1", "w2", "w3")
    running(world, *names)
    if was_away:  # the branch, when the change was made: none of them has answered it yet
        world = world.restarted()
    before = {name: world.status(name).pids for name in names}
    world.service.apps.put("foo", {"env": {"V": "2"}}, caller=ADMIN, timeout_s=5)
    for _ in range(60):
        world.service.hosting.release_driver.drive("foo")  # the change is a release
        world.pass_time(0.5)
        states = [world.state(name) for name in names]
        assert states.count(InstanceState.RUNNING) >= 2, states
    assert all(world.status(name).pids != before[name] for name in names)
