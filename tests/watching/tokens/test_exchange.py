"""The exchange of tokens does no needless work, and a bad request changes nothing."""

import pytest

from cyme.errors import InvalidRequest, TooLarge
from cyme.models.access import Role
from cyme.values import replace
from cyme.watching.tokens import rules
from tests.watching.tokens.test_tokens import (  # noqa: F401 - a fixture
    issue,
    made_cluster,
    restart,
    revoke,
    statuses,
    step,
)


def test_an_invalid_name_is_not_revoked(cluster):
    with pytest.raises(InvalidRequest):
        revoke(cluster["b1"], "no name")
    assert cluster["b1"].shared_tokens.names() == ()


def test_a_list_that_the_exchange_fills_takes_no_further_token(cluster, monkeypatch, tmp_path):
    monkeypatch.setattr(rules, "ENTRIES_MAX", 1)
    cluster.cut.add("b1")
    issue(cluster["b2"], "bob")
    cluster.cut.clear()
    restart(cluster["b1"], tmp_path)
    with pytest.raises(TooLarge, match="is full"):
        issue(cluster["b1"])
    assert [each.name for each in cluster["b1"].shared_tokens.names()] == ["bob"]


def test_a_branch_that_is_behind_refuses_nothing_while_there_are_no_tokens(cluster, tmp_path):
    restart(cluster["b1"], tmp_path)
    assert cluster["b1"].shared_tokens.refusal() == ""


def test_a_branch_that_has_the_list_is_not_searched_for_copies(cluster):
    issue(cluster["b1"])
    cluster.asked.clear()
    step(cluster["b1"])
    assert "tokens_here" not in {call for _, call in cluster.asked}


def test_a_branch_without_the_role_support_keeps_a_viewer_and_takes_the_role_from_nobody(cluster):
    def without_support(branch, call, arguments):
        answer = cluster.carry(branch, call, arguments)
        if call != "merge_tokens_here":
            return answer
        return replace(answer, names=rules.without_support(answer.names), has_support=False)

    house = cluster["b1"]
    house.members.answer = without_support
    made = house.admin.cluster_tokens.issue("sue", Role.SUPPORT, rules.Purpose.ACCESS, life_s=None)
    assert house.shared_tokens.lacking() == []
    assert house.shared_tokens.named("sue").tokens[0].role is Role.VIEWER
    assert house.service.cluster_tokens.authenticate({}.get, made.token).role is Role.SUPPORT


def test_an_invitation_for_support_gives_that_role_on_every_branch(cluster):
    tokens = cluster["b1"].admin.cluster_tokens
    invitation = tokens.issue("sue", Role.SUPPORT, rules.Purpose.LOGIN, life_s=60)
    made = cluster["b2"].service.cluster_tokens.redeem(invitation.token)
    assert (made.role, made.token[:7]) == (Role.SUPPORT, "cyme_s_")
    assert (
        cluster["b3"].service.cluster_tokens.authenticate({}.get, made.token).role is Role.SUPPORT
    )


def test_an_invitation_for_a_name_that_was_revoked_before_becomes_a_valid_token(cluster):
    issue(cluster["b1"])
    revoke(cluster["b1"])
    invitation = issue(cluster["b1"], purpose=rules.Purpose.LOGIN, life_s=60)
    made = cluster["b1"].service.cluster_tokens.redeem(invitation)
    assert statuses(cluster, made.token) == [200] * 3
