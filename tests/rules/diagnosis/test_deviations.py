"""What is unusual about the tasks of a name, and those that were never run."""

import random
from itertools import count
from math import pi, sin

import pytest

from cyme.models.figures.vitals import QueueVitals
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.models.task_events import EXPIRED, Follower, TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts.endings import ENDINGS, ending_of_event
from cyme.watching.accounts.record import Accounts
from cyme.watching.diagnosis.rules import accounts
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import NameFacts, RunsOnWorker, WorkerFacts
from cyme.watching.diagnosis.rules.seen import (
    awaits_network,
    awaits_result,
    longest_runtimes,
    parents,
    self_sent,
    troubled,
    unrun,
)
from cyme.watching.ledger import outcomes
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.queues.reserved import reserved_by_queue
from tests.rules.diagnosis.builders import NOW, active, facts, reserved, supervised, worker

GROWS = {"depth": 500, "queue": {"is_growing": True, "per_minute": 20.0, "oldest_s": 50.0}}
DRAINS = {"depth": 500, "queue": {"in_rate": 0.0, "out_rate": 1.0, "per_minute": 60.0}}


class Broker:
    """A ledger, and the tasks that end on it one after the other."""

    def __init__(self):
        self.ledger, self.now, self._ids = TaskLedger(), NOW, count()
        self.errors, self.release = Accounts(), 0

    def add_event(self, kind, uuid=None, name="mail", after_s=0.1, on="w1", **more):
        self.now += after_s
        uuid = uuid or f"t{next(self._ids)}"
        event = TaskEvent(TaskEventKind(kind), uuid, f"{on}@b1", self.now, name=name, **more)
        task = self.ledger.take(event, self.now)
        if task and event.kind in ENDINGS:
            self.errors.take(ending_of_event(task, event, "shop", self.release), self.now)
        return uuid

    def run(self, pattern, after_s=0.1, run_s=0.2, wait_s=0.0, **more):
        """Run a task for each character: a dot succeeds, and an F fails."""
        for each in pattern:
            uuid = self.add_event("received", after_s=after_s, queue="orders", **more)
            self.ledger.recents.find(uuid).sent_at = self.now - wait_s
            self.add_event("started", uuid, after_s=0.0, **more)
            if each == "F":
                self.add_event("failed", uuid, after_s=0.0, exception="KeyError()", **more)
            else:
                self.add_event("succeeded", uuid, after_s=0.0, runtime_s=run_s, **more)
        return self

    def with_history(self, succeeded, run_s=0.0):
        self.ledger.outcomes.extend([("mail", RunTimes.of([run_s] * succeeded))])
        return self

    @property
    def mail(self):
        return self.ledger.outcomes.by_name["mail"]

    def findings(self, **more):
        return self.diagnosis(**more).findings

    def diagnosis(self, *, depth=0, of_names=None, workers=None, **more):
        kept = self.ledger.outcomes
        names = tuple(
            NameFacts(
                name=name,
                outcomes=stats,
                app="shop",
                queue="orders",
                received=sum(
                    each.name == name and self.now - (each.received_at or 0) < 60
                    for each in (self.ledger.recents if depth else ())
                ),
                errors=self.errors.of("shop", name),
                workers={"w1@b1": "w1", "w2@b1": "w2"},
                runs=tuple(
                    RunsOnWorker(worker=node[:2], app="shop", runs_s=tuple(runs.runs_s), at=runs.at)
                    for (of, _, node), runs in kept.by_worker.items()
                    if of == name
                ),
            )
            for name, stats in kept.by_name.items()
        )
        names = tuple(replace(each, **of_names or {}) for each in names)
        busy = worker("w1", replace(active(0.0), began_at=self.now))
        known = facts(*workers or [busy], depth=depth, names=names, **more)
        return diagnose(replace(known, now=self.now))

    def reason(self, **more):
        return " | ".join(each.reason for each in self.findings(**more))


def test_a_retry_whose_sender_reports_it_is_no_second_delivery():
    broker = Broker()
    for kind, retries in (("received", 0), ("sent", 1), ("retried", None), ("received", 1)):
        broker.add_event(kind, "t", retries=retries)
    assert troubled(broker.ledger.recents, broker.now) == []


def test_a_slower_task_is_the_cause_of_its_backlog():
    broker = Broker().run("." * 50).run("." * 8, after_s=3.0, run_s=3.0)
    assert broker.reason() == ""
    [found] = broker.findings(**GROWS)
    assert found.reason == "mail has become slower: it takes 3 s, usually 0.2 s."
    assert found.command == "cyme stack w1"
    assert "Tasks arrive faster than they finish" in found.evidence[-1].text


