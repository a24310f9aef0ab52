"""Gathers the attached workers of an app, and the tasks of their releases."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf

from cyme.brokers.keys import broker_key
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.releases.facts import tasks_hang
from cyme.features.releases.rules import errors
from cyme.features.releases.rules.attached_trial import START_MARGIN_S, as_release, workers_of
from cyme.features.releases.rules.dropped_events import despite
from cyme.features.releases.rules.group_errors import GroupRuns, earlier_code, judged_in_group
from cyme.features.releases.rules.noticing import REPLACED_S, RESTARTED_S, AttachedWorker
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
from cyme.features.releases.task_lists import EARLIER_S, TaskLists
from cyme.features.releases.trial_tasks import CONFIRM_TIMEOUT_S, NAMES_MAX, TrialTasks, slow_names
from cyme.features.tasks.missing_periods import MissingPeriods
from cyme.features.tasks.use_cases import TaskReports
from cyme.features.workers.unmanaged_workers import UnmanagedWorkers
from cyme.models.groups import sorted_queues
from cyme.models.records import Release
from cyme.models.releases.groups import GroupRelease, group_title, on_trial_in
from cyme.models.running_workers import Presence, WorkerProfile
from cyme.models.tasks import TaskState
from cyme.monitoring.accounts.samples import Sides
from cyme.monitoring.heard_workers import DEPARTED_AFTER_S
from cyme.monitoring.missing_periods import within
from cyme.monitoring.roster import WorkerPast
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter
from cyme.monitoring.tasks import TaskMonitor
from cyme.monitoring.vitals import TaskSighting
from cyme.store.group_releases import stored_histories
from cyme.store.groups import stored_groups

#: A list names at most this many workers, the latest.
NODES_MAX = 200


@dataclass(slots=True)
class _Memory:
    """What a branch remembers of a trial between two steps."""

    trial: tuple[str, float]  # its name and its start
    steps: int = 0
    failing: set[str] = field(default_factory=set)  # the tasks that have raised an error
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
        self._memories: dict[tuple[str, str], _Memory] = {}  # by app and group
        self._occupied: Mapping[str, Collection[str]] = {}  # the groups with workers, by app
        self._started_at = self._clock.monotonic()

    def workers(self, apps: Collection[str]) -> Mapping[str, list[AttachedWorker]]:
        """Return the workers of all watched apps, the oldest first. Never waits.

        They have shown whether they name a release. One that has left is there only for a short
        time, or while its group is on trial.
        """
        watched = self._unmanaged_workers
        now = self._clock.wall()
        began_at = {
            (app, trial.group): trial.began_at
            for app in apps
            for trial in on_trial_in(stored_histories(self._records, app))
        }
        self._memories = {key: it for key, it in self._memories.items() if key in began_at}
        forgotten_at = min([now - RESTARTED_S, now - DEPARTED_AFTER_S, *began_at.values()])
        # The events of a worker may lack its app, and it then seems to be of the watch's own.
        uncertain = watched.watched_app_on(watched.watched_broker) if len(apps) > 1 else None
        by_app: dict[str, list[AttachedWorker]] = {app: [] for app in apps}
        since = forgotten_at if began_at else None
        for past in watched.present_pasts(watched.watched_broker, since=since):
            if past.has_ended and past.seen_at < forgotten_at:
                continue
            app = watched.app_of(past.node)
            if app not in by_app or (app == uncertain and past.profile is None):
                continue
            if past.has_ended and not _matters(past, began_at.get((app, past.group), inf), now):
                continue
            if worker := _worker(past, app, now):
                by_app[app].append(worker)
        self._occupied = {app: {it.group for it in own} for app, own in by_app.items()}
        return {app: sorted(own, key=lambda each: each.began_at) for app, own in by_app.items()}

    def groups(self, app: str) -> dict[str, bool]:
        """Return whether each group of an app has a worker, or had one a moment ago."""
        stored = stored_groups(self._records, app)
        is_leader = self._leaders.is_here(self._unmanaged_workers.watched_broker)
        has_looked = self._clock.monotonic() - self._started_at >= REPLACED_S
        # A branch that cannot know the workers assumes that they run.
        occupied = self._occupied.get(app, ()) if is_leader and has_looked else stored
        return {name: name in occupied for name in (*stored, *occupied) if name}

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

    def compared(
        self, trial: GroupRelease, record: Release, workers: Sequence[AttachedWorker]
    ) -> Comparison:
        """Compare the tasks of a group's new workers with the earlier tasks of that group."""
        release = as_release(trial, record)
        memory = self._memory_of(record.app, trial)
        kept = self._earlier_code(record.app, trial)
        new = workers_of(trial, workers)
        of_new = memory.retried.added_to(self._of_new(release, new))
        runs = self._runs(of_new, trial, workers)
        memory.known_to_end.update(it.name for it in runs if it.has_ended and not it.is_retried)
        memory.failing.update(each.name for each in runs if each.error)
        old = [each for each in workers if each.group == trial.group and each.label != trial.label]
        names = [*slow_names(runs, memory.known_to_end), *memory.retried.polls][:NAMES_MAX]
        # An empty list is read again: the branch that has the tasks may not have answered in time.
        if not memory.earlier and (runs or not memory.steps):
            memory.earlier.extend(self._of_group(release, trial, old, workers))
        memory.steps += 1
        earlier = _of_code(kept, self._earlier(release, memory, names))
        # The old workers' tasks only show how long a slow or retried task usually takes.
        beside = _of_code(kept, self._lately(release, old)) if names else []
        tasks = compare(
            runs,
            self._runs(beside, trial, workers),
            self._runs(earlier, trial, workers),
            known_to_end=memory.known_to_end,
            polled_s={name: each.lasted_s for name, each in memory.retried.polls.items()},
            watch_s=release.watch_s,
        )
        tasks = replace(
            self._confirmed(tasks, of_new, new, memory),
            errors=self._errors(release, trial, kept, new, memory),
            has_baseline=bool(memory.earlier),
        )
        drops = self._missing_periods.recent_drops(release.app, since=release.created_at)
        return despite(tasks, within(drops, release.created_at, inf), self._clock.wall())

    def compared_by_account(
        self, trial: GroupRelease, record: Release, workers: Sequence[AttachedWorker]
    ) -> Comparison:
        """Compare a group that has had its trial. This reads no list of tasks."""
        kept = self._earlier_code(record.app, trial)
        new = workers_of(trial, workers)
        memory = _Memory((trial.label, trial.began_at))
        return Comparison(errors=self._errors(as_release(trial, record), trial, kept, new, memory))

    def _earlier_code(self, app: str, trial: GroupRelease) -> list[Release]:
        history = stored_histories(self._records, app).get(trial.group, ())
        return earlier_code(trial.label, history, self._records.releases_of(app))

    def _memory_of(self, app: str, trial: GroupRelease) -> _Memory:
        identity = trial.label, trial.began_at
        memory = self._memories.get((app, trial.group))
        if memory is None or memory.trial != identity:
            memory = self._memories[app, trial.group] = _Memory(identity)
        return memory

    def _errors(
        self,
        release: Release,
        trial: GroupRelease,
        kept: Sequence[Release],
        new: Sequence[AttachedWorker],
        memory: _Memory,
    ) -> errors.ErrorVerdict:
        records = self._trial_tasks.error_records(release.app, trial.began_at)
        if records is None:
            return errors.UNKNOWN
        now = self._clock.wall()
        stored = self._records.releases_of(release.app)
        runs = GroupRuns(
            group=trial.group,
            new={each.number for each in stored if each.label == trial.label},
            earlier={each.number for each in kept},
            since=trial.began_at - START_MARGIN_S,
            nodes={each.node for each in new},
            queues=trial.queues,
            failing=memory.failing,
            names={each.name for each in memory.earlier},
        )
        # A watch that began during the rollout does not know how often the tasks usually fail.
        own = (each for each in records if not each.queues.isdisjoint(trial.queues))
        periods = (it for each in own for it in each.periods)
        has_past = any(each.runs and each.release in runs.earlier for each in periods)
        sides = Sides(
            release=release.number,
            since=now - self.broker_back_s() + RECONNECT_S,
            expects_success=has_past or bool(memory.earlier),
            title=release.title,
        )
        return judged_in_group(records, runs, sides, now)

    def _of_new(self, release: Release, new: Sequence[AttachedWorker]) -> list[TaskSighting]:
        if not new:
            return []
        # Each list takes a search through all recent tasks, and one list is often enough.
        tasks = self._lists.whole(release, _since_start(release, new))
        if tasks is None:
            tasks = self._lately(release, new)
        # A platform may give a new worker the node name of the one that it replaces.
        own = (each for each in tasks if each.release in (None, release.label))
        back_at = self._clock.wall() - self.broker_back_s()
        kept = (task for each in own for task in after_outage(each, back_at))
        # The errors from before an outage do not count, so its successes alone would pass any code.
        return [it for it in kept if it.state != TaskState.SUCCESS or it.at > back_at + RECONNECT_S]

    def _lately(self, release: Release, workers: Sequence[AttachedWorker]) -> list[TaskSighting]:
        """Return the latest tasks of some workers, their retries and their long-running tasks."""
        if not workers:
            return []
        latest = _since_start(release, workers)
        since = release.created_at - START_MARGIN_S - EARLIER_S
        until = self._clock.wall() - SLOW_S
        long = replace(latest, states=(TaskState.STARTED,), since=since, until=until)
        filters = latest, long, replace(latest, states=HELD)
        return distinct(task for each in filters for task in self._lists.matching(release, each))

    def _of_group(
        self,
        release: Release,
        trial: GroupRelease,
        old: Sequence[AttachedWorker],
        workers: Sequence[AttachedWorker],
    ) -> list[TaskSighting]:
        """Return the last tasks of a group before its trial.

        Its earlier workers may be forgotten, so the tasks of its queues count too, unless a worker
        of another group has run them. A new group compares with all tasks of its queues.
        """
        every = _before(release, LIMIT_MAX)
        if not trial.queues:
            return self._lists.matching(release, every)
        stored = stored_groups(self._records, release.app).get(trial.group)
        nodes = [*(stored.last_workers if stored else ()), *(it.node for it in old[-NODES_MAX:])]
        of_nodes = (
            self._lists.matching(release, replace(every, workers=tuple(nodes))) if nodes else []
        )
        of_queues = self._lists.matching(release, replace(every, queues=trial.queues))
        foreign = {each.node for each in workers if each.group != trial.group}
        own = [*of_nodes, *(each for each in of_queues if each.worker not in foreign)]
        return [each for each in distinct(own or of_queues) if each.release != trial.label]

    def _earlier(
        self, release: Release, memory: _Memory, names: Sequence[str]
    ) -> list[TaskSighting]:
        """Return the last tasks that ended before a trial: of its group, and of some names."""
        tasks = list(memory.earlier)
        for name in names:
            of_name = replace(_before(release, COMPARED_MAX), names=(name,))
            tasks += self._lists.matching(release, of_name)
        return [each for each in distinct(tasks) if each.state != TaskState.STARTED]

    def _runs(
        self, tasks: Sequence[TaskSighting], trial: GroupRelease, workers: Sequence[AttachedWorker]
    ) -> list[TaskRun]:
        """Return a group's runs, without those that only seem to go on in an ended process."""
        now = self._clock.wall()
        by_node = {each.node: each for each in workers}
        runs = []
        for task in tasks:
            worker = by_node.get(task.worker)
            if task.state != TaskState.STARTED or (worker and _may_run(worker, task)):
                runs.append(replace(run_of(task, now), instance=group_title(trial.group)))
        return runs

    def _confirmed(
        self,
        tasks: Comparison,
        of_new: Sequence[TaskSighting],
        new: Sequence[AttachedWorker],
        memory: _Memory,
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
            memory.known_to_end.add(tasks.hung_task)
        return tasks.confirmed(hangs)


def _since_start(release: Release, workers: Sequence[AttachedWorker]) -> TaskFilter:
    nodes = tuple(each.node for each in workers[-NODES_MAX:])
    return TaskFilter(workers=nodes, since=release.created_at - START_MARGIN_S, limit=COMPARED_MAX)


def _before(release: Release, limit: int) -> TaskFilter:
    began_at = release.created_at
    return TaskFilter(since=began_at - EARLIER_S, until=began_at, limit=limit)


def _of_code(releases: Iterable[Release], tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
    labels = {each.label for each in releases}
    return [each for each in tasks if each.release is None or each.release in labels]


def _matters(ended: WorkerPast, trial_began_at: float, now: float) -> bool:
    """Return whether a worker that has ended may return, or was there during its group's trial."""
    kept_s = max(RESTARTED_S, DEPARTED_AFTER_S) if ended.is_lost else DEPARTED_AFTER_S
    return ended.seen_at >= min(trial_began_at, now - kept_s)


def _may_run(worker: AttachedWorker, task: TaskSighting) -> bool:
    is_own = worker.node == task.worker and task.at >= worker.began_at - START_MARGIN_S
    return is_own and worker.runs


def _worker(past: WorkerPast, app: str, now: float) -> AttachedWorker | None:
    profile = past.profile or WorkerProfile()
    label = past.release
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
        group=past.group,
        queues=sorted_queues(profile.lasting_queues),
        registered=profile.registered,
        is_solo=past.is_solo or past.profile is None,
        silent_s=now - past.seen_at if is_silent else 0.0,
        ended_at=past.seen_at if past.has_ended else None,
        is_lost=past.is_lost,
        crashes=tuple(each.began_at for each in past.deaths),
    )
