"""Describes in one sentence what the record of a task says about it."""

from __future__ import annotations

from typing import Final

from cyme.models.tasks import TaskState
from cyme.monitoring.vitals import TaskSighting
from cyme.text.words import duration

_OVER: Final = {
    "SUCCESS": "has succeeded",
    "FAILURE": "has failed",
    "REVOKED": "was revoked",
    "REJECTED": "was rejected",
    "LOST": "is lost: its worker ended while it ran",
}


def over(task: TaskSighting, now: float) -> str:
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


def unlocated(task: TaskSighting | None, now: float) -> str:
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
        return f"It has returned from {worker} to the broker, and no worker has reported it since."
    step = "started" if task.state == TaskState.STARTED else "received"
    return f"{worker} {step} it {ago} ago. Cyme cannot tell yet whether it has ended."
