"""The laws of the list of tokens, and of catching up."""

from functools import reduce
from itertools import permutations

import pytest

from cyme.errors import Forbidden, TooLarge
from cyme.models.access import Role, TokenInfo, digest_of
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.worker_spec import WorkerSpec
from cyme.values import replace
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, refuses_tokens, with_cluster
from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.tokens import rules, separation
from cyme.watching.tokens.catch_up import CatchUp, Standing
from cyme.watching.tokens.rules import (
    REMEMBERED_S,
    ClusterToken,
    Purpose,
    State,
    TokenName,
    merged,
    redeemed,
)

ANN = TokenName("ann")
BEHIND, CAUGHT_UP = Standing(), Standing(has_caught_up=True)


def token(digest="t1", **more):
    usual = {"name": "ann", "role": Role.ADMIN, "purpose": Purpose.ACCESS, "created_at": 100.0}
    return ClusterToken(digest=digest, issuer="b1", **usual | more)


def joined(*versions, now=0.0):
    """Merge versions of a name in every order, and return the one result."""
    results = {
        reduce(lambda ours, each: merged(ours, [each], now=now), (*order, order[0]), ())
        for order in permutations(versions)
    }
    (result,) = results
    return result[0] if result else None


def valid(name, now=0.0):
    return [each.digest for each in name.valid(now)]


def own(created_at, name="ann"):
    return TokenInfo(name, Role.ADMIN, created_at)


def test_only_a_token_whose_issuer_saw_every_revocation_is_valid():
    first = ANN.issued(token())
    here, there = first.revoked("b1", 0.0), first.revoked("b2", 0.0)
    concurrent = ANN.issued(token("t2", created_at=1e12))
    again = joined(first, here).issued(token("t3", created_at=-1e12))
    assert valid(joined(first, here, concurrent, again)) == ["t3"]
    assert valid(joined(first, here, again, there)) == []


def test_a_second_revocation_counts_although_the_clock_was_set_back():
    again = ANN.revoked("b1", 500.0).issued(token())
    after = joined(again, again.revoked("b1", 1.0))
    assert (valid(again), valid(after), len(after.revocations)) == (["t1"], [], 1)


def test_the_states_of_an_invitation():
    invited = ANN.issued(token(purpose=Purpose.LOGIN, expires_at=200.0))
    (invitation,) = invited.tokens
    assert [invited.state(invitation, at) for at in (199, 200)] == [State.VALID, State.EXPIRED]
    used = joined(invited, redeemed(invitation, "t2", 150.0))
    assert [used.state(each, 1e9) for each in used.tokens] == [State.USED, State.VALID]
    assert rules.entries([invited]) == rules.entries([used]) == 2
    revoked = joined(used, invited.revoked("b2", 0.0))
    assert {revoked.state(each, 0.0) for each in revoked.tokens} == {State.REVOKED}
    assert revoked.revocations[0].until is None, "the token that it became never expires"


def test_only_a_crowded_list_forgets_and_never_a_revocation_before_its_token(monkeypatch):
    brief, lasting = ANN.issued(token(expires_at=200.0)), ANN.issued(token("t2"))
    revoked, late = joined(brief, brief.revoked("b1", 150.0)), 200.0 + REMEMBERED_S
    assert joined(revoked, now=1e12) == revoked
    monkeypatch.setattr(rules, "CROWDED", 0)
    assert joined(brief, now=late - 1) == brief
    assert joined(revoked, brief, now=late - 1) == replace(revoked, tokens=())
    assert joined(revoked, brief, now=late) is None
    for_ever = joined(lasting.revoked("b1", 150.0), lasting, now=150.0)
    assert valid(joined(joined(for_ever, now=1e12), lasting, now=1e12)) == []
    assert joined(ANN.revoked("b1", 0.0), now=1e12), "it is meant for copies"
    assert joined(brief.revoked("b1", 0.0, own(1.0)), now=1e12), "it is meant for copies too"


