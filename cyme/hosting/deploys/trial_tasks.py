"""Gathers the work that the driver of a release compares: that of the new and of the old code.

All runs that have ended come from the accounts. Where their events leave a question, this module
asks the workers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Sequence
from contextlib import suppress
from math import inf

from msgspec import Struct, field

from cyme.base.greenlets.threads import in_thread
from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.keys import shares_queues
from cyme.brokers.monitors import Brokers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.hosting.deploys.facts import ReleaseFacts
from cyme.hosting.deploys.rejected_code import RejectedCode
from cyme.models import releases
from cyme.models.records import (
    Broker,
    Release,
    ReleaseKind,
    ReleaseState,
)
from cyme.models.tasks import TaskState
from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history.missing_periods import Span, within
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.performance import worker_releases
from cyme.watching.releases.rules import errors, pace
from cyme.watching.releases.rules.dropped_events import despite
from cyme.watching.releases.rules.fleet import AppInstances
from cyme.watching.releases.rules.hangs import TaskRun
from cyme.watching.releases.rules.rollout import WATCHED_MAX
from cyme.watching.releases.rules.task_comparison import Comparison, TrialWork, compare
from cyme.watching.releases.rules.task_sides import EARLIER_S, sides_of
from cyme.watching.releases.running import (
    CONFIRM_TIMEOUT_S,
    RUNNING_MAX,
    RUNNING_TIMEOUT_S,
    run_of,
    running_tasks,
)
from cyme.watching.releases.trial_lengths import (
    DETAILED_S,
)
from cyme.watching.tasks.accounts import AccountReports
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports

#: Tasks are compared this often, in seconds.
COMPARE_S = 1.0


#: Beside the workers on trial, a comparison reads the counts of so many new and old ones each.
SAMPLED_WORKERS = 10


#: A worker that does not answer is at work if it has reported a task within this many seconds.
AT_WORK_S = 5.0

#: A worker on trial whose events leave a question is asked for its counts this often, in seconds.
COUNT_S = 3.0


#: The timeout for a worker to list its running tasks, in seconds.
ACTIVE_TASKS_S = 1.5


#: A step waits this long for the counts of a worker, in seconds. A busy solo worker gives none.
COUNTS_ANSWER_S = 0.5


class _Memory(Struct, kw_only=True):
    """What the driver remembers of a release between two steps. Times are monotonic seconds."""

    release: tuple[str, float]  # its name and its start
    known_to_end: set[str] = field(default_factory=set)  # tasks that a new worker has ended
    #: By instance, the names of which its new worker has ended a task, by its own count.
    counted: dict[str, set[str]] = field(default_factory=dict)
    counted_at: float = -inf
    drops: list[Span] = field(default_factory=list)  # kept, because their branch may fall silent
    comparison: Comparison = field(default_factory=Comparison)
    compared_step: Release | None = None
    compared_at: float = 0.0


class TrialTasks(UseCases):
    def __init__(
        self,
        context: Context,
        release_facts: ReleaseFacts,
        task_reports: TaskReports,
        brokers: Brokers,
        account_reports: AccountReports,
        missing_periods: MissingPeriods,
    ) -> None:
        super().__init__(context)
        self._release_facts = release_facts
        self._task_reports = task_reports
        self._brokers = brokers
        self._account_reports = account_reports
        self._missing_periods = missing_periods
        self._memories: dict[str, _Memory] = {}

    def forget(self, app: str) -> None:
        self._memories.pop(app, None)

    def compared(self, release: Release, fleet: AppInstances) -> Comparison:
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
            drops = self._missing_periods.recent_drops(release.app, since=release.created_at)
            memory.drops = within([*memory.drops, *drops], release.created_at, inf)
            memory.comparison = despite(comparison, memory.drops, self._clock.wall())
            memory.compared_step = release
            memory.compared_at = self._clock.monotonic()
        return memory.comparison

    def _memory_of(self, release: Release) -> _Memory:
        identity = release.name, release.created_at
        memory = self._memories.get(release.app)
        if memory is None or memory.release != identity:
            memory = _Memory(release=identity)
            self._memories[release.app] = memory
        return memory

    def at_work(self, release: Release, instances: Collection[str]) -> set[str]:
        """Return those of some instances whose workers have just begun or ended a task."""
        since = self._clock.wall() - AT_WORK_S
        just_now = TaskFilter(
            apps=(release.app,),
            instances=tuple(sorted(instances)),
            states=(TaskState.STARTED, TaskState.SUCCESS, TaskState.FAILURE, TaskState.RETRY),
            since=since,
            limit=RUNNING_MAX,
        )
        seen = self._task_reports.recent(just_now, timeout_s=RUNNING_TIMEOUT_S) if instances else []
        return {each.instance for each in seen if each.instance}

    def _count(
        self, release: Release, fleet: AppInstances, tasks: Comparison, memory: _Memory
    ) -> None:
        """Ask the workers on trial which tasks they have ended, where events show no end.

        Celery sends no event for a task that raises ``Ignore``, as ``self.replace`` does. The
        replacement also takes over the id, so its end counts under another name.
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

    def _nodes(
        self, fleet: AppInstances, instances: Container[object]
    ) -> dict[Broker, dict[str, str]]:
        """Return the names of some instances, by their brokers and their node names."""
        nodes: dict[Broker, dict[str, str]] = {}
        for each in fleet.instances:
            if each.name in instances:
                nodes.setdefault(self._find.broker_of(each), {})[each.node] = each.name
        return nodes

    def _confirmed(self, fleet: AppInstances, tasks: Comparison, memory: _Memory) -> Comparison:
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

    def _compare(self, release: Release, fleet: AppInstances, memory: _Memory) -> Comparison:
        new, old = _instances(release, fleet)
        accounts = self._accounts(release, fleet, new, old)
        if accounts is None:
            return Comparison(errors=errors.UNKNOWN)
        now = self._clock.wall()
        sides = self._sides(release, fleet)
        verdict = in_thread(lambda: errors.judged(accounts, sides, now))  # they are copies
        work = TrialWork(
            tasks=[sides_of(each, sides) for each in accounts],
            now=now,
            watch_s=release.watch_s,
            running=self._running_on_new(release, fleet, new, sides),
            known_to_end=memory.known_to_end | verdict.succeeded,
            counted=memory.counted,
        )
        if release.state is ReleaseState.FIRST and not any(each.has_ended for each in work.tasks):
            work = replace(work, running=self._active(release, fleet) or work.running)
        if work.slow_tasks():
            work = replace(work, beside=self._running_on_old(release, fleet, old))
        comparison = replace(compare(work), errors=verdict)
        return self._with_pace(comparison, release, fleet, work)

    def _accounts(
        self, release: Release, fleet: AppInstances, new: set[str], old: set[str]
    ) -> list[Account] | None:
        on_trial = releases.on_trial(release)
        groups = {fleet.groups.get(name) for name in on_trial[-WATCHED_MAX:]}
        neighbours_first = sorted(
            old, key=lambda name: (fleet.groups.get(name) not in groups, name)
        )
        workers = [*on_trial, *neighbours_first[:SAMPLED_WORKERS], *sorted(new)[:SAMPLED_WORKERS]]
        accounts = self._account_reports.with_workers(
            release.app,
            since=release.created_at - DETAILED_S,
            workers=tuple(dict.fromkeys(workers)),
        )
        return accounts and [each for each in accounts if each.name != release.gate]

    def _sides(self, release: Release, fleet: AppInstances) -> Sides:
        outages = (each.broker_back_s for each in fleet.reports.values())
        back_s = min((each for each in outages if each is not None), default=inf)
        return Sides(
            release=release.number,
            rejected=worker_releases.rejected(self._records.releases_of(release.app)),
            since=self._clock.wall() - back_s + errors.RECONNECT_S,
            outages=errors.excused_times(fleet.outages_s, self._clock.wall()),
            expects_success=release.kind is ReleaseKind.DEPLOY,
            title=release.title,
        )

    def _running(self, release: Release, instances: Collection[str]) -> list[TaskSnapshot]:
        since = release.created_at - EARLIER_S
        wanted = TaskFilter(apps=(release.app,), instances=tuple(sorted(instances)), since=since)
        tasks = running_tasks(self._task_reports, wanted, self._clock.wall())
        return [each for each in tasks if each.name != release.gate]

    def _running_on_new(
        self, release: Release, fleet: AppInstances, new: set[str], sides: Sides
    ) -> list[TaskRun]:
        since = _successors(fleet, new)
        return [
            run_of(task, task.instance, self._clock.wall(), since=sides.since)
            for task in self._running(release, since)
            if task.instance and task.at >= since[task.instance]
        ]

    def _running_on_old(
        self, release: Release, fleet: AppInstances, old: set[str]
    ) -> list[TaskRun]:
        tasks = self._without_ended(fleet, self._running(release, old))
        now = self._clock.wall()
        runs = [run_of(task, task.instance or "", now) for task in tasks]
        runs += [run for report in fleet.reports.values() for run in report.finishing]
        rejected = RejectedCode(release, self._records.releases_of(release.app))
        return [run for run in runs if not rejected.ran(run.instance, now - run.runtime_s)]

    def _with_pace(
        self, tasks: Comparison, release: Release, fleet: AppInstances, work: TrialWork
    ) -> Comparison:
        _, old = _instances(release, fleet)
        up_s = {each.instance: each.up_s for each in _workers_on_trial(release, fleet)}
        lagging = pace.lagging(work.tasks, up_s, old, began_at=release.created_at, now=work.now)
        for name in sorted(lagging):
            busy = pace.at_work(work.tasks, old, since=work.now - up_s[name] / 2)
            if tasks.of(name).is_idle and (starved := self._starved(fleet, name, busy)):
                return replace(tasks, lagging=lagging, starved=starved)
        return replace(tasks, lagging=lagging)

    def _starved(self, fleet: AppInstances, name: str, busy: set[str]) -> str:
        """Return where the tasks of an idle worker are, if it has left them on another broker."""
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

    def _active(self, release: Release, fleet: AppInstances) -> list[TaskRun]:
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

    def _without_ended(
        self, fleet: AppInstances, tasks: Sequence[TaskSnapshot]
    ) -> list[TaskSnapshot]:
        """Drop the tasks that only seem to run, because the event of their end was lost.

        They would make hung tasks look normal. The workers are asked directly, so a worker whose
        branch is gone answers too.
        """
        busy = {task.instance for task in tasks}
        running: dict[str | None, set[str]] = {}
        for broker, names in self._nodes(fleet, busy).items():
            with suppress(CymeError):
                control = self._brokers.control(broker)
                for node, active in active_tasks(
                    control, [*names], timeout_s=ACTIVE_TASKS_S
                ).items():
                    running[names[node]] = {each.uuid for each in active}

        def only_seems_to_run(task: TaskSnapshot) -> bool:
            if task.instance not in running:
                return False  # its worker did not answer, so the event stands
            return task.uuid not in running[task.instance]

        return [task for task in tasks if not only_seems_to_run(task)]


def _instances(release: Release, fleet: AppInstances) -> tuple[set[str], set[str]]:
    """Return the instances that run the release, and those that run the earlier code."""
    new = {
        str(each.name)
        for each in fleet.instances
        if releases.affects(release, each.spec) and releases.is_admitted(release, each.name)
    }
    # A worker on trial whose branch died still runs the release.
    tried = {*release.tried, *(release.trial or ())}
    return new, {str(each.name) for each in fleet.instances} - new - tried


def _successors(fleet: AppInstances, new: set[str]) -> dict[str, float]:
    """Return from when the tasks of each instance are those of its new worker.

    The replaced worker may report its last task while its successor loads.
    """
    return {
        each.instance: each.started_at + each.start_took_s / 2
        for report in fleet.reports.values()
        for each in report.workers
        if each.instance in new and each.started_at is not None
    }


def _workers_on_trial(release: Release, fleet: AppInstances) -> list[WorkerProgress]:
    """Return the progress of the workers that joined the trial last."""
    names = releases.on_trial(release)[-WATCHED_MAX:]
    workers = (each for report in fleet.reports.values() for each in report.workers)
    return [each for each in workers if each.instance in names]
