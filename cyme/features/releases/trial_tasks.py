"""Gathers the tasks that the driver of a release compares: those of the new and of the old code.

``task_lists`` reads their events, and ``sightings`` interprets them. Where events leave a question,
this module asks the workers. The errors of both sides come from the error record.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf

from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.keys import shares_queues
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.releases.facts import ReleaseFacts
from cyme.features.releases.rules import errors, pace
from cyme.features.releases.rules.dropped_events import despite
from cyme.features.releases.rules.fleet import Fleet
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
    RejectedCode,
    RetriedTasks,
    by_worker,
    distinct,
    run_of,
)
from cyme.features.releases.task_lists import EARLIER_S, WORKERS_MAX, TaskLists
from cyme.features.tasks.accounts import AccountReports
from cyme.features.tasks.missing_periods import MissingPeriods
from cyme.features.tasks.use_cases import TaskReports
from cyme.models import releases
from cyme.models.records import (
    Broker,
    Release,
    ReleaseKind,
    ReleaseState,
)
from cyme.models.tasks import TaskState
from cyme.models.workers import WorkerProgress
from cyme.monitoring.accounts.kinds import BURST_S
from cyme.monitoring.accounts.record import Account
from cyme.monitoring.accounts.samples import Sides
from cyme.monitoring.missing_periods import Span, within
from cyme.monitoring.performance import worker_releases
from cyme.monitoring.task_filter import TaskFilter
from cyme.monitoring.vitals import TaskSighting

#: Tasks are compared this often, in seconds.
COMPARE_S = 1.0

#: An app is quiet if it had fewer tasks in ``EARLIER_S``. Its default watch is shorter, in seconds,
#: because the chance that another minute brings a task is below one in ten.
QUIET_TASKS = 6
QUIET_WATCH_S = 60.0

#: One comparison reads the lists of at most this many retried tasks.
NAMES_MAX = 5

#: A worker that does not answer is at work if it has reported a task within this many seconds.
AT_WORK_S = 5.0

#: A worker on trial whose events leave a question is asked for its counts this often, in seconds.
COUNT_S = 3.0


#: Timeouts for a worker to list its running tasks, and to confirm that tasks hang, in seconds.
ACTIVE_TASKS_S = 1.5
CONFIRM_TIMEOUT_S = 6.0

#: A step waits this long for the counts of a worker, in seconds. A busy solo worker gives none.
COUNTS_ANSWER_S = 0.5


@dataclass(slots=True, kw_only=True)
class _Memory:
    """What the driver remembers of a release between two steps. Times are monotonic seconds."""

    release: tuple[str, float]  # its name and its start
    lists: TaskLists
    retried: RetriedTasks = field(default_factory=RetriedTasks)
    known_to_end: set[str] = field(default_factory=set)  # tasks that a new worker has ended
    #: By instance, the names of which its new worker has ended a task, by its own count.
    counted: dict[str, set[str]] = field(default_factory=dict)
    counted_at: float = -inf
    drops: list[Span] = field(default_factory=list)  # kept, because their branch may fall silent
    comparison: Comparison = field(default_factory=Comparison)
    compared_step: Release | None = None
    compared_at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Runs:
    """The three sides of a comparison."""

    new: list[TaskRun]
    beside: list[TaskRun]  # of the earlier code, during the release
    earlier: list[TaskRun]  # of the earlier code, before the release


class TrialTasks(UseCases):
    _release_facts: ReleaseFacts
    _task_reports: TaskReports
    _brokers: Brokers
    _account_reports: AccountReports
    _missing_periods: MissingPeriods

    def __post_init__(self) -> None:
        super().__post_init__()
        self._memories: dict[str, _Memory] = {}

    def forget(self, app: str) -> None:
        self._memories.pop(app, None)

    def default_watch_s(self, app: str) -> float:
        since = self._clock.wall() - EARLIER_S
        lately = TaskFilter(apps=(app,), since=since)
        tasks = self._task_reports.count(lately)
        is_quiet = tasks.is_exact and tasks.count < QUIET_TASKS
        is_quiet = is_quiet and not self._missing_periods.recent_drops(app, since=since)
        return QUIET_WATCH_S if is_quiet else releases.WATCH_S

    def compared(self, release: Release, fleet: Fleet) -> Comparison:
        is_tried = release.state in (ReleaseState.FIRST, ReleaseState.RUNNING)
        if not is_tried or release.kind is ReleaseKind.ROLLBACK:
            return Comparison()
        memory = self._memory_of(release)
        is_stale = self._clock.monotonic() - memory.compared_at >= COMPARE_S
        if is_stale or memory.compared_step != release:
            comparison = self._compare(release, fleet, memory)
            comparison = self._confirmed(fleet, comparison, memory)
            # The next comparison uses the counts. By then the events of those tasks have come.
            self._count(release, fleet, comparison, memory)
            comparison = replace(comparison, errors=self._errors(release, fleet))
            drops = self._missing_periods.recent_drops(release.app, since=release.created_at)
            memory.drops = within([*memory.drops, *drops], release.created_at, inf)
            memory.comparison = despite(comparison, memory.drops, self._clock.wall())
            memory.compared_step = release
            memory.compared_at = self._clock.monotonic()
        return memory.comparison

    def _errors(self, release: Release, fleet: Fleet) -> errors.ErrorVerdict:
        outages = (each.broker_back_s for each in fleet.reports.values())
        back_s = min((each for each in outages if each is not None), default=inf)
        records = self.error_records(release.app, release.created_at)
        if records is None:
            return errors.UNKNOWN
        now = self._clock.wall()
        sides = Sides(
            release=release.number,
            rejected=worker_releases.rejected(self._records.releases_of(release.app)),
            since=now - back_s + RECONNECT_S,
            expects_success=release.kind is ReleaseKind.DEPLOY,
            title=release.title,
        )
        return errors.judged([each for each in records if each.name != release.gate], sides, now)

    def error_records(self, app: str, began_at: float) -> list[Account] | None:
        """Return the errors of an app as a trial needs them; None if no branch has answered."""
        return self._account_reports.of_app(app, since=began_at - max(BURST_S.values()))

    def _memory_of(self, release: Release) -> _Memory:
        identity = release.name, release.created_at
        memory = self._memories.get(release.app)
        if memory is None or memory.release != identity:
            memory = _Memory(release=identity, lists=TaskLists(self._task_reports, self._clock))
            self._memories[release.app] = memory
        return memory

    def at_work(self, release: Release, instances: Collection[str]) -> set[str]:
        """Return those of some instances whose workers have just begun or ended a task."""
        since = self._clock.wall() - AT_WORK_S
        just_now = TaskFilter(instances=tuple(sorted(instances)), since=since, limit=COMPARED_MAX)
        seen = TaskLists(self._task_reports, self._clock).matching(release, just_now)
        return {each.instance for each in seen if each.instance and each.state != TaskState.LOST}

    def _count(self, release: Release, fleet: Fleet, tasks: Comparison, memory: _Memory) -> None:
        """Ask the workers on trial which tasks they have ended, where events show no end.

        Celery sends no event for a task that raises ``Ignore``, as ``self.replace`` does. The
        replacement also takes over the id, so the lists have the task under another name.
        """
        is_trial = release.kind is ReleaseKind.DEPLOY and release.state is ReleaseState.FIRST
        if not is_trial:
            return
        if self._clock.monotonic() - memory.counted_at < COUNT_S:
            return
        unclear = set()
        for worker in _workers_on_trial(release, fleet):
            tally = tasks.of(worker.instance)
            lacks_outcomes = tally.awaited or not tally.ended
            if worker.is_current and lacks_outcomes:
                unclear.add(worker.instance)
        for broker, instances in self._nodes(fleet, unclear).items():
            with suppress(CymeError):
                for node, ended in self._ended_by_count(broker, [*instances]).items():
                    if names := {name for name in ended if name != release.gate}:
                        memory.counted.setdefault(instances[node], set()).update(names)
                        memory.known_to_end |= names
            memory.counted_at = self._clock.monotonic()

    def _ended_by_count(self, broker: Broker, nodes: list[str]) -> dict[str, Counter[str]]:
        """Return the tasks that each worker has begun and no longer runs, by name."""
        control = self._brokers.control(broker)
        # In this order, a task that begins between the two answers is not counted.
        stats = control.ask(nodes, "stats", {}, timeout_s=COUNTS_ANSWER_S)
        begun = {node: counts for node in stats if (counts := tasks_begun(stats[node]))}
        if not begun:
            return {}
        active = active_tasks(control, [*begun], timeout_s=COUNTS_ANSWER_S)
        return {
            node: Counter(begun[node]) - Counter(each.name for each in running)
            for node, running in active.items()
        }

    def _nodes(self, fleet: Fleet, instances: Container[object]) -> dict[Broker, dict[str, str]]:
        """Return the names of some instances, by their brokers and their node names."""
        nodes: dict[Broker, dict[str, str]] = {}
        for each in fleet.instances:
            if each.name in instances:
                nodes.setdefault(self._find.broker_of(each), {})[each.node] = each.name
        return nodes

    def _confirmed(self, fleet: Fleet, tasks: Comparison, memory: _Memory) -> Comparison:
        """Report tasks as hung only if their worker confirms it. Until then they are undecided."""
        if not tasks.hung:
            return tasks
        hangs = None
        owner = next(each.owner for each in fleet.instances if each.name == tasks.hung)
        with suppress(CymeError):
            hangs = self._peers.ask(
                owner,
                self._release_facts.tasks_hang_here,
                instance=tasks.hung,
                task=tasks.hung_task,
                timeout_s=CONFIRM_TIMEOUT_S,
            )
        if hangs is False:
            memory.known_to_end.add(tasks.hung_task)
        return tasks.confirmed(hangs)

    def _compare(self, release: Release, fleet: Fleet, memory: _Memory) -> Comparison:
        new, old = _sides(release, fleet)
        runs = self._gather(release, fleet, new, old, memory)
        now = self._clock.wall()
        comparison = compare(
            runs.new,
            runs.beside,
            runs.earlier,
            known_to_end=memory.known_to_end,
            counted=memory.counted,
            polled_s={name: each.lasted_s for name, each in memory.retried.polls.items()},
            watch_s=release.watch_s,
        )

        up_s = {each.instance: each.up_s for each in _workers_on_trial(release, fleet)}
        of_old = [each for each in runs.beside if each.instance in old]
        lagging = pace.lagging(runs.new, of_old, runs.earlier, up_s, now - release.created_at)
        at_work = {each.instance for each in runs.new}.union(memory.counted)
        idle = sorted(lagging - at_work)
        starved = (self._starved(fleet, name, of_old, up_s[name]) for name in idle)
        return replace(comparison, lagging=lagging, starved=next(filter(None, starved), ""))

    def _gather(
        self, release: Release, fleet: Fleet, new: set[str], old: set[str], memory: _Memory
    ) -> _Runs:
        of_new, of_old, retried = _read_lists(release, new, old, memory)
        of_new = memory.retried.added_to(of_new)
        of_new, of_replaced = by_worker(fleet, of_new, self._clock.wall())
        runs = self._runs(release, of_new)
        if release.state is ReleaseState.FIRST and not any(each.has_ended for each in runs):
            runs = self._active(release, fleet) or runs
        if slow := slow_names(runs, memory.known_to_end):
            of_old = self._without_ended(fleet, of_old)

        rejected = RejectedCode(release, self._records.releases_of(release.app))
        beside = self._runs(release, rejected.without(distinct([*of_old, *of_replaced])))
        now = self._clock.wall()
        for report in fleet.reports.values():
            for each in report.finishing:
                if not rejected.ran(each.instance, now - each.runtime_s):
                    beside.append(each)
        earlier = rejected.without(memory.lists.earlier(release, [*retried, *slow[:NAMES_MAX]]))
        return _Runs(new=runs, beside=beside, earlier=self._runs(release, earlier))

    def _starved(self, fleet: Fleet, name: str, others: Sequence[TaskRun], up_s: float) -> str:
        """Return where the tasks of an idle worker are, if it has left them on another broker."""
        busy = {each.instance for each in others if each.age_s < up_s / 2}
        instances = {str(each.name): each for each in fleet.instances}
        own = self._find.broker_of(instances[name])
        of_its_group = [each for each in busy if fleet.groups.get(each) == fleet.groups.get(name)]
        for other in sorted(of_its_group):
            theirs = self._find.broker_of(instances[other])
            if not shares_queues(own, theirs, self._namespace_of):
                return (
                    f"moved {name} to {own.masked_url}, where it gets no task. Its tasks still "
                    f"reach {other} on {theirs.masked_url}"
                )
        return ""

    def _active(self, release: Release, fleet: Fleet) -> list[TaskRun]:
        """Ask the first worker for its tasks, whose events are lost if the event leader died."""
        ask = self._release_facts.active_tasks_here
        for branch, report in fleet.reports.items():
            if any(each.instance == release.first and each.is_current for each in report.workers):
                with suppress(CymeError):
                    active = self._peers.ask(
                        branch, ask, instance=release.first, timeout_s=ACTIVE_TASKS_S
                    )
                    return [each for each in active or () if each.name != release.gate]
        return []

    def _without_ended(self, fleet: Fleet, tasks: Sequence[TaskSighting]) -> list[TaskSighting]:
        """Drop the tasks that only seem to run, because the event of their end was lost.

        They would make hung tasks look normal. The workers are asked directly, so a worker whose
        branch is gone answers too.
        """
        busy = {task.instance for task in tasks if task.state == TaskState.STARTED}
        running: dict[str | None, set[str]] = {}
        for broker, names in self._nodes(fleet, busy).items():
            with suppress(CymeError):
                control = self._brokers.control(broker)
                for node, active in active_tasks(
                    control, [*names], timeout_s=ACTIVE_TASKS_S
                ).items():
                    running[names[node]] = {each.uuid for each in active}

        def only_seems_to_run(task: TaskSighting) -> bool:
            if task.state != TaskState.STARTED:
                return False
            if task.instance not in running:
                return False  # its worker did not answer, so the event stands
            return task.uuid not in running[task.instance]

        return [task for task in tasks if not only_seems_to_run(task)]

    def _runs(self, release: Release, tasks: Sequence[TaskSighting]) -> list[TaskRun]:
        now = self._clock.wall()
        return [run_of(task, now) for task in tasks if task.name != release.gate]


def _sides(release: Release, fleet: Fleet) -> tuple[set[str], set[str]]:
    """Return the instances that run the release, and those that run the earlier code."""
    new = {
        str(each.name)
        for each in fleet.instances
        if releases.affects(release, each.spec) and releases.is_admitted(release, each.name)
    }
    # A worker on trial whose branch died still runs the release.
    tried = {*release.tried, *(release.trial or ())}
    return new, {str(each.name) for each in fleet.instances} - new - tried


def _read_lists(
    release: Release, new: set[str], old: set[str], memory: _Memory
) -> tuple[list[TaskSighting], list[TaskSighting], list[str]]:
    """Return the tasks of the new and of the old instances, and the names that retry most."""
    lists = memory.lists
    of_new = lists.of_new(release, new)
    of_old = lists.lately(release, old)
    retries = Counter(task.name for task in of_new if task.state in (TaskState.RETRY, *HELD))
    retried = [name for name, _ in retries.most_common(NAMES_MAX)]
    for name in retried:
        of_new += lists.since_start(release, new, name)
        of_old += lists.since_start(release, old, name)
    listed = {task.name for task in of_new if task.state != TaskState.STARTED}
    for name in sorted(memory.known_to_end - listed)[:NAMES_MAX]:
        of_new += lists.since_start(release, new, name)  # frequent tasks may have hidden its end
    return of_new, of_old, retried


def slow_names(runs: Sequence[TaskRun], known_to_end: set[str]) -> list[str]:
    """Return the names of which a task runs long, and none has ended."""
    ending = {each.name for each in runs if each.has_ended} | known_to_end
    return sorted({each.name for each in runs if each.runtime_s >= SLOW_S} - ending)


def _workers_on_trial(release: Release, fleet: Fleet) -> list[WorkerProgress]:
    """Return the progress of the workers that joined the trial last."""
    names = releases.on_trial(release)[-WORKERS_MAX:]
    workers = (each for report in fleet.reports.values() for each in report.workers)
    return [each for each in workers if each.instance in names]