def test_a_slower_task_without_a_backlog_counts_once_it_lasts_and_until_it_recovers():
    broker = Broker().run("." * 50).run("." * 2000, after_s=3.0, run_s=3.0)
    assert "usually 0.2 s" in broker.reason(workers=[worker()])
    assert broker.reason(**DRAINS) == ""  # a batch with larger inputs
    assert broker.run("." * 7).reason() == ""


def test_a_task_that_is_slower_for_a_day_is_usual_again():
    broker = Broker().run("." * 50).run("." * 1400, after_s=60.0, run_s=3.0)
    assert "slower" in broker.reason()
    assert broker.run("." * 1500, after_s=60.0, run_s=3.0).reason() == ""


def test_the_history_gives_the_usual_run_time_after_a_restart():
    broker = Broker().with_history(1000, run_s=0.2).run("." * 30, after_s=3.0, run_s=3.0)
    assert "it takes 3 s, usually 0.2 s" in broker.reason()


@pytest.mark.parametrize(
    ("how", "reason"),
    [
        ({"pattern": "F"}, "mail fails on w2, and not on the other workers: KeyError()."),
        ({"pattern": ".", "run_s": 9.0}, "mail is much slower on w2 than on the other workers."),
    ],
)
def test_one_worker_differs_from_the_others_until_it_is_restarted(how, reason):
    broker = Broker().run("." * 50, pid=1)
    for _ in range(15):
        broker.run(".", pid=1, after_s=3.0).run(on="w2", pid=2, **how)
    [found] = broker.findings()
    assert (found.reason, found.command) == (reason, "cyme restart w2")
    broker.run("." * 4, on="w2", pid=3)
    assert Cause.WORKER_DIFFERS not in {each.cause for each in broker.findings()}


def test_a_worker_that_is_only_somewhat_slower_than_the_others_does_not_differ():
    broker = Broker().run("." * 30, run_s=1.0).run("." * 10, on="w2", run_s=2.5)
    assert broker.reason() == ""


@pytest.mark.parametrize("is_new", [True, False])
def test_a_flood_is_limited_so_that_other_tasks_pass(is_new):
    broker = Broker()
    for _ in range(100):
        broker.run(".", after_s=5.0).run("" if is_new else ".", name="export")
    broker.run("." * 200, after_s=0.3, name="export")
    [found] = broker.findings(**GROWS)
    assert found.reason == "export floods orders, and other tasks wait behind it."
    assert found.command == "cyme limit export -a shop --at-once 1"
    assert broker.reason(**DRAINS) == ""
    endless = {"in_rate": 0.2, "out_rate": 1.0, "per_minute": 60.0}
    assert "floods" in broker.reason(depth=5000, queue=endless)


def test_the_usual_task_of_a_queue_does_not_flood_it():
    broker = Broker().run("." * 5, name="export").run("." * 900, after_s=0.3)
    assert [each.cause for each in broker.findings(**GROWS)] == [Cause.SLOTS_BUSY]


def test_a_task_that_multiplies_is_the_cause_of_its_backlog():
    broker, multiplies = Broker().run("." * 50), {"self_sent": 50}
    [found] = broker.findings(of_names=multiplies, **GROWS)
    assert found.reason == "mail sends itself, and orders keeps growing."
    assert found.command == "cyme limit mail -a shop --rate 1/m"
    assert broker.reason(of_names=multiplies, **DRAINS) == ""


def test_a_task_that_repeats_its_own_call_probably_loops_until_it_stops():
    broker, repeats = Broker().run("." * 50), {"self_sent": 400, "repeated": 400}
    [found] = broker.findings(of_names=repeats)
    assert (found.cause, found.is_certain) == (Cause.TASK_LOOPS, False)
    assert broker.reason(of_names={"self_sent": 400}) == ""  # it works through pages
    broker.now += 15.0
    assert broker.reason(of_names=repeats, workers=[worker()]) == ""


@pytest.mark.parametrize(
    ("child", "found"),
    [
        ({}, [("mail", False)]),
        ({"call": 8}, [("mail", False)]),
        ({"has_eta": True}, []),
        ({"name": "bill"}, []),
        ({"parent": "b"}, []),  # Celery names a task as the parent of its own retry
    ],
)
def test_events_show_the_tasks_that_send_themselves(child, found):
    broker = Broker()
    broker.add_event("received", "a", call=7)
    broker.add_event("received", "b", **{"parent": "a", "call": 7} | child)
    tasks = list(broker.ledger.recents)
    assert list(self_sent(tasks, broker.now)) == found
    assert not list(self_sent(tasks, broker.now + 200.0))


