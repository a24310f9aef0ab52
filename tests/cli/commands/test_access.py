"""Invitations, logins, tokens and the cluster's secret."""

import json
from contextlib import nullcontext

import pytest

from cyme.base.text.invitations import Guest, Invitation
from cyme.cli import logins
from cyme.cli.exits import Exit
from cyme.client.addresses import address_of
from cyme.client.branches import ClusterTokens, Tokens
from cyme.client.contexts import Config, Context, read_config
from cyme.client.errors import Unavailable
from cyme.client.membership import Membership
from cyme.client.pinning import Pinned
from cyme.client.replies.cluster import (
    AccessInfo,
    InvitationInfo,
    LoginInfo,
    RotationInfo,
    RotationPlanInfo,
)

pytestmark = pytest.mark.usefixtures("still_branch")

PLAN = RotationPlanInfo({"branches": ["b1"], "shut_out": ["b2"]})


def test_an_invitation_in_json_is_all_of_the_output(cli, answer):
    made = {"name": "ann", "token": "cyme_login_x", "command": "cyme login cyme_login_x"}
    answer(ClusterTokens, "invite", InvitationInfo(made))
    assert json.loads(cli("invite ann -o json").out) == made


@pytest.mark.parametrize(
    ("authority", "server_name", "name"),
    [("ours", "cyme", "default"), ("theirs", "cyme", "cluster-2"), ("ours", None, "cluster-2")],
)
def test_an_invitation_replaces_only_an_earlier_one_of_its_cluster(
    cli, answer, monkeypatch, *, authority, server_name, name
):
    ca = logins.store_authority(authority, "earlier")
    earlier = Context(("https://127.0.0.1:2",), "cyme_o_old", ca, server_name=server_name)
    logins.write_config(Config("default", {"default": earlier}))
    branch = Pinned(address_of("https://127.0.0.1:1"), "ours", None)
    monkeypatch.setattr("cyme.cli.commands.login.pinned", lambda *_: nullcontext(branch))
    answer(Pinned, "redeem", LoginInfo({"name": "ann", "role": "viewer", "token": "cyme_v_new"}))
    cli("login", Invitation(Guest.PERSON, ("127.0.0.1:1",), "ab" * 32, "secret").token)
    tokens = {name: each.token for name, each in read_config().contexts.items()}
    assert tokens == {"default": "cyme_o_old", name: "cyme_v_new"}


def test_the_context_is_shown_without_lines_for_what_it_lacks(cli):
    assert [line.split()[0] for line in cli("context show").lines] == ["url", "because", "token"]


def test_a_dry_run_of_a_rotation_changes_no_secret(cli, answer):
    answer(Membership, "plan_rotation", PLAN)
    rotations = answer(Membership, "rotate_secret", RotationInfo({}))
    ran = cli("rotate-secret --dry-run --yes")
    assert ran.out == "Would change the secret of b1; shut out b2.\n"
    assert rotations == []


def test_a_script_rotates_the_secret_only_with_yes(cli, answer):
    answer(Membership, "plan_rotation", PLAN)
    rotations = answer(Membership, "rotate_secret", RotationInfo({}))
    assert "Change the secret of b1; shut out b2?" in cli("rotate-secret", code=Exit.REFUSED).err
    assert rotations == []


def test_a_rotation_gives_up_on_a_cluster_that_does_not_settle(cli, answer):
    answer(Membership, "plan_rotation", *[Unavailable("b2 is silent.")] * 200, PLAN)
    ran = cli("rotate-secret --dry-run", code=Exit.UNREACHABLE)
    assert ran.err == "b2 is silent. Waiting.\ncyme: b2 is silent.\n"


def test_the_token_of_one_branch_is_not_revoked_with_a_cascade(cli, answer):
    revoked = answer(Tokens, "revoke", {})
    refusal = cli("token revoke ci --branch branch1 --cascade", code=Exit.USAGE).err
    assert "is not for the token of one branch" in refusal
    assert revoked == []


def test_a_shell_completes_the_names_of_tokens(cli, answer, monkeypatch):
    answer(ClusterTokens, "access", AccessInfo({"tokens": [{"name": "ci"}, {"name": "ann"}]}))
    monkeypatch.setenv("_CYME_COMPLETE", "bash_complete")
    monkeypatch.setenv("COMP_WORDS", "cyme token revoke c")
    monkeypatch.setenv("COMP_CWORD", "3")
    assert cli().lines == ["plain,ci"]


def test_a_shell_completes_the_options_before_a_command(cli, monkeypatch):
    monkeypatch.setenv("_CYME_COMPLETE", "bash_complete")
    monkeypatch.setenv("COMP_WORDS", "cyme --cont")
    monkeypatch.setenv("COMP_CWORD", "1")
    assert cli().lines == ["plain,--context"]


def test_an_invitation_that_is_refused_does_not_set_the_address_of_the_cluster(cli, answer):
    stored = answer(Membership, "set_address", Unavailable("It is busy."))
    ran = cli("invite ann -a '' --cluster-address 127.0.0.1:1", code=Exit.USAGE)
    assert "-a is empty" in ran.err
    assert stored == []
