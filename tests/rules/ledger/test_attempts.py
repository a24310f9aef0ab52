"""The attempts that events leave, and the timeline that joins them with a task's row."""

from itertools import permutations

import pytest

from cyme.models.records import ReleaseState
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.timeline import timeline
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.performance.worker_releases import certain_release_at
from tests.rules.ledger.notes import operators_note
from tests.rules.releases.samples import deploy


def event(kind, at, node="a", **more):
    return TaskEvent(TaskEventKind(kind), "u", node, at, **more)


def begin(at, node="a", retries=0):
    return event("received", at, node, name="n", retries=retries), event("started", at + 1, node)


def story(*steps):
    """Return the timeline after some events and operators' notes."""
    recents, records = RecentTasks(), {}
    for step in steps:
        changed = [step]
        if isinstance(step, Attempt):
            recents.set_resent("u", step.next_at)
        else:
            changed = recents.take(step).changed_attempts(step)
        for record in changed:
            records[record.is_operators_note, record.at] = record  # as the history stores them
    task = recents.find("u")
    return timeline(replace(task.snapshot(), tries=task.tries), records.values())


def brief(attempts):
    return [
        (it.worker, it.started_at, it.ended_at, it.state, it.exception, it.next_cause)
        for it in attempts
    ]


def test_a_success_at_once_has_one_attempt_and_a_waiting_task_has_none():
    assert brief(story(*begin(1), event("succeeded", 3))) == [("a", 2, 3, "SUCCESS", None, None)]
    assert brief(story(*begin(1))) == [("a", 2, None, "STARTED", None, None)]
    assert story(event("received", 1)) == story(event("received", 1), event("revoked", 2)) == []


@pytest.mark.parametrize("node", ["a", "b"])
@pytest.mark.parametrize("place", [0, 1, 2], ids=["first", "after the receipt", "after the start"])
def test_the_event_of_a_retry_may_come_after_those_of_the_next_attempt(place, node):
    second = list(begin(4, node, retries=1))
    retried_at = 3.5 + place
    second.insert(place, event("retried", retried_at, exception="E()"))
    assert brief(story(*begin(1), *second, event("succeeded", 7, node))) == [
        ("a", 2, retried_at, "RETRY", "E()", "retry"),
        (node, 5, 7, "SUCCESS", None, None),
    ]


@pytest.mark.parametrize(
    ("end", "first"),
    [
        ((), (None, "STARTED", None, "redelivery")),
        ((event("requeued", 3, returned="it died"),), (None, "LOST", "it died", "redelivery")),
        ((event("lost", 3, exception="gone"),), (3, "LOST", "gone", "redelivery")),
        ((event("rejected", 3),), (3, "REJECTED", None, "redelivery")),
        ((event("failed", 3, exception="E()"),), (3, "FAILURE", "E()", "unknown")),
        ((event("succeeded", 3),), (3, "SUCCESS", None, "unknown")),
    ],
)
def test_a_cause_is_named_only_if_the_events_prove_it(end, first):
    attempts = story(*begin(1), *end, *begin(10, "b"), event("succeeded", 12, "b"))
    assert brief(attempts) == [("a", 2, *first), ("b", 11, 12, "SUCCESS", None, None)]


def test_each_of_two_overlapping_attempts_gets_its_own_end():
    steps = *begin(1), *begin(10, "b"), event("failed", 12, "b", exception="E()")
    assert brief(story(*steps, event("succeeded", 13))) == [
        ("a", 2, 13, "SUCCESS", None, "redelivery"),
        ("b", 11, 12, "FAILURE", "E()", None),
    ]


def test_a_reported_end_overrides_the_conclusion_that_an_attempt_was_lost():
    attempts = story(*begin(1), event("lost", 9, exception="gone"), event("succeeded", 5))
    assert brief(attempts) == [("a", 2, 5, "SUCCESS", None, None)]


def test_each_retry_names_its_operator_although_the_clock_of_the_branch_differs():
    attempts = story(
        *(*begin(1), event("failed", 3, exception="E(1)")),
        operators_note("u", 2.9, by="ada", at=500.0),
        *(*begin(4), event("failed", 6, exception="E(2)")),
        operators_note("u", 5.9, by="bob", at=503.0),
        event("failed", 7, exception="NotRegistered('n')"),
    )
    assert [(it.started_at, it.exception, it.next_by) for it in attempts] == [
        (2, "E(1)", "ada"),
        (5, "E(2)", "bob"),
        (None, "NotRegistered('n')", None),
    ]


