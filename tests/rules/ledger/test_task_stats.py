import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cyme.models.figures import task_counts
from cyme.models.figures.task_counts import OTHER
from cyme.models.task_events import TaskEvent, TaskEventKind, WorkerEvent
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger import recent_tasks, task_metrics, task_stats
from cyme.watching.ledger.task_metrics import QUEUE_NAME_WAIT_S, UNKNOWN
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.ledger.throughput import merged_totals

NOW = 1_000_000.0


def task_event(kind, uuid="u", at=NOW, **more):
    return TaskEvent(TaskEventKind(kind), uuid, more.pop("node", "w1@b1"), at, **more)


def entered(*events, now=NOW):
    ledger = TaskLedger()
    for event in events:
        ledger.take(event, now)
    return ledger


def settled(ledger, now=NOW):
    """A ledger whose tasks are not waited for any more, that nobody told the queue of."""
    ledger.take(WorkerEvent("w1@b1", now, True), now + QUEUE_NAME_WAIT_S)
    return ledger


def counts(ledger):
    return {
        (each.name, each.worker, each.queue, each.kind, each.exception): each.count
        for each in ledger.metrics.counts()
    }


def test_what_became_of_tasks_is_counted_by_name_worker_and_queue():
    ledger = entered(
        task_event("sent", node="cyme@b1", name="add", queue="q"),
        task_event("received", at=NOW + 1, name="add"),
        task_event("succeeded", at=NOW + 2, runtime_s=0.03),
        task_event("failed", "v", exception="proj.Odd('x')"),
    )
    assert counts(settled(ledger)) == {
        ("add", "cyme@b1", "q", "sent", ""): 1,
        ("add", "w1@b1", "q", "received", ""): 1,
        ("add", "w1@b1", "q", "succeeded", ""): 1,
        (UNKNOWN, "w1@b1", "", "failed", "proj.Odd"): 1,
    }
    assert ledger.totals(NOW).events == 5


def test_a_worker_that_reports_a_task_before_its_sender_does_is_counted_with_its_queue():
    ledger = entered(
        task_event("received", at=NOW + 1, name="add"),
        task_event("succeeded", at=NOW + 2, runtime_s=0.03),
    )
    assert counts(ledger) == {}
    assert ledger.metrics.unplaced() == {"w1@b1": 1}
    ledger.take(task_event("sent", node="cyme@b1", name="add", queue="q"), NOW + 0.9)
    assert counts(settled(ledger, NOW + 9)) == {
        ("add", "cyme@b1", "q", "sent", ""): 1,
        ("add", "w1@b1", "q", "received", ""): 1,
        ("add", "w1@b1", "q", "succeeded", ""): 1,
    }
    assert ledger.metrics.runtimes.keys() == {("add", "q")}


def test_a_task_waits_from_being_sent_to_being_started():
    ledger = entered(
        task_event("sent", node="cyme@b1", name="add", queue="q"),
        task_event("started", at=NOW + 0.2, name="add"),
        task_event("sent", "early", node="cyme@b1", name="add", queue="q"),
        task_event("started", "early", at=NOW - 0.2, name="add"),
        task_event("started", "late", at=NOW + 0.1, name="add", queue="q"),
        task_event("sent", "late", node="cyme@b1", name="add", queue="q"),
    )
    waited = ledger.metrics.waits["add", "q"]
    assert (waited.up_to()[-1], waited.total) == (3, pytest.approx(0.3))


@pytest.mark.parametrize("later_s", [QUEUE_NAME_WAIT_S, -5.0], ids=["later", "by a clock set back"])
def test_the_queue_of_a_task_is_not_waited_for_for_ever(later_s):
    ledger = entered(task_event("received", "a", name="add"))
    ledger.take(task_event("received", "b", name="add", queue="q"), NOW + 0.5)
    assert [row.queue for row in ledger.metrics.counts()] == ["q"]
    ledger.take(task_event("started", "b", name="add"), NOW + later_s)
    ledger.take(task_event("sent", "a", node="s", name="add", queue="q"), NOW + later_s)
    assert counts(ledger) == {
        ("add", "w1@b1", "q", "received", ""): 1,
        ("add", "w1@b1", "", "received", ""): 1,
        ("add", "w1@b1", "q", "started", ""): 1,
        ("add", "s", "q", "sent", ""): 1,
    }


