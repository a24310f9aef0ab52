"""How far a worker is with the revision of its release. A deploy or a rollback waits for that."""

from __future__ import annotations

from math import inf

from cyme.hosting.supervisor.managed_instance import ManagedInstance
from cyme.models import releases
from cyme.models.records import Release
from cyme.models.status import IN_TURN, NOT_TAKEN_UP, ChangeState, InstanceState
from cyme.models.workers import FAILURES_FATAL, WorkerProgress

#: Some failures are temporary, such as a port that the earlier worker still has. This many of them
#: do not count against a release.
PASSING_FAILURES_FREE = 3

#: A worker is idle when it has used next to no processor time for this long, in seconds.
IDLE_AFTER_S = 5.0

#: A worker that hangs in its start blocks its successor this many seconds after TERM.
BLOCKS_S = 2.0

_FAILING = frozenset({InstanceState.BACKOFF, InstanceState.DISABLED, InstanceState.UNKNOWN})


def progress_of(
    managed: ManagedInstance, *, is_broker_up: bool, now: float, wall: float
) -> WorkerProgress:
    memory = managed.memory
    desired = managed.desired
    process = managed.memory.process
    is_running = memory.state is InstanceState.RUNNING
    is_new = process is not None and not managed.fallback and process.digest in {"", desired.digest}
    passing = memory.record.delays if is_broker_up else 0
    failed = memory.record.failures + max(0, passing - PASSING_FAILURES_FREE)
    failures = failed if memory.failed_with == desired.settings else 0
    trouble = memory.trouble
    if cannot_start := managed.load_error or ("" if desired.runs else desired.why_not):
        failures = FAILURES_FATAL
        trouble = cannot_start
    silent_since = memory.silent_since if desired.answers_when_busy else None
    if memory.state is InstanceState.STARTING:
        silent_since = memory.since
    status = managed.process_status
    finishing = status.finishing.tasks if status and status.finishing else ()
    is_idle = managed.worked is not None and now - managed.worked.at >= IDLE_AFTER_S
    return WorkerProgress(
        instance=managed.name,
        is_current=is_new and is_running,
        is_failing=memory.state in _FAILING or not is_broker_up or (failed > 0 and not is_running),
        failures=failures,
        trouble=trouble,
        up_s=now - (memory.answered_since or memory.since) if is_new and is_running else 0.0,
        silent_s=now - silent_since if is_new and silent_since is not None else 0.0,
        is_idle=is_idle and memory.state is InstanceState.STARTING,
        started_at=wall - status.age_s if is_new and status is not None else None,
        start_took_s=memory.start_took_s,
        blocking_pid=_blocking_pid(managed, now),
        overflow=managed.overflows.get(desired.digest),
        stopping_s=now - memory.stop.since if memory.stop else 0.0,
        stopping_for=min(finishing, key=lambda task: task.began_at or inf, default=None),
    )


def _blocking_pid(managed: ManagedInstance, now: float) -> int | None:
    """Return the pid of a stopping worker that never got ready, and so has no tasks."""
    stop = managed.memory.stop
    status = managed.process_status
    if stop is None or status is None or not status.pids:
        return None
    may_have_tasks = stop.was_silent or managed.memory.answered_since is not None
    return None if may_have_tasks or now - stop.since < BLOCKS_S else status.pids[0]


def held_change(managed: ManagedInstance, release: Release | None) -> tuple[ChangeState, str]:
    """Return whether a release keeps the app's settings from a worker, and why."""
    if release is None or not releases.is_pending(release, managed.name):
        return ChangeState.NONE, ""
    if not releases.affects(release, managed.record.spec):
        return ChangeState.NONE, ""
    if releases.is_blocked(release):
        return ChangeState.BLOCKED, f"{NOT_TAKEN_UP}: {release.reason}"
    return ChangeState.QUEUED, f"release {release.number} has not reached it: each worker {IN_TURN}"
