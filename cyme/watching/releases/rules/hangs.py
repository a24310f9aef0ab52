"""Finds the tasks of a release that do not end.

Laws:

* Tasks are compared by name, because workers consume from different queues.
* A long task is not a hung task. Tasks hang only if none of their name has ended on a new worker,
  and the earlier code needed far less time. Events may be late or lost, so the driver also asks
  the worker before it accepts that verdict.
* One long run is a doubt. It is a fault only if it blocks its worker for the whole watch.
* A task that polls without end hangs. That needs no end of its name on the new workers, and far
  more time than the earlier code took without any retry.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.watching.accounts.evidence import DECISIVE, Count, has_risen
from cyme.watching.releases.rules.task_sides import TaskSides

#: No task counts as hung before it has run this long, in seconds. After ``SLOW_S`` it delays the
#: verdict.
HUNG_S: Final = 25.0
SLOW_S: Final = 3.0

#: A hung task has run this many times longer than the longest of at least ``RUNTIMES_MIN`` others.
HUNG_FACTOR: Final = 5.0
RUNTIMES_MIN: Final = 3

#: A task polls without end after at least this many seconds.
ENDLESS_S: Final = 150.0


class TaskRun(Struct, frozen=True, kw_only=True):
    """A task that a worker runs."""

    name: str
    instance: str = ""
    has_ended: bool = True
    runtime_s: float = 0.0


class SlowTask(NamedTuple):
    """The runs of one name, which all go on for much longer than is usual."""

    runs: Sequence[TaskRun]
    usual_s: float

    @property
    def longest(self) -> TaskRun:
        return max(self.runs, key=lambda run: run.runtime_s)

    def hangs(self, *, idle_s: float, watch_s: float) -> bool:
        """Its worker has neither begun nor ended another task for ``idle_s``."""
        longest_s = self.longest.runtime_s
        if longest_s < HUNG_S:
            return False
        are_several = sum(run.runtime_s >= HUNG_S / 2 for run in self.runs) > 1
        # The end of the task before it may arrive a moment after its own start.
        blocks_worker = longest_s >= watch_s and idle_s >= longest_s - SLOW_S
        return are_several or blocks_worker

    @property
    def fault(self) -> str:
        return f"hangs in {self.longest.name}: none of {len(self.runs)} has ended {self._how_long}"

    @property
    def doubt(self) -> str:
        return f"{self.longest.name} has not ended {self._how_long}"

    @property
    def _how_long(self) -> str:
        run = self.longest
        return f"after {run.runtime_s:.0f} s on {run.instance} {_before(self.usual_s)}"


def slow_task(task: TaskSides, new: Sequence[TaskRun], old: Sequence[TaskRun]) -> SlowTask | None:
    """Compare the runs of a task on new workers with its past, and with those on old workers."""
    runs = [run for run in new if run.name == task.name]
    longest_s = max((run.runtime_s for run in runs), default=0.0)
    if longest_s < SLOW_S or task.has_ended:
        return None
    before = task.earlier_run_times()
    if before.runs < RUNTIMES_MIN:
        return None
    beside_s = [run.runtime_s for run in old if run.name == task.name]
    slow = SlowTask(runs, usual_s=max([task.usual_longest_s(), *beside_s]))
    if longest_s >= HUNG_FACTOR * slow.usual_s:
        return slow

    # Where a few tasks are always long, many long ones at once are unlikely. A task that has just
    # begun may still become a long one, so it counts on neither side.
    limit_s = min(HUNG_S, max(SLOW_S, longest_s / 2))
    long = sum(run.runtime_s >= limit_s for run in runs)
    long_beside = sum(each >= limit_s for each in beside_s)
    long_before = before.may_reach(limit_s)
    # The old workers may wait for the same service now. A long past must not outweigh them.
    if long_beside >= long / 2:
        return None
    baseline = Count(long_before + long_beside, before.runs + long_beside)
    return slow if has_risen(Count(long, long), baseline, DECISIVE) else None


def only_retries(task: TaskSides) -> bool:
    if task.retried < RUNTIMES_MIN or task.has_ended:
        return False
    return not task.retries_with_earlier_code()


def endless_poll(task: TaskSides) -> str:
    """Return in words that the tasks of a name poll without end; empty if they may yet succeed."""
    if task.earlier_run_times().runs < RUNTIMES_MIN:
        return ""
    usual_s = task.usual_longest_s()
    if task.polled_s < max(ENDLESS_S, HUNG_FACTOR * usual_s):
        return ""
    return (
        f"only retries {task.name}: none has succeeded after {task.polled_s:.0f} s "
        f"{_before(usual_s)}. If that is intended, deploy with --skip-comparison"
    )


def _before(usual_s: float) -> str:
    return f"(before: up to about {max(usual_s, 0.1):.1f} s)"