def test_processes_that_send_are_counted_by_their_host():
    nodes = ("gen17@web", "gen18@web", "gen@web", "genie@web", "gen19", "w1@b1")
    ledger = entered(
        *(task_event("sent", node, node=node, name="add", queue="q") for node in nodes)
    )
    assert {row.worker: row.count for row in ledger.metrics.counts()} == (
        {"web": 2, "gen@web": 1, "genie@web": 1, "gen19": 1, "w1@b1": 1}
    )
    (row,) = settled(entered(task_event("started", node="gen17@web"))).metrics.counts()
    assert row.worker == "gen17@web", "it is a worker of that name"


def test_the_troubles_of_a_listener_are_counted():
    ledger = TaskLedger()
    ledger.note_interruption(12.0)
    ledger.note_unreadable(2)
    ledger.note_shed(30, 5.0)
    assert (ledger.interruptions, ledger.unreadable, ledger.shed, ledger.missed_at) == (
        1,
        2,
        30,
        5.0,
    )


def test_an_event_that_comes_twice_counts_once():
    event = task_event("succeeded")
    assert list(counts(settled(entered(event, event))).values()) == [1]


def test_runtimes_are_counted_by_how_long_they_were_at_most():
    runtimes = [0.004, 0.005, 0.0051, 9.9, 1e6]
    ledger = entered(
        *(task_event("succeeded", str(each), name="add", runtime_s=each) for each in runtimes)
    )
    ran = settled(ledger).metrics.runtimes["add", ""]
    assert ran.total == pytest.approx(sum(runtimes))
    up_to = dict(zip((*ran.bounds, float("inf")), ran.up_to(), strict=True))
    assert [up_to[each] for each in (0.005, 0.01, 7.5, 10.0, float("inf"))] == [2, 3, 3, 4, 5]


# --- workers -------------------------------------------------------------------------------------


def worker(ledger, now=NOW):
    (seen,) = ledger.workers(now)
    assert seen.node == "w1@b1"
    return seen.is_up, seen.active


def test_a_worker_is_up_until_it_was_silent_for_some_periods():
    ledger = entered(WorkerEvent("w1@b1", NOW, True, active=3, period_s=10.0))
    assert worker(ledger, NOW + 30) == (True, 3)
    assert worker(ledger, NOW + 40) == (False, 3)


def test_a_worker_that_has_tasks_and_reports_none_is_not_heard():
    busy, idle = (WorkerEvent("w1@b1", NOW, True, active=n, pid=7) for n in (2, 0))
    again = WorkerEvent("w1@b1", NOW, True, active=2, pid=8)
    ledger = TaskLedger()
    for event, is_heard in (
        *((idle, True), (busy, False), (idle, False)),
        *((task_event("started"), True), (busy, True), (again, False)),
    ):
        ledger.take(event, NOW)
        assert ledger.workers(NOW)[-1].is_heard is is_heard, event


def test_a_worker_that_takes_its_leave_is_down_and_works_on_nothing():
    ledger = entered(
        WorkerEvent("w1@b1", NOW, True, active=3), WorkerEvent("w1@b1", NOW, False, active=3)
    )
    assert worker(ledger) == (False, 0)


def test_tasks_that_begin_and_end_are_counted_until_the_worker_reports_itself():
    ledger = entered(
        task_event("started", "a"), task_event("started", "a", NOW + 1), task_event("started", "b")
    )
    assert worker(ledger) == (True, 2)
    for event, active in (
        (task_event("failed", "a", NOW + 2), 1),
        (WorkerEvent("w1@b1", NOW, True), 1),
        (WorkerEvent("w1@b1", NOW, True, active=-5), 0),
        (task_event("revoked", "b", NOW + 1), 0),
    ):
        ledger.take(event, NOW)
        assert worker(ledger) == (True, active), event


