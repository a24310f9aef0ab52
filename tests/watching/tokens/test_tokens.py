"""Tokens reach all branches, and no branch that has caught up accepts a revoked one."""

import json

import pytest

from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.tokens import TokenFile
from cyme.controller import shared_list
from cyme.errors import (
    Conflict,
    Forbidden,
    InvalidRequest,
    NotAuthenticated,
    NotFound,
    OwnerUnreachable,
    StorageUnavailable,
    TooLarge,
    Unavailable,
)
from cyme.models.access import Caller, Role
from cyme.models.branches import BranchState
from cyme.values import replace
from cyme.watching.tokens import rules
from cyme.watching.tokens.of_branches import BranchTokens
from cyme.watching.tokens.rules import LIFE_S_MAX, REMEMBERED_S, Purpose, State
from cyme.watching.tokens.shared import SharedTokens
from cyme.watching.tokens.use_cases import ClusterTokens
from tests.controller.house import ADMIN
from tests.controller.town import Town


def issue(house, name="ann", purpose=Purpose.ACCESS, life_s=None, by=ADMIN.name, app=None):
    tokens = house.service.cluster_tokens
    return tokens.issue(
        name, Role.OPERATOR, purpose, life_s=life_s, app=app, caller=replace(ADMIN, name=by)
    ).token


def revoke(house, name="ann"):
    return house.service.cluster_tokens.revoke(name, caller=ADMIN)


def status(house, secret):
    """Return the HTTP status that a request with a token gets."""
    own = house.kept_tokens.authenticate
    try:
        return 200 if house.service.cluster_tokens.authenticate(own, secret) else 401
    except NotAuthenticated:
        return 401
    except Unavailable:
        return 503


def statuses(town, secret):
    return [status(house, secret) for house in town]


def step(*houses):
    for house in houses:
        house.service.cluster_tokens.step()


def restart(house, directory):
    path = directory / f"{house.peers.here}.json"
    house.shared_tokens = SharedTokens(
        path,
        outlived_path=path.with_suffix(".outlived"),
        own=house.kept_tokens,
        members=house.members,
        peers=house.peers,
        clock=house.clock,
    )
    service = house.service
    service.tokens = BranchTokens(
        service.context, service.branches, house.kept_tokens, house.shared_tokens
    )
    service.cluster_tokens = ClusterTokens(service.context, house.shared_tokens, service.tokens)
    house.peers.serve(house.shared_tokens, service.cluster_tokens, service.tokens)
    return path


def down(town, *branches):
    town.cut.update(branches)
    for each in branches:
        town.change(each, state=BranchState.FAILED)


def up(town, directory, *branches):
    for each in branches:
        town.cut.discard(each)
        town.change(each, state=BranchState.ALIVE, boot=town[each].peers.info(each).boot + 1)
        restart(town[each], directory)


@pytest.fixture(name="cluster")
def made_cluster(three, tmp_path):
    """Three branches with files, which have caught up."""
    for house in three:
        restart(house, tmp_path)
    step(*three)
    return three


def test_a_token_works_on_all_branches_and_only_its_hash_leaves_its_issuer(cluster, tmp_path):
    secret = issue(cluster["b1"])
    assert statuses(cluster, secret) == [200] * 3
    assert statuses(cluster, secret[:-1]) == [401] * 3
    traces = [each.read_text() for each in tmp_path.glob("*.json")]
    traces += [repr((house.members.forwarded, house.journal.recent(9))) for house in cluster]
    assert len(traces) == 6
    assert not any(secret[7:] in each for each in traces)


def test_a_name_is_free_after_a_revocation_and_after_expiry(cluster):
    first = issue(cluster["b1"])
    with pytest.raises(Conflict, match="cyme token revoke ann"):
        issue(cluster["b2"])
    assert revoke(cluster["b2"]) == []
    second = issue(cluster["b3"], life_s=60)
    assert (statuses(cluster, first), statuses(cluster, second)) == ([401] * 3, [200] * 3)
    cluster["b1"].clock.advance(60)
    assert status(cluster["b1"], second) == 401
    assert statuses(cluster, issue(cluster["b1"])) == [200] * 3


def test_each_refusal_has_its_sentence(cluster):
    house, tokens = cluster["b1"], cluster["b2"].service.cluster_tokens
    join, login = issue(house, "m2", Purpose.JOIN, 60), issue(house, "ann", Purpose.LOGIN, 60)
    assert [tokens.check(join, Purpose.JOIN).name for _ in range(2)] == ["m2", "m2"]
    assert statuses(cluster, join) == statuses(cluster, login) == [401] * 3
    revoke(house)
    cluster["b2"].clock.advance(REMEMBERED_S)
    for secret, purpose, sentence in [
        (join, Purpose.JOIN, "The join token 'm2' expired on 20"),
        (join[:-1], Purpose.JOIN, "The join token is unknown"),
        (join, Purpose.LOGIN, "This is a join token"),
        (login, Purpose.LOGIN, "The invitation 'ann' was revoked"),
    ]:
        with pytest.raises(NotAuthenticated, match=sentence):
            tokens.check(secret, purpose)
    assert [(it.name, state) for it, state in tokens.listed(caller=ADMIN)] == [
        ("m2", State.EXPIRED)
    ]


