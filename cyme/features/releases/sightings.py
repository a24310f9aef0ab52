"""Turns what events show of tasks into the runs that a release compares. It asks nobody."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from cyme.features.releases.rules.fleet import BranchReport, Fleet
from cyme.features.releases.rules.retries import Poll
from cyme.features.releases.rules.task_comparison import (
    COMPARED_MAX,
    TaskRun,
)
from cyme.models.latest import Latest
from cyme.models.records import (
    Release,
    ReleaseState,
)
from cyme.models.releases import completed
from cyme.models.tasks import TaskState
from cyme.monitoring.performance.worker_releases import withdrawn
from cyme.monitoring.vitals import TaskSighting

FAILED = (TaskState.FAILURE, TaskState.LOST, TaskState.REJECTED, TaskState.RETRY)
#: A worker receives a retry at once, and keeps it until it is due.
HELD = (TaskState.RECEIVED,)

#: Failures do not count until a broker has been back for this long, in seconds.
RECONNECT_S = 5.0


class RetriedTasks:
    """The retried tasks of the new workers. They leave the lists soon, so they are remembered."""

    def __init__(self) -> None:
        self._by_id: Latest[str, TaskSighting] = Latest(COMPARED_MAX)
        self.polls: Latest[str, Poll] = Latest(COMPARED_MAX)  # by name

    def added_to(self, of_new: Sequence[TaskSighting]) -> list[TaskSighting]:
        """Return the tasks of the new workers with their retries."""
        tasks = [self._as_retry(each) for each in distinct([*self._by_id.values(), *of_new])]
        for task in tasks:
            self._remember(task)
        return tasks

    def _remember(self, task: TaskSighting) -> None:
        if task.state == TaskState.RETRY:
            self.polls.setdefault(task.name, Poll()).note(task.uuid, task.at, task.retries)
            self._by_id[task.uuid] = task
        elif task.retries and task.state != TaskState.STARTED:
            self._by_id[task.uuid] = task  # its last try has ended

    def _as_retry(self, task: TaskSighting) -> TaskSighting:
        """Return a held task as the retry that it is. Its receipt has cleared the exception."""
        if task.state not in HELD:
            return task
        raised = self._by_id.get(task.uuid, task).exception
        return replace(task, state=TaskState.RETRY, exception=raised)


class _Period(NamedTuple):
    """From when to when some code ran, and on which instances; None for all."""

    since: float
    until: float
    instances: Collection[str] | None

    def covers(self, instance: str, at: float) -> bool:
        is_there = self.instances is None or instance in self.instances
        return is_there and self.since <= at <= self.until


class RejectedCode:
    """The code of the releases before one that were rolled back. It is not the earlier code."""

    def __init__(self, release: Release, latest_first: Sequence[Release]) -> None:
        self._periods: list[_Period] = []
        earlier = [each for each in latest_first if each.number < release.number]
        for successor, each in zip([release, *earlier], earlier, strict=False):
            if each.state is not ReleaseState.DONE:
                tried = None if each.has_passed else {*each.tried, *(each.trial or ())}
                # Overwritten files stay until the next release.
                until = successor.updated_at if each.is_in_place else each.updated_at
                self._periods.append(_Period(each.created_at, until, tried))
        undone = withdrawn(earlier)
        for successor, each in pairwise(completed(earlier)):
            if each.number in undone:
                self._periods.append(_Period(each.created_at, successor.updated_at, None))

    def ran(self, instance: str, at: float) -> bool:
        return any(each.covers(instance, at) for each in self._periods)

    def without(self, tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
        return [task for task in tasks if not self.ran(task.instance or "", _began_at(task))]


def by_worker(
    fleet: Fleet, tasks: Iterable[TaskSighting], now: float
) -> tuple[list[TaskSighting], list[TaskSighting]]:
    """Divide the tasks of instances into those of their new and of their replaced workers."""
    of_new: list[TaskSighting] = []
    of_replaced: list[TaskSighting] = []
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
            if task.state != TaskState.STARTED:  # the event of its end may be lost
                of_replaced.append(task)
        elif _began_at(task) < worker.started_at + worker.start_took_s / 2:
            continue  # the replaced worker may report its last task while its successor loads
        elif report.broker_back_s is None:
            of_new.append(task)
        else:
            of_new += after_outage(task, now - report.broker_back_s)
    return of_new, of_replaced


def after_outage(task: TaskSighting, back_at: float) -> list[TaskSighting]:
    """Return a task as far as it counts, if its broker was down until some time."""
    since = back_at + RECONNECT_S
    if _began_at(task) >= since or task.state == TaskState.SUCCESS:
        return [task]
    if task.state == TaskState.STARTED:
        return [replace(task, started_at=since)]  # it may have waited for the broker until then
    return []


def distinct(tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
    """Return the latest sighting of each task."""
    oldest_first = sorted(tasks, key=lambda task: task.at)
    return list({task.uuid: task for task in oldest_first}.values())


def _began_at(task: TaskSighting) -> float:
    """Return when a worker began a task. A message that it refused has only an end."""
    return task.started_at or task.at


def run_of(task: TaskSighting, now: float) -> TaskRun:
    has_ended = task.state != TaskState.STARTED
    # A retry without an exception is how a task waits for something.
    is_waiting = task.state == TaskState.RETRY and task.exception in (None, "None")
    has_failed = task.state in FAILED and not is_waiting
    runtime_s = (task.at if has_ended else now) - _began_at(task)
    return TaskRun(
        name=task.name,
        instance=task.instance or "",
        has_ended=has_ended,
        error=(task.exception or task.state.lower()) if has_failed else None,
        runtime_s=runtime_s if task.runtime_s is None else task.runtime_s,
        is_retried=task.state in (TaskState.RETRY, *HELD),
        age_s=now - task.at,
        has_recovered=task.state == TaskState.SUCCESS and task.retries > 0,
    )