@pytest.mark.parametrize(("length", "repeats"), [(2, 0), (5, 0), (6, 1), (30, 25)])
def test_a_few_equal_steps_of_a_chain_are_no_loop(length, repeats):
    broker = Broker()
    for step in range(length):
        broker.add_event("received", f"t{step}", parent=f"t{step - 1}", call=7)
    found = self_sent(list(broker.ledger.recents), broker.now)
    assert sum(is_loop for _, is_loop in found) == repeats


def test_a_chain_that_replaces_a_task_is_no_loop():
    broker = Broker()
    broker.add_event("received", "first", parent="replaced", call=7)
    broker.add_event("received", "replaced", parent="first", call=7)
    assert list(self_sent(list(broker.ledger.recents), broker.now)) == [("mail", False)] * 2


def test_a_pool_that_idles_between_tasks_is_found_before_its_queue_is_overloaded():
    broker, waiting = Broker().run("." * 50, after_s=1.0), worker("w1", reserved())

    def reason(waiting=waiting, **figures):
        queue = {"in_rate": 1.0, "out_rate": 0.8, "per_minute": 50.0, "oldest_s": 25.0} | figures
        known = replace(facts(waiting, depth=30, queue=queue), now=broker.now)
        progress = accounts.by_queue(known, broker.ledger.recents, known_s=100.0)
        return broker.reason(depth=30, workers=[waiting], queue=queue, progress=progress)

    assert "because new processes start slowly" in reason()
    assert reason(oldest_s=5.0) == reason(in_rate=0.1) == ""
    assert reason(worker("w1", active(500.0, uuid="old"), reserved(), has={"slots": 2})) == ""
    poller = broker.add_event("received", retries=30)
    assert "new processes" not in reason(), "its earlier tries are forgotten"
    broker.add_event("succeeded", poller)
    broker.add_event("succeeded", broker.add_event("started", queue="other"), after_s=15.0)
    assert reason() == "", "a task of another queue had the slot"


def test_tasks_wait_longer_than_they_used_to():
    broker = Broker().run("." * 50, wait_s=0.5).run("." * 100, after_s=1.0, wait_s=90.0)
    steady = {"in_rate": 1.0, "out_rate": 1.0, "per_minute": 60.0, "oldest_s": 90.0}
    [found] = broker.findings(depth=90, queue=steady)
    assert found.reason == "mail waits longer than it used to: 90 s, usually 0.5 s."
    assert broker.reason(**DRAINS) == ""


def test_a_task_of_the_beat_schedule_is_missed_after_two_periods():
    broker, periodic = Broker().run("...", after_s=60.0), {"beat_period_s": 60.0}
    broker.now += 140.0
    assert broker.reason(of_names=periodic) == ""
    broker.now += 20.0
    [found] = broker.findings(of_names=periodic)
    assert "the application's beat has stopped" in found.reason
    assert found.command == "cyme take-over shop"
    assert broker.reason(of_names=periodic, missed_at=broker.now - 10.0) == ""
    assert broker.reason(of_names=periodic | {"is_limited": True}) == ""
    assert broker.reason(of_names=periodic, **DRAINS) == ""


@pytest.mark.parametrize(("hours", "is_missed"), [(25, True), (8, False)])
def test_another_task_is_missed_only_if_it_came_around_the_clock(hours, is_missed):
    broker = Broker().run("." * 30 * hours, after_s=120.0)
    broker.now += 700.0
    assert ("around the clock" in broker.reason(known_tasks={"mail"})) is is_missed
    assert broker.reason() == ""  # a release has removed the task


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2])
def test_a_week_with_a_daily_rhythm_and_nightly_batches_has_no_finding(seed):
    chance, broker = random.Random(seed), Broker()
    while (day := (broker.now - NOW) / DAY_S) < 7:
        load = 1.1 + sin(2 * pi * day)  # twenty times as much at noon as at night
        usual = [("mail", 0.2, 0.01), ("scrape", 2.0, 0.2), ("report", 30.0, 0.0)]
        is_batch = 0.75 < day % 1 < 0.753
        for name, run_s, rate in [("report", 300.0, 0.02)] * 3 if is_batch else usual:
            broker.run(
                "F" if chance.random() < rate else ".",
                name=name,
                on=chance.choice(["w1", "w2"]),
                after_s=0.5 if is_batch else chance.expovariate(load / 30),
                run_s=run_s * (0.5 + load / 2) * chance.lognormvariate(0, 0.8),
                wait_s=600.0 if is_batch else load * chance.expovariate(1.0),
            )
        if chance.random() < 0.2:
            known = {"known_tasks": {"mail", "scrape", "report"}, **(DRAINS if is_batch else {})}
            assert broker.reason(**known) == "", day


