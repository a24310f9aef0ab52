"""Tasks that fail more often than usual, and those that were never run."""

import random
from itertools import count

import pytest

from cyme.features.diagnosis.rules.diagnose import diagnose
from cyme.features.diagnosis.rules.failure_rates import fails_now_and_then, may_be_failing
from cyme.features.diagnosis.rules.inputs import Facts, FailingName, Tally, WorkerFacts
from cyme.features.diagnosis.rules.seen import awaits_result, longest_runtimes, parents, unrun
from cyme.models.broker import REDIS
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.models.task_events import EXPIRED, Follower, TaskEvent, TaskEventKind
from cyme.monitoring import outcomes
from cyme.monitoring.reserved import reserved_by_queue
from cyme.monitoring.task_stats import TaskLedger
from cyme.monitoring.vitals import QueueVitals


class Broker:
    """A ledger, and the tasks that end on it one after the other."""

    def __init__(self):
        self.ledger, self.now, self._ids = TaskLedger(), 1_000.0, count()

    def add_event(self, kind, uuid=None, name="mail", after_s=0.1, **more):
        self.now += after_s
        uuid = uuid or f"t{next(self._ids)}"
        event = TaskEvent(TaskEventKind(kind), uuid, "w1@b1", self.now, name=name, **more)
        self.ledger.take(event, self.now)

    def run(self, pattern, after_s=0.1):
        """End a task for each character: a dot succeeds, and an F fails."""
        for each in pattern:
            kind, exception = ("failed", "KeyError()") if each == "F" else ("succeeded", "")
            self.add_event(kind, exception=exception, after_s=after_s)
        return self

    @property
    def mail(self):
        return self.ledger.outcomes.by_name["mail"]

    def reason(self, earlier=(0, 0)):
        if not may_be_failing(self.mail, self.now):
            return ""
        failing = FailingName(name="mail", outcomes=self.mail, earlier=Tally(*earlier))
        found = diagnose(Facts(now=self.now, kind=REDIS, failing=(failing,))).findings
        return found[0].reason if found else ""


@pytest.mark.parametrize(
    ("pattern", "earlier", "reason"),
    [
        ("." * 200 + "F" * 5, (0, 0), "mail fails more often than usual: 5 of 5 tasks lately."),
        ("..F" * 20, (1000, 10), "mail fails more often than usual: 20 of 60 tasks in the last"),
        ("FFF", (0, 0), "mail fails every time: 3 of 3 tasks lately."),
        ("FFF", (0, 5000), "mail fails every time"),
        ("FF", (0, 0), ""),
        ("FFF", (500, 500), ""),
        ("..F" * 20, (0, 0), ""),
        ("..F" * 20, (700, 300), ""),
        ("." * 200 + "F" * 20 + "." * 200, (1000, 0), ""),
    ],
)
def test_a_name_is_compared_with_its_own_earlier_tasks(pattern, earlier, reason):
    found = Broker().run(pattern).reason(earlier)
    assert found.startswith(reason)
    assert bool(found) is bool(reason)


@pytest.mark.parametrize("rate", [0.01, 0.05, 0.3, 0.6])
def test_a_steady_rate_of_failures_raises_no_alarm(rate):
    chance, broker = random.Random(7), Broker().run(".")
    for _ in range(200):
        broker.run(("F" if chance.random() < rate else "." for _ in range(20)), after_s=0.3)
        assert broker.reason() == ""


def test_failures_of_long_ago_are_no_finding_and_make_failures_usual():
    broker = Broker().run(".FFFFF")
    assert not fails_now_and_then(broker.mail, Tally(), broker.now)
    broker.now += 700.0
    assert broker.reason((1000, 0)) == ""
    assert fails_now_and_then(broker.mail, Tally(), broker.now)


@pytest.mark.parametrize(("exception", "is_found"), [("OSError()", True), ("None", False)])
def test_retries_without_a_success_are_a_finding_unless_the_task_only_waits(exception, is_found):
    broker = Broker().run(".")
    for retries in range(8):
        broker.add_event("retried", "t", exception=exception, retries=retries, after_s=5.0)
    assert ("retried repeatedly and never" in broker.reason()) is is_found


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
    broker = Broker()
    for name in "abc":
        broker.add_event("failed", name, name=name, followers=(Follower("d", "ship"),))
    kept = broker.ledger.outcomes
    assert list(kept.by_name) == list(kept.not_run) == ["b", "c"]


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
    assert WorkerFacts(instance="w1", seen=seen).reserved == 2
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
