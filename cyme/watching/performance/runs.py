"""A run: one try of a task that has ended, with everything that was measured of it."""

from __future__ import annotations

from typing import Final, NamedTuple

from msgspec import Struct

from cyme.models.task_events import FAILED, RETRIED, SUCCEEDED, TaskEvent
from cyme.models.tasks import TaskState
from cyme.watching.attempts.record import UNMEASURED
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot

#: The release of the workers that an app had before its first release.
FIRST_CODE: Final = 0
#: The release of a run that was recorded before the history had these figures.
UNKNOWN_RELEASE: Final = -1

#: The events that end a run.
ENDS: Final = frozenset({SUCCEEDED, FAILED, RETRIED})

#: Longer run times count as this many seconds, so that their squares stay finite.
RUN_S_MAX: Final = 1e9


class Series(NamedTuple):
    """The runs of one name under one release of its app."""

    app: str
    name: str
    release: int


class Run(Struct, frozen=True, array_like=True, gc=False):
    """A figure that was not measured is None.

    Attributes:
        at: When it ended, in seconds since 1970 UTC.
        wait_s: The time from its sending or its ETA, or else from its receipt, to its start.
        is_wait_whole: Whether that includes its time in the queue.
        peak_bytes: How far the memory of its process rose above the size at its start.
        kept_bytes: How much larger its process was afterwards; negative if it was smaller.
    """

    series: Series
    uuid: str
    at: float
    has_failed: bool = False
    is_retried: bool = False
    wait_s: float | None = None
    run_s: float | None = None
    cpu_s: float | None = None
    peak_bytes: int | None = None
    kept_bytes: int | None = None
    is_wait_whole: bool = False


def ended_run(task: SeenTask, event: TaskEvent, series: Series) -> Run:
    """Return the run that one of the ``ENDS`` reports."""
    due_at, held_at, started_at = task.times_of(event)
    ready_at = due_at or held_at
    wait_s = None
    if started_at is not None and ready_at is not None:
        wait_s = max(0.0, started_at - ready_at)
    usage = event.usage or UNMEASURED
    return Run(
        series,
        task.uuid,
        event.at,
        event.kind is FAILED,
        event.kind is RETRIED,
        wait_s,
        _run_s(event.runtime_s, started_at, event.at),
        usage.cpu_s,
        usage.peak_bytes,
        usage.kept_bytes,
        wait_s is not None and due_at is not None,
    )


def earlier_run(task: TaskSnapshot) -> Run:
    """Return the last run of a task that an earlier Cyme has recorded."""
    return Run(
        Series(task.app or "", task.name, UNKNOWN_RELEASE),
        task.uuid,
        task.at,
        has_failed=task.state == TaskState.FAILURE,
        wait_s=task.waited_s,
        run_s=_run_s(task.runtime_s, task.started_at, task.at),
    )


def _run_s(reported_s: float | None, started_at: float | None, ended_at: float) -> float | None:
    """Celery reports the run time only of a task that succeeds."""
    if reported_s is not None:
        return min(reported_s, RUN_S_MAX)
    return None if started_at is None or started_at > ended_at else ended_at - started_at