def test_an_invitation_is_redeemed_once_and_by_its_issuer(cluster):
    invitation = issue(cluster["b1"], purpose=Purpose.LOGIN, life_s=60)
    cluster.cut.add("b1")
    with pytest.raises(OwnerUnreachable):
        cluster["b2"].service.cluster_tokens.redeem(invitation)
    cluster.cut = {"b3"}  # which misses the first use
    made = cluster["b2"].service.cluster_tokens.redeem(invitation)
    for house in cluster:
        with pytest.raises(NotAuthenticated, match="was used already"):
            house.service.cluster_tokens.redeem(invitation)
        house.clock.advance(1e6)
    cluster.cut.clear()
    step(*cluster)
    assert (made.name, made.role) == ("ann", Role.OPERATOR)
    assert statuses(cluster, made.token) == [200] * 3


def test_a_concurrent_revocation_ends_the_token_that_an_invitation_became(cluster):
    invitation = issue(cluster["b1"], purpose=Purpose.LOGIN, life_s=60)
    cluster.cut = {"b1", "b2", "b3"}
    assert revoke(cluster["b2"]) == ["b1", "b3"]
    cluster["b1"].clock.advance(30)
    made = cluster["b1"].service.cluster_tokens.redeem(invitation)
    cluster.cut.clear()
    step(*cluster)
    assert statuses(cluster, made.token) == [401] * 3


def test_two_returning_branches_do_not_vouch_for_each_other(cluster, tmp_path):
    secret, other = issue(cluster["b1"]), issue(cluster["b1"], "bob")
    down(cluster, "b2", "b3")
    step(cluster["b1"])
    assert revoke(cluster["b1"]) == ["b2", "b3"]
    assert status(cluster["b1"], other) == 200, "it stayed up"
    down(cluster, "b1")
    up(cluster, tmp_path, "b2", "b3")
    step(*[cluster["b2"], cluster["b3"]] * 2)
    with pytest.raises(Unavailable, match=r"tokens of b1\..*delete branch b1.*admin\.token"):
        cluster["b2"].service.cluster_tokens.check(other, Purpose.ACCESS)
    assert statuses(cluster, secret)[1:] == statuses(cluster, "new")[1:] == [503, 503]
    own = cluster["b2"].kept_tokens.put("admin", Role.ADMIN, None).token
    assert status(cluster["b2"], own) == 200
    up(cluster, tmp_path, "b1")
    step(*cluster)
    assert (statuses(cluster, secret), statuses(cluster, other)) == ([401] * 3, [200] * 3)


def test_a_branch_that_has_caught_up_vouches_while_another_is_missing(cluster, tmp_path):
    secret = issue(cluster["b1"])
    down(cluster, "b2", "b3")
    up(cluster, tmp_path, "b2")
    assert statuses(cluster, secret)[:2] == [200, 503]
    step(cluster["b2"])
    assert status(cluster["b2"], secret) == 200


def test_a_paused_branch_refuses_at_once_and_does_not_vouch(cluster, tmp_path):
    secret = issue(cluster["b1"])
    down(cluster, "b1")
    cluster["b2"].members.paused_at += 1
    up(cluster, tmp_path, "b3")
    step(cluster["b3"])
    assert statuses(cluster, secret)[1:] == [503, 503]


def test_a_branch_that_was_cut_off_refuses_as_soon_as_it_sees_the_others(cluster):
    secret, house = issue(cluster["b1"]), cluster["b3"]
    cluster.cut.add("b3")
    for each in ("b1", "b2"):
        house.members.change(each, state=BranchState.FAILED)
    step(house)
    revoke(cluster["b1"])
    house.members.change("b1", state=BranchState.ALIVE)
    assert status(house, secret) == 503
    step(house)
    assert status(house, secret) == 401


def test_a_cluster_of_one_never_waits(tmp_path):
    town = Town(1)
    (house,) = town
    restart(house, tmp_path)
    with pytest.raises(NotAuthenticated, match="unknown"):
        house.service.cluster_tokens.check("nothing", Purpose.JOIN)
    secret = issue(house)
    restart(house, tmp_path)
    assert status(house, secret) == 200
    house.members.paused_at += 1
    assert status(house, secret) == 200
    town.close()


