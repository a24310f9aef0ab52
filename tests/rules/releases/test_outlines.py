"""What the outlines of two releases and the waiting messages mean for a trial."""

import pytest

from cyme.models.releases import Verdict
from cyme.models.releases.groups import GroupRelease, histories_of
from cyme.models.releases.outlines import Call, Outline, TaskOutline
from cyme.models.running_workers import Presence, RunningWorker
from cyme.values import replace
from cyme.watching.releases.rules import outlines
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.rules.waiting_calls import Waiting, WaitingCall

TRIAL = GroupRelease(group="a", label="v9", queues=("mails",), reached_at=9)
MAY_REFUSE = ("the new mail has other parameters, and may refuse 1 waiting message",)


def review(*calls, after="1user 1lang", is_direct=True, is_whole=True):
    old = Outline(tasks=(TaskOutline("mail", "1user"),))
    new = Outline(tasks=(TaskOutline("mail", after, is_direct),))
    waiting = [WaitingCall("mail", each, is_scheduled=True) for each in calls]
    return outlines.difference(old, new).review(Waiting(waiting, is_whole))


def release(number, verdict=Verdict.GOOD, **more):
    return replace(TRIAL, label=f"v{number}", reached_at=number, verdict=verdict, **more)


def test_a_message_that_only_the_earlier_code_takes_fails_the_release():
    step = outlines.refused(TRIAL, review(Call(1), Call(1), Call(2)).objection, 5.0)
    assert step.verdict is Verdict.FAILED
    assert "2 waiting messages: missing a required argument: 'lang'" in step.reason


def test_messages_for_the_new_code_or_for_neither_are_no_harm():
    assert review(Call(2), Call(1, frozenset({"lang"})), Call(0)) == Review()


@pytest.mark.parametrize("after", ["1user 1lang=", "no signature", "9user"])
def test_only_narrower_parameters_count(after):
    assert review(Call(1), after=after) == Review()


def test_what_is_not_certain_is_a_doubt():
    assert review(Call(1), is_direct=False) == Review(doubts=MAY_REFUSE)
    assert review(None) == Review(doubts=MAY_REFUSE, is_open=True)
    assert "could not check all" in review(is_whole=False).doubts[0]


@pytest.mark.parametrize(
    ("old", "new", "removed"),
    [(("a", "a", "b"), ("a", "c"), ["a", "b"]), (("a",), None, []), (None, (), [])],
)
def test_each_removed_entry_is_a_doubt(old, new, removed):
    difference = outlines.difference(Outline(periodic=old), Outline(periodic=new))
    assert [each.split()[-1] for each in difference.review(Waiting()).doubts] == removed


def test_a_missing_outline_is_awaited_unless_the_workers_lack_the_addition():
    silent = RunningWorker(node="w@h")
    assert outlines.without_outline(TRIAL, [silent]).is_open
    assert outlines.without_outline(TRIAL, [replace(silent, asked_at=1.0)]) == Review()


def test_a_trial_is_compared_with_the_last_kept_release_of_its_group_or_its_queues():
    renamed = release(4, group="b")
    others = [TRIAL, renamed, release(5, group="c", queues=("sms",))]
    own = [release(1), release(2), release(3, Verdict.FAILED)]
    assert outlines.predecessor(TRIAL, histories_of([*own, *others])) == release(2)
    assert outlines.predecessor(TRIAL, histories_of(others)) == renamed


def test_a_group_keeps_few_outlines():
    history = [TRIAL, release(4, Verdict.FAILED), release(3), release(2), release(1)]
    assert outlines.comparable(history) == [TRIAL, release(3), release(2)]


def test_a_worker_that_is_too_busy_for_a_survey_is_asked_too():
    busy = RunningWorker(node="w@h", state=Presence.SILENT, is_identified=True)
    assert outlines.may_describe(busy)
    assert not outlines.may_describe(replace(busy, asked_at=1.0))
    assert not outlines.may_describe(replace(busy, state=Presence.GONE))
