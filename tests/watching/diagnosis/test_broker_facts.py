"""What a diagnosis learns of the workers and tasks on a broker."""

from math import inf

import pytest

from cyme.errors import BrokerUnavailable, FailureKind, NotSupported
from cyme.models.alerts import Alert
from cyme.models.application import Application
from cyme.models.inspection import DeliveredTask, Failure, HeldTask, Inspection
from cyme.models.limits import LimitUsage
from cyme.models.running_workers import RunningWorker
from cyme.models.stacks import StackFrame, Thread
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.facts import broker
from cyme.watching.diagnosis.facts.backends import BackendFactFinder
from cyme.watching.diagnosis.facts.histories import HISTORY_SINCE_S, HistoryFactFinder
from cyme.watching.diagnosis.facts.stacks import StackFactFinder
from cyme.watching.diagnosis.rules.case import LASTING_S
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import (
    BackendFault,
    Facts,
    QueueFacts,
    TroubledTask,
    WorkerFacts,
)
from cyme.watching.history.missing_periods import Reason, Span
from cyme.worker_protocol.additions import KEEPING_ADDITIONS
from tests.controller.house import BROKER, RESULTS
from tests.doubles import double, stub
from tests.rules.diagnosis.builders import supervised
from tests.watching.shop import IDLE, NOW, RABBIT, past, stranger


@pytest.fixture
def finder(shop):
    return shop.service.diagnoses._broker_facts


@pytest.fixture
def gather(shop, finder):
    return lambda *queues: finder.gather(shop.question(*queues), timeout_s=60.0)


def add_workers(shop, *names, **changes):
    for name in names:
        shop.put(name, queues=("mail",), **changes)
        shop.supervisor.runs(name)


def ids(tasks):
    return sorted(each.uuid for each in tasks)


def test_the_most_distant_broker_sets_the_extra_time(shop, finder):
    shop.inspections.allowance_s = {BROKER: 0.5, RABBIT: 1.5}.get
    questions = [shop.question(), shop.question(broker=RABBIT)]
    assert finder.allowance_s(questions) == pytest.approx(broker.CALLS_IN_SERIES * 1.5, abs=0.05)
    assert finder.allowance_s([]) == 0


def test_each_name_adds_to_the_time(shop, finder):
    shop.hear("t0", "received", "succeeded")
    before_s = finder.allowance_s([shop.question()])
    for number in range(1, 11):
        shop.hear(f"t{number}", "received", "succeeded", name=f"job{number}")
    assert finder.allowance_s([shop.question()]) == pytest.approx(before_s + 10 * broker.SUBJECT_S)


def test_each_source_gets_what_is_left_of_the_time(shop, finder, monkeypatch):
    monkeypatch.setattr(broker, "time", shop.clock)
    shop.inspections.inspect = lambda *_, **__: shop.clock.advance(10) or Inspection()
    limits = stub(finder._limit_facts, "with_trends", return_value=())
    stacks = stub(finder._stack_facts, "stacks", return_value={})
    histories = stub(finder._history_facts, "workers", return_value=[])
    finder.gather(shop.question(), timeout_s=100.0)
    whole_s = 100 * broker.GATHER_PART
    assert limits.call_args.args[-1] == whole_s
    assert stacks.call_args.args[-1] == histories.call_args.kwargs["timeout_s"] == whole_s - 10


@pytest.mark.parametrize("kind", FailureKind)
def test_a_broker_is_away_since_its_alert_and_others_try_to_reach_it(shop, gather, kind):
    shop.inspections.failure = Failure("No.", kind)
    stub(shop.service.contacts, "witnesses", return_value=("b2",))
    ages_s = {"amqp://other": 5, "w1": 7, BROKER.masked_url: 40}
    shop.alerts = [double(Alert, subject=name, since=NOW - age_s) for name, age_s in ages_s.items()]
    facts = gather()
    assert (facts.failure, facts.failure_s) == ("No.", 40)
    assert facts.witnesses == (("b2",) if kind.is_unreached else ())


def test_a_broker_that_fails_while_its_queues_are_read_is_away(shop, gather):
    shop.queue_monitor.failure = BrokerUnavailable("Gone.")
    assert gather().failure == "Gone."


def test_events_show_what_a_worker_holds_and_has_done(shop, gather):
    add_workers(shop, "a2", pool="threads", max_concurrency=3)
    shop.hear("done", "received started succeeded")
    shop.hear("held", "received started")
    shop.clock.advance(20)
    shop.hear("other", "received", "a2@b1", queue="mail")
    facts = gather("orders")
    assert [
        (
            it.instance,
            it.is_asked,
            ids(it.seen),
            it.took_s,
            it.done_lately,
            it.model.slots,
            it.model.can_terminate,
        )
        for it in facts.workers
    ] == [("w1", True, ["held"], 20, 1, 1, True), ("a2", False, [], 0, 0, 3, False)]
    assert [(it.done_lately, it.per_minute) for it in gather().queues] == [(0, 0), (1, 3)]


