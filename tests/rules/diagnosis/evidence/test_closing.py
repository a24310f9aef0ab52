"""Which evidence keeps a finding or a workflow open, and which closes it."""

import pytest

from cyme.models.task_events import Follower
from cyme.values import replace
from cyme.watching.diagnosis.rules import workflows
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis
from cyme.watching.diagnosis.rules.inputs import DueStep
from cyme.watching.diagnosis.rules.open_findings import OpenFindings
from cyme.watching.diagnosis.rules.open_workflows import OpenWorkflows
from cyme.watching.ledger.recent_tasks import RecentTasks
from tests.rules.diagnosis.builders import NOW, active, counted, facts, reserved, unrun, worker
from tests.rules.diagnosis.evidence.builders import finding, stopped_worker

STALLED = finding(Cause.CONSUMER_STALLED, queue="orders", instances=("w1",))


def opened(*findings, known=None):
    book = OpenFindings()
    book.after(Diagnosis(findings=findings), replace(known or facts(worker()), now=NOW - 30), None)
    return book


def shown(book, known, *fresh, queues=None):
    return [each.reason for each in book.after(Diagnosis(findings=fresh), known, queues).findings]


def test_a_finding_that_is_given_again_replaces_its_earlier_words():
    absent = finding(Cause.TASKS_STOPPED, name="mail")
    assert shown(opened(absent), facts(dropped_at=NOW), replace(absent, reason="Still.")) == [
        "Still."
    ]


def test_a_question_about_another_queue_neither_shows_nor_closes_a_finding():
    book = opened(STALLED)
    assert shown(book, facts(worker()), queues={"bulk"}) == []
    assert [each.cause for each in book.all()] == [Cause.CONSUMER_STALLED]


def test_the_effect_of_another_finding_does_not_stay_open():
    slower = finding(Cause.TASK_SLOWER, queue="orders", name="mail")
    book = opened(slower, finding(Cause.SLOTS_BUSY, queue="orders", name="mail"))
    assert [each.cause for each in book.all()] == [Cause.TASK_SLOWER]


def test_any_answer_of_the_broker_closes_its_outage():
    book = opened(finding(Cause.BROKER_AWAY), known=facts(failure="refused"))
    shown(book, facts(worker()), queues={"orders"})
    assert book.all() == []


@pytest.mark.parametrize(
    ("before", "after", "stays"),
    [
        (worker(), worker(answers=False), True),
        (worker(answers=False), worker(answers=False), False),
        (worker(), worker(answers=False, is_asked=False), False),
        (worker(), stopped_worker(), False),
    ],
    ids=["silent now", "silent before too", "not asked", "stopped"],
)
def test_a_finding_waits_only_for_an_answer_that_has_gone_missing(before, after, stays):
    assert bool(shown(opened(STALLED, known=facts(before)), facts(after, depth=0))) is stays


def test_a_backlog_keeps_open_only_the_finding_of_its_own_queue():
    assert shown(opened(STALLED), facts(worker())) == [STALLED.reason]
    assert shown(opened(replace(STALLED, queue="bulk")), facts(worker())) == []


def test_findings_without_a_queue_do_not_replace_each_other():
    slow = finding(Cause.WORKER_DIFFERS, name="mail")
    other = finding(Cause.UNMANAGED_WORKER, name="c@x")
    assert shown(opened(slow), facts(dropped_at=NOW), other) == [slow.reason, other.reason]


def test_a_named_cause_is_replaced_by_another_one_and_not_by_a_general_one():
    general = finding(Cause.NO_PROGRESS, queue="orders")
    full = finding(Cause.QUEUE_FULL, queue="orders")
    assert STALLED.reason in shown(opened(STALLED), facts(worker()), general)
    assert shown(opened(STALLED), facts(worker()), full) == [full.reason]


def test_held_tasks_stay_a_finding_until_one_of_them_runs():
    held = finding(Cause.TASKS_HELD, queue="orders", tasks=("t2",))
    assert shown(opened(held), facts(worker("w1", reserved("t2")))) == [held.reason]
    assert shown(opened(held), facts(worker("w1", active(1, uuid="t2")))) == []


def test_a_task_of_another_queue_is_no_movement():
    assert shown(opened(STALLED), facts(worker("w1", active(1, queue="bulk")))) == [STALLED.reason]
    assert shown(opened(STALLED), facts(worker("w1", active(1, queue="orders")))) == []


def step(uuid="cb", due_s=60.0):
    return DueStep(name="total", after="a", after_name="part", due_s=due_s, uuid=uuid)


def test_an_overdue_step_is_listed_once_and_as_open():
    known = facts(worker(), depth=0, due_steps=(step(),))
    assert OpenWorkflows().added(known, RecentTasks(), None).due_steps == (
        replace(step(), is_open=True),
    )


@pytest.mark.parametrize(
    "signs",
    [
        {"due_steps": (step(uuid=""),)},
        {"due_steps": (step(due_s=5.0),)},
        {"not_run": (unrun("KeyError()", is_usual=True, followers=(Follower("n", "next"),)),)},
    ],
    ids=["no id", "not overdue", "a usual failure"],
)
def test_a_stop_that_is_no_finding_or_cannot_be_followed_is_not_kept_open(signs):
    known = facts(worker(), depth=0, **signs)
    assert OpenWorkflows().added(known, RecentTasks(), None) == known


def test_a_stopped_worker_cannot_run_a_step_unheard():
    known = facts(worker(), stopped_worker("w2", is_heard=False), depth=0)
    assert workflows.is_overdue(known, step())


def test_the_cause_decides_whether_one_ended_task_closes_a_finding():
    behind = finding(Cause.FALLING_BEHIND, queue="orders")
    moving = facts(worker(), depth=90, progress=counted(80, 90, ended_at=NOW))
    assert shown(opened(STALLED), moving) == []
    assert shown(opened(behind), moving) == [behind.reason]
