"""Tokens of any branch, over any branch."""

import pytest

from cyme.errors import Conflict, Forbidden, NotFound, OwnerUnreachable
from cyme.models.access import Caller, Role
from tests.controller.house import Acting


def make(house, branch, role=Role.OPERATOR, **more):
    return house.admin.tokens.put(branch, "ci", role, **more).token


@pytest.mark.parametrize("branch", ["b1", "b2"])
def test_tokens_are_made_listed_and_revoked_on_the_branch_that_knows_them(town, branch):
    tokens = town["b1"].admin.tokens
    secret = make(town["b1"], branch)
    assert [each for each, house in town.houses.items() if house.kept_tokens.list()] == [branch]
    (listed,) = tokens.of(branch)
    assert (listed.name, listed.role) == ("ci", Role.OPERATOR)
    tokens.revoke(branch, "ci")
    assert tokens.of(branch) == ()
    created, revoked = town[branch].journal.recent(2)
    assert (created.kind, revoked.kind) == ("token.created", "token.revoked")
    assert created.data == {"name": "ci", "role": "operator", "by": "anna"}
    assert revoked.data == {"name": "ci", "by": "anna"}
    assert secret not in repr((created, revoked))


def test_one_token_can_be_known_to_every_branch(town):
    secret = make(town["b1"], "b1")
    for _ in range(2):
        assert make(town["b1"], "b2", secret=secret) == secret
    assert town["b2"].kinds() == ["token.created"]


def test_only_administrators_manage_tokens_also_where_they_are_kept(town):
    tokens = town["b1"].operator.tokens
    for act, arguments in (
        (tokens.of, ("b1",)),
        (tokens.put, ("b1", "ci", Role.VIEWER)),
        (tokens.revoke, ("b1", "ci")),
        (tokens.tokens_here, ()),
        (tokens.put_token_here, ("ci", Role.VIEWER)),
        (tokens.revoke_token_here, ("ci",)),
    ):
        with pytest.raises(Forbidden):
            act(*arguments)
    assert not town["b1"].kept_tokens.kept


def test_nobody_revokes_the_token_that_he_shows_by_mistake(town):
    revoke = Acting(
        town["b1"].service, caller=Caller(Role.ADMIN, "ci"), timeout_s=5.0
    ).tokens.revoke
    for branch in ("b1", "b2"):
        make(town["b1"], branch, Role.ADMIN)
    with pytest.raises(Conflict, match="force=true"):
        revoke("b1", "ci")
    revoke("b2", "ci")  # that is another one
    revoke("b1", "ci", force=True)
    assert not town["b1"].kept_tokens.kept


def test_what_cannot_be_done_is_reported_to_the_caller_alone(town, capfd):
    house = town["b1"]
    with pytest.raises(NotFound):
        make(house, "b9")
    with pytest.raises(NotFound):
        house.admin.tokens.revoke("b2", "ci")
    town.cut.add("b2")
    with pytest.raises(OwnerUnreachable):
        make(house, "b2")
    assert capfd.readouterr().err == ""
