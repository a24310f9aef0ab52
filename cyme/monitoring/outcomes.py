"""How the tasks of each name ended lately, and which tasks were never run.

The list of recent tasks forgets within a minute on a busy broker. These counts and tasks stay for
as long as the diagnosis needs them.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from cyme.latest import Latest
from cyme.models.task_events import EXPIRED, REFUSALS, TaskEventKind, exception_class
from cyme.monitoring.recent_tasks import SeenTask

#: Outcomes are counted in steps of this many seconds, and this many steps are kept for each name.
STEP_S: Final = 10
STEPS_MAX: Final = 90

NAMES_MAX: Final = 1_000
NOT_RUN_MAX: Final = 2_000

#: A retry counts as a problem once its task has been retried this often before.
RETRIES_MIN: Final = 2


@dataclass(slots=True)
class Step:
    """The tasks of a name that ended within ``STEP_S`` seconds from ``at``."""

    at: float
    succeeded: int = 0
    failed: int = 0


@dataclass(slots=True)
class NameOutcomes:
    """How the tasks of one name ended; moments are seconds since 1970 UTC.

    Attributes:
        failures: The failures since the last success; ``retries`` counts late retries likewise.
        successes: The successes since the last failure.
        last: The task that failed or was retried last, at ``failed_at``, with ``exception``.
    """

    steps: deque[Step] = field(default_factory=lambda: deque(maxlen=STEPS_MAX))
    failures: int = 0
    retries: int = 0
    successes: int = 0
    succeeded_at: float = 0.0
    failed_at: float = 0.0
    last: SeenTask | None = None
    exception: str = ""

    def step(self, now: float) -> Step:
        at = now - now % STEP_S
        if not self.steps or self.steps[-1].at < at:
            self.steps.append(Step(at))
        return self.steps[-1]


class Outcomes:
    """The outcomes on one broker.

    Attributes:
        not_run: By id, the tasks that were refused or had expired, and the failed tasks that
            others were to follow. The newest is last.
    """

    def __init__(self) -> None:
        self.by_name: Latest[str, NameOutcomes] = Latest(NAMES_MAX)
        self.not_run: Latest[str, SeenTask] = Latest(NOT_RUN_MAX)

    def take(self, task: SeenTask, kind: TaskEventKind, now: float) -> None:
        """Record an event of a task."""
        is_refused = bool(task.exception) and exception_class(task.exception) in REFUSALS
        is_broken = bool(task.followers) and task.kind is not TaskEventKind.SUCCEEDED
        self.not_run.pop(task.uuid, None)
        if task.is_over and (is_refused or is_broken or task.exception == EXPIRED):
            self.not_run[task.uuid] = task
        if task.name and not is_refused:
            self._count(task, kind, now)

    def _count(self, task: SeenTask, kind: TaskEventKind, now: float) -> None:
        if kind is TaskEventKind.SUCCEEDED:
            stats = self._of(task.name)
            stats.step(now).succeeded += 1
            stats.successes += 1
            stats.failures, stats.retries, stats.succeeded_at = 0, 0, now
        elif kind is TaskEventKind.FAILED:
            stats = self._of(task.name)
            stats.step(now).failed += 1
            stats.failures += 1
            stats.successes = 0
            stats.last, stats.exception, stats.failed_at = task, task.exception, now
        # A retry without an exception is how a task waits for something.
        elif (
            kind is TaskEventKind.RETRIED
            and task.retries >= RETRIES_MIN
            and task.exception not in {"", "None"}
        ):
            stats = self._of(task.name)
            stats.retries += 1
            stats.last, stats.exception, stats.failed_at = task, task.exception, now

    def _of(self, name: str) -> NameOutcomes:
        if name in self.by_name:
            self.by_name.move_to_end(name)
        else:
            self.by_name[name] = NameOutcomes()
        return self.by_name[name]
