"""Gathers the attached workers of an app, and the tasks of their releases."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf

from cyme.brokers.keys import broker_key
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.releases.facts import tasks_hang
from cyme.features.releases.rules.attached_trial import START_MARGIN_S, workers_of
from cyme.features.releases.rules.dropped_events import despite
from cyme.features.releases.rules.noticing import AttachedWorker
from cyme.features.releases.rules.task_comparison import (
    COMPARED_MAX,
    SLOW_S,
    Comparison,
    TaskRun,
    compare,
)
from cyme.features.releases.sightings import (
    HELD,
    RECONNECT_S,
    RetriedTasks,
    after_outage,
    distinct,
    run_of,
)
from cyme.features.releases.task_lists import EARLIER_S, WORKERS_MAX, TaskLists
from cyme.features.releases.trial_tasks import CONFIRM_TIMEOUT_S, NAMES_MAX, TrialTasks, slow_names
from cyme.models.records import Release
from cyme.models.releases import completed
from cyme.models.running_workers import Presence, WorkerProfile
from cyme.models.tasks import TaskState
from cyme.monitoring.missing_periods import within
from cyme.monitoring.roster import WorkerPast
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter
from cyme.monitoring.tasks import TaskMonitor
from cyme.monitoring.vitals import TaskSighting
from cyme.reports.missing_periods import MissingPeriods
from cyme.reports.tasks import TaskReports
from cyme.reports.unmanaged_workers import UnmanagedWorkers

#: A list names at most this many workers, the latest.
NODES_MAX = 200


@dataclass(frozen=True, slots=True)
class _Memory:
    """What a branch remembers of a trial between two steps."""

    release: tuple[str, float] | None = None  # its name and its start
    retried: RetriedTasks = field(default_factory=RetriedTasks)
    known_to_end: set[str] = field(default_factory=set)
    earlier: list[TaskSighting] = field(default_factory=list)


class AttachedFacts(UseCases):
    _unmanaged_workers: UnmanagedWorkers
    _trial_tasks: TrialTasks
    _task_reports: TaskReports
    _missing_periods: MissingPeriods
    _brokers: Brokers
    _telemetry: TaskMonitor

    def __post_init__(self) -> None:
        super().__post_init__()
        self._lists = TaskLists(self._task_reports, self._clock)
        self._memory = _Memory()

    def workers(self, app: str) -> list[AttachedWorker]:
        """Return the watched workers that have shown whether they name a release. Never waits."""
        pasts = self._unmanaged_workers.watched_pasts(self._unmanaged_workers.watched_broker)
        workers = (_worker(each, app, self._clock.wall()) for each in pasts)
        return sorted(filter(None, workers), key=lambda each: each.began_at)

    def broker_back_s(self) -> float:
        """Return the time since the broker's last outage: 0 during one, infinity without any."""
        broker = self._unmanaged_workers.watched_broker
        if self._brokers.view_of(broker).up is False:
            return 0.0
        back_s = self._brokers.back_s(broker)
        # An outage may fall between two polls, but it ends the connection for events.
        ledger = self._telemetry.collecting.ledgers().get(broker_key(broker))
        listened_s = inf if ledger is None else max(0.0, self._clock.wall() - ledger.back_at)
        return listened_s if back_s is None else min(back_s, listened_s)

    def compared(self, release: Release, workers: Sequence[AttachedWorker]) -> Comparison:
        if self._memory.release != (identity := (release.name, release.created_at)):
            self._memory = _Memory(identity)
        memory, new = self._memory, workers_of(release, workers)
        of_new = memory.retried.added_to(self._of_new(release, new))
        runs = self._runs(of_new, workers)
        memory.known_to_end.update(it.name for it in runs if it.has_ended and not it.is_retried)
        old = [each for each in workers if each.label != release.label]
        names = [*slow_names(runs, memory.known_to_end), *memory.retried.polls][:NAMES_MAX]
        tasks = compare(
            runs,
            self._runs(self._of_kept_code(release, self._lately(release, old)), workers),
            self._runs(self._of_kept_code(release, self._earlier(release, names)), workers),
            known_to_end=memory.known_to_end,
            polled_s={name: each.lasted_s for name, each in memory.retried.polls.items()},
            watch_s=release.watch_s,
        )
        # A watch that began during the rollout does not know how often the tasks usually fail.
        has_past = bool(memory.earlier)
        errors = self._trial_tasks.errors_of(
            release, self.broker_back_s(), expects_success=has_past
        )
        tasks = replace(self._confirmed(tasks, of_new, new), errors=errors, has_baseline=has_past)
        drops = self._missing_periods.recent_drops(release.app, since=release.created_at)
        return despite(tasks, within(drops, release.created_at, inf), self._clock.wall())

    def _of_new(self, release: Release, new: Sequence[AttachedWorker]) -> list[TaskSighting]:
        tasks = []
        for group in sorted({each.group for each in new})[:WORKERS_MAX]:
            tasks += self._lately(release, [each for each in new if each.group == group])
        # A platform may give a new worker the node name of the one that it replaces.
        own = (each for each in tasks if each.release in (None, release.label))
        back_at = self._clock.wall() - self.broker_back_s()
        kept = (task for each in own for task in after_outage(each, back_at))
        # The errors from before an outage do not count, so its successes alone would pass any code.
        return [it for it in kept if it.state != TaskState.SUCCESS or it.at > back_at + RECONNECT_S]

    def _lately(self, release: Release, workers: Sequence[AttachedWorker]) -> list[TaskSighting]:
        """Return the latest tasks of some workers, their retries and their long-running tasks."""
        if not (nodes := tuple(each.node for each in workers[-NODES_MAX:])):
            return []
        since = release.created_at - START_MARGIN_S
        latest = TaskFilter(workers=nodes, since=since, limit=COMPARED_MAX)
        until = self._clock.wall() - SLOW_S
        long = replace(latest, states=(TaskState.STARTED,), since=since - EARLIER_S, until=until)
        filters = latest, long, replace(latest, states=HELD)
        return distinct(task for each in filters for task in self._lists.matching(release, each))

    def _earlier(self, release: Release, names: Sequence[str]) -> list[TaskSighting]:
        """Return the last tasks that ended before a release: of all, and of some names."""
        began, memory = release.created_at, self._memory
        every = TaskFilter(since=began - EARLIER_S, until=began, limit=LIMIT_MAX)
        if not memory.earlier:
            memory.earlier.extend(self._lists.matching(release, every))
        tasks = list(memory.earlier)
        for name in names:
            of_name = replace(every, names=(name,), limit=COMPARED_MAX)
            tasks += self._lists.matching(release, of_name)
        return [each for each in distinct(tasks) if each.state != TaskState.STARTED]

    def _of_kept_code(self, release: Release, tasks: Sequence[TaskSighting]) -> list[TaskSighting]:
        kept = {each.label for each in completed(self._records.releases_of(release.app))}
        return [each for each in tasks if each.release is None or each.release in kept]

    def _runs(
        self, tasks: Sequence[TaskSighting], workers: Sequence[AttachedWorker]
    ) -> list[TaskRun]:
        """Return runs by groups, without those that only seem to go on in an ended process."""
        now, by_node = self._clock.wall(), {each.node: each for each in workers}
        runs = []
        for task in tasks:
            worker = by_node.get(task.worker)
            if task.state != TaskState.STARTED or (worker and _may_run(worker, task)):
                runs.append(replace(run_of(task, now), instance=worker.group if worker else ""))
        return runs

    def _confirmed(
        self, tasks: Comparison, of_new: Sequence[TaskSighting], new: Sequence[AttachedWorker]
    ) -> Comparison:
        """Report tasks as hung only if their worker confirms it. Until then they are undecided."""
        if not tasks.hung:
            return tasks
        begun = [
            it for it in of_new if it.name == tasks.hung_task and it.state == TaskState.STARTED
        ]
        worker = next(each for task in begun for each in new if _may_run(each, task))
        hangs = None
        with suppress(CymeError):
            hangs = tasks_hang(
                self._brokers.control(self._unmanaged_workers.watched_broker),
                worker.node,
                tasks.hung_task,
                self._clock,
                answers_when_busy=not worker.is_solo,
                timeout_s=CONFIRM_TIMEOUT_S,
            )
        if hangs is False:
            self._memory.known_to_end.add(tasks.hung_task)
        return tasks.confirmed(hangs)


