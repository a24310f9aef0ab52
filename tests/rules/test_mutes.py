"""Which findings and alerts a mute covers, and how mutes merge."""

from itertools import permutations

import pytest

from cyme.models.alerts import Alert
from cyme.models.catalogue import ALERT_KINDS
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding, subjects_of
from cyme.watching.mutes.rules import (
    FAILURE,
    HANDLED_MAX,
    KEPT_MAX,
    MUTE_S_MAX,
    Mute,
    crowded_out,
    mark_of,
    marked,
    merged,
    mutes_of,
    without_muted,
)
from tests.rules.diagnosis.from_alerts import findings_behind


def finding(cause, **fields):
    return Finding(cause=Cause(cause), **{"app": "shop", "reason": f"{cause}."} | fields)


def alert(kind, subject, app="shop"):
    return Alert(id="1", kind=kind, subject=subject, app=app, reason="first", since=0)


def mute(cause, subject="", **fields):
    return Mute(cause=cause, subject=subject, **{"until": 100.0} | fields)


def is_muted(one, findings, *mutes):
    return marked([one], findings, mutes)[0].is_muted


PAUSED = finding("queue-paused", queue="orders")
DOWN = finding("instance-not-running", queue="orders", instances=("w1", "w2"))
HANGS = finding("task-hangs", queue="orders", name="shop.mail", instances=("w1",))
STALLED = finding("consumer-stalled", queue="orders", instances=("w1",))
UNCONSUMED = alert("queue-unconsumed", "orders")


@pytest.mark.parametrize(
    ("given", "covers"),
    [
        (mute("queue-paused", "orders"), True),
        (mute("queue-paused", "orders", app="shop"), True),
        (mute("queue-paused", app="shop"), True),
        (mute("queue-paused"), True),
        (mute("queue-unconsumed", "orders"), True),
        (mute("queue-paused", "mails"), False),
        (mute("queue-paused", "orders", app="blog"), False),
        (mute("no-consumer", "orders"), False),
        (mute("a-later-cause"), False),
    ],
)
def test_a_mute_covers_a_finding_and_its_alert_alike(given, covers):
    assert mutes_of(PAUSED, [given]) == ((given,) if covers else ())
    assert is_muted(UNCONSUMED, [PAUSED], given) is covers


@pytest.mark.parametrize("kind", ALERT_KINDS)
def test_an_alert_and_the_finding_that_comes_from_it_are_muted_together(kind):
    of_app = kind.startswith(("app-", "release-", "scaling-"))
    one = alert(kind, "shop" if of_app else "it")
    by_kind = mute(kind, one.subject)
    assert is_muted(one, [], by_kind)
    for found in findings_behind([one]):
        assert subjects_of(found) == (one.subject,)
        assert mutes_of(found, [by_kind]) == (by_kind,)
        assert is_muted(one, [found], mute(found.cause, one.subject))
        assert mutes_of(found, [mute("queue-stuck")]) == ()


def test_the_mute_of_one_instance_does_not_hide_another():
    first, second = mute("instance-not-running", "w1"), mute("instance-disabled", "w2")
    assert (mutes_of(DOWN, [first]), mutes_of(DOWN, [first, second])) == ((), (first, second))
    disabled = [alert("instance-disabled", name) for name in DOWN.instances]
    own = findings_behind(disabled)
    assert [each.is_muted for each in marked(disabled, own, [first])] == [True, False]


def test_the_mute_of_a_cause_covers_its_effect_and_not_the_reverse():
    assert is_muted(UNCONSUMED, [DOWN], mute("instance-not-running"))
    assert mutes_of(DOWN, [mute("queue-unconsumed")]) == ()


def test_the_mute_of_a_failed_release_ends_with_the_next_release():
    accepted, in_advance = mute("release-failed", "shop", release=7), mute("release-failed", "shop")
    assert [accepted.lasts(50.0, {"shop": number}.get) for number in (7, 8)] == [True, False]
    assert in_advance.lasts(50.0, {"shop": 8}.get)
    assert not in_advance.lasts(100.0, {"shop": 8}.get)


def test_an_alert_of_two_findings_is_sent_for_the_one_that_is_not_muted():
    stuck, hang = alert("queue-stuck", "orders"), mute("task-hangs", "shop.mail")
    assert marked([stuck], [HANGS, STALLED], []) == (stuck,)
    assert marked([stuck], [HANGS, STALLED], [hang]) == (replace(stuck, reason="consumer-stalled"),)
    assert is_muted(stuck, [HANGS, STALLED], hang, mute("consumer-stalled", "orders"))
    assert is_muted(stuck, [HANGS, replace(STALLED, app="blog")], hang)


def test_the_mute_of_an_app_covers_a_broker_only_by_name():
    lost = alert("broker-lost", "redis://h", app=None)
    assert is_muted(lost, findings_behind([lost]), mute("broker-away", "redis://h", app="shop"))
    assert not is_muted(lost, findings_behind([lost]), mute("broker-away", app="shop"))


def test_a_diagnosis_with_only_muted_findings_is_not_stuck_unless_it_was_cut():
    both, one = Diagnosis(findings=(PAUSED, HANGS)), Diagnosis(findings=(PAUSED,))
    mutes = [mute("queue-paused")]
    assert without_muted(both, [], is_cut=False) == (both, ())
    rest, muted = without_muted(both, mutes, is_cut=True)
    assert (rest.summary, rest.is_whole, muted) == ("task-hangs.", True, (PAUSED,))
    rest, _ = without_muted(one, mutes, is_cut=False)
    assert (rest.stuck, rest.summary) == (False, "Nothing is stuck, apart from 1 muted finding.")
    assert not without_muted(one, mutes, is_cut=True)[0].is_whole


def test_the_last_change_wins_in_any_order_and_is_forgotten_when_nothing_can_last():
    first = mute("queue-deep", until=MUTE_S_MAX, changed_at=1.0)
    tied, ended = replace(first, note="b", changed_at=2.0), replace(first, until=0, changed_at=2.0)
    results = {merged(*order, now=50.0) for order in permutations([[first], [tied], [ended]])}
    assert len(results) == 1
    assert merged([ended], [first], now=MUTE_S_MAX) == (ended,)
    assert merged([ended], [first], now=MUTE_S_MAX + 2) == ()


def test_ended_mutes_make_room_first():
    lasting = mute("queue-deep")
    ended = [mute("queue-deep", f"q{n}", until=0, changed_at=n + 1) for n in range(KEPT_MAX)]
    assert set(merged([lasting], ended, now=50.0)) == {lasting, *ended[1:]}


def test_a_mute_is_described_by_what_it_names():
    assert mute("queue-deep").what == "queue-deep"
    assert mute("queue-deep", "q", app="shop").what == "queue-deep of q in the app shop"


def test_a_mark_covers_a_failure_only_in_all_its_apps():
    old, own = (
        Mute(cause=FAILURE, subject="f1"),
        Mute(cause=FAILURE, subject="f1", app="shop", changed_at=5),
    )
    assert mark_of("f1", ["shop"], [old, own]) == own
    assert mark_of("f1", ["shop", "blog"], [old, own]) == old
    assert mark_of("f2", [], [old, own]) is None


def test_marks_of_failures_leave_room_for_other_mutes():
    marks = [Mute(cause=FAILURE, subject=f"f{at}", changed_at=at) for at in range(HANDLED_MAX)]
    other = Mute(cause="no-consumer", changed_at=-1)
    assert crowded_out(Mute(cause=FAILURE, subject="new"), [other, *marks]) == marks[:1]
    assert crowded_out(marks[5], marks) == crowded_out(other, marks) == []