def test_a_worker_keeps_messages_as_it_answers_or_else_as_it_is_set_up(shop, gather):
    add_workers(shop, "w2")
    add_workers(shop, "w3", disabled_additions=tuple(sorted(KEEPING_ADDITIONS)))
    assert [each.keeps_messages for each in gather().workers] == [False, True, False]


@pytest.mark.parametrize(
    ("is_loading", "why"),
    [(False, "no answer in time"), (True, "the application is still loading")],
)
def test_silent_and_unasked_workers_are_gaps(shop, gather, monkeypatch, is_loading, why):
    monkeypatch.setattr(broker, "WORKERS_MAX", 2)
    inspection = Inspection(workers={"w1@b1": IDLE}, is_loading=is_loading)
    stub(shop.inspections, "inspect", return_value=inspection)
    assert gather().gaps == ()
    add_workers(shop, "w2")
    assert gather().gaps == (f"the state of w2 ({why})",)
    add_workers(shop, "w3", "w4", "w5")
    assert gather().gaps[1:] == ("the state of 3 more workers (only 2 were asked)",)


@pytest.mark.parametrize(("most", "more"), [(6, 0), (5, 0), (4, 1), (2, 3)])
@pytest.mark.parametrize("leader", ["b0", "b2"])
def test_a_stand_in_for_the_leader_says_what_it_has_not_checked(
    shop, gather, monkeypatch, leader, most, more
):
    shop.declare("a", "b", "c")
    monkeypatch.setattr(broker, "QUEUES_MAX", most)
    shop.set_leaders(of=lambda _brokers: [leader])
    [events] = gather("orders").gaps
    rest = [f"the state of {more} more queues (only {most} were checked)"] if more else []
    assert gather().gaps == (events, *rest)


def test_a_watch_of_rabbitmq_says_that_it_may_miss_queues_unless_senders_name_them(shop, finder):
    def gaps(*queues):
        return finder.gather(shop.question(*queues, broker=RABBIT), timeout_s=60.0).gaps

    assert gaps() == ()  # apps declare their queues
    shop.service.running_workers.is_watched = lambda _broker: True
    [gap] = gaps()
    assert "RabbitMQ lists no queues" in gap
    assert gaps("orders") == ()
    shop.hear("one", "sent received")
    assert gaps() == ()
    shop.hear("two", "received")
    assert gaps() == (gap,)


def test_the_queue_of_an_alert_is_sought_again_after_a_restart(shop, finder, gather):
    about = {"id": "1", "app": "shop", "reason": "", "since": NOW}
    finder._alerts = lambda: (
        Alert(kind="queue-unconsumed", subject="receipts", **about),
        Alert(kind="tasks-failing", subject="pay", **about),
    )
    searches = []
    shop.inspections.strays = lambda _broker, search, **_: searches.append(search) or []
    gather()
    guesses = searches[0].guesses
    assert guesses[0] == "receipts"
    assert "pay" not in guesses


def test_only_present_watched_workers_of_the_queue_are_asked(shop, gather):
    shop.watch(
        past("here@h", "mail"),
        past("gone@h", "mail", misses=1, missed_at=NOW),
        past("new@h", profile=None),
        past("other@h", "orders"),
    )
    gather("mail")
    assert shop.inspections.asked == [("here@h",)]


def test_the_tasks_of_applications_and_of_workers_are_known(shop, gather):
    shop.has_application(Application(tasks=("a", "b", "c")))
    shop.service.running_workers.watched_tasks = lambda _broker: {"b", "d"}
    shop.inspections.answers["w1@b1"] = replace(IDLE, registered=("c", "e"))
    facts = gather()
    assert (facts.known_tasks, facts.sizes) == (set("abcde"), {"shop": 1})


def test_only_recent_drops_of_this_broker_are_listed(shop, gather):
    assert gather().dropped_at == -inf
    old = Span(NOW - LATELY_S, NOW - LATELY_S, Reason.EVENTS_DROPPED)
    older = Span(NOW - 2 * LATELY_S, NOW - 2 * LATELY_S, Reason.ROWS_DROPPED)
    recent = Span(NOW - 9, NOW - 5, Reason.ROWS_DROPPED, shop.question().key)
    for each in (older, old, recent, Span(NOW, NOW, Reason.EVENTS_DROPPED, "other")):
        shop.service.telemetry.history.drops.add(each)
    facts = gather()
    assert (facts.dropped, facts.dropped_at) == ((recent,), old.until)


