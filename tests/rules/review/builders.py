"""Builds the facts of a review: the tasks of the app ``shop``, and its workers."""

from cyme.models.broker import REDIS
from cyme.models.inspection import TaskOptions, WorkerSettings
from cyme.values import replace
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.periods import all_run_times
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.work import Work
from cyme.watching.performance.runs import Series
from cyme.watching.review.rules.checks import review
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewedWorker, ReviewFacts, Run
from tests.rules.diagnosis import builders
from tests.rules.diagnosis.builders import NOW

NAMES = ("mail", "export", "sync", "sweep")


class Past:
    """The account of one task. Each step takes a second, and the last hour is the first step."""

    def __init__(self, name="mail", ago_s=3600):
        self._accounts, self._series = Accounts(), Series("shop", name, 0)
        self._at, self._ids = NOW - ago_s, 0

    @property
    def account(self):
        return self._accounts.of("shop", self._series.name)

    def runs(self, run_s, times=1, every_s=1):
        for _ in range(times):
            work = Work(arrived=1)
            work.count_success(run_s, None)
            self._accounts.add_work(Origin(self._series, ""), work, self._at)
            self._end(self._new_id())
            self._at += every_s - 1
        return self

    def raises(self, exception, times=1, *, retries=0, then="", handled_class=""):
        """Let tasks raise, retry so often, and then succeed or raise ``then``."""
        for _ in range(times):
            uuid = self._new_id()
            for _ in range(retries):
                self._accounts.add_work(Origin(self._series, ""), Work(repeated=1), self._at)
                self._end(uuid, exception=exception, is_retried=True, handled_class=handled_class)
            if retries and not then:
                self._accounts.add_work(Origin(self._series, ""), Work(repeated=1), self._at)
            self._end(uuid, exception=then if retries else exception)
        return self

    def rests(self, seconds):
        self._at += seconds
        return self

    def _new_id(self):
        self._ids += 1
        return f"t{self._ids}"

    def _end(self, uuid, **how):
        self._accounts.take(Ending(self._series, uuid, **how), self._at)
        self._at += 1


def worker(*held, name="w1", options=None, is_plain=True, slots=2, model=None, **more):
    """A prefork worker without a time limit, which has all tasks with the same options."""
    known = builders.worker(name, *held, slots=slots, has={"slots": slots})
    known = builders.watched(known) if is_plain else known
    known = replace(known, model=replace(known.model, **model or {}))
    stop_timeout_s = more.pop("stop_timeout_s", None)
    known = replace(known, keeps_messages=more.pop("keeps_messages", False))
    usual = {"has_processes": True, "has_time_limit": False}
    tasks = dict.fromkeys(NAMES, TaskOptions(**options or {}))
    return ReviewedWorker(known, WorkerSettings(tasks=tasks, **usual | more), stop_timeout_s)


def run(ago_s, run_s=1.0, *, wait_s=0.0, countdown_s=0.0, on="w1", **more):
    """A run that a worker received some time ago. Without ``run_s``, it has not ended."""
    received_at = NOW - ago_s
    started_at = None if wait_s is None else received_at + countdown_s + wait_s
    return Run(
        uuid=f"r{ago_s}",
        worker=on,
        received_at=received_at,
        ready_at=received_at + countdown_s,
        started_at=started_at,
        ended_at=None if run_s is None or started_at is None else started_at + run_s,
        **more,
    )


def task(past, *workers, **more):
    run_times = all_run_times(past.account.periods)
    return ReviewedTask(
        account=past.account, run_times=run_times, workers=workers or (worker(),), **more
    )


def facts(*tasks, workers=None, broker=None, kind=REDIS, **more):
    of_tasks = {id(each): each for it in tasks for each in it.workers}
    workers = list(of_tasks.values()) if workers is None else workers
    known = builders.facts(*(each.facts for each in workers), kind=kind, **broker or {})
    return ReviewFacts(broker=known, workers=workers, tasks=tasks, **more)


def outcome(check, known):
    """Return the only item of a check, or why it cannot tell, or whether it has passed."""
    found = review(known)
    if items := [each for each in found.items if each.check == check]:
        (item,) = items
        return item
    if unknown := [each.why for each in found.unknown if each.check == check]:
        return "; ".join(unknown)
    return check in [each.check for each in found.passed]
