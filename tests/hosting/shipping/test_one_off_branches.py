"""Which branch runs a one-off command, and which is asked for its output."""

import pytest

from cyme.errors import Conflict, Forbidden, InvalidRequest, NotFound, OwnerUnreachable
from cyme.models.branches import BranchState
from cyme.models.requests.commands import CommandRequest


@pytest.fixture(autouse=True)
def _branches(shop):
    """Each call is answered with the name of the branch that gets it."""
    shop.admin.apps.put("blog", {})
    for branch in ("b0", "b2"):
        shop.members.change(branch)
    shop.peers.ask = lambda branch, *_, **__: branch


def start(shop, app="shop", branch=None, command=("ls",), **more):
    return shop.admin.hosting.commands.start(app, CommandRequest(command=command, **more), branch)


def output(shop, command_id):
    return shop.admin.hosting.commands.output("shop", command_id, stdout_offset=0, stderr_offset=0)


def test_a_command_runs_where_it_is_told_or_beside_a_worker_or_here(shop):
    shop.give_away("w1")
    assert (start(shop), start(shop, "blog")) == ("b2", "b1")
    assert start(shop, instance="w1") == "b2"
    assert start(shop, branch="b0", instance="w1") == "b0"
    shop.members.change("b2", state=BranchState.SUSPECT)
    assert (start(shop), start(shop, instance="w1")) == ("b1", "b2")


def test_a_command_needs_a_branch_that_could_run_the_app(shop):
    for branch in ("b0", "b1", "b2"):
        shop.members.change(branch, drained=True)
    with pytest.raises(Conflict, match="No live branch"):
        start(shop, "blog")
    with pytest.raises(NotFound):
        start(shop, branch="b9")


def test_a_named_branch_that_is_away_is_not_replaced(shop):
    shop.members.change("b2", state=BranchState.LEFT)
    with pytest.raises(Conflict, match="is away"):
        start(shop, branch="b2")


@pytest.mark.parametrize("command", [(), ("", "ls")])
def test_a_command_needs_a_program_and_an_admin(shop, command):
    with pytest.raises(InvalidRequest):
        start(shop, command=command)
    with pytest.raises(Forbidden):
        shop.operator.hosting.commands.for_terminal("shop", CommandRequest(command=("ls",)))


@pytest.mark.parametrize("other", ["b0", "b2"])
def test_the_output_comes_from_the_branch_that_started_the_command(shop, other):
    assert output(shop, f"{other}.7") == other
    for branch in ("b1", other):
        shop.members.change(branch, state=BranchState.LEFT)
    assert output(shop, "b1.7") == "b1"
    with pytest.raises(OwnerUnreachable):
        output(shop, f"{other}.7")
    with pytest.raises(NotFound):
        output(shop, "b9.7")