def test_tasks_that_were_not_run_are_kept_until_they_run():
    broker = Broker()
    broker.add_event("failed", "a", name="", exception="NotRegistered('shop.bill')")
    broker.add_event("revoked", "b", exception=EXPIRED)
    broker.add_event("failed", "c", exception="KeyError()", followers=(Follower("d", "ship"),))
    broker.run("F..")
    found = unrun(broker.ledger.outcomes, broker.now)
    assert [(each.uuid, each.name, each.succeeded_since) for each in found] == [
        ("c", "mail", 2),
        ("b", "mail", 2),
        ("a", "shop.bill", 0),
    ]
    broker.add_event("received", "c")
    broker.add_event("succeeded", "c")
    assert list(broker.ledger.outcomes.not_run) == ["a", "b"]


def test_names_and_tasks_are_bounded(monkeypatch):
    monkeypatch.setattr(outcomes, "NAMES_MAX", 2)
    monkeypatch.setattr(outcomes, "NOT_RUN_MAX", 2)
    monkeypatch.setattr(outcomes, "WORKERS_MAX", 2)
    broker = Broker()
    for name in "abc":
        broker.add_event("failed", name, name=name, followers=(Follower("d", "ship"),))
    kept = broker.ledger.outcomes
    assert list(kept.by_name) == list(kept.not_run) == ["b", "c"]
    assert [name for name, _, _ in kept.by_worker] == ["b", "c"]


def test_events_show_the_longest_runs_and_the_tasks_whose_subtasks_wait():
    broker = Broker()
    broker.add_event("succeeded", runtime_s=9.0, parent="done")
    broker.add_event("succeeded", runtime_s=2.0)
    broker.add_event("received", parent="waits")
    assert longest_runtimes(broker.ledger.recents) == {"mail": 9.0}
    assert parents(broker.ledger.recents) == {"waits"}


def test_a_stack_shows_whether_its_task_waits_for_a_result():
    def stack(*files):
        return [Thread(frames=tuple(StackFrame(function="f", file=each) for each in files))]

    assert awaits_result(stack("celery/result.py", "shop.py", "celery/app/trace.py"))
    assert not awaits_result(stack("shop.py", "celery/app/trace.py"))
    assert not awaits_result(stack("celery/result.py"))
    assert awaits_network(stack("python3.11/socket.py", "shop.py", "celery/app/trace.py"))
    assert not awaits_network(stack("shop.py", "celery/app/trace.py"))


def test_reserved_tasks_are_counted_by_queue():
    def task(uuid, queue="", holding=Holding.RESERVED, name="mail"):
        return HeldTask(uuid=uuid, name=name, queue=queue, holding=holding)

    queues = ("dq.w1", "mails", "orders")
    tasks = (task("a", "orders"), task("b", "a.key"), task("c", "orders", Holding.SCHEDULED))
    answer = WorkerAnswer(tasks=tasks, reserved=2, rate_limits={"slow": "1/m"})
    seen = (task("x", "orders", name="slow"), task("stale", "orders"))
    assert reserved_by_queue(queues, answer, seen) == {"orders": 2, "mails": 1}
    assert reserved_by_queue(queues, None, seen) == {"orders": 2}
    cut = WorkerAnswer(tasks=tasks[:1], reserved=500)
    assert reserved_by_queue(queues, cut, ()) == {"orders": 500}
    assert WorkerFacts(model=supervised(), seen=seen).reserved == 2
    row = QueueVitals(app="shop", name="orders", broker="", depth=3, reserved=2)
    assert (row.waiting, QueueVitals(app="", name="", broker="").waiting) == (5, None)


def test_a_broker_is_busy_while_a_task_runs_and_for_a_minute_after():
    broker = Broker()
    assert not broker.ledger.is_busy(broker.now)
    broker.add_event("started", "a")
    assert broker.ledger.is_busy(broker.now + 100.0)
    broker.add_event("succeeded", "a")
    assert [broker.ledger.is_busy(broker.now + later) for later in (20.0, 100.0)] == [True, False]


def test_a_broker_is_busy_while_tasks_are_only_retried():
    broker = Broker()
    broker.add_event("retried", "t", exception="OSError()", retries=5)
    assert [broker.ledger.is_busy(broker.now + later) for later in (20.0, 100.0)] == [True, False]


def test_a_name_without_run_times_in_the_history_gets_no_usual_one():
    assert Broker().run("F").with_history(0).mail.run_s.usual.count == 0