def test_which_own_tokens_are_copies_that_end():
    revoked = ANN.revoked("b1", 100.0)
    assert [revoked.ends_own("b2", own(at), 0.0) for at in (100.0, 101.0)] == [True, False]
    assert revoked.ends_own("b2", own(101.0), 0.0, slack_s=1.0)
    assert not revoked.ends_own("b2", own(0.0), 0.0, only_known=True)
    assert ANN.revoked("b1", 0.0, own(500.0)).ends_own("b2", own(500.0), 0.0)
    assert not replace(revoked, name="admin").ends_own("b2", own(0.0, "admin"), 0.0)
    copied = joined(
        revoked.issued(token(expires_at=200.0, copies=(("b2", 5.0),))),
        revoked.issued(token(expires_at=200.0, copies=(("b3", 6.0),))),
    )
    assert [copied.ends_own("b2", own(5.0), now) for now in (199, 200)] == [False, True]
    assert not copied.ends_own("b3", own(6.0), 0.0)


def test_a_digest_takes_any_text():
    assert len({digest_of(each) for each in ("", "ä", "\udcff")}) == 3


def observe(catch_up, *, stay=0.0, remembered=(), boot=1, **states):
    infos = [BranchInfo(id=it, state=BranchState(state), boot=boot) for it, state in states.items()]
    catch_up.observe(stay, [BranchInfo(id="b1"), *infos], remembered)
    return catch_up


def after(catch_up, *, is_whole=True, is_empty=False, **answers):
    """Return whether the branch has caught up after a round."""
    catch_up.note(catch_up.returned_at, answers)
    catch_up.decide(is_whole=is_whole, is_empty=is_empty)
    return catch_up.has_caught_up


def running(**states):
    catch_up = observe(CatchUp("b1"), **states)
    assert after(catch_up, b2=CAUGHT_UP)
    return observe(catch_up, **states)


def test_a_returning_branch_needs_one_that_has_caught_up_or_all_in_one_round():
    catch_up = observe(CatchUp("b1"), b2="alive", remembered=["b3"])
    assert not after(catch_up, b3=BEHIND)
    assert not after(catch_up, b2=Standing(known=("b1", "b4")))
    assert catch_up.awaited() == ["b3", "b4"]
    assert catch_up.standing(is_whole=True) == Standing(known=("b2", "b3"))
    assert after(catch_up, b2=BEHIND, b3=BEHIND)
    assert (catch_up.awaited(), catch_up.standing(is_whole=True)) == ([], CAUGHT_UP)


def test_an_answer_from_before_a_pause_does_not_count():
    catch_up = observe(running(b2="alive"), stay=1.0, b2="alive")
    catch_up.note(0.0, {"b2": CAUGHT_UP})
    catch_up.decide(is_whole=True, is_empty=False)
    assert not catch_up.has_caught_up


@pytest.mark.parametrize(("before", "awaited"), [("left", []), ("alive", ["b2"])])
def test_a_branch_that_left_is_awaited_only_if_it_left_during_the_pause(before, awaited):
    assert observe(running(b2=before), stay=1.0, b2="left").awaited() == awaited


def test_an_unreadable_file_counts_as_a_missing_branch():
    catch_up = observe(CatchUp("b1"), b2="alive")
    assert not after(catch_up, b2=Standing(is_whole=False))
    assert catch_up.unreadable() == catch_up.awaited() == ["b2"]
    assert not after(catch_up, b2=BEHIND, is_whole=False)


def test_a_new_branch_that_is_alone_vouches_for_nobody():
    catch_up = observe(CatchUp("b1"))
    assert (after(catch_up, is_empty=True), catch_up.awaited()) == (False, [])
    assert after(catch_up)


@pytest.mark.parametrize(
    ("b3", "boot", "awaited"), [("failed", 1, ["b2"]), ("failed", 2, []), ("alive", 1, [])]
)
def test_only_a_branch_that_may_have_been_cut_off_waits_for_one_that_returns(b3, boot, awaited):
    catch_up = observe(running(b2="alive", b3="alive"), b2="failed", b3=b3)
    assert catch_up.has_caught_up
    observe(catch_up, b2="alive", b3=b3, boot=boot)
    assert (catch_up.awaited(), catch_up.has_caught_up) == (awaited, not awaited)
    assert after(catch_up, b2=BEHIND)


def test_a_branch_outlives_the_absent_unless_they_are_known_to_run():
    catch_up = running(b2="alive", b3="failed", remembered=["b4"])
    assert catch_up.outlived == {"b3", "b4"}
    catch_up.observe(0.0, [BranchInfo(id="b1")], ["b2", "b3"], parted=["b3"])
    assert catch_up.outlived == {"b2"}


