"""What a branch reports of its own workers during a release."""

import pytest

from cyme.brokers.monitors import Brokers
from cyme.errors import DeadlineExceeded
from cyme.hosting.deploys.facts import LONG_WAIT_S, ReleaseFacts, WorkerHistory, awaits_gate
from cyme.models.records import ReleaseState
from cyme.models.workers import EarlierWorker, FinishingTask, WorkerProgress
from cyme.values import replace
from cyme.watching.releases.rules.fleet import GateRun
from cyme.watching.releases.rules.hangs import TaskRun
from tests.doubles import double
from tests.watching.shop import NOW


@pytest.fixture
def brokers():
    return double(Brokers)


@pytest.fixture
def facts(shop, brokers):
    return ReleaseFacts(shop.context, shop.service.task_reports, shop.supervisor, brokers)


@pytest.fixture
def release(shop):
    """It began 100 seconds ago, and w1 runs it first."""
    return shop.release(state=ReleaseState.FIRST, first="w1", gate="check", created_at=NOW - 100)


@pytest.fixture
def report(shop, facts, release):
    history = WorkerHistory()

    def progress(first="w1", back_s=None, **figures):
        shop.supervisor.progress = lambda name: WorkerProgress(instance=name, **figures)
        return facts.progress(replace(release, first=first), "w1", history, back_s)

    return progress


def running(runtime_s):
    return TaskRun(name="pay", instance="w1", has_ended=False, runtime_s=runtime_s)


def test_a_branch_reports_only_its_own_instances(shop, facts):
    for name, owner in (("w0", "b0"), ("w2", "b2")):
        shop.give_away(shop.put(name).name, owner)
    assert [each.name for each in facts.instances_here(shop.records.app("shop"))] == ["w1"]


@pytest.mark.parametrize(
    ("up", "back_s", "expected"),
    [
        (False, 50, 0),
        (True, 99, 99),
        (None, 50, 50),
        (True, 100, None),
        (True, 101, None),
        (True, None, None),
    ],
)
def test_only_an_outage_during_the_release_counts(
    shop, facts, brokers, release, up, back_s, expected
):
    brokers.view_of.return_value.up, brokers.back_s.return_value = up, back_s
    assert facts.broker_back_s(release, shop.records.instances()) == expected
    assert facts.broker_back_s(replace(release, first="w2"), shop.records.instances()) is None


def test_a_successor_continues_the_trial_until_the_release_is_taken_away(shop, report):
    def trial(**figures):
        worker = report(**figures)
        return worker.up_s, worker.started_at

    assert trial(started_at=NOW - 20) == (0, NOW - 20)
    assert trial(is_current=True, up_s=7, started_at=NOW - 9) == (7, NOW - 9)
    shop.clock.advance(3000)
    assert trial(started_at=NOW) == (0, NOW - 9)
    assert trial(is_current=True, up_s=1, started_at=NOW) == (3007, NOW - 9)
    report(first="w2")
    assert trial(is_current=True, up_s=1, started_at=NOW) == (1, NOW)


def test_a_trial_counts_from_the_return_of_the_broker(report):
    worker = report(back_s=5, is_current=True, up_s=60, silent_s=30)
    assert (worker.up_s, worker.silent_s) == (5, 5)


def test_only_a_complete_start_changes_the_usual_time_of_a_start(report):
    starts = [(False, 3), (False, 60), (True, 5)]
    assert [report(is_current=it, start_took_s=s).start_took_s for it, s in starts] == [3, 3, 5]


@pytest.mark.parametrize(("ago_s", "is_ours"), [(101, False), (100, True), (1, True)])
def test_an_excess_of_memory_belongs_to_the_code_that_ran_then(report, ago_s, is_ours):
    assert report(first="w2", overflow=(900, NOW - 5)).overflow is None
    overflow = (20, NOW - ago_s)
    worker = report(overflow=overflow)
    assert (worker.overflow, worker.earlier_overflow_s) == (overflow if is_ours else None, 900)


def test_the_tasks_that_replaced_workers_of_the_app_have_begun_are_reported(shop, facts):
    tasks = tuple(
        FinishingTask(uuid="t", name="pay", began_at=at) for at in (NOW - 8, None, NOW + 2)
    )
    shop.supervisor.earlier = [
        EarlierWorker(instance="w1", app=app, branch="b1", pid=5, since=NOW, tasks=tasks)
        for app in ("blog", "shop", "wiki")
    ]
    assert facts.finishing(shop.records.app("shop")) == (running(8), running(0))