def test_a_branch_that_only_the_last_life_knew_is_awaited_until_it_is_deleted(cluster, tmp_path):
    secret = issue(cluster["b1"])
    up(cluster, tmp_path, "b1", "b2", "b3")
    cluster["b2"].members.of_last_life.add("b4")
    step(*cluster)
    assert statuses(cluster, secret) == [503] * 3
    cluster["b1"].admin.hosting.draining.delete_branch("b4")
    step(*cluster)
    assert statuses(cluster, secret) == [200] * 3


def test_a_cluster_without_such_tokens_refuses_a_wrong_token_as_ever(cluster, tmp_path):
    down(cluster, "b2", "b3")
    up(cluster, tmp_path, "b1")
    assert status(cluster["b1"], "wrong") == 401


@pytest.mark.parametrize("damage", [b"", b'[{"name": 1}]', b'[{"name": "\xff"}]'])
def test_an_unreadable_file_revives_no_token(cluster, tmp_path, damage):
    secret = issue(cluster["b1"])
    down(cluster, "b2", "b3")
    revoke(cluster["b1"])
    path = tmp_path / "b1.json"
    path.write_bytes(damage)
    for _ in range(2):
        up(cluster, tmp_path, "b1", "b2", "b3")
        step(*cluster, *cluster)
        assert statuses(cluster, secret) == [503] * 3
    with pytest.raises(Unavailable, match=r"cannot read .*b1\.json"):
        issue(cluster["b1"], "bob")
    with pytest.raises(Unavailable, match="b1 cannot read its file"):
        cluster["b2"].service.cluster_tokens.check(secret, Purpose.ACCESS)
    assert path.read_bytes() == damage


def test_a_branch_that_has_caught_up_replaces_an_unreadable_file(cluster, tmp_path):
    revoked, valid = issue(cluster["b1"]), issue(cluster["b1"], "bob")
    revoke(cluster["b1"])
    (tmp_path / "b1.json").write_text("{")
    up(cluster, tmp_path, "b1")
    step(cluster["b1"])
    assert (status(cluster["b1"], revoked), status(cluster["b1"], valid)) == (401, 200)
    assert len(json.loads((tmp_path / "b1.json").read_text())) == 2


def test_a_revocation_takes_effect_on_a_full_disk(cluster, tmp_path, monkeypatch):
    secret, write = issue(cluster["b1"]), shared_list.replace_file
    copy = cluster["b2"].kept_tokens.put("ann", Role.ADMIN, None).token

    def replace_file(path, text):
        if path.name == "b2.json":
            raise OSError(28, "No space left on device")
        write(path, text)

    def refuse(_name):
        raise StorageUnavailable("The disk is full.")

    with monkeypatch.context() as patch:
        patch.setattr(shared_list, "replace_file", replace_file)
        patch.setattr(cluster["b2"].kept_tokens, "revoke", refuse)
        revoke(cluster["b1"])
        assert statuses(cluster, secret) == statuses(cluster, copy) == [401] * 3
        with pytest.raises(Unavailable, match="No space"):
            issue(cluster["b2"], "bob")
    step(cluster["b2"])
    assert (tmp_path / "b2.json").read_text() == (tmp_path / "b1.json").read_text()
    assert not cluster["b2"].kept_tokens.kept


def test_the_copies_of_an_earlier_version_end_also_on_a_branch_that_was_down(cluster, tmp_path):
    for house in cluster:
        for name in ("ann", "admin", "bob"):
            house.kept_tokens.put(name, Role.ADMIN, None)
    down(cluster, "b3")
    assert revoke(cluster["b1"]) == ["b3"]
    cluster["b1"].service.cluster_tokens.revoke("admin", force=True, caller=ADMIN)
    up(cluster, tmp_path, "b3")
    step(cluster["b3"])
    kept = [list(house.kept_tokens.kept) for house in cluster]
    assert kept == [["bob"], ["bob"], ["admin", "bob"]]
    again = cluster["b3"].kept_tokens.put("ann", Role.ADMIN, None).token
    issue(cluster["b1"], "carl")
    step(*cluster)
    assert status(cluster["b3"], again) == 200, "a later token of the branch is no copy"