def test_the_end_of_a_task_whose_worker_is_forgotten_harms_nothing(monkeypatch):
    monkeypatch.setattr(task_stats, "WORKERS_MAX", 1)
    ledger = entered(task_event("started", "a"), task_event("failed", "a", NOW + 1, node="w2@b1"))
    assert [(each.node, each.active) for each in ledger.workers(NOW)] == [("w2@b1", 0)]


def test_a_worker_that_was_silent_for_an_hour_is_forgotten_with_its_counts():
    ledger = entered(
        task_event("succeeded", "a", name="old", runtime_s=1.0),
        task_event("failed", "b", name="old", exception="ValueError()"),
    )
    ledger.take(task_event("succeeded", "c", node="w2@b1", name="new", queue="q"), NOW + 3000)
    ledger.forget(NOW + 3000)
    assert len(ledger.metrics.counts()) == 3
    ledger.forget(NOW + 4000)
    assert list(counts(ledger)) == [("new", "w2@b1", "q", "succeeded", "")]
    assert [each.node for each in ledger.workers(NOW + 4000)] == ["w2@b1"]


# --- bounds --------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["name", "queue", "exception"])
def test_what_users_choose_is_counted_by_itself_up_to_a_bound(kind, monkeypatch):
    monkeypatch.setattr(task_metrics, f"{kind.upper()}S_MAX", 3)
    ledger = entered(*(task_event("failed", f"u{n}", **{kind: f"x{n}"}) for n in range(9)))
    rows = {getattr(each, kind): each.count for each in settled(ledger).metrics.counts()}
    assert rows == {"x0": 1, "x1": 1, "x2": 1, OTHER: 6}


def test_departed_workers_displace_neither_a_live_worker_nor_a_count():
    ledger = entered(task_event("received", name="add", queue="q"))
    for node in map("pod@{}".format, range(2 * task_stats.WORKERS_MAX)):
        ledger.take(task_event("received", node, node=node, name="add", queue="q"), NOW + 1)
        ledger.take(WorkerEvent(node, NOW + 1, False), NOW + 1)
    ledger.take(task_event("received", "v", node="new@b1", name="add", queue="q"), NOW + 2)

    up = [each.node for each in ledger.workers(NOW + 2) if each.is_up]
    received = {each.worker: each.count for each in ledger.metrics.counters.received_by(up)}
    assert received == {"w1@b1": 1, "new@b1": 1}
    assert len(ledger.metrics.counters.by_worker) <= task_stats.WORKERS_MAX
    ledger.forget(NOW + 9000)
    assert counts(ledger) == {("add", OTHER, "q", "received", ""): 2 * task_stats.WORKERS_MAX + 2}


def test_the_receipts_of_a_worker_keep_a_queue_that_the_metrics_omit(monkeypatch):
    monkeypatch.setattr(task_metrics, "QUEUES_MAX", 1)
    monkeypatch.setattr(task_counts, "WORKER_QUEUES_MAX", 2)
    ledger = entered(*(task_event("received", queue, queue=queue) for queue in "abcd"))
    received = ledger.metrics.counters.received_by(["w1@b1", "idle@b1"])
    assert {each.queue: each.count for each in received} == {"a": 1, "b": 1, "": 2}


def test_the_total_of_receipts_does_not_fall_when_a_worker_is_forgotten():
    """A total that fell would look like messages that workers have dropped."""
    ledger = entered(task_event("received", queue="q"), task_event("started"))
    ledger.forget(NOW + 9000)
    assert (ledger.metrics.counts(), ledger.metrics.counters.total(TaskEventKind.RECEIVED)) == (
        [],
        1,
    )


