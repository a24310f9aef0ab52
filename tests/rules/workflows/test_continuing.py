"""A continue sends the kept messages of failed tasks, or nothing if a callback could not run."""

import pytest

from cyme.errors import CannotContinue, Conflict
from cyme.models.tasks import KeptChord, KeptDetails
from cyme.values import replace
from cyme.watching.workflows.rules import continuing
from cyme.watching.workflows.rules.shape import shape_of
from tests.rules.workflows.tasks import member, plan, task, unlock

CHORD = KeptChord(group="G", callback=("end",))
OF_MEMBER = KeptDetails(is_in_chord=True, chords=(CHORD,), later=("end",))
OF_UNLOCK = KeptDetails(chords=(replace(CHORD, members=("a", "b")),), later=("end",))
BROKEN = [member("a"), member("b", 11, "FAILURE")]


def decide(tasks, cancelled=(), **kept):
    return continuing.continuation(shape_of(tasks), kept, cancelled)


def test_a_chord_is_checked_against_the_members_that_events_report():
    decided = decide([*BROKEN, unlock("RETRY")], b=OF_MEMBER)
    assert (decided.uuids, decided.again) == (["b"], ["b", "end"])
    assert (decided.tasks, decided.following, decided.left_out) == (1, 1, 0)
    assert decided.chords == [replace(CHORD, succeeded=("a",), is_polled=True)]


@pytest.mark.parametrize("order", [("unlock", "b"), ("b", "unlock")])
def test_the_task_that_polled_a_chord_is_sent_again_and_knows_its_members(order):
    tasks, kept = [*BROKEN, unlock("SUCCESS")], {"unlock": OF_UNLOCK, "b": OF_MEMBER}
    assert [each.uuid for each in continuing.candidates(shape_of(tasks))] == ["b", "unlock"]
    decided = decide(tasks, **{uuid: kept[uuid] for uuid in order})
    assert (set(decided.uuids), decided.tasks) == ({"b", "unlock"}, 1)
    assert decided.chords == list(OF_UNLOCK.chords)


def test_a_chord_that_was_given_up_may_continue_until_its_callback_has_come():
    retried = [member("a"), unlock("SUCCESS")]
    assert continuing.may_continue(shape_of(retried))
    assert not continuing.may_continue(shape_of([member("a"), unlock("RETRY")]))
    done = shape_of([*retried, task("end", 30)])
    assert not continuing.may_continue(done)
    with pytest.raises(Conflict, match=r"nothing to continue\.$"):
        continuing.candidates(done)
    with pytest.raises(Conflict, match="callback is still to come"):
        decide(retried)


def test_a_callback_is_lacking_only_once_all_members_have_succeeded():
    assert continuing.lacks_callback(shape_of([member("a"), member("b")]))
    assert not continuing.lacks_callback(shape_of([member("a"), member("b", 11, "STARTED")]))
    assert not continuing.lacks_callback(shape_of([member("a"), member("b"), task("end", 30)]))


def test_a_chord_may_still_continue_once_cyme_has_the_application():
    assert not isinstance(continuing.without_application("shop"), CannotContinue)


@pytest.mark.parametrize(
    ("state", "cancelled", "kept", "why"),
    [
        ("FAILURE", (), {}, "the message of its task b is not kept"),
        ("LOST", (), {}, "b was lost with its worker"),
        ("REVOKED", (), {}, "b was cancelled or has expired"),
        ("FAILURE", ("b",), {"b": OF_MEMBER}, "b was cancelled"),
        ("FAILURE", (), {"b": KeptDetails(is_in_chord=True)}, "an earlier Cyme"),
    ],
)
def test_one_member_that_cannot_run_again_refuses_the_whole(state, cancelled, kept, why):
    tasks = [member("a", 10, "FAILURE"), member("b", 11, state)]
    with pytest.raises(Conflict, match=f"chord G cannot run: .*{why}") as refused:
        decide(tasks, cancelled, a=OF_MEMBER, **kept)
    assert isinstance(refused.value, CannotContinue)
    assert not isinstance(continuing.refusal("G", why, may_pass=True), CannotContinue)


def test_a_group_without_a_callback_continues_without_its_lost_members():
    lanes = {each: plan(("G",), (f"after {each}", "."), inside="G") for each in "ab"}
    tasks = [task("a", 10, "FAILURE", plan=lanes["a"]), task("b", 11, "LOST", plan=lanes["b"])]
    decided = decide(tasks, a=KeptDetails())
    assert (decided.uuids, decided.chords, decided.following, decided.left_out) == (["a"], [], 1, 1)
    with pytest.raises(Conflict, match="The workflow cannot continue: the message of its task a"):
        decide(tasks)


def test_a_retry_becomes_a_continue_only_if_it_names_all_that_a_chord_lacks():
    def is_all(tasks, uuid):
        return continuing.is_all_that_failed(shape_of(tasks), uuid)

    both = [*BROKEN, member("c", 12, "FAILURE")]
    assert [is_all(BROKEN, each) for each in ("b", "G", "a")] == [True, True, False]
    assert [is_all(both, each) for each in ("b", "G")] == [False, True]
    assert not is_all([member("a"), task("sub", 11, "FAILURE", parent="a")], "sub")
    assert not is_all([], "b")


def test_a_failed_task_that_polled_a_chord_is_a_candidate_once():
    shape = shape_of([member("a"), unlock("FAILURE")])
    assert [each.uuid for each in continuing.candidates(shape)] == ["unlock"]


def test_a_chain_is_not_taken_for_a_chord_that_waits():
    with pytest.raises(Conflict, match=r"nothing to continue\.$"):
        decide([task("a", plan=plan(("b", ".")))])
