"""Lists, counts and periods have only the tasks and the times that were asked for."""

import pytest

from cyme.models.figures.task_counts import TaskCounts
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.task_events import FAILED, RECEIVED, SUCCEEDED
from cyme.watching.attempts.attempt import Attempt, Cause
from cyme.watching.attempts.fields import Scope
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot, fields_of
from cyme.watching.attempts.timeline import timeline
from cyme.watching.attempts.worker_clocks import WorkerClocks
from cyme.watching.history.missing_periods import Reason, Span, explained
from cyme.watching.history.period_figures import minutes_of
from cyme.watching.ledger import task_metrics
from cyme.watching.ledger.successes import Successes
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.listing.merging import completed, found_tasks, is_outdated, task_list
from cyme.watching.performance.runs import Run, Series
from cyme.watching.performance.summaries import summary_of
from cyme.watching.queues.reserved import reserved_by_queue
from tests.rules.ledger.notes import operators_note
from tests.rules.ledger.test_successes import life


def seen(uuid="u", **fields):
    return TaskSnapshot(uuid=uuid, **{"name": "pay", **fields})


def listed(wanted, *parts):
    return [each.uuid for each in task_list(parts, wanted).tasks]


def test_a_page_ends_where_a_branch_has_more_tasks_than_it_returned():
    cut = found_tasks([seen("new", at=9.0)], is_whole=False)
    whole = found_tasks([seen("old", at=1.0)], is_whole=True)
    assert listed(TaskFilter(), cut, whole) == ["new"]


def test_an_attempt_is_not_outdated_by_a_retry_that_has_not_ended():
    task = seen(state="STARTED", started_at=1.0)
    assert not is_outdated(task, seen(state="STARTED", retries=1, at=5.0))


@pytest.mark.parametrize("other", [{"name": "mail"}, {"app": "bank"}])
def test_a_task_gets_no_arguments_from_another_with_its_id(other):
    assert completed(seen(app="shop"), seen(args="(1,)", **other)).args is None


def test_the_fields_of_a_call_are_not_those_of_an_outcome():
    assert "args" in fields_of(Scope.CALL)
    assert "result" not in fields_of(Scope.CALL)


def attempt(state, ended_at):
    return Attempt(uuid="u", state=state, started_at=ended_at - 1, ended_at=ended_at, worker="")


def test_each_retry_of_an_operator_belongs_to_a_failure_of_its_own():
    attempts = [attempt("FAILURE", 10), attempt("FAILURE", 20), attempt("SUCCESS", 23)]
    notes = [operators_note("u", at, by=by, at=99) for at, by in ((20, "ann"), (22, "bob"))]
    causes = [(it.next_cause, it.next_by) for it in timeline(seen(), [*attempts, *notes])]
    assert causes == [(Cause.OPERATOR, "bob"), (Cause.OPERATOR, "ann"), (None, None)]


def test_a_later_cause_does_not_explain_a_gap():
    gap = Span(0, 10, Reason.NOT_RECORDED)
    assert explained(gap, [Span(20, 30, Reason.BRANCH_AWAY)]) == gap


def test_a_longer_period_has_wider_steps():
    assert [minutes_of(0, hours * 3600).step for hours in (1, 12)] == [1, 5]


def test_a_wait_that_is_too_short_to_measure_is_zero():
    runs = [Run(Series("shop", "pay", 0), "u", 1.0, wait_s=each) for each in (0.0, 0.0, 5.0)]
    assert summary_of(runs).percentile("wait_s", 0.5) == 0


def test_a_running_task_is_not_reserved():
    assert reserved_by_queue(["q"], None, [HeldTask(uuid="u", name="pay")]) == {}


def test_a_task_with_a_rate_limit_that_its_worker_lists_counts_once():
    task = HeldTask(uuid="u", name="pay", holding=Holding.RESERVED)
    answer = WorkerAnswer(tasks=(task,), reserved=1, rate_limits={"pay": "1/s"})
    assert reserved_by_queue(["q"], answer, [task]) == {"q": 1}


def test_a_total_has_only_the_events_of_its_kinds():
    counts = TaskCounts()
    counts.add(("pay", "w1", "q", SUCCEEDED, ""), "q", 5)
    counts.add(("pay", "w1", "q", FAILED, "KeyError"), "q", 1)
    assert counts.total(FAILED) == 1


def test_a_success_is_joined_although_its_sender_reports_after_its_worker():
    receipt, sending, *rest = life(("received", "sent", "started", "succeeded"))
    joined = Successes(lambda _: False).join([receipt, sending, *rest], 0)
    assert list(joined) == [[[sending, receipt, *rest]]]


def test_a_task_of_a_worker_with_the_right_clock_keeps_its_times():
    clocks = WorkerClocks(10)
    clocks.note("w1", 5.0, 5.0)
    [task] = clocks.tasks([SeenTask("u", RECEIVED, at=5.0, worker="w1", sent_at=60.0)])
    assert task.sent_at == 60.0


@pytest.mark.parametrize("step", [1, -1])
def test_the_latest_state_of_a_task_is_shown_whichever_branch_answers_first(step):
    tasks = [seen(state="STARTED", at=1.0), seen(name="", state="SUCCESS", at=2.0)]
    parts = [found_tasks([each], is_whole=True) for each in tasks[::step]]
    [task] = task_list(parts, TaskFilter()).tasks
    assert (task.name, task.state) == ("pay", "SUCCESS")


def test_the_events_that_wait_for_the_counters_have_a_bound(monkeypatch):
    monkeypatch.setattr(task_metrics, "PENDING_MAX", 2)
    metrics = task_metrics.TaskMetrics()
    metrics.count([SeenTask("u", SUCCEEDED, name="add", queue="q", uncounted=tuple(life()))])
    assert not metrics._pending
    assert metrics.counters.total(RECEIVED, SUCCEEDED) == 2