def test_tasks_that_reached_no_worker_concern_their_queue(shop, gather):
    shop.clock.advance(1)
    for queue in ("orders", "mail", "typo"):
        shop.hear(queue, "sent", queue=queue)
    shop.clock.advance(60)
    assert ids(gather().unreceived) == ["mail", "orders", "typo"]
    assert ids(gather("mail").unreceived) == ["mail"]


def test_a_cancelled_task_is_not_stranded(shop, finder):
    delivered = tuple(
        DeliveredTask(
            uuid=uuid, name="pay", queue="orders", delivered_at=NOW, deaths=9, dead_node="w1@b1"
        )
        for uuid in ("t1", "t2")
    )
    stub(shop.inspections, "inspect", return_value=Inspection(unacknowledged=delivered))
    finder._worker_facts._cancelled = {"t1"}
    facts = finder.gather(shop.question(), timeout_s=60.0)
    assert ids(facts.stranded) == ["t2"]


def test_deliveries_and_ends_that_no_event_explains_are_found(shop, gather):
    old = DeliveredTask(uuid="kept", name="pay", queue="orders", delivered_at=NOW - 99)
    stub(shop.inspections, "inspect", return_value=Inspection(unacknowledged=(old,)))
    for queue in ("orders", "mail"):
        shop.hear(queue, "received", queue=queue)
        shop.hear(queue, "unknown", exception=WhyUnknown.UNHEARD)
    assert ids(gather().unclaimed) == ["kept"]
    assert ids(gather().unheard) == ["mail", "orders"]
    assert ids(gather("mail").unheard) == ["mail"]


@pytest.mark.parametrize(("state", "holders"), [("PENDING", ["w1"]), ("STARTED", [])])
def test_after_a_restart_the_history_says_who_had_a_delivery(shop, gather, state, holders):
    old = DeliveredTask(uuid="kept", name="pay", queue="orders", delivered_at=NOW - 99)
    row = TaskSnapshot(uuid="kept", state=state, worker="w1@b1", at=NOW - 50)
    stub(shop.inspections, "inspect", return_value=Inspection(unacknowledged=(old,)))
    shop.hear("other", "received")
    for ledger in shop.service.telemetry.collecting.ledgers().values():
        ledger.stored = {"kept": SeenTask.of(row)}
    assert [each.instance for each in gather().unclaimed] == holders


def test_unmanaged_workers_of_the_queue_and_beats_on_this_machine_are_found(shop, gather):
    workers = [
        stranger("plain@h", "orders", pid=5),
        stranger("watched@h", "orders", is_watched=True, uptime_s=30.0),
        stranger("beat@h", "mail", pid=5, uptime_s=30.0, seen_at=NOW - 4),
    ]
    shop.service.running_workers.unsupervised_on = lambda _broker: workers
    shop.machine.runs_beat = lambda pid, uptime_s: (pid, uptime_s) == (5, 34)
    facts = gather("orders")
    assert (facts.unmanaged, facts.beats) == ((workers[0],), {"beat@h"})


def test_the_direct_queue_of_a_stopped_worker_is_read_and_its_backend_is_not(shop, gather):
    shop.queue_monitor.depths = {"dq.w1": 2}
    shop.inspections.backend_faults[RESULTS] = Failure("Refused.")
    for state in ("stopped", "backoff"):
        shop.set_state("w1", state)
        facts = gather()
        assert (facts.queues[0].name, facts.backends, facts.drops.depth) == ("dq.w1", (), 2)


def block(shop, age_s):
    shop.queue_monitor.depths = {"orders": 5}
    task = HeldTask(uuid="t1", name="pay", began_at=NOW - age_s, pid=7)
    shop.inspections.answers["w1@b1"] = replace(IDLE, tasks=(task,))


@pytest.mark.parametrize(
    ("file", "awaiting", "receiving"),
    [("celery/result.py", {"t1"}, set()), ("ssl.py", set(), {"t1"})],
)
def test_the_stack_of_a_blocking_task_shows_what_it_waits_for(
    shop, gather, file, awaiting, receiving
):
    block(shop, LASTING_S + 1)
    frames = tuple(StackFrame(function="f", file=each) for each in (file, "celery/app/trace.py"))
    shop.stacks.threads = (Thread(frames=frames),)
    facts = gather()
    assert (facts.awaiting, facts.receiving) == (awaiting, receiving)


def test_a_stack_that_may_not_be_read_is_empty(shop, gather):
    block(shop, 900)
    shop.stacks.failure = NotSupported("ptrace is forbidden.")
    finder = StackFactFinder(shop.context, shop.service.running_tasks)
    assert finder.stacks(gather(), 60.0) == {"t1": ()}


