"""A one-off command goes to one branch, and to no other if that fails."""

import pytest

from cyme.errors import Conflict, Forbidden, NotFound, OwnerUnreachable
from cyme.models.branches import BranchState
from cyme.models.requests.commands import CommandRequest
from tests.controller.town import put
from tests.doubles import stub

MIGRATE = CommandRequest(command=("migrate",))


@pytest.fixture
def house(three):
    """The branch b1. The app's only worker is on b2, and no other branch answers."""
    put(three)
    three.gossip()
    stub(three["b1"].members, "answer", side_effect=OwnerUnreachable("It is silent."))
    return three["b1"]


@pytest.mark.parametrize("instance", [None, "w1"])
@pytest.mark.parametrize(("named", "asked"), [(None, "b2"), ("b3", "b3")])
def test_the_named_branch_or_that_of_a_worker_is_asked_once(house, instance, named, asked):
    with pytest.raises(OwnerUnreachable):
        house.admin.hosting.commands.start(
            "shop", CommandRequest(command=("a",), instance=instance), named
        )
    assert [each.args[0] for each in house.members.answer.mock_calls] == [asked]


def test_an_unknown_and_an_absent_branch_are_not_asked(house):
    house.members.change("b2", state=BranchState.FAILED)
    for branch, words in {"b9": "b9", "b2": "is away"}.items():
        with pytest.raises((NotFound, Conflict), match=words):
            house.admin.hosting.commands.start("shop", MIGRATE, branch)
    with pytest.raises(OwnerUnreachable, match="before you repeat it"):
        house.admin.hosting.commands.send_signal("shop", "b2.17", "TERM")
    house.members.answer.assert_not_called()


def test_an_operator_neither_starts_a_command_nor_reads_its_output(house):
    with pytest.raises(Forbidden):
        house.operator.hosting.commands.start("shop", MIGRATE, None)
    with pytest.raises(Forbidden):
        house.operator.hosting.commands.output("shop", "b2.17", stdout_offset=0, stderr_offset=0)
