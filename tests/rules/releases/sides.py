"""Builds the two sides of a task for the rules of a trial."""

from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.worker_counts import Interval, WorkerCounts
from cyme.watching.releases.rules.hangs import TaskRun
from cyme.watching.releases.rules.task_comparison import TrialWork, compare
from cyme.watching.releases.rules.task_sides import TaskSides

NOW = 100_000.0


def counts(worker, ago_s=0.0, **runs):
    return WorkerCounts(worker, 0, (Interval(NOW - ago_s, NOW - ago_s, **runs),))


def every(period_s, worker, from_s, to_s):
    """Return the counts of a worker that has ended tasks regularly between two ages."""
    result = WorkerCounts(worker, 0)
    for number in reversed(range(int((to_s - from_s) / period_s))):
        at = NOW - from_s - number * period_s
        result.add(Interval(at, at, ended=1))
    return result


def took(run_s, runs, *, ago_s=600.0, repeated=0, fails=False):
    period = Period(0, NOW - ago_s, NOW - ago_s)
    period.work.repeated = repeated
    for _ in range(runs):
        if fails:
            period.work.count_other_run(run_s)
        else:
            period.work.count_success(run_s, None)
    return period


def task(*baseline, name="m", **sides):
    return TaskSides(name=name, baseline=baseline, **sides)


def running(*seconds, name="m", worker="w1"):
    return [TaskRun(name=name, instance=worker, has_ended=False, runtime_s=it) for it in seconds]


def compared(*tasks, watch_s=120.0, **more):
    return compare(TrialWork(tasks=tasks, now=NOW, watch_s=watch_s, **more))