def test_a_retry_that_no_queue_accepted_is_taken_back():
    notes = (operators_note("u", 2.9, by="ada", at=at) for at in (9.0, None))
    (attempt,) = story(*begin(1), event("failed", 3, exception="E()"), *notes)
    assert (attempt.exception, attempt.next_cause, attempt.next_by) == ("E()", None, None)


DONE = TaskSnapshot(uuid="u", app="shop", worker="a", state="SUCCESS", started_at=900.0, at=901.0)
FAILED = Attempt(uuid="u", app="shop", worker="b", state="FAILURE", started_at=2.0, ended_at=3.0)


def test_a_retry_of_a_failure_that_no_branch_heard_of_still_shows_that_failure():
    note = operators_note("u", 300.0, by="ada", at=899.0)
    assert [(it.state, it.next_by) for it in timeline(DONE, [note])] == [
        ("FAILURE", "ada"),
        ("SUCCESS", None),
    ]
    assert len(timeline(DONE, [replace(FAILED, left_out=3), note])) == 2  # it is among those


def test_the_parts_of_an_attempt_in_several_volumes_are_joined():
    begun = replace(FAILED, state="STARTED", ended_at=None, release="v1")
    lost = replace(FAILED, state="LOST", ended_at=50.0, exception="gone")
    for parts in permutations([begun, lost, replace(FAILED, started_at=2.001, exception="E()")]):
        first, _ = timeline(DONE, parts)
        assert (first.state, first.ended_at, first.exception) == ("FAILURE", 3.0, "E()")
        assert first.release == "v1"


def test_the_task_of_another_app_with_the_same_id_is_left_out():
    assert len(timeline(DONE, [replace(FAILED, app="post")])) == 1


def test_the_row_of_an_earlier_version_has_the_times_of_its_attempts():
    old = replace(DONE, tries=((1.0, 2.0, 3.0, "RETRY"), (4.0, 5.0, 6.0, "STARTED")))
    assert brief(timeline(old, []))[:2] == [
        (None, 2.0, 3.0, "RETRY", None, "retry"),
        (None, 5.0, None, "STARTED", None, "unknown"),
    ]


def test_the_release_of_an_instance_is_unknown_while_one_is_under_way():
    done = deploy(state=ReleaseState.DONE, updated_at=200.0)
    assert [certain_release_at(at, "w1", [done]) for at in (50, 150, 250)] == [None, None, 43]
    assert certain_release_at(250, "w1", [replace(done, state=ReleaseState.RUNNING)]) is None


@pytest.mark.parametrize(
    "order",
    [
        "start receipt start retry receipt retry start",
        "start receipt start retry retry receipt start",
        "receipt start start retry retry receipt start",
        "receipt start retry receipt start start retry",
        "start receipt start retry receipt start retry",
    ],
)
def test_each_quick_retry_has_its_start_however_the_worker_orders_its_reports(order):
    steps, times = [event("received", 0.5, name="n")], {"start": [], "receipt": [], "retry": []}
    for at, word in enumerate(order.split(), 1):
        times[word].append(at)
        number = len(times[word])
        steps.append(
            {
                "start": event("started", at),
                "receipt": event("received", at, name="n", retries=number),
                "retry": event("retried", at, exception=f"E({number})"),
            }[word]
        )
    attempts = story(*steps, event("succeeded", 9))
    assert [each.started_at for each in attempts] == times["start"]
    assert [each.ended_at for each in attempts] == [*times["retry"], 9]
    assert [each.exception for each in attempts] == ["E(1)", "E(2)", None]


def test_a_start_that_is_reported_late_follows_the_retry_before_it():
    receipt, start = begin(4, retries=1)
    ends = event("retried", 5.5, exception="E()"), event("failed", 7, exception="F()")
    assert [it.started_at for it in story(*begin(1), receipt, ends[0], start, ends[1])] == [2, 5]


def test_a_task_that_retries_itself_is_not_its_own_parent():
    task = RecentTasks().take(event("received", 1, name="n", retries=1, parent="u"))
    assert task.snapshot().parent is None
