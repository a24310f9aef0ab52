"""Reads the lists of tasks that a release compares.

A list of tasks is short, and frequent tasks would fill it. So each worker on trial has its own
list, and so has each task that is retried.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from cyme.features.releases.rules.task_comparison import (
    COMPARED_MAX,
    HUNG_S,
)
from cyme.features.releases.sightings import FAILED, HELD, distinct
from cyme.features.tasks.use_cases import TaskReports
from cyme.models import releases
from cyme.models.clock import Clock
from cyme.models.records import (
    Release,
)
from cyme.models.tasks import TaskState
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter
from cyme.monitoring.vitals import TaskSighting

#: Tasks are compared with those of this many seconds before the release.
EARLIER_S = 3600.0

#: One comparison reads the lists of at most this many workers.
WORKERS_MAX = 10

#: Timeout for the branches to return one list, in seconds.
LIST_TIMEOUT_S = 1.5

_RUN = (TaskState.STARTED, TaskState.SUCCESS, *FAILED)


class TaskLists:
    """The lists of one release. It remembers those that it does not read at every step."""

    def __init__(self, task_reports: TaskReports, clock: Clock) -> None:
        self._task_reports = task_reports
        self._clock = clock
        self._earlier: dict[TaskFilter, Sequence[TaskSighting]] = {}
        self._on_trial: dict[str, Sequence[TaskSighting]] = {}  # the stalest first

    def of_new(self, release: Release, new: Collection[str]) -> list[TaskSighting]:
        """Return the tasks of the instances that have the release."""
        ended = self._ended_on_trial(release, new)
        of_all = TaskFilter(instances=tuple(sorted(new)), since=release.created_at)
        held = self.matching(release, replace(of_all, states=HELD, limit=COMPARED_MAX))
        return [*ended, *held, *self.lately(release, new)]

    def _ended_on_trial(self, release: Release, new: Collection[str]) -> list[TaskSighting]:
        """Read the stalest lists of the workers on trial again; return the ended tasks of all."""
        on_trial = [name for name in releases.on_trial(release) if name in new]
        joined = [name for name in on_trial if name not in self._on_trial]
        lists = self._on_trial = {**dict.fromkeys(joined, ()), **self._on_trial}
        if len(new) > 1:  # a single worker has the common list to itself
            for name in list(lists)[:WORKERS_MAX]:
                del lists[name]  # so that it moves to the end
                lists[name] = self.since_start(release, [name])
        tasks = (task for each in lists.values() for task in each)
        return [task for task in tasks if task.state != TaskState.STARTED]

    def earlier(self, release: Release, names: Iterable[str]) -> list[TaskSighting]:
        """Return the last tasks before a release: of all, of each worker on trial, and by name."""
        began = release.created_at
        every = TaskFilter(since=began - EARLIER_S, until=began, limit=LIMIT_MAX)
        on_trial = releases.on_trial(release)[-WORKERS_MAX:]
        filters = [
            every,
            replace(every, states=HELD, limit=COMPARED_MAX),
            *(replace(every, instances=(name,), limit=COMPARED_MAX) for name in on_trial),
            *(replace(every, names=(name,), limit=COMPARED_MAX) for name in names),
        ]
        # An empty list is read again: the branch that has the tasks may not have answered in time.
        self._earlier = {
            each: self._earlier.get(each) or self.matching(release, each) for each in filters
        }
        tasks = distinct(task for each in self._earlier.values() for task in each)
        return [task for task in tasks if task.state != TaskState.STARTED]

    def lately(self, release: Release, instances: Collection[str]) -> list[TaskSighting]:
        """Return the latest tasks of some instances, and their long-running tasks."""
        long = TaskFilter(
            instances=tuple(sorted(instances)),
            since=release.created_at - EARLIER_S,
            until=self._clock.wall() - HUNG_S,
            states=(TaskState.STARTED,),
            limit=COMPARED_MAX,
        )
        return distinct([*self.matching(release, long), *self.since_start(release, instances)])

    def since_start(
        self, release: Release, instances: Iterable[str], name: str | None = None
    ) -> list[TaskSighting]:
        """Return the latest tasks of some instances since a release began."""
        latest = TaskFilter(
            instances=tuple(sorted(instances)), since=release.created_at, limit=COMPARED_MAX
        )
        return self.matching(release, latest if name is None else replace(latest, names=(name,)))

    def matching(self, release: Release, task_filter: TaskFilter) -> list[TaskSighting]:
        """Return the matching tasks of the release's app that have had at least one try."""
        return _tried(self._read(release, task_filter))

    def whole(self, release: Release, task_filter: TaskFilter) -> list[TaskSighting] | None:
        """Return those tasks and the retries that workers hold; None if the limit cuts the list."""
        tasks = self._read(release, replace(task_filter, states=(*_RUN, *HELD)))
        return _tried(tasks) if len(tasks) < task_filter.limit else None

    def _read(self, release: Release, task_filter: TaskFilter) -> Sequence[TaskSighting]:
        if task_filter.instances == ():
            return []
        task_filter = replace(task_filter, apps=(release.app,), states=task_filter.states or _RUN)
        return self._task_reports.recent(task_filter, timeout_s=LIST_TIMEOUT_S)


def _tried(tasks: Iterable[TaskSighting]) -> list[TaskSighting]:
    return [task for task in tasks if task.retries or task.state not in HELD]
