"""Gathers the facts for the review of one broker, on top of those of the diagnosis."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from operator import attrgetter
from typing import Final

import gevent

from cyme.base.greenlets.cooperation import cooperatively
from cyme.brokers.interfaces import Inspections
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import Broker
from cyme.models.task_events import STARTED
from cyme.values import replace
from cyme.watching.accounts.periods import all_run_times
from cyme.watching.accounts.record import Account
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.broker import INSPECT_S, BrokerFactFinder
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.facts.workers import TASKS_MAX
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.review.rules.inputs import (
    BeatEntry,
    ReviewedTask,
    ReviewedWorker,
    ReviewFacts,
    Run,
)
from cyme.watching.review.rules.redis_memory import is_filling
from cyme.watching.review.rules.retries import outage_of
from cyme.watching.review.samples import Samples, run_of
from cyme.watching.workers.use_cases import Workers

#: The review looks back this many seconds.
SPAN_S: Final = 7 * DAY_S

#: At most so many workers of one group are asked for their settings, and so many in all.
ALIKE_MAX: Final = 5
WORKERS_MAX: Final = 50

#: A worker that has announced its shutdown may still finish a run. That run counts as lost after
#: twice the longest run of its name and this margin, in seconds.
FINISH_MARGIN_S: Final = 30.0

#: The timeout for a look at the keys of Redis, in seconds.
RESULTS_S: Final = 0.5

_Name = tuple[str, str]  # of an app, and of its task


class ReviewFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        broker_facts: BrokerFactFinder,
        samples: Samples,
        workers: Workers,
        telemetry: TaskMonitor,
        inspections: Inspections,
    ) -> None:
        super().__init__(context)
        self._broker_facts = broker_facts
        self._samples = samples
        self._workers = workers
        self._telemetry = telemetry
        self._inspections = inspections

    def gather(self, asked: Asked, apps: Collection[str], *, timeout_s: float) -> ReviewFacts:
        """Return the facts of some apps on a broker."""
        question = replace(asked, is_thorough=False)
        broker = self._broker_facts.gather(question, timeout_s=timeout_s, with_names=False)
        if broker.failure:
            return ReviewFacts(broker=broker)
        running = [each for each in broker.workers if each.runs and each.app in apps]
        asking = gevent.spawn(self._with_settings, _some_of(running))
        try:
            accounts = self._accounts(apps, broker.now)
            timed = [(all_run_times(each.periods), each) for each in cooperatively(accounts)]
            stored = self._samples.stored_runs(timed)
            retried = self._samples.retried([it for it in cooperatively(accounts) if outage_of(it)])
            workers, silent = asking.get()
        finally:
            asking.kill(block=False)
        ledger = self._telemetry.collecting.ledgers().get(asked.key) or TaskLedger()
        runs = self._runs(ledger, stored)
        beats = {app: self._beat_entries(app) for app in apps}
        by_app = {app: [each for each in workers if each.facts.app == app] for app in apps}
        tasks = [
            ReviewedTask(
                account=each,
                run_times=run_times,
                workers=_workers_of(
                    each.name, by_app[each.app], runs.get((each.app, each.name), ())
                ),
                runs=runs.get((each.app, each.name), ()),
                retried=retried.get((each.app, each.name), ()),
                entry=self._entry_of(each, beats[each.app] or {}),
            )
            for run_times, each in cooperatively(timed)
        ]
        results = None
        if is_filling(broker):
            results = self._inspections.stored_results(asked.broker, timeout_s=RESULTS_S)
        return ReviewFacts(
            broker=broker,
            workers=workers,
            silent=silent,
            tasks=self._with_unended(tasks, ledger, broker),
            beats=beats,
            results=results,
        )

    def _accounts(self, apps: Collection[str], now: float) -> list[Account]:
        """Return copies of the accounts, because those change while the review waits."""
        accounts = []
        for account in cooperatively(list(self._telemetry.accounts)):
            periods = [each for each in account.periods if each.last_at >= now - SPAN_S]
            if account.app in apps and account.name and periods:
                accounts.append(replace(account, periods=periods))
        return accounts

    # --- workers --------------------------------------------------------------------------------

    def _with_settings(
        self, workers: Sequence[WorkerFacts]
    ) -> tuple[list[ReviewedWorker], list[str]]:
        """Return the workers that report their settings, and the names of the others."""
        by_broker: dict[Broker, list[WorkerFacts]] = defaultdict(list)
        for worker in (each for each in workers if each.answer is not None):
            by_broker[self._broker_of(worker)].append(worker)
        reviewed = []
        for broker, alike in by_broker.items():
            nodes = [each.model.node for each in alike]
            settings = self._inspections.settings(broker, nodes, timeout_s=INSPECT_S)
            reviewed += [
                ReviewedWorker(each, settings[each.model.node], self._stop_timeout_s(each))
                for each in alike
                if each.model.node in settings
            ]
        # One answer stands for a whole group, whose workers have the same code.
        heard = {_group_of(each.facts) for each in reviewed}
        return reviewed, sorted(it.instance for it in workers if _group_of(it) not in heard)

    def _broker_of(self, worker: WorkerFacts) -> Broker:
        instance = self._records.instance(worker.model.instance or "")
        return self._workers.watched_broker if instance is None else self._find.broker_of(instance)

    def _stop_timeout_s(self, worker: WorkerFacts) -> float | None:
        instance = self._records.instance(worker.model.instance or "")
        return None if instance is None else self._find.effective(instance).stop_timeout

    # --- runs -----------------------------------------------------------------------------------

    def _runs(
        self, ledger: TaskLedger, stored: Iterable[TaskSnapshot]
    ) -> Mapping[_Name, list[Run]]:
        app_of = cache(self._app_of)
        named: list[tuple[_Name, SeenTask | TaskSnapshot]] = [
            ((each.app or "", each.name), each) for each in stored
        ]
        recent = ledger.recents.newest(lambda _: True, TASKS_MAX)
        named += [((app_of(each.worker_id) or each.app, each.name), each) for each in recent]
        by_id: dict[_Name, dict[str, Run]] = defaultdict(dict)
        for name, task in cooperatively(named):
            if run := run_of(task):
                by_id[name][task.uuid] = run
        receipt = attrgetter("received_at")
        return {name: sorted(runs.values(), key=receipt) for name, runs in by_id.items()}

    def _app_of(self, worker: str) -> str:
        return self._telemetry.locate(worker).app or ""

    def _with_unended(
        self, tasks: Sequence[ReviewedTask], ledger: TaskLedger, broker: Facts
    ) -> list[ReviewedTask]:
        """Count the runs whose worker was killed after its shutdown. No event reports that."""
        by_name = {(each.app, each.name): each for each in tasks}
        up = {each.id for each in ledger.present_workers(broker.now) if each.online}
        unended: Counter[_Name] = Counter()
        for run in ledger.recents.due():
            if run.kind is not STARTED or run.is_ignored or run.worker_id in up:
                continue
            name = self._app_of(run.worker_id), run.name
            task = by_name.get(name)
            if task and task.longest_s and run.heard_at > ledger.ends_missed_at:
                unended[name] += broker.age(run.heard_at) > 2 * task.longest_s + FINISH_MARGIN_S
        return [replace(each, unended=unended[name]) for name, each in by_name.items()]

    # --- periodic tasks -------------------------------------------------------------------------

    def _beat_entries(self, app: str) -> dict[str, BeatEntry] | None:
        """Return the entries that an app's own beat sends; None if they are not known."""
        application = self._find_application(None, self._records.app(app))
        if application is None:
            return None if self._workers.is_watched_app(app) else {}
        taken_over = {each.task for each in self._records.schedules_of(app)}
        return {
            task: BeatEntry(period_s, is_interval=task in application.interval_tasks)
            for task, period_s in application.beat_periods_s
            if task in application.single_beat_tasks and task not in taken_over
        }

    def _entry_of(self, account: Account, of_beat: Mapping[str, BeatEntry]) -> BeatEntry | None:
        """Return what sends a task, if one entry does. Several may have other arguments."""
        schedules = self._records.schedules_of(account.app)
        match [each for each in schedules if each.task == account.name and each.is_enabled]:
            case [schedule] if schedule.every_s:
                return BeatEntry(schedule.every_s, is_interval=True, schedule=schedule.name)
        return of_beat.get(account.name)


def _group_of(worker: WorkerFacts) -> tuple[str, str]:
    return worker.app, worker.model.group or worker.instance


def _some_of(workers: Iterable[WorkerFacts]) -> list[WorkerFacts]:
    """Return a few workers of each group: those that have answered and are busy first."""
    by_group: dict[object, list[WorkerFacts]] = defaultdict(list)
    for worker in sorted(workers, key=lambda each: (each.answer is None, -len(each.active))):
        by_group[_group_of(worker)].append(worker)
    ranked = (pair for alike in by_group.values() for pair in enumerate(alike[:ALIKE_MAX]))
    return [worker for _, worker in sorted(ranked, key=lambda pair: pair[0])][:WORKERS_MAX]


def _workers_of(
    name: str, workers: Iterable[ReviewedWorker], runs: Sequence[Run]
) -> list[ReviewedWorker]:
    """Return the workers that have run a task. After a restart, its earlier runs choose them."""
    able = [each for each in workers if name in each.settings.tasks]
    begun = [each for each in able if name in each.settings.begun]
    if begun or not runs:
        return begun or able
    nodes = {each.worker for each in runs}
    queues = {each.queue for each in runs}
    return [it for it in able if it.facts.model.node in nodes or it.facts.queues & queues] or able