def with_history(shop, kind=BROKER, depth=0, lost=(), **changes):
    worker = WorkerFacts(**{"model": supervised(app=""), "queues": frozenset({"orders"})} | changes)
    queue = QueueFacts(name="orders", depth=depth)
    facts = Facts(now=NOW, kind=kind.kind, workers=(worker,), queues=(queue,), lost=lost)
    finder = HistoryFactFinder(shop.context, shop.service.events, shop.service.logs)
    return finder.workers(shop.question(broker=kind), facts, shop.ledger.outcomes, timeout_s=60.0)[
        0
    ]


@pytest.mark.parametrize(
    ("case", "is_read"),
    [
        ({"depth": 1}, False),
        ({"kind": RABBIT}, False),
        ({"kind": RABBIT, "depth": 1}, True),
        ({"kind": RABBIT, "depth": 1, "state": InstanceState.STOPPED}, False),
        ({"kind": RABBIT, "depth": 1, "model": RunningWorker(node="watched@h")}, False),
        ({"lost": (TroubledTask(uuid="t", name="pay", instance="w1"),)}, True),
        ({"answer": replace(IDLE, reserved=1)}, True),
        ({"answer": replace(IDLE, reserved=1, tasks=(HeldTask(uuid="t", name="pay"),))}, False),
    ],
)
def test_only_the_log_of_a_doubtful_instance_is_read(shop, case, is_read):
    shop.logs.write("w1", f"{NOW} Timed out waiting for UP message")
    assert with_history(shop, **case).late_starts == is_read


def test_the_history_of_an_instance_that_has_lost_a_task_is_read_after_later_successes(shop):
    shop.logs.write("w1", f"{NOW} Timed out waiting for UP message")
    shop.hear("t1", "lost")
    shop.hear("t2", "succeeded")
    assert with_history(shop).late_starts


def test_a_history_counts_the_recent_failures_and_names_the_last(shop):
    for reason, then_s in (("older", 1), ("old", HISTORY_SINCE_S), ("a", 0), ("b", 0), ("c", 0)):
        shop.journal.record("instance.failed", reason, app="shop", instance="w1")
        shop.clock.advance(then_s)
    shop.journal.record("instance.started", "it answers", app="shop", instance="w1")
    worker = with_history(shop, RABBIT, 1)
    assert (worker.failures, worker.failure) == (3, "c")


def test_a_shared_result_backend_has_a_fault_for_each_app(shop):
    shop.put("w2", app="blog")
    finder = BackendFactFinder(shop.context, shop.inspections, RESULTS)
    assert finder.backend_failure_here("w1") is None
    shop.inspections.backend_faults[RESULTS] = Failure("Refused.")
    shop.has_application(Application(said=("redis_password",)))
    url = RESULTS.replace("hush", "********")
    assert finder.backend_failure_here("w1") == Failure("Refused.")
    assert finder.faults(shop.records.instances()) == (
        BackendFault(url=url, fault="Refused.", app="blog", instances=("w2",)),
        BackendFault(url=url, fault="Refused.", app="shop", instances=("w1",)),
    )


def test_the_result_backend_of_an_application_is_checked_once_that_is_loaded(shop):
    shop.put("w2", celery_app="shop.celery")
    finder = BackendFactFinder(shop.context, shop.inspections, RESULTS)
    shop.inspections.backend_faults = {RESULTS: Failure("Cyme's"), "db+sqlite://": Failure("own")}
    assert finder.backend_failure_here("w2") is None
    shop.has_application(Application(result_backend="db+sqlite://"))
    assert finder.backend_failure_here("w2") == Failure("own")


def test_a_retiring_worker_is_expected_only_at_its_direct_queue(shop, gather):
    shop.mark("w1", is_added=True, is_retiring=True)
    facts = gather()
    assert (facts.workers[0].queues, facts.sizes) == ({"dq.w1"}, {})


def test_a_limit_is_among_the_facts_of_the_queues_that_wait_for_it(shop, gather):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    usage = LimitUsage(task="pay", waiting={"mail": 4})
    shop.service.parts.limit_reader.usage.return_value = [usage]
    assert [each.usage for each in gather("mail").limits] == [usage]
    assert gather("orders").limits == ()


def test_a_relayed_app_sees_only_its_own_tasks(shop, finder):
    shop.put("w2", app="blog")
    for node, app in (("w1@b1", ""), ("w2@b1", ""), ("x@h", "blog")):
        shop.hear(node, "received started succeeded", node, name=node, app=app, runtime_s=1.0)
    relayed = replace(BROKER, options=replace(BROKER.options, app="shop"))
    assert finder.gather(shop.question(broker=relayed), timeout_s=60.0).longest_s == {"w1@b1": 1}