def start_tasks(shop):
    for uuid in ("t1", "t2", "t3"):
        shop.hear(uuid, "received started")
        shop.clock.advance(LONG_WAIT_S + 1)


@pytest.mark.parametrize("more_s", [0, 1])
def test_a_long_stop_names_the_task_that_it_waits_for(shop, facts, release, more_s):
    def waits_for(**changes):
        worker = WorkerProgress(**{"instance": "w1", "stopping_s": LONG_WAIT_S + more_s} | changes)
        return facts.waits_for(release, [worker], GateRun()).partition(";")[0]

    shop.hear("young", "received started")
    assert waits_for() == "w1 waits for its tasks"
    shop.hear("young", "succeeded")
    start_tasks(shop)
    assert waits_for() == "w1 waits for the task pay (t1)"
    assert (
        waits_for(stopping_for=FinishingTask(uuid="t9", name="x")) == "w1 waits for the task x (t9)"
    )
    assert waits_for(stopping_s=LONG_WAIT_S / 2) == waits_for(instance="w2") == ""


@pytest.mark.parametrize(
    ("gate", "is_named"),
    [
        (GateRun(waits_s=LONG_WAIT_S), True),
        (GateRun(waits_s=4 * LONG_WAIT_S, runs_s=2 * LONG_WAIT_S), True),
        (GateRun(waits_s=2 * LONG_WAIT_S, runs_s=1.5 * LONG_WAIT_S), False),
        (GateRun(waits_s=LONG_WAIT_S, has_ended=True), False),
    ],
)
def test_a_gate_that_cannot_begin_names_the_task_before_it(shop, facts, release, gate, is_named):
    workers = [WorkerProgress(instance="w1")]
    assert facts.waits_for(release, workers, gate) == ""
    start_tasks(shop)
    assert ("'cyme cancel t1 --terminate'" in facts.waits_for(release, workers, gate)) is is_named


def test_only_the_first_worker_awaits_the_gate_and_only_during_its_trial(release):
    assert [awaits_gate(release, name) for name in ("w0", "w1", "w2")] == [False, True, False]
    assert [it for it in ReleaseState if awaits_gate(replace(release, state=it), "w1")] == ["first"]
    assert not awaits_gate(replace(release, gate=None), "w1")


def answer(brokers, *tasks):
    control = brokers.control.return_value
    control.ask.return_value = {"w1@b1": [{"name": name, "time_start": at} for name, at in tasks]}
    return control


def test_a_worker_lists_its_running_tasks_in_time_for_the_answer_to_return(facts, brokers):
    control = answer(brokers, ("pay", NOW - 8), ("pay", None))
    assert facts.active_tasks_here("w1", timeout_s=1.5) == (running(8),)
    assert 0 < control.ask.call_args.kwargs["timeout_s"] < 1.5
    control.ask.return_value = {}
    assert facts.active_tasks_here("w1", timeout_s=1.5) is None


@pytest.mark.parametrize(
    ("begun", "hangs"), [({}, False), ({"pay": 1}, True), ({"pay": 2}, True), ({"pay": 3}, False)]
)
def test_tasks_hang_if_all_that_were_counted_still_run(facts, brokers, begun, hangs):
    others = [("pay", NOW + 1), ("pay", None), ("mail", NOW - 8), ("send", NOW - 8)]
    control = answer(brokers, ("pay", NOW - 8), ("pay", NOW), *others)
    control.stats.return_value = {"total": begun}
    assert facts.tasks_hang_here("w1", "pay", timeout_s=1.5) is hangs
    assert 0 < sum(each.kwargs["timeout_s"] for each in control.method_calls) < 1.5


@pytest.mark.parametrize(("pool", "hangs"), [("solo", True), ("prefork", None)])
def test_silence_shows_a_hang_only_in_a_pool_that_a_task_blocks(shop, facts, brokers, pool, hangs):
    shop.put(pool=pool)
    answer(brokers).stats.side_effect = DeadlineExceeded("Silent.")
    assert facts.tasks_hang_here("w1", "pay", timeout_s=1.5) is hangs
