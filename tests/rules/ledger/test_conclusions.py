"""What a ledger makes of the states that no worker has reported."""

import pytest

from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent, why_returned
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.heard import WHY_LOST
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.attempts.timeline import timeline
from cyme.watching.ledger.task_stats import TaskLedger

NOW = 1_000_000.0


def task_event(kind, uuid="u", at=NOW, **more):
    return TaskEvent(TaskEventKind(kind), uuid, more.pop("node", "w1@b1"), at, **more)


def ledger_of(*events):
    ledger = TaskLedger()
    for after_s, event in events:
        ledger.take(event, NOW + after_s)
    return ledger


def conclude(ledger, kind, reason="", at=NOW + 9):
    task = ledger.recents.find("u")
    return ledger.take(task.conclusion(TaskEventKind(kind), str(reason), at), at)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_conclusion_frees_the_slot_of_its_task(is_lost):
    ledger = ledger_of((0, task_event("started")))
    conclude(ledger, *(("lost", WHY_LOST) if is_lost else ("requeued",)))
    found = ledger.recents.find("u").snapshot()
    assert (found.state, found.ended_at, found.exception) == (
        ("LOST", NOW + 9, WHY_LOST) if is_lost else ("PENDING", None, None)
    )
    assert (found.worker, found.at) == ("w1@b1", NOW + 9)
    assert ledger.recents.held() == []
    assert [seen.active for seen in ledger.workers(NOW)] == [0]


@pytest.mark.parametrize("concluded", ["lost", "requeued"])
@pytest.mark.parametrize(
    ("later", "state"),
    [
        (task_event("received", at=NOW + 5, node="w2@b1"), "RECEIVED"),
        (task_event("succeeded", at=NOW + 1), "SUCCESS"),
    ],
    ids=["another worker has it", "it was done all the same"],
)
def test_what_a_worker_reports_counts_more_than_what_was_concluded(concluded, later, state):
    ledger = ledger_of(
        (0, task_event("started")), (9, task_event(concluded, at=NOW + 9)), (10, later)
    )
    found = ledger.recents.find("u")
    assert (found.state, found.worker) == (state, later.node)


@pytest.mark.parametrize(
    ("reason", "words"),
    [("ended", "w1@b1 ended"), ("rebooted", "restarted"), ("silent", "out of reach")],
)
@pytest.mark.parametrize("is_late", [False, True])
def test_a_return_gives_its_reason_and_is_no_redelivery_of_a_reserved_task(reason, words, is_late):
    returned = task_event("requeued", at=NOW + 5, returned=why_returned("w1@b1", reason))
    again = [returned, task_event("received", at=NOW + 6, node="w2@b1")]
    events = [task_event("received"), *(again[::-1] if is_late else again)]
    task = ledger_of(*enumerate(events)).recents.find("u")
    assert (task.state, task.worker) == ("RECEIVED", "w2@b1")
    assert task.deliveries <= 1
    assert words in task.snapshot().returned


def test_what_was_concluded_is_counted_once():
    again = task_event("requeued", at=NOW + 9)
    ledger = ledger_of((0, task_event("started", queue="q", name="add")), (9, again), (9, again))
    assert [(row.kind, row.count) for row in ledger.metrics.counts()] == [
        ("started", 1),
        ("requeued", 1),
    ]


STEPS = {
    "sent": ["sent"],
    "received": ["sent", "received"],
    "started": ["received", "started"],
    "retried": ["received", "started", "retried"],
    "parked": ["received", "parked"],
    "requeued": ["received", "requeued"],
    "lost": ["received", "started", "lost"],
}


def after_steps(last):
    events = (task_event(kind, at=NOW + at, name="add") for at, kind in enumerate(STEPS[last]))
    return ledger_of(*enumerate(events))


