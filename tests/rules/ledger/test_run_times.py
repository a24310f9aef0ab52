"""All parts of Cyme get the same typical run time, and mean the same by "slower"."""

import random
from statistics import geometric_mean

import msgspec
import pytest

from cyme.watching.accounts.record import Account
from cyme.watching.accounts.work import Work
from cyme.watching.ledger.baselines import Baseline
from cyme.watching.performance import run_times
from cyme.watching.performance.changes import Change
from cyme.watching.performance.ranking import Regression
from cyme.watching.performance.run_times import RunTimes, is_slower
from cyme.watching.performance.summaries import summary_of
from tests.rules.ledger.test_performance import runs


def work_of(runs_s):
    work = Work()
    for run_s in runs_s:
        work.count_success(run_s, None)
    return work


@pytest.mark.parametrize("scale_s", [0.01, 1.0, 4000.0])
def test_an_account_a_baseline_and_the_history_have_one_typical_time(scale_s):
    chance = random.Random(1)
    runs_s = [scale_s * chance.uniform(0.7, 1.5) for _ in range(100)]
    work = work_of(runs_s[:30])
    work.add(work_of(runs_s[30:]))
    baseline = Baseline()
    for run_s in runs_s:
        baseline.measure([run_s], 0.0)
    typical_s = geometric_mean(runs_s)
    assert work.run_times.typical_s == pytest.approx(typical_s)
    assert baseline.usual.typical == pytest.approx(typical_s)
    assert summary_of(runs("run_s", runs_s)).run_times.typical_s == pytest.approx(typical_s, 0.05)


def test_the_work_of_an_earlier_cyme_has_a_typical_time_within_a_fifth():
    *earlier, _offset = msgspec.to_builtins(work_of([1.0] * 9))
    work = msgspec.msgpack.decode(msgspec.msgpack.encode(earlier), type=Work)
    assert work.run_times.typical_s == pytest.approx(1.0, 0.2)


def test_a_few_huge_runs_hardly_move_the_typical_time():
    assert RunTimes.of([0.1] * 99 + [900]).typical_s == pytest.approx(0.1, 0.1)
    assert RunTimes().typical_s == 0


@pytest.mark.parametrize(
    ("after_s", "acting"), [(1.4, None), (1.7, 0), (2.0, 1), (3.0, 2), (5.0, 3)]
)
def test_each_threshold_for_acting_lies_within_the_definition(after_s, acting):
    thresholds = run_times.FOR_A_DOUBT, run_times.FOR_A_FINDING, run_times.FOR_A_WORKER
    assert is_slower(1.0, after_s) is (acting is not None)
    assert sum(is_slower(1.0, after_s, each) for each in thresholds) == (acting or 0)


def test_a_mean_that_a_few_runs_have_raised_is_no_slower_task():
    before = RunTimes.of([1.0] * 20)
    longer = Change("run_s", 1.0, 2.0)
    larger = Change("peak_bytes", 1e6, 1e9)
    found = Regression(app="shop", name="export", release=1, changes=(longer,))
    both = Regression(app="shop", name="export", release=1, changes=(longer, larger))
    assert found.has_run_time
    assert found.checked(before, RunTimes.of([2.0] * 20)) is found
    assert found.checked(before, RunTimes.of([1.0] * 19 + [21.0])) is None
    assert both.checked(before, before).changes == (larger,)


def test_an_account_has_the_run_times_of_a_span():
    account = Account("shop", "pay")
    for at, run_s in ((10.0, 9.0), (20.0, 0.5), (30.0, 9.0)):
        [period] = account.counters(at, 0, "")
        period.work.count_success(run_s, None)
    assert account.run_times(15.0, 30.0).typical_s == pytest.approx(0.5)


@pytest.mark.parametrize(("run_s", "bound_s"), [(0.0, 0.001), (1e12, 1e6)])
def test_a_run_beyond_a_bound_counts_as_one_at_that_bound(run_s, bound_s):
    assert run_times.seconds_at(run_times.place_of(run_s)) == pytest.approx(bound_s)
