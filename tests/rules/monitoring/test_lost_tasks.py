import pytest

from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent, why_returned
from cyme.monitoring.attempts.heard import WHY_LOST
from cyme.monitoring.heard_workers import PERIODS_MISSED_MAX
from cyme.monitoring.lost_tasks import ORDER_MARGIN_S, end_of, is_left
from cyme.monitoring.task_stats import TaskLedger

NOW = 1_000_000.0
PERIOD_S = 10.0
SILENCE_S = PERIOD_S * PERIODS_MISSED_MAX + 1


def task_event(kind, uuid="u", at=NOW, **more):
    return TaskEvent(TaskEventKind(kind), uuid, more.pop("node", "w1@b1"), at, **more)


def beat(pid=7, *, online=True):
    return WorkerEvent("w1@b1", NOW, online, period_s=PERIOD_S, pid=pid)


def ledger_of(*events):
    ledger = TaskLedger()
    for after_s, event in events:
        ledger.take(event, NOW + after_s)
    return ledger


def only(ledger):
    (task,) = ledger.recents.held()
    return task


@pytest.mark.parametrize(
    ("since", "pids", "has_left"),
    [
        (None, (), True),
        (NOW - 100, (7, 8), False),
        (NOW - 100, (9,), False),
        (NOW + ORDER_MARGIN_S, (), False),
        (NOW + ORDER_MARGIN_S, (7, 8), False),
        (NOW + ORDER_MARGIN_S, (9,), True),
        (NOW + ORDER_MARGIN_S + 1, (), True),
    ],
    ids=[
        *("ended", "runs", "runs, and was told of late"),
        *("as good as before, and its number is not told", "as good as before"),
        *("killed, and started anew at once", "started anew"),
    ],
)
def test_a_worker_has_left_a_task_if_another_process_runs_or_none(since, pids, has_left):
    assert is_left(only(ledger_of((0, task_event("started", pid=7)))), since, pids) is has_left


def test_of_a_worker_that_does_not_report_its_number_only_the_times_count():
    assert not is_left(only(ledger_of((0, task_event("started")))), NOW + ORDER_MARGIN_S, (9,))


@pytest.mark.parametrize("kind", ["started", "received"])
@pytest.mark.parametrize("acks_late", [False, True])
def test_only_what_was_acknowledged_is_lost(kind, acks_late):
    ledger = ledger_of((0, task_event(kind)))
    ledger.take(end_of(only(ledger), NOW + 9, acks_late=acks_late), NOW + 9)
    found = ledger.recents.find("u").sighting()
    is_lost = kind == "started" and not acks_late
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
    assert words in task.sighting().returned


def test_what_was_concluded_is_counted_once():
    again = task_event("requeued", at=NOW + 9)
    ledger = ledger_of((0, task_event("started", queue="q", name="add")), (9, again), (9, again))
    assert [(row.kind, row.count) for row in ledger.counts()] == [("started", 1), ("requeued", 1)]


@pytest.mark.parametrize(
    ("before", "after", "now_s", "has_left"),
    [
        ([beat()], [], SILENCE_S, False),
        ([beat()], [(1, beat())], SILENCE_S, False),
        ([beat()], [(1, beat())], SILENCE_S + 1, True),
        ([beat()], [(3, beat(8))], SILENCE_S + 1, True),
        ([beat()], [(3, beat(8))], 4.0, False),
        ([beat(8), beat()], [(3, beat(8))], SILENCE_S + 1, False),
        ([beat()], [(1, beat(online=False))], SILENCE_S + 1, False),
    ],
    ids=[
        *("a busy solo worker is silent", "it was heard of lately", "it fell silent"),
        *("another process has its name", "it may run beside that", "two share a name"),
        "it took its leave, and may finish the task",
    ],
)
def test_a_worker_that_no_branch_knows_has_left_where_its_events_leave_no_doubt(
    before, after, now_s, has_left
):
    started = task_event("started", pid=7)
    ledger = ledger_of(*((0.0, event) for event in before), (0.0, started), *after)
    assert ledger.has_left(only(ledger), NOW + now_s) is has_left


def test_a_worker_that_was_killed_before_its_next_heartbeat_has_left_once_its_connection_has():
    ledger = ledger_of((0, beat()), (0, task_event("started")))
    ledger.note_ended({only(ledger).worker}, NOW + 1)
    assert ledger.has_left(only(ledger), NOW + SILENCE_S + 1)


def test_a_worker_that_took_its_leave_starts_nothing():
    ledger = ledger_of((0, task_event("received", pid=7)), (1, beat(online=False)))
    assert not ledger.has_left(only(ledger), NOW + 2)
    assert ledger.has_left(only(ledger), NOW + SILENCE_S + 1)


def test_a_worker_that_was_forgotten_reports_nothing():
    ledger = ledger_of((0, task_event("started")))
    ledger.forget(NOW + 1e6)
    assert not ledger.has_left(only(ledger), NOW + 1e6)
