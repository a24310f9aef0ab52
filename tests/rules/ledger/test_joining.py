"""Each event, sending and notice of a task goes to the attempt that it belongs to."""

from itertools import permutations

import pytest
from msgspec import structs

from cyme.models.task_events import SENT
from cyme.watching.attempts.heard import Notice, Topic
from cyme.watching.attempts.joining import attempts_of
from cyme.watching.attempts.record import record_of, take_step
from cyme.watching.attempts.seen_task import HEARD_ATTEMPTS_MAX, NOTICES_MAX, SeenTask
from cyme.watching.ledger.recent_tasks import RecentTasks
from tests.rules.ledger.test_attempts import begin, event


def after(*events):
    task = SeenTask("u", SENT)
    for each in events:
        task.take(each)
    return task


def test_a_retry_that_seems_earlier_than_its_cause_still_follows_it():
    task = after(
        event("received", 1, retries=1), event("started", 2, "b"), event("retried", 3, "b")
    )
    assert (task.state, task.worker) == ("RECEIVED", "a")
    assert task.tries == ((2, 2, 3, "RETRY"),)


def test_a_late_end_goes_to_its_attempt_although_another_worker_has_run_the_task():
    elsewhere = event("started", 1, "b"), event("failed", 2, "b")
    own = event("started", 3), event("received", 4, retries=1), event("retried", 5)
    assert after(*elsewhere, *own).state == "RECEIVED"


def test_a_second_start_is_a_second_attempt():
    assert after(*begin(1), event("started", 3)).starts == 2


def test_an_end_goes_to_the_copy_that_runs_and_not_to_one_that_waits():
    task = after(event("started", 1), event("received", 2), event("failed", 3))
    assert (task.state, task.started_at) == ("FAILURE", 1)


@pytest.mark.parametrize("later", [[], [event("started", 3)]])
def test_only_a_run_that_had_started_can_have_raised_ignore(later):
    [attempt] = attempts_of([event("received", 1), *later], [Notice(Topic.IGNORED, "a", 2)])
    assert not attempt.is_ignored


@pytest.mark.parametrize(
    ("events", "sent_at"),
    [
        ([event("sent", 1, retries=1), event("received", 2)], [None]),
        ([event("sent", 1), event("received", 2), event("sent", 4)], [1]),
        ([event("sent", 1), event("failed", 2), event("received", 3)], [1, None]),
        ([event("failed", 1), event("sent", 2), event("received", 3, "b")], [2, None]),
    ],
    ids=["of a retry", "after the receipt", "before the earlier end", "by another clock"],
)
def test_a_sending_goes_to_the_attempt_that_it_has_caused(events, sent_at):
    assert [each.sent and each.sent.at for each in attempts_of(events)] == sent_at


def test_a_retry_keeps_its_own_sending_although_the_first_one_seems_later():
    task = after(event("sent", 1, retries=1), event("received", 2, retries=1), event("sent", 9))
    assert task.sent_at == 1


def test_what_a_worker_reports_of_a_call_wins_over_its_sender():
    task = after(event("sent", 1, queue="a"), event("received", 2, queue="b"), event("revoked", 3))
    assert task.queue == "b"


def test_the_sending_and_the_receipt_of_a_first_try_are_plain_steps():
    task = SeenTask("u", SENT)
    assert take_step(task, event("sent", 1))
    assert take_step(task, event("received", 2))
    assert (task.sent_at, task.received_at) == (1, 2)


def test_a_later_notice_of_another_topic_keeps_the_state_of_a_task():
    task = after(*begin(1))
    task.take_notices(Notice(Topic.STATE, "a", 3, state="HALF"), Notice(Topic.IGNORED, "a", 4))
    assert task.own_state == "HALF"


def test_many_states_of_a_task_push_out_no_other_notice():
    task = after(*begin(1))
    states = (Notice(Topic.STATE, "a", 4 + step, state="HALF") for step in range(NOTICES_MAX))
    task.take_notices(Notice(Topic.IGNORED, "a", 3), *states)
    assert task.is_ignored


def test_the_first_sending_outlasts_its_attempt():
    task = after(event("sent", 1, args="(7,)"))
    for retries in range(HEARD_ATTEMPTS_MAX + 2):
        at = 10 * (retries + 1)
        for each in (*begin(at, retries=retries), event("retried", at + 2)):
            task.take(each)
    assert task.args == "(7,)"


def test_an_attempt_that_is_stored_is_not_stored_again_by_the_next_receipt():
    receipt = event("received", 4, retries=1)
    assert after(*begin(1), event("retried", 3), receipt).changed_attempts(receipt) == []


def test_a_try_does_not_end_before_its_start():
    assert after(*begin(5)).tries_with_last(until=2) == ((5, 6, 6, "STARTED"),)


def test_a_lookup_has_no_empty_details():
    task = after(event("failed", 1, exception="KeyError()", traceback="Traceback"))
    found = task.with_details(task.snapshot())
    assert (found.traceback, found.plan) == ("Traceback", None)


def test_a_stored_attempt_is_stored_again_when_its_receipt_arrives_late():
    receipt = event("received", 1)
    [attempt] = after(event("failed", 2), receipt).changed_attempts(receipt)
    assert attempt.state == "FAILURE"


_AFTER_COUNTDOWN = (
    event("sent", 0, eta=50.0, has_eta=True),
    event("received", 9, "b", eta=50.0, has_eta=True),
    event("started", 51),
    event("retried", 52),
    event("received", 53, retries=1),
    event("succeeded", 54),
    event("revoked", 20),
)


def test_a_countdown_keeps_no_event_and_has_the_record_of_its_events():
    receipt = event("received", 1, name="remind", eta=50.0, has_eta=True)
    assert after(receipt).events == ()
    for count in range(4):
        for later in permutations(_AFTER_COUNTDOWN, count):
            events = receipt, *later
            expected = structs.asdict(record_of(events, attempts_of(events)))
            task = after(*events)
            assert {name: getattr(task, name) for name in expected} == expected


def test_a_countdown_is_due_once_it_has_started():
    recents = RecentTasks()
    task = recents.take(event("received", 1, eta=50.0, has_eta=True))
    assert (recents.held(), recents.due()) == ([task], [])
    recents.take(event("started", 51))
    assert recents.due() == [task]
