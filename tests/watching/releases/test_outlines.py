"""From the outlines of attached workers and their waiting messages to a verdict."""

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.models.open_tasks import OpenTask
from cyme.models.releases import Verdict
from cyme.models.releases.outlines import Call, HeldCall, Outline, TaskOutline
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from tests.doubles import recorder
from tests.watching.releases.test_attached import STEP_S, Platform, node_of

OLD = Outline(tasks=(TaskOutline("mail", "1user"),), periodic=("nightly",))
NARROWER = replace(OLD, tasks=(TaskOutline("mail", "1user 1lang"),))


def start(platform, label, outline):
    platform.start(label)
    node = node_of(label)
    profile = platform.workers[node]
    announcement = replace(profile.announcement, additions=frozenset({"outline"}))
    platform.workers[node] = replace(profile, announcement=announcement)
    platform.house.surveys.outlined[node] = outline


@pytest.fixture
def platform():
    platform = Platform()
    start(platform, "v1", OLD)
    platform.run(60)
    yield platform
    platform.house.stop()


def test_a_removed_entry_is_a_doubt_and_costs_one_question(platform, monkeypatch):
    surveys = platform.house.surveys
    asking = recorder(surveys.outlines, side_effect=surveys.outlines)
    monkeypatch.setattr(surveys, "outlines", asking)
    platform.house.browser.must_take = True
    platform.stop("v1")
    start(platform, "v2", replace(OLD, periodic=()))
    platform.run(120)
    judgement = platform.judgement("v2")
    assert judgement.verdict is Verdict.GOOD
    assert judgement.doubts == ("the new code no longer has the periodic task nightly",)
    assert (asking.call_count, platform.house.browser.taken) == (1, 0)


@pytest.mark.parametrize("holder", ["v1", "v2"])
def test_an_old_message_that_reaches_a_worker_during_the_trial_fails_it(platform, holder):
    start(platform, "v2", NARROWER)
    platform.run(2 * STEP_S)
    platform.house.surveys.calls[node_of(holder)] = [HeldCall("id", "mail", Call(1))]
    platform.run(120)
    assert platform.judgement("v2").verdict is Verdict.FAILED


@pytest.mark.parametrize(("queue", "verdict"), [("celery", Verdict.FAILED), ("sms", Verdict.GOOD)])
def test_an_old_message_in_a_queue_of_the_group_fails_it(platform, queue, verdict):
    arguments = Unmasked(args="(7,)", kwargs="{}")
    platform.house.browser.tasks = [OpenTask("id", "mail", queue, unmasked=arguments)]
    start(platform, "v2", NARROWER)
    platform.run(120)
    assert platform.judgement("v2").verdict is verdict


def test_a_message_in_a_silent_worker_prolongs_the_trial_and_is_a_doubt(platform):
    now = platform.house.clock.wall()
    platform.deliver(
        TaskEvent(TaskEventKind.RECEIVED, "id", "v1@pod", now, name="mail", eta=now + 900)
    )
    start(platform, "v2", NARROWER)
    platform.run(55)
    assert platform.judgement("v2").verdict is Verdict.PENDING
    platform.run(120)
    assert "may refuse 1 waiting message" in platform.judgement("v2").doubts[0]