def test_what_is_refused(cluster, monkeypatch):
    house = cluster["b1"]
    tokens = house.service.cluster_tokens
    operator = replace(ADMIN, role=Role.OPERATOR)
    with pytest.raises(Forbidden):
        tokens.issue("ann", Role.VIEWER, Purpose.ACCESS, life_s=None, caller=operator)
    with pytest.raises(Forbidden):
        tokens.revoke("ann", caller=operator)
    with pytest.raises(Forbidden):
        tokens.listed(caller=operator)
    for life_s in (0, LIFE_S_MAX + 1, float("nan")):
        with pytest.raises(InvalidRequest, match="expires"):
            issue(house, life_s=life_s)
    with pytest.raises(InvalidRequest):
        issue(house, "no name")
    with pytest.raises(NotFound):
        revoke(house)
    with pytest.raises(Conflict, match="force"):
        revoke(house, ADMIN.name)
    house.kept_tokens.put("own", Role.VIEWER, None)
    with pytest.raises(Conflict, match="already"):
        issue(house, "own")
    monkeypatch.setattr(rules, "ENTRIES_MAX", 1)
    secret = issue(house)
    house.members.forwarded.clear()
    for refused in (issue, revoke):
        with pytest.raises(TooLarge):
            refused(house, "bob")
    assert not house.members.forwarded, "the refusal asks no other branch"
    revoke(house)
    assert statuses(cluster, secret) == [401] * 3
    assert statuses(cluster, issue(house)) == [200] * 3


def test_a_branch_does_not_wait_for_one_that_it_has_outlived(cluster, tmp_path):
    revoked, valid = issue(cluster["b1"]), issue(cluster["b1"], "bob")
    down(cluster, "b2", "b3")
    revoke(cluster["b1"])
    for _ in range(2):
        up(cluster, tmp_path, "b1")
        step(cluster["b1"])
        assert (status(cluster["b1"], revoked), status(cluster["b1"], valid)) == (401, 200)
    down(cluster, "b1")
    for _ in range(2):  # a branch that is behind outlives nobody, however long it waits
        up(cluster, tmp_path, "b2")
        cluster["b2"].clock.advance(1e7)
        step(cluster["b2"])
        assert status(cluster["b2"], revoked) == 503


def test_a_branch_that_has_returned_is_awaited_again(cluster, tmp_path):
    secret = issue(cluster["b1"])
    down(cluster, "b2", "b3")
    step(cluster["b1"])
    up(cluster, tmp_path, "b2")
    step(cluster["b2"])
    down(cluster, "b1")
    revoke(cluster["b2"])
    down(cluster, "b2")
    up(cluster, tmp_path, "b1")
    step(cluster["b1"])
    assert status(cluster["b1"], secret) == 503


def test_an_invitation_outlasts_its_issuer_and_keeps_its_app_and_maker(cluster):
    invitation = issue(cluster["b1"], purpose=Purpose.LOGIN, life_s=60, app="shop")
    down(cluster, "b1")
    made = cluster["b2"].service.cluster_tokens.redeem(invitation)
    tokens = cluster["b3"].service.cluster_tokens
    assert tokens.authenticate({}.get, made.token) == Caller(Role.OPERATOR, "ann", app="shop")
    assert tokens.made_by(ADMIN.name) == ["ann"]
    with pytest.raises(NotAuthenticated, match="used already"):
        tokens.redeem(invitation)


def test_a_cascade_ends_what_a_name_has_made_but_not_the_token_of_the_caller(cluster):
    line = {"ann": "root", "bob": "ann", "ci": "bob", ADMIN.name: "ann", "tv": ADMIN.name}
    secrets = {name: issue(cluster["b1"], name, by=maker) for name, maker in line.items()}
    for name in ("ann", "bob"):
        revoke(cluster["b2"], name)
    assert cluster["b2"].service.cluster_tokens.revoke_with_made("ann", caller=ADMIN) == (
        ["ci"],
        [],
    )
    assert [it for it in line if status(cluster["b3"], secrets[it]) == 200] == [ADMIN.name, "tv"]


def test_every_branch_warns_of_a_token_that_one_has_seen_in_use(cluster):
    used = issue(cluster["b1"], "ci", life_s=30 * 86_400)
    issue(cluster["b1"], "idle", life_s=30 * 86_400)
    status(cluster["b2"], used)
    step(cluster["b2"])
    assert cluster["b3"].shared_tokens.expiries() == []
    cluster["b3"].clock.advance(24 * 86_400)
    (warning,) = cluster["b3"].shared_tokens.expiries()
    assert warning.startswith("the token ci, which is in use, expires in 6")
    assert cluster["b3"].shared_tokens.expiries("shop") == []


def test_the_command_of_a_machine_changes_the_tokens_of_the_cluster(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("cyme.branch.tokens.POLL_PERIOD_S", 0.0)
    house, command = cluster["b1"], DirectoryTokens(tmp_path)
    house.kept_tokens = TokenFile(tmp_path / "tokens.json")
    (tmp_path / "cluster-tokens.json").symlink_to(restart(house, tmp_path))
    secret = command.create("ann", Role.ADMIN)
    step(house)
    assert (status(cluster["b2"], secret), house.kept_tokens.pending()) == (200, ())
    command.revoke("ann")
    again = command.create("ann", Role.ADMIN)
    step(house)
    assert [status(cluster["b2"], it) for it in (secret, again)] == [401, 200]
