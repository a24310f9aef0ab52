"""The ledger and the roster keep each worker's tasks, answers and ends apart."""

import pytest

from cyme.base.text.arguments import Unmasked
from cyme.models.inspection import OutboxReport, OwnCount
from cyme.models.running_workers import Announcement, RunningWorker, WorkerProfile
from cyme.models.task_events import OwnState, Statement, WorkerEvent
from cyme.watching.ledger import task_metrics
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.ledger.reconciliation.worker import Sends
from cyme.watching.ledger.reconciliation.workers import Reconciliation
from cyme.watching.workers.roster import Roster
from tests.rules.ledger.test_task_stats import NOW, entered, task_event


def beat(pid=None):
    return WorkerEvent("w1@b1", NOW, online=True, pid=pid)


def test_the_end_of_a_replaced_or_unknown_worker_loses_no_events_of_its_successor():
    ledger = entered(beat(1), beat(2))
    outbox = OutboxReport(waiting_events=3, events_trouble="refused")
    count = OwnCount(count=0, pid=2, clock=1, uptime_s=5, outbox=outbox)
    ledger.reconciliation.take_answer("w1@b1", count, Sends.FROM_START, NOW)
    ledger.note_ended([beat(1).worker_id, "unknown@b1"], NOW)
    assert ledger.reconciliation.pop_losses() == []
    ledger.note_ended([beat(2).worker_id], NOW)
    assert [each.reason for each in ledger.reconciliation.pop_losses()] == ["events-lost"]


def test_a_state_of_a_task_is_no_heartbeat_of_its_worker():
    state = OwnState("u", "PROGRESS", "", Unmasked())
    assert entered(WorkerEvent("w1@b1", NOW, online=True, own_state=state)).workers(NOW) == []


def test_a_late_event_of_a_running_task_does_not_begin_it_again():
    ledger = entered(task_event("started"), task_event("received", at=NOW - 1, name="add"))
    assert [(each.active, each.begun) for each in ledger.workers(NOW)] == [(1, 1)]


def test_a_task_that_has_not_run_has_no_histograms():
    ledger = entered(task_event("sent", name="add", queue="q"))
    assert (ledger.metrics.runtimes, ledger.metrics.waits) == ({}, {})


def test_a_name_keeps_its_place_while_no_worker_is_forgotten(monkeypatch):
    monkeypatch.setattr(task_metrics, "EXCEPTIONS_MAX", 1)
    ledger = entered(task_event("failed", exception="KeyError()"))
    ledger.forget(NOW)
    ledger.take(task_event("failed", "v", exception="OSError()"), NOW)
    assert ledger.workers(NOW)[0].failures == {"KeyError": 1, "other": 1}


def test_a_refused_message_is_no_failure_of_its_name():
    ledger = entered(task_event("failed", name="add", exception="NotRegistered('add')"))
    assert (list(ledger.outcomes.not_run), list(ledger.outcomes.failed)) == (["u"], [])


def test_only_workers_that_have_lost_a_task_lately_are_named():
    outcomes = entered(task_event("lost", name="add")).outcomes
    assert (outcomes.lost_since(NOW), outcomes.lost_since(NOW + 1)) == (["w1@b1"], [])


def test_a_success_after_a_failure_is_not_cured_by_a_retry():
    ledger = entered(
        task_event("received", name="add"),
        task_event("failed", at=NOW + 1, exception="KeyError()"),
        task_event("received", at=NOW + 2, name="add"),
        task_event("succeeded", at=NOW + 3),
    )
    assert ledger.outcomes.by_name["add"].cured == 0


def heard(identity, *queues, **fields):
    statement = Statement(identity, queues=queues)
    record = WorkerRecord(f"celery@pod#{identity}", "celery@pod", 0.0, 0.0, statement=statement)
    for name, value in fields.items():
        setattr(record, name, value)
    return {record.id: record}


def answer(identity, *queues, **fields):
    fields = {"queues": queues, "lasting_queues": queues, **fields}
    return WorkerProfile(announcement=Announcement(identity=identity), **fields)


@pytest.mark.parametrize(("is_up", "stated"), [(False, ("old",)), (True, ())])
def test_an_answer_stands_unless_a_running_namesake_may_have_given_it(is_up, stated):
    roster = Roster()
    workers = heard("a", *stated) | heard("b", is_up=is_up)
    roster.note_answers(workers, {"celery@pod": answer("a", "mails")}, 1.0, 1.0)
    assert roster.known(workers)[0].profile.queues == ("mails",)


def test_a_name_that_has_not_answered_is_not_shared():
    assert Roster().shared_names(heard("a")) == set()


def test_the_queues_of_a_shared_name_are_forgotten_once_it_is_silent():
    roster = Roster()
    roster.note_namesakes("celery@pod", answer("a", "old"), [], 1.0)
    roster.note_answers({}, {}, 2.0, 2.0)
    roster.note_namesakes("celery@pod", answer("b", "new"), [], 3.0)
    assert roster.known({})[-1].profile.queues == ("new",)


@pytest.mark.parametrize(("misses", "has_news"), [(0, False), (1, True), (2, False)])
def test_a_silent_solo_worker_needs_another_survey_only_after_its_first_miss(misses, has_news):
    roster = Roster()
    roster.note_answers({}, {"celery@pod": answer("a", pool="solo")}, 1.0, 1.0)
    roster.note_answers({}, {}, 2.0, 2.0)
    for _ in range(misses):
        roster.note_connections(["celery@pod#a"], [], 3.0)
    assert roster.has_news({}, 4.0) is has_news


@pytest.mark.parametrize(("taken", "idle"), [(0, {"mails"}), (1, set())])
def test_a_queue_is_idle_only_if_none_of_its_workers_has_done_anything(taken, idle):
    roster = Roster()
    for count in (0, taken):
        answers = {"a@pod": answer("a", "mails"), "b@pod": answer("b", "mails", taken=count)}
        roster.note_answers({}, answers, 1.0, 1.0)
        queues = roster.note_work({}, {})
    assert queues == idle


@pytest.mark.parametrize("shares_name", [False, True])
def test_a_silent_worker_is_replaced_unless_it_has_run_beside_its_namesake(shares_name):
    [worker] = heard("a", is_followed=True, shares_name=shares_name).values()
    assert worker.is_replaced(NOW) is not shares_name


def test_missing_starts_are_lost_only_when_a_much_later_report_still_lacks_them():
    reconciliation = Reconciliation()
    reconciliation.begin(0.0)
    losses = []
    for at in (100.0, 100.5, 104.0):
        count = OwnCount(count=5, pid=1, clock=9, uptime_s=at - 50)
        reconciliation.take_answer("w1@b1", count, Sends.FROM_START, at)
        losses.append({each.reason for each in reconciliation.pop_losses()})
    assert losses == [set(), set(), {"events-lost"}]


def test_the_open_tasks_of_a_worker_that_shuts_down_are_its_first_problem():
    leaving = RunningWorker(node="w1@pod", unfinished=2, failures={"NotRegistered": 1})
    assert (
        leaving.problems[0] == "It has begun to shut down, and has not reported the end of 2 tasks."
    )
