"""Which workers are asked for their outlines, and when a trial reads the waiting messages."""

import pytest

from cyme.brokers.surveys import WorkerSurveys
from cyme.store.group_releases import packed
from cyme.values import replace
from cyme.watching.releases.attached.outlines import REVIEW_KEPT_S, REVIEWING_S_MAX, Outlines
from cyme.watching.releases.attached.writer import GroupReleaseWriter
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.rules.waiting_calls import Waiting
from cyme.watching.releases.waiting_messages import WaitingMessages
from cyme.watching.workers.use_cases import Workers
from tests.controller.house import BROKER
from tests.doubles import double
from tests.watching.releases.test_group_steps import ENDED, GOOD, WORKER, store
from tests.watching.releases.test_outlines import NARROWER, OLD

BUSY = replace(WORKER, is_identified=True)


@pytest.fixture
def surveys():
    return double(WorkerSurveys, **{"outlines.return_value": {}})


@pytest.fixture
def messages():
    return double(WaitingMessages, **{"of_group.return_value": Waiting()})


@pytest.fixture
def writer():
    return double(GroupReleaseWriter)


@pytest.fixture
def app(shop):
    return shop.records.app("shop")


@pytest.fixture
def outlines(shop, surveys, messages, writer):
    return Outlines(shop.context, double(Workers, watched_broker=BROKER), surveys, messages, writer)


@pytest.fixture
def trial(shop):
    store(shop, label="v0", verdict=GOOD, reached_at=1.0, outline=packed(OLD))
    return store(shop, outline=packed(NARROWER))


def test_a_worker_that_never_answered_is_not_asked_outside_a_trial(shop, app, outlines, surveys):
    store(shop, verdict=GOOD)
    outlines.follow(app, [BUSY])
    surveys.outlines.assert_not_called()


def test_only_the_running_worker_that_was_chosen_is_awaited(shop, app, outlines, surveys):
    store(shop)
    outlines.follow(app, [replace(ENDED, node="w@h"), BUSY, replace(BUSY, node="b@h", group="b")])
    assert surveys.outlines.call_args.args == (BROKER, ["w@h"])


def test_an_old_outline_is_forgotten_only_once(shop, app, outlines, writer):
    store(shop, label="bare", reached_at=1.0)
    outlined = store(shop, label="outlined", reached_at=2.0, outline=packed(OLD))
    store(shop, verdict=GOOD)
    outlines.follow(app, [])
    writer.set_outline.assert_called_once_with(app, outlined, "")


def test_the_messages_are_read_at_first_and_again_for_the_verdict(
    shop, app, outlines, messages, trial
):
    messages.of_group.side_effect = [Waiting(), Waiting(is_whole=False)]
    assert outlines.review(app, trial, [], is_last=False) == Review()
    assert outlines.review(app, trial, [], is_last=True) == Review()
    shop.clock.advance(REVIEW_KEPT_S)
    assert outlines.review(app, trial, [], is_last=False) == Review()
    assert outlines.review(app, trial, [], is_last=True).doubts


def test_a_reopened_trial_reads_the_messages_anew(shop, app, outlines, messages, trial):
    outlines.review(app, trial, [], is_last=True)
    store(shop, verdict=GOOD)
    outlines.follow(app, [])
    outlines.review(app, trial, [], is_last=False)
    assert messages.of_group.call_count == 2


def test_a_trial_without_an_earlier_outline_has_no_doubt(shop, app, outlines):
    store(shop, label="v0", verdict=GOOD, reached_at=1.0)
    assert outlines.review(app, store(shop), [BUSY], is_last=True) == Review()


def test_a_trial_waits_for_the_outline_of_its_new_workers(app, outlines, trial):
    review = outlines.review(app, replace(trial, outline=""), [BUSY], is_last=True)
    assert review.is_open
    assert review.doubts[0].startswith("no new worker of the group a has answered")


def test_a_slow_review_puts_the_next_off_until_the_next_step(shop, app, outlines, messages, trial):
    def slowly(*_):
        shop.clock.advance(REVIEWING_S_MAX)
        return Waiting()

    messages.of_group.side_effect = slowly
    other = replace(trial, label="v2")
    outlines.review(app, trial, [], is_last=False)
    assert outlines.review(app, other, [], is_last=False) is None
    outlines.follow(app, [])
    assert outlines.review(app, other, [], is_last=False) == Review()


def test_the_workers_of_other_groups_are_not_asked_for_messages(app, outlines, messages, trial):
    outlines.review(app, trial, [BUSY, replace(BUSY, group="b")], is_last=False)
    assert messages.of_group.call_args.args[-1] == [BUSY]
