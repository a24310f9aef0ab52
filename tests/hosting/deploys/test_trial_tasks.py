"""Which runs count for the new code and which for the old, and when a worker is asked."""

import pytest

from cyme.hosting.deploys import trial_tasks
from cyme.hosting.deploys.facts import ReleaseFacts
from cyme.hosting.deploys.trial_tasks import COMPARE_S, COUNT_S, TrialTasks
from cyme.models.records import ReleaseKind, ReleaseState, Revision
from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.releases.rules import errors, pace
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport
from cyme.watching.releases.rules.hangs import TaskRun
from cyme.watching.releases.rules.task_comparison import Comparison, TrialWork
from cyme.watching.tasks.accounts import AccountReports
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports
from tests.doubles import double
from tests.watching.shop import NOW, RABBIT


class Trial:
    """Release 2 began 100 seconds ago, and w1 has run it for 50. w2 has the earlier code."""

    def __init__(self, shop):
        self.shop = shop
        shop.put("w2", queues=("orders",))
        before = Revision(spec=shop.records.app("shop").spec)
        self.release = shop.release(
            2,
            state=ReleaseState.FIRST,
            first="w1",
            gate="check",
            before=before,
            after=Revision(spec=replace(before.spec, pool="threads")),
            created_at=NOW - 100,
        )
        self.started = []  # the tasks that run, by their events
        self.works = []  # what the rules have been given
        self.facts = double(ReleaseFacts, active_tasks_here=lambda **_: ())
        self.accounts = double(AccountReports, **{"with_workers.return_value": []})
        self.tasks = TrialTasks(
            shop.context,
            self.facts,
            double(TaskReports, recent=self._recent),
            shop.controls,
            self.accounts,
            double(MissingPeriods, recent_drops=lambda *_, **__: []),
        )

    def _recent(self, wanted, **_):
        return [each for each in self.started if each.instance in (None, *wanted.instances)]

    def judge(self, work):
        self.works.append(work)
        return Comparison()

    def runs(self, name, instance, since_s=10):
        at = NOW - since_s
        self.started.append(
            TaskSnapshot(uuid=name, name=name, instance=instance, at=at, started_at=at)
        )

    def compare(self, groups=None, **changes):
        instances = self.shop.records.instances()
        workers = tuple(
            WorkerProgress(instance=each.name, is_current=True, started_at=NOW - 50, up_s=50)
            for each in instances
        )
        reports = {"b1": BranchReport(workers=workers)}
        fleet = AppInstances(driver="b1", instances=instances, reports=reports, groups=groups or {})
        return self.tasks.compared(replace(self.release, **changes), fleet)

    def work(self, **changes):
        self.compare(**changes)
        return self.works[-1]

    def asked(self, command):
        return [each[1:-1] for each in self.shop.controls.calls_of(command)]


@pytest.fixture
def trial(shop, monkeypatch):
    trial = Trial(shop)
    monkeypatch.setattr(trial_tasks, "compare", trial.judge)
    return trial


def names(runs):
    return [each.name for each in runs]


@pytest.mark.parametrize(
    "changes", [{"state": ReleaseState.CHECKING}, {"kind": ReleaseKind.ROLLBACK}]
)
def test_nothing_is_compared_before_the_trial_or_in_a_rollback(trial, changes):
    assert trial.compare(**changes) == Comparison()
    trial.accounts.with_workers.assert_not_called()


def test_without_accounts_the_errors_are_unknown(trial):
    trial.accounts.with_workers.return_value = None
    assert trial.compare().errors == errors.UNKNOWN


def test_only_what_the_new_worker_has_begun_runs_with_the_new_code(trial):
    trial.runs("new", "w1")
    trial.runs("of the replaced worker", "w1", since_s=60)
    trial.runs("old", "w2")
    trial.runs("of a plain worker", None)
    assert names(trial.work().running) == ["new"]


def test_an_instance_that_a_release_does_not_affect_keeps_the_old_code(shop, trial):
    shop.put("w0", pool="solo")
    trial.runs("new", "w1")
    trial.runs("old", "w0")
    assert names(trial.work(state=ReleaseState.RUNNING, reached="w1").running) == ["new"]


def test_the_gate_is_not_among_the_tasks_of_a_trial(trial):
    trial.accounts.with_workers.return_value = [double(Account, name="check")]
    trial.runs("check", "w1")
    trial.facts.active_tasks_here = lambda **_: [TaskRun(name="check", instance="w1")]
    work = trial.work()
    assert (work.tasks, work.running) == ([], [])


def test_a_slow_task_is_compared_with_old_code_that_was_not_rolled_back(shop, trial, monkeypatch):
    monkeypatch.setattr(TrialWork, "slow_tasks", lambda _work: ["pay"])
    shop.release(
        1, state=ReleaseState.REVERTED, tried=("w2",), created_at=NOW - 300, updated_at=NOW - 200
    )
    trial.runs("rejected", "w2", since_s=250)
    trial.runs("old", "w2")
    assert names(trial.work().beside) == ["old"]


def test_a_task_without_an_instance_shows_no_worker_at_work(trial):
    trial.runs("old", "w2")
    trial.runs("of a plain worker", None)
    assert trial.tasks.at_work(trial.release, ["w2"]) == {"w2"}


def test_only_a_worker_on_trial_is_asked_for_its_counts_and_once_in_a_period(shop, trial):
    for pause_s in (0, COMPARE_S, COUNT_S):
        shop.clock.advance(pause_s)
        trial.compare()
    assert trial.asked("stats") == [("w1@b1",)] * 2


def test_no_worker_is_asked_for_its_counts_after_the_trial(trial):
    trial.compare(state=ReleaseState.RUNNING)
    assert trial.asked("stats") == []


def test_a_worker_that_has_begun_no_task_is_not_asked_which_ones_run(shop, trial):
    shop.controls.answers["stats"] = {"w1@b1": {"total": {}}}
    trial.compare()
    assert trial.asked("active") == []


def test_a_worker_that_has_counted_its_gate_has_not_ended_a_task_by_that(shop, trial):
    shop.controls.answers["stats"] = {"w1@b1": {"total": {"check": 1, "pay": 1}}}
    shop.controls.answers["active"] = {"w1@b1": []}
    trial.compare()
    shop.clock.advance(COMPARE_S)
    assert trial.work().counted == {"w1": {"pay"}}


@pytest.mark.parametrize(
    ("broker", "group", "is_starved"),
    [(RABBIT, "orders", True), (RABBIT, "mail", False), (None, "orders", False)],
)
def test_an_idle_worker_starves_if_its_group_gets_tasks_on_another_broker(
    shop, trial, monkeypatch, broker, group, is_starved
):
    monkeypatch.setattr(pace, "lagging", lambda *_, **__: frozenset({"w1"}))
    monkeypatch.setattr(pace, "at_work", lambda *_, **__: {"w2"})
    shop.put("w2", broker=broker)
    starved = trial.compare(groups={"w1": "orders", "w2": group}).starved
    assert ("Its tasks still reach w2 on amqp" in starved) if is_starved else starved == ""
