"""A revocation ends the right tokens, and a branch that may have missed one says so."""

import pytest

from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.tokens import TokenFile
from cyme.errors import Conflict, InvalidRequest, NotFound, TooLarge, Unavailable
from cyme.models.access import Role, digest_of
from cyme.models.branches import BranchState
from cyme.values import replace
from cyme.watching.tokens import rules
from cyme.watching.tokens.rules import Purpose
from tests.api.branch import (
    ADMIN,
    made_branch,  # noqa: F401 - the fixture "branch"
)
from tests.watching.tokens.test_tokens import (
    down,
    issue,
    restart,
    revoke,
    status,
    step,
)


@pytest.fixture
def house(town):
    step(*town)
    return town["b1"]


def test_the_tokens_of_a_maker_are_only_the_valid_ones_that_it_has_made(branch):
    issue(branch, "ci", life_s=1, by="ann")
    branch.clock.advance(2)
    issue(branch, "ci", by="ann")
    issue(branch, "other", by="bob")
    tokens = branch.closed.get("/cluster/access/?made_by=ann", headers=ADMIN).json["tokens"]
    assert [(each["name"], each["state"]) for each in tokens] == [("ci", "valid")]


def test_a_secret_that_can_be_guessed_is_not_imported(house):
    with pytest.raises(InvalidRequest, match="can be guessed"):
        house.admin.cluster_tokens.issue_at("b1", "ann", Role.ADMIN, secret="cyme_a_" + "a" * 43)


def test_an_impossible_name_takes_no_room_among_the_revocations(town, house):
    town.cut.add("b2")
    with pytest.raises(InvalidRequest):
        revoke(house, "no name")


def test_the_tokens_of_another_branch_count_towards_the_limit(town, house, monkeypatch):
    monkeypatch.setattr(rules, "ENTRIES_MAX", 1)
    town.cut.add("b1")
    issue(town["b2"], "bob")
    house.members.paused_at += 1
    with pytest.raises(TooLarge):
        issue(house)


def test_a_branch_that_is_behind_does_not_call_an_invitation_unknown(house):
    house.members.paused_at += 1
    with pytest.raises(Unavailable, match="may have missed"):
        house.service.cluster_tokens.check("made meanwhile", Purpose.JOIN)


def test_a_branch_that_catches_up_in_a_moment_has_no_finding(town, house):
    issue(house)
    house.members.paused_at += 1
    assert house.shared_tokens.refusal(only_lasting=True) == ""
    down(town, "b2")
    assert "b2 may know" in house.shared_tokens.refusal(only_lasting=True)


def test_an_unreadable_file_admits_nobody_and_is_not_replaced(branch, tmp_path):
    path = restart(branch, tmp_path)
    path.write_text("damaged")
    assert status(branch, "any") == 503
    assert branch.shared_tokens.refusal() == "it cannot read their file"
    with pytest.raises(Unavailable, match="may contain a revocation"):
        issue(branch)
    assert path.read_text() == "damaged"


def test_a_branch_that_is_only_behind_is_not_blamed_for_its_file(three):
    secret = issue(three["b1"])
    for house in three:
        house.members.paused_at += 1
    three.cut.add("b3")
    step(three["b1"])
    with pytest.raises(Unavailable, match="That takes a moment"):
        three["b1"].service.cluster_tokens.check(secret, Purpose.ACCESS)


def test_a_use_of_a_token_is_shared_once(house):
    assert status(house, issue(house, life_s=3600)) == 200
    step(house)
    assert not house.shared_tokens.has_unshared_changes()


def test_a_revocation_spares_a_token_that_reuses_an_earlier_name(house):
    issue(house, "ann")
    revoke(house, "ann")
    house.kept_tokens.put("ann", Role.VIEWER, "new")
    issue(house, "bob")
    revoke(house, "bob")
    assert status(house, "new") == 200


def test_an_expiry_spares_a_branchs_own_token_of_the_same_name(town, house):
    town["b2"].kept_tokens.put("ann", Role.VIEWER, "own")
    issue(house, life_s=1)
    town["b2"].clock.advance(2)
    step(*town)
    assert status(town["b2"], "own") == 200


def test_a_revoked_token_is_not_found_at_the_branches_that_listed_it(house):
    made = house.admin.cluster_tokens.issue_at("b1", "ann", Role.VIEWER)
    house.admin.cluster_tokens.issue_at("b2", "ann", Role.VIEWER, secret=made.token)
    revoke(house)
    with pytest.raises(NotFound):
        house.admin.tokens.revoke("b1", "ann")


def test_a_login_dates_from_the_use_of_its_invitation(house):
    invitation = issue(house, purpose=Purpose.LOGIN, life_s=600)
    house.clock.advance(60)
    house.service.cluster_tokens.redeem(invitation)
    assert [it.created_at for it, _ in house.admin.cluster_tokens.listed()] == [house.clock.wall()]


def test_a_revocation_lasts_only_as_long_as_the_tokens_that_it_covers(house):
    issue(house, life_s=60)
    revoke(house)
    issue(house)
    (revocation,) = house.shared_tokens.named("ann").revocations
    assert revocation.until == house.clock.wall() + 60


def test_a_branch_accepts_tokens_again_once_it_has_the_list_from_behind_a_partition(town, house):
    secret = issue(house)
    down(town, "b2")
    step(house)
    town.cut.clear()
    town.change("b2", state=BranchState.ALIVE)
    assert status(house, secret) == 503
    step(house)
    assert status(house, secret) == 200


def test_a_command_of_the_machine_does_not_replace_an_unreadable_file(branch, tmp_path):
    secret = DirectoryTokens(tmp_path).create("ann", Role.ADMIN)
    branch.kept_tokens = TokenFile(tmp_path / "tokens.json")
    path = restart(branch, tmp_path)
    path.write_text("damaged")
    assert (status(branch, secret), path.read_text()) == (503, "damaged")


def test_a_change_that_stays_pending_is_recorded_once(branch, tmp_path, monkeypatch):
    secret = DirectoryTokens(tmp_path).create("ann", Role.ADMIN)
    branch.kept_tokens = TokenFile(tmp_path / "tokens.json")
    monkeypatch.setattr(branch.kept_tokens, "drop_pending", lambda _: None)
    restart(branch, tmp_path)
    assert [status(branch, secret) for _ in range(2)] == [200, 200]
    assert branch.kinds() == ["token.created"]


def test_the_maker_learns_that_a_crowded_list_has_dropped_its_revoked_token(house, monkeypatch):
    monkeypatch.setattr(rules, "CROWDED", 0)
    secret = issue(house)
    revoke(house)
    with pytest.raises(Conflict, match="revoked meanwhile"):
        house.shared_tokens.token(digest_of(secret))


def test_a_copy_from_before_an_upgrade_is_removed_when_its_original_expires(house):
    issue(house, life_s=60)
    own = house.kept_tokens
    own.put("ann", Role.VIEWER, None)
    [copy] = own.list()
    [token] = house.shared_tokens.named("ann").tokens
    copied = replace(token, copies=(("b1", copy.created_at),))
    house.shared_tokens.take([rules.TokenName("ann", (copied,))])
    step(house)
    assert list(own.kept) == ["ann"]

    house.clock.advance(60)
    step(house)
    assert list(own.kept) == []
