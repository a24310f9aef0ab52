"""Which waiting messages a task refuses after its parameters have changed."""

import pytest

from cyme.models.application import Application
from cyme.models.releases.outlines import Call
from cyme.watching.releases.rules.signatures import Narrowed, call_in, narrowed
from cyme.watching.releases.rules.waiting_calls import WaitingCall, doubts, objection

ONE = Call(1)
BY_NAME = Call(0, frozenset({"user"}))


def changed(before, after):
    old, new = (Application(signatures=(("mail", each),)) for each in (before, after))
    return narrowed(old, new)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("1user", "1user"),
        ("1user", "1user 1language="),
        ("1user", "1user="),
        ("1user", "1user 2rest 4options"),
        ("3user", "1user"),
        ("0user", "0id"),
    ],
)
def test_a_signature_that_takes_all_earlier_calls_is_no_change(before, after):
    assert changed(before, after) == []


def test_a_new_task_has_no_earlier_calls():
    assert narrowed(Application(), Application(signatures=(("mail", "1user"),))) == []


@pytest.mark.parametrize(
    ("before", "after", "call", "refusal"),
    [
        ("1user", "1user 1language", None, "missing a required argument: 'language'"),
        ("1user", "1user 3language", None, "'language'"),
        ("1user 1copy=", "1user 1copy 1language", None, "'language'"),
        ("1user 1language", "1user", None, "too many positional arguments"),
        ("1user", "1user 1language", Call(5), "'language'"),  # its sender hides the arguments
        ("1user 1language=", "1user 1language", None, None),
        ("1user 1language=", "1user 1language", ONE, "'language'"),
        ("1user 1language=", "1user 1language", Call(2), ""),
        ("1user 4options", "1user 1language 4options", None, None),
        ("1user 4options", "1user", None, None),
        ("1user 2rest", "1user", None, None),
        ("1user", "1id", None, None),
        ("1user", "1id", ONE, ""),
        ("1user", "1id", BY_NAME, "'id'"),
    ],
)
def test_a_refusal_is_certain_if_the_call_is_known_or_no_call_fits_both(
    before, after, call, refusal
):
    (change,) = changed(before, after)
    found = change.refusal_of(call)
    assert refusal in found if refusal else found == refusal


@pytest.mark.parametrize(
    ("args", "kwargs", "call"),
    [
        ("(1,)", "{}", ONE),
        ("[[1, ...]]", "{}", ONE),
        ("()", "{'user': {...}}", BY_NAME),
        (None, None, None),
        ("(1, ...)", "{}", None),
        ("(<User 7>,)", "{}", None),
        ("'hidden'", "{}", None),
        ("()", "{'us...': 1}", None),
        ("()", "{**more}", None),
    ],
)
def test_a_call_is_read_only_from_whole_texts(args, kwargs, call):
    assert call_in(args, kwargs) == call


TASKS = [Narrowed(task="mail", before="1user 1language=", after="1user 1language")]


@pytest.mark.parametrize(
    ("waiting", "stops", "doubt"),
    [
        (WaitingCall("mail", ONE, is_scheduled=True), True, "refuses the arguments of 2 waiting"),
        (WaitingCall("mail", ONE, is_scheduled=False), False, "refuses the arguments of 2 waiting"),
        (WaitingCall("mail", None, is_scheduled=True), False, "may refuse 2 waiting messages"),
        (WaitingCall("mail", Call(2), is_scheduled=True), False, ""),
        (WaitingCall("pay", ONE, is_scheduled=True), False, ""),
    ],
)
def test_only_a_certain_refusal_after_the_trial_stops_a_deploy(waiting, stops, doubt):
    assert ("2 messages with a countdown" in objection(TASKS, [waiting] * 2)) is stops
    found = "".join(doubts(TASKS, [waiting] * 2))
    assert doubt in found if doubt else not found


def test_positional_arguments_never_fill_a_parameter_that_must_be_named():
    (change,) = changed("2rest 3user", "1first= 3user")
    assert change.refusal_of(Call(2, frozenset({"user"}))) == "too many positional arguments"
