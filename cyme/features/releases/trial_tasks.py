"""Gathers the tasks that the driver of a release compares: those of the new and of the old code.

A list of tasks is short, and frequent tasks would fill it. So each worker on trial has its own
list, and so has each task that fails.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf

from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.keys import shares_queues
from cyme.brokers.monitor import Brokers
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.releases.facts import ReleaseChecks
from cyme.features.releases.rules import pace
from cyme.features.releases.rules.fleet import BranchReport, Fleet
from cyme.features.releases.rules.retries import Tries
from cyme.features.releases.rules.task_comparison import (
    COMPARED_MAX,
    HUNG_S,
    SLOW_S,
    Comparison,
    TaskRun,
    compare,
)
from cyme.latest import Latest
from cyme.models import releases
from cyme.models.records import (
    Broker,
    Release,
    ReleaseKind,
    ReleaseState,
)
from cyme.models.tasks import TaskState
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter
from cyme.monitoring.vitals import TaskSighting
from cyme.reports.tasks import TaskReports

#: Tasks are compared this often, with those of the last ``EARLIER_S`` before the release.
COMPARE_S = 1.0
EARLIER_S = 3600.0

#: An app is quiet if it had fewer tasks in that time. Its default watch is shorter, in seconds,
#: because the chance that another minute brings a task is below one in ten.
QUIET_TASKS = 6
QUIET_WATCH_S = 60.0

#: One comparison reads the lists of at most this many workers, and of this many failing tasks.
WORKERS_MAX = 10
NAMES_MAX = 5

#: A worker that does not answer is at work if it has reported a task within this many seconds.
AT_WORK_S = 5.0

#: A worker on trial whose events leave a question is asked for its counts this often, in seconds.
COUNT_S = 3.0

#: Failures do not count until a broker has been back for this long, in seconds.
RECONNECT_S = 5.0

#: Timeouts for a branch's answer, and for its worker to confirm that tasks hang, in seconds.
ASK_S = 1.5
CONFIRM_S = 6.0

#: A step waits this long for the counts of a worker, in seconds. A busy solo worker gives none.
ANSWER_S = 0.5

_FAILED = (TaskState.FAILURE, TaskState.LOST, TaskState.REJECTED, TaskState.RETRY)
_RUN = (TaskState.STARTED, TaskState.SUCCESS, *_FAILED)
#: A worker receives a retry at once, and holds it until it is due.
_HELD = (TaskState.RECEIVED,)


@dataclass(slots=True, kw_only=True)
class _Memory:
    """What the driver remembers of a release between two steps. Times are monotonic seconds."""

    release: tuple[str, float]  # its name and its start
    earlier: dict[TaskFilter, Sequence[TaskSighting]] = field(default_factory=dict)
    on_trial: dict[str, Sequence[TaskSighting]] = field(default_factory=dict)  # the stalest first
    retried: Latest[str, TaskSighting] = field(default_factory=lambda: Latest(COMPARED_MAX))
    tries: Latest[str, Tries] = field(default_factory=lambda: Latest(COMPARED_MAX))  # by name
    known_to_end: set[str] = field(default_factory=set)  # tasks that a new worker has ended
    #: By instance, the names of which its new worker has ended a task, by its own count.
    counted: dict[str, set[str]] = field(default_factory=dict)
    counted_at: float = -inf
    compared: tuple[Release | None, float, Comparison] = (None, 0.0, Comparison())

    def with_retries(
        self, of_new: Sequence[TaskSighting], of_old: Sequence[TaskSighting]
    ) -> list[TaskSighting]:
        """Return the tasks of the new workers with their retries, which leave the lists soon."""
        for task in (*of_new, *of_old):
            known, tries = self.retried.get(task.uuid), self.tries.get(task.name)
            if known and tries and tries.second_at is None and _ran_again(task, known):
                tries.second_at = task.at
        tasks = [*map(self._as_retry, _distinct([*self.retried.values(), *of_new]))]
        for task in tasks:
            if task.state == TaskState.RETRY:
                if task.name not in self.tries:
                    self.tries[task.name] = Tries(task.at)
                self.tries[task.name].poll.note(task.uuid, task.at, task.retries)
            if task.state == TaskState.RETRY or (task.retries and task.state != TaskState.STARTED):
                self.retried[task.uuid] = task
        return tasks

    def _as_retry(self, task: TaskSighting) -> TaskSighting:
        """Return a held task as the retry that it is. Its receipt has cleared the exception."""
        if task.state not in _HELD:
            return task
        raised = self.retried.get(task.uuid, task).exception
        return replace(task, state=TaskState.RETRY, exception=raised)


class TrialTasks(UseCases):
    _release_checks: ReleaseChecks
    _task_reports: TaskReports
    _brokers: Brokers

    def __post_init__(self) -> None:
        super().__post_init__()
        self._memories: dict[str, _Memory] = {}

    def forget(self, app: str) -> None:
        self._memories.pop(app, None)

    def default_watch_s(self, app: str) -> float:
        lately = TaskFilter(apps=(app,), since=self._clock.wall() - EARLIER_S)
        tasks = self._task_reports.count(lately)
        return QUIET_WATCH_S if tasks.is_exact and tasks.count < QUIET_TASKS else releases.WATCH_S

    def compared(self, release: Release, fleet: Fleet) -> Comparison:
        is_tried = release.state in (ReleaseState.FIRST, ReleaseState.RUNNING)
        if not is_tried or release.kind is ReleaseKind.ROLLBACK:
            return Comparison()
        memory = self._memories.get(release.app)
        if memory is None or memory.release != (release.name, release.created_at):
            memory = self._memories[release.app] = _Memory(
                release=(release.name, release.created_at)
            )
        now = self._clock.monotonic()
        of_step, at, _ = memory.compared
        if of_step != release or now - at >= COMPARE_S:
            compared = self._confirmed(fleet, self._compare(release, fleet, memory), memory)
            # The next comparison uses the counts. By then the events of those tasks have come.
            self._count(release, fleet, compared, memory)
            memory.compared = release, self._clock.monotonic(), compared
        return memory.compared[2]

    def at_work(self, release: Release, instances: Collection[str]) -> set[str]:
        """Return those of some instances whose workers have just begun or ended a task."""
        since = self._clock.wall() - AT_WORK_S
        wanted = TaskFilter(instances=tuple(sorted(instances)), since=since, limit=COMPARED_MAX)
        seen = self._seen(release, wanted)
        return {each.instance for each in seen if each.instance and each.state != TaskState.LOST}

    def _count(self, release: Release, fleet: Fleet, tasks: Comparison, memory: _Memory) -> None:
        """Ask the workers on trial which tasks they have ended, where events show no end.

        Celery sends no event for a task that raises ``Ignore``, as ``self.replace`` does. The
        replacement also takes over the id, so the lists have the task under another name.
        """
        is_trial = release.kind is ReleaseKind.DEPLOY and release.state is ReleaseState.FIRST
        if not is_trial or self._clock.monotonic() - memory.counted_at < COUNT_S:
            return
        unclear = {
            each.instance
            for report in fleet.reports.values()
            for each in report.workers
            if each.is_current and each.instance in releases.on_trial(release)[-WORKERS_MAX:]
            if (tally := tasks.of(each.instance)).awaited or not tally.ended
        }
        for broker, names in self._nodes(fleet, unclear).items():
            with suppress(CymeError):
                control = self._brokers.control(broker)
                # In this order, a task that begins between the two answers is not counted.
                stats = control.ask([*names], "stats", {}, timeout_s=ANSWER_S)
                begun = {node: found for node in stats if (found := tasks_begun(stats[node]))}
                active = active_tasks(control, [*begun], timeout_s=ANSWER_S) if begun else {}
                for node, held in active.items():
                    ended = Counter(begun[node]) - Counter(each.name for each in held)
                    if own := {name for name in ended if name != release.gate}:
                        memory.counted.setdefault(names[node], set()).update(own)
                        memory.known_to_end |= own
            memory.counted_at = self._clock.monotonic()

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
                self._release_checks.tasks_hang_here,
                instance=tasks.hung,
                task=tasks.hung_task,
                timeout_s=CONFIRM_S,
            )
        if hangs is False:
            memory.known_to_end.add(tasks.hung_task)
        return tasks if hangs else replace(tasks, fault="", hung="", hung_task="")

    def _compare(self, release: Release, fleet: Fleet, memory: _Memory) -> Comparison:
        new = {
            each.name
            for each in fleet.instances
            if releases.affects(release, each.spec) and releases.is_admitted(release, each.name)
        }
        # A worker on trial whose branch died still runs the release.
        old = {each.name for each in fleet.instances}.difference(
            new, release.tried, release.trial or ()
        )
        of_new, of_old = self._of_new(release, new, memory), self._lately(release, old)
        failing = Counter(task.name for task in of_new if task.state in (*_FAILED, *_HELD))
        names = [name for name, _ in failing.most_common(NAMES_MAX)]
        for name in names:
            of_new += self._since(release, new, name)
            of_old += self._since(release, old, name)
        listed = {task.name for task in of_new if task.state != TaskState.STARTED}
        for name in sorted(memory.known_to_end - listed)[:NAMES_MAX]:
            of_new += self._since(release, new, name)  # frequent tasks may have hidden its end
        of_new, replaced = self._by_worker(fleet, memory.with_retries(of_new, of_old))
        runs = self._runs(release, of_new)
        if release.state is ReleaseState.FIRST and not any(each.has_ended for each in runs):
            runs = self._active(release, fleet) or runs
        ending = {each.name for each in runs if each.has_ended} | memory.known_to_end
        if any(each.runtime_s >= SLOW_S and each.name not in ending for each in runs):
            of_old = self._without_ended(fleet, of_old)
        now = self._clock.wall()
        rejected = _Rejected(release, self._records.releases_of(release.app))
        beside = self._runs(release, rejected.without(_distinct([*of_old, *replaced])))
        finishing = (each for report in fleet.reports.values() for each in report.finishing)
        beside += [
            each for each in finishing if not rejected.ran(each.instance, now - each.runtime_s)
        ]
        earlier = self._runs(release, rejected.without(self._earlier(release, names, memory)))
        compared = compare(
            runs,
            beside,
            earlier,
            is_strict=release.kind is ReleaseKind.DEPLOY,
            known_to_end=memory.known_to_end,
            counted=memory.counted,
            overdue={name for name, each in memory.tries.items() if each.is_overdue(now)},
            polled_s={name: each.poll.lasted_s for name, each in memory.tries.items()},
            watch_s=release.watch_s,
        )
        tried = releases.on_trial(release)[-WORKERS_MAX:]
        workers = (each for report in fleet.reports.values() for each in report.workers)
        up_s = {each.instance: each.up_s for each in workers if each.instance in tried}
        others = [each for each in beside if each.instance in old]
        lagging = pace.lagging(runs, others, earlier, up_s, now - release.created_at)
        idle = sorted(lagging.difference((each.instance for each in runs), memory.counted))
        starved = (self._starved(fleet, name, others, up_s[name]) for name in idle)
        return replace(compared, lagging=lagging, starved=next(filter(None, starved), ""))

    def _starved(self, fleet: Fleet, name: str, others: Sequence[TaskRun], up_s: float) -> str:
        """Return where the tasks of an idle worker are, if it has left them on another broker."""
        busy = {each.instance for each in others if each.age_s < up_s / 2}
        instances = {str(each.name): each for each in fleet.instances}
        own = self._find.broker_of(instances[name])
        for other in sorted(it for it in busy if fleet.groups.get(it) == fleet.groups.get(name)):
            theirs = self._find.broker_of(instances[other])
            if not shares_queues(own, theirs, self._namespace_of):
                return (
                    f"moved {name} to {own.masked_url}, where it gets no task. Its tasks still "
                    f"reach {other} on {theirs.masked_url}"
                )
        return ""

    def _of_new(
        self, release: Release, new: Collection[str], memory: _Memory
    ) -> list[TaskSighting]:
        on_trial = [name for name in releases.on_trial(release) if name in new]
        joined = dict.fromkeys((name for name in on_trial if name not in memory.on_trial), ())
        lists = memory.on_trial = {**joined, **memory.on_trial}
        for name in list(lists)[:WORKERS_MAX] if len(new) > 1 else ():
            del lists[name]
            lists[name] = self._since(release, [name])
        failed = TaskFilter(instances=tuple(sorted(new)), since=release.created_at, states=_FAILED)
        ended = (
            task for tasks in lists.values() for task in tasks if task.state != TaskState.STARTED
        )
        held = self._seen(release, replace(failed, states=_HELD, limit=COMPARED_MAX))
        return [*ended, *self._seen(release, failed), *held, *self._lately(release, new)]

    def _by_worker(
        self, fleet: Fleet, tasks: Iterable[TaskSighting]
    ) -> tuple[list[TaskSighting], list[TaskSighting]]:
        """Divide the tasks of instances into those of their new and of their replaced workers."""
        now, of_new, replaced = self._clock.wall(), [], []
        workers = {
            each.instance: (each, report)
            for report in fleet.reports.values()
            for each in report.workers
        }
        for task in tasks:
            worker, report = workers.get(task.instance or "", (None, BranchReport()))
            if worker is None or worker.started_at is None:
                continue
            if _began_at(task) < worker.started_at:
                replaced += [] if task.state == TaskState.STARTED else [task]  # its end may be lost
            # The last task of the replaced worker may be reported while its successor loads.
            elif _began_at(task) >= worker.started_at + worker.start_took_s / 2:
                back_s = report.broker_back_s
                of_new += [task] if back_s is None else _after_outage(task, now - back_s)
        return of_new, replaced

    def _earlier(
        self, release: Release, names: Iterable[str], memory: _Memory
    ) -> list[TaskSighting]:
        """Return the last tasks before a release: of all, of each worker on trial, and by name."""
        began = release.created_at
        every = TaskFilter(since=began - EARLIER_S, until=began, limit=LIMIT_MAX)
        on_trial = releases.on_trial(release)[-WORKERS_MAX:]
        wanted = [
            every,
            replace(every, states=_HELD, limit=COMPARED_MAX),
            *(replace(every, instances=(name,), limit=COMPARED_MAX) for name in on_trial),
        ]
        wanted += [replace(every, names=(name,), limit=COMPARED_MAX) for name in names]
        # A list is also empty if the branch that has the tasks did not answer in time.
        memory.earlier = {
            each: memory.earlier.get(each) or self._seen(release, each) for each in wanted
        }
        found = _distinct(task for tasks in memory.earlier.values() for task in tasks)
        return [task for task in found if task.state != TaskState.STARTED]

    def _active(self, release: Release, fleet: Fleet) -> list[TaskRun]:
        """Ask the first worker for its tasks, whose events are lost if the event leader died."""
        ask = self._release_checks.active_tasks_here
        for branch, report in fleet.reports.items():
            if any(each.instance == release.first and each.is_current for each in report.workers):
                with suppress(CymeError):
                    active = self._peers.ask(branch, ask, instance=release.first, timeout_s=ASK_S)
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
                for node, active in active_tasks(control, [*names], timeout_s=ASK_S).items():
                    running[names[node]] = {each.uuid for each in active}
        return [
            task
            for task in tasks
            if task.state != TaskState.STARTED
            or task.uuid in running.get(task.instance, {task.uuid})
        ]

    def _lately(self, release: Release, instances: Collection[str]) -> list[TaskSighting]:
        """Return the latest tasks of some instances, and their long-running tasks."""
        long = TaskFilter(
            instances=tuple(sorted(instances)),
            since=release.created_at - EARLIER_S,
            until=self._clock.wall() - HUNG_S,
            states=(TaskState.STARTED,),
            limit=COMPARED_MAX,
        )
        return _distinct([*self._seen(release, long), *self._since(release, instances)])

    def _since(
        self, release: Release, instances: Iterable[str], name: str | None = None
    ) -> list[TaskSighting]:
        """Return the latest tasks of some instances since a release began."""
        wanted = TaskFilter(
            instances=tuple(sorted(instances)), since=release.created_at, limit=COMPARED_MAX
        )
        return self._seen(release, wanted if name is None else replace(wanted, names=(name,)))

    def _seen(self, release: Release, wanted: TaskFilter) -> list[TaskSighting]:
        if wanted.instances == ():
            return []
        wanted = replace(wanted, apps=(release.app,), states=wanted.states or _RUN)
        seen = self._task_reports.recent(wanted, timeout_s=ASK_S)
        return [task for task in seen if task.retries or task.state not in _HELD]

    def _runs(self, release: Release, tasks: Sequence[TaskSighting]) -> list[TaskRun]:
        now = self._clock.wall()
        return [_run_of(task, now) for task in tasks if task.name != release.gate]


class _Rejected:
    """The code of the releases before one that were rolled back. It is not the earlier code."""

    def __init__(self, release: Release, known: Sequence[Release]) -> None:
        #: From when to when such code ran, and on which instances; None for all.
        self._periods: list[tuple[float, float, Collection[str] | None]] = []
        earlier = [each for each in known if each.number < release.number]
        for later, each in zip([release, *earlier], earlier, strict=False):
            if each.state is not ReleaseState.DONE:
                tried = None if each.has_passed else {*each.tried, *(each.trial or ())}
                # Overwritten files stay until the next release.
                until = later.updated_at if each.is_in_place else each.updated_at
                self._periods.append((each.created_at, until, tried))
            elif undone := next((one for one in earlier if one.number == each.undoes), None):
                self._periods.append((undone.created_at, each.updated_at, None))

    def ran(self, instance: str, at: float) -> bool:
        return any(
            since <= at <= until and (on is None or instance in on)
            for since, until, on in self._periods
        )

    def without(self, tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
        return [task for task in tasks if not self.ran(task.instance or "", _began_at(task))]


def _after_outage(task: TaskSighting, back_at: float) -> list[TaskSighting]:
    """Return a task as far as it counts, if its broker was down until some time."""
    since = back_at + RECONNECT_S
    if _began_at(task) >= since or task.state == TaskState.SUCCESS:
        return [task]
    return [replace(task, started_at=since)] if task.state == TaskState.STARTED else []


def _distinct(tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
    """Return the latest sighting of each task."""
    return list({task.uuid: task for task in sorted(tasks, key=lambda task: task.at)}.values())


def _ran_again(task: TaskSighting, retry: TaskSighting) -> bool:
    """Return whether a task has had another try since it was seen to wait for one."""
    if task.state in (TaskState.RETRY, *_HELD):
        return task.retries > max(retry.retries, 1)  # its receipt may count the first retry early
    return task.at > retry.at


def _began_at(task: TaskSighting) -> float:
    """Return when a worker began a task. A message that it refused has only an end."""
    return task.started_at or task.at


def _run_of(task: TaskSighting, now: float) -> TaskRun:
    has_ended = task.state != TaskState.STARTED
    is_waiting = task.state == TaskState.RETRY and task.exception in (None, "None")
    has_failed = task.state in _FAILED and not is_waiting
    runtime_s = (task.at if has_ended else now) - _began_at(task)
    return TaskRun(
        name=task.name,
        instance=task.instance or "",
        has_ended=has_ended,
        error=(task.exception or task.state.lower()) if has_failed else None,
        runtime_s=runtime_s if task.runtime_s is None else task.runtime_s,
        is_retried=task.state in (TaskState.RETRY, *_HELD),
        age_s=now - task.at,
        has_recovered=task.state == TaskState.SUCCESS and task.retries > 0,
    )