def test_an_outlived_branch_adds_its_list_but_not_the_branches_that_it_misses():
    catch_up = observe(CatchUp("b1", ["b2"]), b2="alive")
    assert not after(catch_up)
    assert after(catch_up, b2=Standing(known=("b1", "b3")))
    assert not catch_up.outlived


def test_a_branch_without_the_role_support_has_a_viewer_and_a_merge_restores_the_role():
    whole = ANN.issued(token(role=Role.VIEWER, is_support=True))
    (plain,) = rules.without_support([whole])
    assert plain.tokens[0].full_role is Role.VIEWER
    assert joined(plain, whole).tokens[0].full_role is Role.SUPPORT


def test_of_two_uses_of_an_invitation_the_earlier_counts():
    invitation = token("t1:shop", purpose=Purpose.LOGIN)
    uses = redeemed(invitation, "t3", 150.0), redeemed(invitation, "t2", 160.0)
    assert valid(joined(*uses)) == ["t3:shop"]


def test_makers_are_followed_through_other_tokens():
    ann = ANN.issued(token(makers=("bob",)))
    ci = TokenName("ci").issued(token("t2", name="ci", makers=("ann",)))
    assert ann.as_maker(0.0) == ("ann", "bob")
    assert rules.made_by("bob", [ann, ci], 0.0) == ["ann", "ci"]


@pytest.mark.parametrize(
    ("purpose", "life_d", "used_d", "now_d", "warns"),
    [
        ("access", 90, 80, 82, False),
        ("access", 90, 80, 84, True),
        ("access", 90, 1, 84, False),
        ("join", 90, 1, 84, True),
        ("join", 90, 0, 84, False),
        ("join", 1, 0.1, 0.5, False),
    ],
)
def test_which_tokens_are_about_to_expire(purpose, life_d, used_d, now_d, warns):
    end, used_at, now = (86_400.0 * each for each in (life_d, used_d, now_d))
    made = token(purpose=Purpose(purpose), expires_at=end, used_at=used_at)
    assert made.is_about_to_expire(now) is warns


def test_long_names_of_makers_fill_the_list_too():
    names = [ANN.issued(token(makers=("m" * 128,) * 8))]
    rules.check_room(names * 90, ANN)
    with pytest.raises(TooLarge):
        rules.check_room(names * 100, ANN)


def test_the_token_of_an_app_cannot_choose_a_user():
    for arguments in ("--uid root", "--uid cyme-blog", "--gid 0"):
        with pytest.raises(Forbidden, match="cannot set"):
            separation.check_change(WorkerSpec(), WorkerSpec(arguments=arguments))


def test_an_isolated_app_may_have_code_in_place_but_no_url_that_the_branch_would_open():
    separation.check_change(WorkerSpec(), WorkerSpec(celery_app="shop"), is_isolating=True)
    with pytest.raises(Forbidden):
        separation.check_change(
            WorkerSpec(), WorkerSpec(result_backend="file:///var/lib/cyme"), is_isolating=True
        )


def test_the_first_code_of_an_app_with_its_own_user_must_be_shipped():
    empty = WorkerSpec(arguments="--uid shop")
    in_place = replace(empty, celery_app="shop")
    shipped = replace(in_place, bundle="0" * 16)
    separation.check_change(empty, shipped)
    separation.check_change(in_place, replace(in_place, workdir="/srv"))
    for refused in (in_place, replace(empty, python="/tmp/python"), WorkerSpec()):
        with pytest.raises(Forbidden):
            separation.check_change(empty, refused)
    specs = (shipped, in_place, replace(shipped, arguments="--uid 0"))
    assert [bool(separation.warning_about("shop", it, (), is_root=True)) for it in specs] == [
        False,
        True,
        True,
    ]
    assert separation.warning_about("shop", shipped, (), is_root=False)


def test_a_branch_that_refuses_tokens_is_a_finding_on_the_others_too():
    facts = ClusterFacts(now=0.0, here="b1", observed=(refuses_tokens("b2", "it was away"),))
    assert with_cluster(Diagnosis(), facts).summary.startswith("The branch b2 refuses the tokens")
