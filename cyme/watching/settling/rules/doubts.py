"""Chooses the open tasks that are worth a question to their workers and their broker.

A question costs each worker something, and most open tasks simply run or wait. So only a sign
against a task's state raises a doubt, and each answer doubles the pause until the next question.
"""

from __future__ import annotations

from typing import Final

from cyme.models.task_events import LOST, RECEIVED, STARTED, TaskEventKind
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.settling.rules.inputs import QuietTask, Signs
from cyme.watching.settling.rules.processes import ORDER_MARGIN_S, Process, process_by_signs

#: No task is in doubt that had an event within this many seconds.
QUIET_S: Final = 3.0

#: A task that should have had its next event is in doubt after this many seconds.
OVERDUE_S: Final = 30.0

#: The longest pause between two questions about a task, in seconds.
PAUSE_S_MAX: Final = 300.0


def is_steady(worker: WorkerRecord, now: float) -> bool:
    """Return whether the heartbeats of a worker show that it runs."""
    return worker.beats and worker.left_at is None and not worker.is_silent(now)


def counts_down(task: SeenTask, followed_since: float, now: float) -> bool:
    """Return whether a task just waits for its ETA, which a large fleet has many of for days.

    Args:
        followed_since: From when on its worker is steady, and none of its events is missing.
    """
    return task.kind is RECEIVED and task.heard_at >= followed_since and (task.due_at or 0.0) > now


def has_lost_its_worker(held: QuietTask, signs: Signs) -> bool:
    """Return whether the process of a task seems to have ended. That cannot wait for a pause."""
    is_held = held.task.kind is STARTED or held.task.kind is RECEIVED
    return is_held and process_by_signs(held, signs) is not Process.MAY_HAVE_IT


def is_in_doubt(held: QuietTask, signs: Signs) -> bool:
    task = held.task
    worker = signs.workers.get(task.worker_id)
    if task.kind is LOST:  # its worker may only have been cut off
        return worker is not None and worker.seen_at > task.at
    if task.kind is not STARTED and task.kind is not RECEIVED:
        return _may_have_left_broker(held, signs)
    if task.is_ignored or worker is None or max(signs.missed_at, worker.began_at) > held.seen_at:
        return True
    if task.kind is RECEIVED:
        return _is_overdue(held, signs) and not worker.active
    if not worker.beats or worker.left_at is not None:
        return _is_overdue(held, signs)
    return runs_fewer(worker, len(signs.started.get(task.worker_id, ())))


def runs_fewer(worker: WorkerRecord, started: int) -> bool:
    """Return whether a worker counts fewer running tasks than its events have left open."""
    return worker.beats and worker.left_at is None and worker.active < started


def is_purged(task: SeenTask, signs: Signs) -> bool:
    """Return whether Cyme has purged the queue of a task after its last event."""
    return signs.purged_at.get(task.queue, 0.0) > (task.heard_at or task.at)


def pause_s(task: SeenTask, now: float) -> float:
    """Return for how long a task is left alone after a question that has changed nothing."""
    # A verdict may have requeued the task long after its last event.
    changed_at = task.at if task.kind is TaskEventKind.REQUEUED else task.heard_at or task.at
    return min(PAUSE_S_MAX, max(ORDER_MARGIN_S, now - changed_at))


def _may_have_left_broker(held: QuietTask, signs: Signs) -> bool:
    task = held.task
    if task.queue in signs.filled:
        return False
    if is_purged(task, signs):
        return True
    if task.kind is TaskEventKind.PARKED:
        return False  # Cyme does not read the lines of limits for this
    return _is_overdue(held, signs)


def _is_overdue(held: QuietTask, signs: Signs) -> bool:
    return signs.now - max(held.seen_at, held.task.due_at or 0.0) > OVERDUE_S
