"""Says where one task is, and which findings may concern it."""

from __future__ import annotations

from typing import Final

from cyme.base.text.words import duration
from cyme.models.tasks import TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.rules.findings import (
    TASKS_MAX,
    Cause,
    Diagnosis,
    Finding,
    stops_a_queue,
)

_OVER: Final = {
    "SUCCESS": "has succeeded",
    "FAILURE": "has failed",
    "REVOKED": "was revoked",
    "REJECTED": "was rejected",
    "LOST": "is lost: its worker ended while it ran",
}


def over(task: TaskSnapshot, now: float) -> str:
    """Return how a task ended; empty if it has not ended."""
    if task.state == TaskState.UNKNOWN:
        return (
            f"{task.name or 'The task'} has ended, and its outcome is unknown: {task.exception}. "
            "Check what it has done before you send it again."
        )
    if task.state not in _OVER:
        return ""
    ago = "" if task.ended_at is None else f" {duration(max(0.0, now - task.ended_at))} ago"
    where = f" on {task.instance}" if task.instance else ""
    why = f": {task.exception}" if task.exception and task.state == "FAILURE" else ""
    if "(SIGKILL)" in why:
        why += ", possibly because the machine ran out of memory"
    return f"{task.name or 'The task'} {_OVER[task.state]}{where}{ago}{why}."


def unlocated(task: TaskSnapshot | None, now: float) -> str:
    """Return what is known of an open task that no worker is known to have."""
    if task is None:
        return (
            "Cyme has no record of it. It may wait in a queue, may have been sent elsewhere, or "
            "may have run while no event arrived."
        )
    if not task.worker:
        return "No worker has reported it. It may wait in its queue, or was sent elsewhere."
    worker = task.instance or task.worker
    ago = duration(max(0.0, now - task.at))
    if task.state == TaskState.RETRY:
        return f"It asked for a retry on {worker} {ago} ago, and no worker has reported that retry."
    if task.state == TaskState.PENDING and task.exception:
        return f"{worker} no longer has it. It has ended, or the broker delivers it again."
    if task.state == TaskState.PENDING:
        return f"It goes back from {worker} to the broker, and no worker has reported it since."
    step = "started" if task.state == TaskState.STARTED else "received"
    return f"{worker} {step} it {ago} ago. Cyme cannot tell yet whether it has ended."


def with_task_state(diagnosis: Diagnosis, uuid: str) -> Diagnosis:
    is_named = any(uuid in each.tasks for each in diagnosis.findings)
    return replace(diagnosis, task_state="" if is_named else diagnosis.state)


def without_other_tasks(diagnosis: Diagnosis, uuid: str, name: str) -> Diagnosis:
    """Keep what may hold up a task that waits. ``name`` is empty if it is not known."""
    findings = tuple(each for each in diagnosis.findings if _may_concern(each, uuid, name))
    return replace(diagnosis, findings=findings)


def _may_concern(finding: Finding, uuid: str, name: str) -> bool:
    if uuid in finding.tasks:
        return True
    if stops_a_queue(finding.cause) and finding.cause is not Cause.TASKS_STRANDED:
        return True
    names_others = 0 < len(finding.tasks) < TASKS_MAX
    return not names_others and finding.name in {"", name}
