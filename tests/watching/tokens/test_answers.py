"""What the caller and the event log learn when tokens are made, imported and revoked."""

import os

import pytest

from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.access import Role
from cyme.store.token_secrets import new_secret
from cyme.watching.tokens import use_cases
from cyme.watching.tokens.rules import LIFE_S_MAX, REMEMBERED_S, Purpose
from tests.doubles import double
from tests.watching.tokens.test_tokens import issue, revoke, statuses, step


@pytest.fixture
def house(town):
    step(*town)
    return town["b1"]


@pytest.fixture
def tokens(house):
    return house.admin.cluster_tokens


def test_the_log_has_the_reach_and_the_life_of_each_token(house, tokens):
    issue(house)
    issue(house, "ci", life_s=45, app="shop", by="ann")
    tokens.revoke_with_made("ann")
    assert [each.reason for each in house.journal.recent(9)] == [
        "access token 'ann' of all apps with the role operator created by anna",
        "access token 'ci' of the app shop with the role operator created for 45s by ann",
        "token 'ann' revoked by anna",
        "token 'ci' revoked by anna",
    ]


def test_an_expired_token_leaves_the_list_after_a_while(house, tokens):
    issue(house, "brief", life_s=0.5)
    issue(house, "lasting", life_s=LIFE_S_MAX)
    house.clock.advance(REMEMBERED_S + 1)
    assert [token.name for token, _ in tokens.listed()] == ["lasting"]


def test_a_token_for_an_impossible_app_is_refused(house):
    with pytest.raises(InvalidRequest):
        issue(house, app="no name")


@pytest.mark.parametrize(("uid", "is_root"), [(0, True), (1000, False)])
def test_the_warning_about_an_app_depends_on_the_user_of_the_branch(
    house, tokens, monkeypatch, uid, is_root
):
    monkeypatch.setattr(use_cases, "os", double(os, geteuid=lambda: uid))
    house.declare()
    for app, spec in (("shop", house.records.app("shop").spec), ("later", None)):
        assert tokens.warning_about(app) == use_cases.warning_about(app, spec, (), is_root=is_root)
    assert tokens.warning_about(None) == ""


def test_an_import_says_whether_the_branch_had_the_token(town, house):
    secret = town["b2"].kept_tokens.put("ci", Role.VIEWER, new_secret(Role.VIEWER)).token
    issue_at = town["b2"].admin.cluster_tokens.issue_at
    made = [issue_at(at, "ci", Role.VIEWER, secret=secret) for at in ("b2", "b1", "b1")]
    assert [each.created for each in made] == [False, True, False]


@pytest.mark.parametrize("narrow", [{"app": "shop"}, {"purpose": Purpose.JOIN}])
def test_an_import_does_not_widen_a_token(house, tokens, narrow):
    with pytest.raises(Conflict, match="known already"):
        tokens.issue_at("b1", "ann", Role.OPERATOR, secret=issue(house, **narrow))


def test_a_name_is_shared_only_by_the_tokens_of_different_branches(house, tokens):
    issue(house, "ann")
    tokens.issue_at("b1", "ci", Role.VIEWER)
    for name in ("ann", "ci"):
        with pytest.raises(Conflict, match="already"):
            tokens.issue_at("b1", name, Role.VIEWER)
        with pytest.raises(Conflict, match="already"):
            issue(house, name)


def test_a_name_is_unknown_only_if_all_branches_say_so(town, house, tokens):
    with pytest.raises(NotFound):
        tokens.revoke_with_made("ann")
    town.cut.add("b2")
    assert tokens.revoke_with_made("ann") == ([], ["b2"])


def test_a_token_is_revoked_once(town, house):
    secret = issue(town["b2"])
    assert (revoke(house), statuses(town, secret)) == ([], [401, 401])
    with pytest.raises(NotFound):
        revoke(house)
