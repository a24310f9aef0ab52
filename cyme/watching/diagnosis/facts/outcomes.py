"""Gathers the facts about the names of tasks, and about tasks that were not run or sent twice."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain, islice
from math import inf
from typing import Final

from cyme.base.greenlets.cooperation import cooperatively, give_way
from cyme.base.text.masking import masked_text
from cyme.controller.use_cases import Context, UseCases
from cyme.models import releases
from cyme.models.application import Application
from cyme.models.records import Release, Schedule
from cyme.values import replace
from cyme.watching.accounts.change_points import fails_now_and_then
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules.doubled_runs import BEATS_MAX, RUN_VERSION, beats_behind
from cyme.watching.diagnosis.rules.inputs import (
    DoubledSchedule,
    Facts,
    NameFacts,
    Rollout,
    RunsOnWorker,
    UnrunTask,
)
from cyme.watching.diagnosis.rules.seen import self_sent, unrun
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.ledger.outcomes import Outcomes
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.listing.filters import WorkerLocation
from cyme.watching.performance.worker_releases import rejected, withdrawn
from cyme.watching.schedules.application_runs import ApplicationRuns
from cyme.watching.schedules.rules.timetable import last_due, recurrence, run_id
from cyme.watching.tasks.accounts import AccountReports

#: A worker is compared with others if it has ended a task of the name within this many seconds.
RUNS_S: Final = 300.0

#: The latest tasks of a queue that show which names fill it.
HEAD_MAX: Final = 30

#: Maximum number of schedules that are checked for a second sender.
SCHEDULES_MAX: Final = 100


class OutcomeFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        application_runs: ApplicationRuns,
        limits: AppLimits,
        telemetry: TaskMonitor,
        account_reports: AccountReports,
    ) -> None:
        super().__init__(context)
        self._application_runs = application_runs
        self._limits = limits
        self._telemetry = telemetry
        self._account_reports = account_reports

    def names(
        self, asked: Asked, outcomes: Outcomes, apps: Collection[str], tasks: Collection[SeenTask]
    ) -> Iterator[NameFacts]:
        """Yield the names of the tasks that concern a question."""
        now = self._clock.wall()
        locate = cache(self._telemetry.locate)
        received = _received_lately(asked, tasks)
        give_way()
        loops = Counter(self_sent(tasks, now))  # by name, and by whether the task repeats itself
        give_way()
        runs = _runs_by_name(asked, outcomes, locate, now)
        periods = self._beat_periods(apps)
        limited = {each.task for app in apps for each in self._limits.in_effect(app)}
        latest_first = {app: self._records.releases_of(app) for app in apps}
        deployed = {app: _deployed(each) for app, each in latest_first.items()}
        undone = {app: withdrawn(each) for app, each in latest_first.items()}
        gates = {(app, it.gate) for app, each in latest_first.items() for it in each}
        instances: dict[str, str] = {}  # all names share them
        for name, stats in cooperatively(list(outcomes.by_name.items())):
            latest = stats.latest or stats.last
            if not (latest and asked.concerns_task(asked.name_of(latest.worker), latest.queue)):
                continue
            app = locate(latest.worker_id).app or ""
            errors = self._telemetry.accounts.of(app, name)
            nodes = set[str]().union(*(kind.workers for kind in errors.kinds.values()))
            instances |= {it: locate(it).instance or it for it in nodes.difference(instances)}
            yield NameFacts(
                name=name,
                outcomes=stats,
                app=app,
                queue=asked.queue_of(latest.worker, latest.queue),
                received=received[name],
                self_sent=loops[name, False] + loops[name, True],
                repeated=loops[name, True],
                errors=errors,
                workers=instances,
                deployed=deployed.get(app),
                withdrawn=undone.get(app, frozenset()),
                is_gate=(app, name) in gates,
                runs=tuple(runs.get(name, ())),
                beat_period_s=periods.get((app, name)),
                is_limited=name in limited,
            )

    def with_work(self, facts: Facts, cancelled: Container[str]) -> Facts:
        """Add the work of the apps, and what operators have done that may explain a change."""
        records: dict[str, list[Account]] = {each.app: [] for each in facts.names if each.app}
        for record in self._telemetry.accounts:
            if record.app in records and record.periods:
                records[record.app].append(record)
        schedules = (each for app in records for each in self._records.schedules_of(app))
        return replace(
            facts,
            names=tuple(_with_revoked(each, cancelled) for each in facts.names),
            records=records,
            rollouts={app: _rollouts(self._records.releases_of(app)) for app in records},
            switched_off=frozenset(each.task for each in schedules if not each.is_enabled),
        )

    def not_run(self, asked: Asked, outcomes: Outcomes) -> tuple[UnrunTask, ...]:
        telemetry = self._telemetry

        def app_of(task: UnrunTask) -> str:
            seen, _ = outcomes.not_run[task.uuid]
            return telemetry.locate(seen.worker_id).app or ""

        @cache
        def is_usual(app: str, name: str) -> bool:
            return fails_now_and_then(telemetry.accounts.of(app, name))

        return tuple(
            replace(
                each,
                queue=asked.queue_of(each.instance, each.queue),
                exception=self._masked(each.exception, each.instance),
                app=app_of(each),
                is_usual=is_usual(app_of(each), each.name),
            )
            for each in unrun(outcomes, self._clock.wall(), asked.name_of)
            if asked.concerns_task(each.instance, each.queue)
        )

    def extend(self, outcomes: Outcomes, apps: Collection[str]) -> None:
        """Give new baselines the day before them, so that a restart does not make a fault usual."""
        if (began_at := outcomes.began_at) is None or outcomes.is_extended:
            return
        self._account_reports.take_over(apps)
        if not outcomes.is_extended:  # another diagnosis may have been faster
            accounts = (each for each in self._telemetry.accounts if each.app in {"", *apps})
            outcomes.extend((it.name, it.run_times(began_at - DAY_S, began_at)) for it in accounts)

    def periodic(self, apps: Collection[str]) -> frozenset[str]:
        """Return the names of the tasks that the schedules or the own beats of some apps send."""
        schedules = (each for app in apps for each in self._records.schedules_of(app))
        names = (each.task for each in schedules if each.is_enabled)
        return frozenset({*names, *(task for _, task in self._beat_periods(apps))})

    def _beat_periods(
        self, apps: Iterable[str], *, single: bool = False
    ) -> dict[tuple[str, str], float]:
        """Return the periods of the tasks that the apps' own beats send, by app and task."""
        periods: dict[tuple[str, str], float] = {}
        for app in filter(None, map(self._records.app, apps)):
            application = self._find_application(None, app) or Application()
            taken_over = {each.task for each in self._records.schedules_of(app.name)}
            for task, period_s in application.beat_periods_s:
                if task in taken_over:
                    continue
                if not single or task in application.single_beat_tasks:
                    periods[app.name, task] = period_s
        return periods

    def doubled(
        self, asked: Asked, apps: Collection[str], tasks: Sequence[SeenTask]
    ) -> Iterator[DoubledSchedule]:
        """Yield the periodic tasks of some apps that have more than one sender."""
        now = self._clock.wall()
        by_name: dict[str, list[SeenTask]] = {}
        own = self._application_runs.chosen_ids()  # they look like those of a beat
        periodic = self.periodic(apps)
        for task in (each for each in tasks if each.name in periodic):
            if task.uuid not in own and asked.concerns_task(asked.name_of(task.worker), task.queue):
                by_name.setdefault(task.name, []).append(task)
        schedules = (each for app in sorted(apps) for each in self._records.schedules_of(app))
        heard = (each for each in schedules if each.is_enabled and each.task in by_name)
        for each in islice(heard, SCHEDULES_MAX):
            runs = recurrence(each)
            first = runs.after(now)
            second = None if first is None else runs.after(first)
            if not (first and second):
                continue  # it has no period
            period_s = second - first
            is_by_cluster = self._is_sent_elsewhere(each, by_name[each.task], period_s)
            if is_by_cluster or beats_behind(by_name[each.task], period_s, now):
                yield DoubledSchedule(
                    app=each.app,
                    name=each.name,
                    task=each.task,
                    period_s=period_s,
                    is_by_cluster=is_by_cluster,
                )
        locate = cache(self._telemetry.locate)
        for (app, name), period_s in self._beat_periods(apps, single=True).items():
            # Another app with the same code has a beat of its own.
            of_app = (each for each in by_name.get(name, ()) if locate(each.worker_id).app == app)
            if (beats := beats_behind(of_app, period_s, now)) > 1:
                yield DoubledSchedule(app=app, task=name, period_s=period_s, beats=beats)

    def _is_sent_elsewhere(
        self, schedule: Schedule, tasks: Sequence[SeenTask], period_s: float
    ) -> bool:
        """Return whether the app's workers get runs of a schedule that this cluster lacks."""
        now = self._clock.wall()
        if not beats_behind(tasks, period_s, now, RUN_VERSION):
            return False
        # A replica in another cluster sends runs with the ids of this one.
        alike = [it for it in self._records.schedules_of(schedule.app) if it.task == schedule.task]
        if len(alike) > BEATS_MAX:
            return False  # any period can be found among so many
        own = {run_id(it, at) for it in alike for at in last_due(it, now, 3 * BEATS_MAX)}
        others = [each for each in tasks if each.uuid not in own]
        is_of_app = any(self._telemetry.locate(it.worker_id).app == schedule.app for it in others)
        return is_of_app and beats_behind(others, period_s, now, RUN_VERSION) > 0

    def _masked(self, text: str, instance: str) -> str:
        record = self._records.instance(instance)
        return masked_text(text, () if record is None else self._find.secrets_of_worker(record))