def test_there_are_no_more_counters_than_the_bound(monkeypatch):
    monkeypatch.setattr(task_counts, "ROWS_MAX", 4)
    monkeypatch.setattr(task_metrics, "RUNTIME_ROWS_MAX", 2)
    ledger = TaskLedger()
    for number in range(100):
        kind = TaskEventKind.FAILED if number % 2 else TaskEventKind.SUCCEEDED
        name = f"n{number}"
        ledger.take(task_event(kind, name, name=name, exception="E()", runtime_s=1.0), NOW)
    assert len(settled(ledger).metrics.counts()) == 6
    assert len(ledger.metrics.runtimes) == 3
    assert sum(each.count for each in ledger.metrics.counts()) == 100
    assert (OTHER, OTHER, OTHER, "failed", OTHER) in counts(ledger)


def test_no_more_tasks_wait_for_their_queues_than_the_bound(monkeypatch):
    monkeypatch.setattr(task_metrics, "UNPLACED_MAX", 3)
    ledger = entered(*(task_event("received", f"u{number}", name="add") for number in range(10)))
    assert counts(ledger) == {("add", "w1@b1", "", "received", ""): 6}


nodes = st.sampled_from(["w1@b1", "w2@b1", "w3@b2", ""])
events = st.one_of(
    st.builds(
        TaskEvent,
        st.sampled_from(TaskEventKind),
        st.sampled_from([f"u{number}" for number in range(6)]),
        nodes,
        st.floats(NOW - 100, NOW + 100),
        name=st.sampled_from(["", "a", "b", "c", "d"]),
        queue=st.sampled_from(["", "p", "q", "r"]),
        runtime_s=st.none() | st.floats(0, 1e9),
        exception=st.sampled_from(["", "A()", "B()", "C('?')", "{}"]),
        retries=st.none() | st.integers(0, 5),
    ),
    st.builds(
        WorkerEvent,
        nodes,
        st.floats(NOW - 100, NOW + 100),
        st.booleans(),
        st.none() | st.integers(-3, 100),
        st.none() | st.floats(0, 100),
    ),
)


@settings(max_examples=150)
@given(
    st.lists(st.tuples(events, st.floats(-5000, 5000), st.integers(1, 2)), max_size=60),
    st.randoms(use_true_random=False),
)
def test_whatever_comes_in_whatever_order_nothing_is_negative_and_all_is_bounded(arrivals, chance):
    came = [(event, NOW + when) for event, when, times in arrivals for _ in range(times)]
    chance.shuffle(came)
    with pytest.MonkeyPatch.context() as patched:
        for bound in ("NAMES_MAX", "QUEUES_MAX", "EXCEPTIONS_MAX"):
            patched.setattr(task_metrics, bound, 2)
        patched.setattr(task_stats, "WORKERS_MAX", 2)
        patched.setattr(task_counts, "ROWS_MAX", 8)
        patched.setattr(task_metrics, "UNPLACED_MAX", 3)
        patched.setattr(recent_tasks, "OPEN_MAX", 3)
        patched.setattr(recent_tasks, "ENDED_MAX", 2)
        ledger = TaskLedger()
        for event, now in came:
            ledger.take(event, now)
            assert all(each.active >= 0 for each in ledger.workers(now))
            assert len(ledger.workers(now)) <= 2
            assert len(ledger.recents) <= 5
            if chance.random() < 0.1:
                ledger.forget(now)
    settled(ledger, NOW + 9000)
    actions = sum(isinstance(event, TaskEvent) for event, _ in came)
    assert len(ledger.metrics.counts()) <= 8 + 2 * len(TaskEventKind)
    assert all(each.count > 0 for each in ledger.metrics.counts())
    assert sum(each.count for each in ledger.metrics.counts()) <= actions
    totals = ledger.totals(NOW)
    assert min(totals.succeeded, totals.failed, totals.retried, totals.rate) >= 0
    assert totals.events == len(came) + 1
    assert all(each.up_to()[-1] > 0 for each in ledger.metrics.runtimes.values())


def test_a_task_has_the_release_of_its_worker_at_that_time():
    ledger = entered(
        WorkerEvent("w1@b1", NOW, True, release="1.4"),
        task_event("succeeded", "old"),
        WorkerEvent("w1@b1", NOW, True, release="1.5"),
        WorkerEvent("w1@b1", NOW, True),
        task_event("succeeded", "new"),
    )
    releases = [ledger.recents.find(uuid).snapshot().release for uuid in ("old", "new")]
    assert releases == ["1.4", "1.5"]


