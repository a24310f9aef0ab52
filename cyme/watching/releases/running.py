"""Finds the tasks that run now. They may hang, and an account has a run only after its end."""

from __future__ import annotations

from math import inf
from typing import Final

from cyme.base.clock import Clock
from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.interfaces import Control
from cyme.errors import DeadlineExceeded
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.releases.rules.hangs import HUNG_S, TaskRun
from cyme.watching.tasks.use_cases import TaskReports

#: One search returns at most this many tasks, the latest, within this many seconds.
RUNNING_MAX: Final = 200
RUNNING_TIMEOUT_S: Final = 1.5


#: The timeout for a worker to confirm that tasks hang, in seconds.
CONFIRM_TIMEOUT_S = 6.0

_SILENT_ENDS: Final = frozenset({WhyUnknown.SILENT, WhyUnknown.IGNORED, WhyUnknown.FOLLOWED})


def running_tasks(reports: TaskReports, wanted: TaskFilter, now: float) -> list[TaskSnapshot]:
    if wanted.instances == () or wanted.workers == ():
        return []
    latest = replace(wanted, states=(TaskState.STARTED,), limit=RUNNING_MAX)
    tasks = reports.recent(latest, timeout_s=RUNNING_TIMEOUT_S)
    if len(tasks) < RUNNING_MAX:
        return tasks
    long = replace(latest, until=min(tasks[-1].at, now - HUNG_S))
    return tasks + reports.recent(long, timeout_s=RUNNING_TIMEOUT_S)


def ended_silently(reports: TaskReports, wanted: TaskFilter) -> set[str]:
    """Return the names of the tasks that a running worker has ended without an event."""
    unknown = replace(wanted, states=(TaskState.UNKNOWN,), limit=RUNNING_MAX)
    tasks = reports.recent(unknown, timeout_s=RUNNING_TIMEOUT_S)
    return {each.name for each in tasks if each.exception in _SILENT_ENDS}


def run_of(task: TaskSnapshot, worker: str, now: float, *, since: float = -inf) -> TaskRun:
    """Return a task's run. It may have waited for its broker until ``since``."""
    runtime_s = max(0.0, now - max(task.at, since))
    return TaskRun(name=task.name, instance=worker, has_ended=False, runtime_s=runtime_s)


def tasks_hang(
    control: Control,
    node: str,
    task: str,
    clock: Clock,
    *,
    answers_when_busy: bool,
    timeout_s: float,
) -> bool | None:
    each_s = timeout_s / 3  # for two questions, and for the answer's way back
    try:
        stats = control.stats(node, timeout_s=each_s)
    except DeadlineExceeded:
        # Silence is the only sign that some pools give while a task runs.
        return None if answers_when_busy else True
    counted_at = clock.wall()
    active = active_tasks(control, [node], timeout_s=each_s).get(node)
    if active is None:
        return None
    begun = tasks_begun(stats).get(task, 0)
    # A task that began between the two answers is not in the first.
    counted = [each for each in active if (each.began_at or inf) <= counted_at]
    still_running = sum(each.name == task for each in counted)
    return 0 < begun <= still_running