def _may_run(worker: AttachedWorker, task: TaskSighting) -> bool:
    is_own = worker.node == task.worker and task.at >= worker.began_at - START_MARGIN_S
    return is_own and worker.runs


def _worker(past: WorkerPast, app: str, now: float) -> AttachedWorker | None:
    profile = past.profile or WorkerProfile()
    label = (past.heard.release if past.heard else "") or profile.announcement.release
    # Only an answer names its app. A worker that crashes or blocks at once never gives one.
    has_had_time = now - past.began_at > START_MARGIN_S or past.deaths
    if past.profile is None and not (label and has_had_time):
        return None
    # The events of a worker that is older than this branch do not show its start.
    has_uptime = past.processes and past.processes[-1].ended_at >= past.began_at
    is_silent = past.profile and not past.is_solo and past.presence(now) is Presence.SILENT
    is_silent = is_silent and past.is_quiet
    return AttachedWorker(
        node=past.node,
        label=label if profile.announcement.app in ("", app) else "",
        began_at=past.processes[-1].began_at if has_uptime else past.began_at,
        queues=tuple(sorted(profile.lasting_queues)),
        registered=profile.registered,
        is_solo=past.is_solo or past.profile is None,
        silent_s=now - past.seen_at if is_silent else 0.0,
        ended_at=past.seen_at if past.has_ended else None,
        is_lost=past.is_lost,
        crashes=tuple(each.began_at for each in past.deaths),
    )
