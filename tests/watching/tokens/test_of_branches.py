"""Tokens of any branch, over any branch."""

import pytest

from cyme.errors import Conflict, Forbidden, NotFound, OwnerUnreachable
from cyme.models.access import Caller, Role
from cyme.store.token_secrets import new_secret
from tests.controller.house import ADMIN, Acting
from tests.watching.tokens.test_tokens import statuses, step


def make(house, branch, role=Role.OPERATOR, **more):
    return house.service.cluster_tokens.issue_at(branch, "ci", role, **more, caller=ADMIN).token


@pytest.mark.parametrize("branch", ["b1", "b2"])
def test_a_token_of_the_route_of_a_branch_is_listed_there_and_works_everywhere(town, branch):
    tokens, secret = town["b1"].admin.tokens, make(town["b1"], branch)
    step(*town)
    assert statuses(town, secret) == [200, 200]
    assert [each for each in town.houses if tokens.of(each)] == [branch]
    assert town["b2"].service.cluster_tokens.of_branches(caller=ADMIN) == ([], [])
    tokens.revoke(branch, "ci")
    assert (tokens.of(branch), statuses(town, secret)) == ((), [401, 401])
    created, revoked = town["b1"].journal.recent(2)
    assert created.data == {"name": "ci", "role": "operator", "by": "anna"}
    assert revoked.data == {"name": "ci", "by": "anna"}
    assert secret not in repr((created, revoked))


def test_a_program_can_copy_a_token_to_each_branch_and_revoke_it_on_each(town):
    secret = make(town["b1"], "b1")
    for _ in range(2):
        assert make(town["b1"], "b2", secret=secret) == secret
    for branch in town.houses:
        town["b1"].admin.tokens.revoke(branch, "ci")
    with pytest.raises(Conflict, match="has ended"):
        make(town["b1"], "b2", secret=secret)


def test_an_existing_token_can_be_imported_again_and_ends_with_its_original(town):
    secret = town["b1"].kept_tokens.put("ci", Role.OPERATOR, new_secret(Role.OPERATOR)).token
    for branch, expected in (("b1", [200, 401]), ("b2", [200, 200])):
        make(town["b1"], branch, secret=secret)
        step(*town)
        assert statuses(town, secret) == expected
    town["b1"].admin.tokens.revoke("b1", "ci")
    assert statuses(town, secret) == [401, 401]


def test_a_program_can_use_one_name_for_a_token_of_each_branch(town):
    first, second = (make(town["b1"], branch) for branch in town.houses)
    step(*town)
    town["b1"].admin.tokens.revoke("b1", "ci")
    assert (statuses(town, first), statuses(town, second)) == ([401, 401], [200, 200])


def test_an_existing_token_keeps_its_reach_and_any_branch_lists_and_revokes_it(town):
    secret = town["b2"].kept_tokens.put("ci", Role.ADMIN, None).token
    step(*town)
    assert statuses(town, secret) == [401, 200]
    tokens = town["b1"].service.cluster_tokens
    assert [(at, it.name) for at, it in tokens.of_branches(caller=ADMIN)[0]] == [("b2", "ci")]
    tokens.revoke("ci", caller=ADMIN)
    assert statuses(town, secret) == [401, 401]
    town.cut.add("b2")
    assert tokens.of_branches(caller=ADMIN) == ([], ["b2"])


def test_only_administrators_manage_tokens_also_where_they_are_kept(town):
    tokens = town["b1"].operator.tokens
    for act, arguments in (
        (tokens.of, ("b1",)),
        (town["b1"].operator.cluster_tokens.issue_at, ("b1", "ci", Role.VIEWER)),
        (tokens.revoke, ("b1", "ci")),
        (tokens.tokens_here, ()),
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
    assert not town["b1"].admin.tokens.of("b1")


def test_what_cannot_be_done_is_reported_to_the_caller_alone(town, capfd):
    house = town["b1"]
    with pytest.raises(NotFound):
        house.admin.tokens.of("b9")
    with pytest.raises(NotFound):
        house.admin.tokens.revoke("b2", "ci")
    town.cut.add("b2")
    with pytest.raises(OwnerUnreachable):
        house.admin.tokens.of("b2")
    assert capfd.readouterr().err == ""