def _deployed(latest_first: Sequence[Release]) -> Sides | None:
    """Return the release that all workers of an app run, if a rollback would undo it."""
    release = releases.undoable(latest_first)
    if release is None or release not in releases.completed(latest_first)[:1]:
        return None
    has_way_back = release.label or releases.can_go_back(release)
    if release.undoes or releases.is_baseline(release) or not has_way_back:
        return None
    return Sides(release=release.number, title=release.title, rejected=rejected(latest_first))


def _rollouts(latest_first: Iterable[Release]) -> list[Rollout]:
    return [
        Rollout(
            each.title, each.created_at, inf if each.state in releases.OPEN else each.updated_at
        )
        for each in latest_first
        if not releases.is_baseline(each)
    ]


def _with_revoked(name: NameFacts, cancelled: Container[str]) -> NameFacts:
    tasks = name.outcomes.revoked
    others = tuple(it for it in tasks if it.uuid not in cancelled and it.group not in cancelled)
    return replace(name, revoked=others) if 2 * len(others) > len(tasks) else name


def _received_lately(asked: Asked, tasks: Iterable[SeenTask]) -> Counter[str]:
    """Count the names among the latest tasks of each queue."""
    heads: dict[str, deque[str]] = defaultdict(lambda: deque(maxlen=HEAD_MAX))
    queue_of = cache(asked.queue_of)
    for task in sorted(tasks, key=lambda each: each.received_at or 0.0):
        heads[queue_of(task.worker, task.queue)].append(task.name)
    return Counter(chain.from_iterable(heads.values()))


def _runs_by_name(
    asked: Asked, outcomes: Outcomes, locate: Callable[[str], WorkerLocation], now: float
) -> dict[str, list[RunsOnWorker]]:
    """Return the run times on each worker that has lately ended a task of a name."""
    runs: dict[str, list[RunsOnWorker]] = {}
    queue_of = cache(asked.queue_of)
    for (name, queue, node), each in outcomes.by_worker.items():
        if now - each.at < RUNS_S:
            where = locate(each.worker_id)
            on_worker = RunsOnWorker(
                worker=where.instance or node,
                app=where.app or "",
                queue=queue_of(node, queue),
                runs_s=tuple(each.runs_s),
                at=each.at,
            )
            runs.setdefault(name, []).append(on_worker)
    return runs