@pytest.mark.parametrize("last", STEPS)
@pytest.mark.parametrize("later", ["received", "started", "succeeded", "failed"])
@pytest.mark.parametrize("later_s", [-60, 5, 20])
def test_an_unknown_outcome_lasts_until_the_next_event_and_leaves_no_trace(last, later, later_s):
    ledger, plain = after_steps(last), after_steps(last)
    found = conclude(ledger, "unknown", WhyUnknown.UNHEARD).snapshot()
    assert (found.state, found.exception, found.name) == ("UNKNOWN", WhyUnknown.UNHEARD, "add")
    assert ledger.recents.open() == []
    event = task_event(later, at=NOW + later_s, node="w2@b1")
    assert ledger.take(event, NOW + 20).snapshot() == plain.take(event, NOW + 20).snapshot()


def test_only_an_operators_retry_reopens_an_unknown_outcome_without_an_event():
    ledger = after_steps("started")
    conclude(ledger, "unknown", WhyUnknown.SILENT)
    ledger.take(WorkerEvent("w1@b1", NOW + 3, online=True, ignored="u"), NOW + 10)
    assert ledger.recents.find("u").state == "UNKNOWN"
    ledger.recents.set_resent("u", NOW + 20)
    assert ledger.recents.find("u").state == "PENDING"


@pytest.mark.parametrize("last", [each for each in STEPS if each != "lost"])
def test_a_row_gives_the_open_task_again(last):
    task = after_steps(last).recents.find("u")
    stored = SeenTask.of(task.snapshot())
    assert (stored.kind, stored.snapshot()) == (task.kind, task.snapshot())


def test_a_silent_end_counts_for_its_name_until_the_task_goes_on():
    ledger = after_steps("started")
    conclude(ledger, "unknown", WhyUnknown.SILENT)
    assert list(ledger.outcomes.by_name["add"].silent_ends) == ["u"]
    ledger.take(task_event("received", at=NOW + 20, name="add"), NOW + 20)
    assert not ledger.outcomes.by_name["add"].silent_ends


def test_a_task_that_its_worker_has_stopped_counting_leaves_the_count_alone():
    ledger = after_steps("started")
    ledger.take(WorkerEvent("w1@b1", NOW + 3, online=True, active=2), NOW + 3)
    conclude(ledger, "unknown", WhyUnknown.SILENT)
    assert (ledger.worker("w1@b1").active, ledger.worker("w1@b1").has_lost_task) == (2, False)


def test_a_loss_can_be_taken_back():
    ledger = after_steps("lost")
    [task] = ledger.lost_tasks()
    ledger.revive(task, NOW + 20)
    assert (ledger.recents.held(), task.state, task.ended_at) == ([task], "STARTED", None)
    assert ledger.lost_tasks() == []


def test_an_attempt_that_may_have_finished_is_not_lost():
    task = conclude(after_steps("started"), "requeued", "it may have ended")
    attempt = task.attempts[-1].stored(None)
    assert (attempt.state, attempt.next_cause) == ("UNKNOWN", None)


def test_the_attempt_of_a_loss_that_was_none_has_an_unknown_outcome():
    ledger = after_steps("lost")
    lost = ledger.recents.find("u").attempts[-1].stored(None)
    row = conclude(ledger, "unknown", WhyUnknown.UNHEARD).snapshot()
    assert [(it.state, it.ended_at) for it in timeline(row, [lost])] == [("UNKNOWN", None)]
    failed = Attempt(uuid="u", state="FAILURE", started_at=row.started_at, worker=row.worker)
    assert [each.state for each in timeline(row, [failed])] == ["FAILURE"]


def test_the_workers_that_have_a_task_must_agree_on_its_acknowledgement():
    ledger = TaskLedger()
    ledger.note_acknowledgements("w1", {"pay": True, "ship": True})
    ledger.note_acknowledgements("w2", {"pay": False})
    asked = [("w2", "pay"), ("w3", "ship"), ("w3", "pay"), ("w1", "other")]
    assert [ledger.acks_late(*each) for each in asked] == [False, True, None, None]