def test_a_queue_that_workers_send_to_keeps_its_first_sender_and_its_latest_time():
    ledger = entered(WorkerEvent("w1@b1", NOW, True, sends_to="outbox"))
    ledger.take(WorkerEvent("w2@b1", NOW, True, sends_to="outbox"), NOW + 5)
    assert (ledger.destinations, ledger.workers(NOW)) == ({"outbox": ("w1@b1", NOW + 5)}, [])


@pytest.mark.parametrize(
    ("uuid", "node", "is_ignored"),
    [("u", "w1@b1", True), ("u", "w2@b1", False), ("v", "w1@b1", False)],
)
def test_only_its_own_worker_reports_that_a_task_has_raised_ignore(uuid, node, is_ignored):
    ledger = entered(task_event("started"), WorkerEvent(node, NOW, True, ignored=uuid))
    assert ledger.recents.find("u").is_ignored is is_ignored
    assert [each.active for each in ledger.workers(NOW)] == [0 if is_ignored else 1]


def test_only_a_connection_after_an_interruption_ends_an_outage():
    ledger = TaskLedger()
    ledger.note_connection(10.0)
    assert (ledger.back_at, ledger.missed_at) == (float("-inf"), 10.0)
    ledger.note_interruption(12.0)
    assert ledger.back_at == float("inf")
    ledger.note_connection(20.0)
    assert (ledger.back_at, ledger.outages) == (20.0, ((12.0, 20.0),))


def test_a_task_gets_the_only_queue_of_its_worker_until_that_restarts():
    ledger = TaskLedger()

    def queues(uuid, node, **sent):
        kinds = TaskEventKind.RECEIVED, TaskEventKind.STARTED, TaskEventKind.SUCCEEDED
        alone = ledger.take(TaskEvent(kinds[0], uuid, node, 1.0, **sent), 1.0)
        events = [TaskEvent(kind, f"joined {uuid}", node, 1.0, **sent) for kind in kinds]
        [joined] = ledger.take_successes([events], 1.0)
        return {alone.queue, joined.queue}

    ledger.note_queues("one@pod", ("mail",))
    ledger.note_queues("two@pod", ("mail", "sms"))
    assert queues("a", "one@pod") == {"mail"}
    assert queues("b", "one@pod", queue="added") == {"added"}
    assert queues("c", "two@pod") == {""}
    ledger.take(WorkerEvent("one@pod", 2.0, online=True, is_start=True), 2.0)
    assert queues("d", "one@pod") == {""}


def test_a_notice_of_freed_ids_is_no_sign_of_a_worker():
    notice = WorkerEvent("w1@b1", NOW, True, tombstones=(("cyme.discarded.1", NOW),))
    assert entered(notice).workers(NOW) == []


def test_the_totals_say_how_long_the_branch_has_counted():
    ledger = TaskLedger()
    ledger.note_connection(NOW)
    ledger.note_connection(NOW + 30)
    assert ledger.totals(NOW + 40).counted_s == 40
    assert merged_totals([ledger.totals(NOW + 9000), TaskLedger().totals(NOW)]).counted_s == 600


def test_a_stored_task_gives_way_to_its_next_event():
    ledger = entered(task_event("started", "heard"))
    ledger.stored = {uuid: SeenTask(uuid, TaskEventKind.STARTED) for uuid in ("heard", "quiet")}
    assert [each.uuid for each in ledger.stored_tasks()] == ["quiet"]


def test_the_end_of_an_adopted_task_does_not_show_that_its_worker_consumes():
    ledger = TaskLedger()
    ledger.recents.adopt(entered(task_event("started")).recents.find("u"))
    ledger.take(task_event("succeeded", at=NOW + 9), NOW + 9)
    assert [each.only_finishes for each in ledger.workers(NOW + 9)] == [True]
