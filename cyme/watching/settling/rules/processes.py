"""Decides whether the process that has reported a task still has it.

Laws:

* a branch knows the processes that it has started. An earlier worker that lists its tasks has those
  and no others, regardless of its age;
* a node name is a label, so an answer counts only if it is from the process of the task;
* a worker that has announced its shutdown is silent, and may still finish the tasks that it
  counted then. That ends a while after a gap, if another process answers under its name;
* a silence counts only once the worker has had the time to reconnect after a gap;
* a silent worker that keeps its connection may only be frozen or blocked.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from cyme.models.inspection import TASKS_MAX, Holding, WorkerAnswer
from cyme.models.task_events import STARTED
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger.heard_workers import (
    PERIODS_MISSED_MAX,
    WORKER_KEPT_S,
    Break,
    WorkerRecord,
)
from cyme.watching.settling.rules.inputs import Evidence, QuietTask, Signs, Supervised

#: If two signs of a worker are within this many seconds, their order is unknown.
ORDER_MARGIN_S: Final = 2.0

#: Celery waits up to 30 seconds between two tries to reconnect.
RECONNECT_S: Final = 60.0

#: The connection of a lost machine may stay open for long, so it counts only for so many seconds.
FROZEN_S_MAX: Final = 300.0


class Process(Enum):
    """What has become of the process that had a task."""

    MAY_HAVE_IT = auto()
    HAS_RELEASED_IT = auto()  # it runs, and does not have the task
    HAS_ENDED = auto()  # a supervisor has seen its end, or it has fallen silent
    HAS_VANISHED = auto()  # nothing shows how and when it has ended


def process_by_signs(held: QuietTask, signs: Signs) -> Process:
    """Return what the supervisor or the events say. An answer may still correct the events."""
    task = held.task
    if (supervised := signs.supervised.get(task.worker)) is not None:
        return Process.HAS_ENDED if _is_left(task, supervised) else Process.MAY_HAVE_IT
    worker = signs.workers.get(task.worker_id)
    if signs.missed_at > held.seen_at and signs.now - signs.missed_at < RECONNECT_S:
        return Process.MAY_HAVE_IT
    if worker is not None and _has_fallen_silent(held, worker, signs.now):
        return Process.MAY_HAVE_IT if _may_be_frozen(worker, signs) else Process.HAS_ENDED
    silent_s = signs.now - max(held.seen_at, worker.seen_at if worker else 0.0)
    is_abandoned = silent_s > WORKER_KEPT_S and task.worker not in signs.connected
    return Process.HAS_VANISHED if is_abandoned else Process.MAY_HAVE_IT


def process_of(held: QuietTask, evidence: Evidence) -> Process:
    """Return what all evidence says about the process of a task."""
    task = held.task
    signs = evidence.signs
    by_signs = process_by_signs(held, signs)
    supervised = signs.supervised.get(task.worker)
    if supervised is not None and (by_signs is Process.HAS_ENDED or task.uuid in supervised.listed):
        return by_signs
    if evidence.is_broker_away or evidence.listed.get(task.uuid) == task.worker:
        return Process.MAY_HAVE_IT
    answer = None if task.worker in signs.shared else evidence.answers.get(task.worker)
    if answer is not None and is_from_process_of(held, answer, signs.now):
        is_unsure = may_omit(answer, task) or task.worker in signs.delayed
        return Process.MAY_HAVE_IT if is_unsure else Process.HAS_RELEASED_IT
    if by_signs is not Process.MAY_HAVE_IT:
        return Process.HAS_RELEASED_IT if has_ended_before(task, signs) else by_signs
    if _is_idle(held, signs):
        return Process.HAS_RELEASED_IT
    has_successor = answer is not None and answer.own_count is not None and supervised is None
    return _beside_successor(held, signs) if has_successor else Process.MAY_HAVE_IT


def is_from_process_of(held: QuietTask, answer: WorkerAnswer, now: float) -> bool:
    """Return whether the process that has answered is the one that has reported a task."""
    count = answer.own_count
    if count is None or held.task.pid not in {None, count.pid}:
        return False
    # Containers have the same pid, so only an uptime shows a successor.
    return now - count.uptime_s < (held.task.heard_at or held.task.at) + ORDER_MARGIN_S


def may_omit(answer: WorkerAnswer, task: SeenTask) -> bool:
    """Return whether a worker may have a task that its answer lacks."""
    if task.kind is STARTED:
        return Holding.ACTIVE in answer.missing or len(answer.active) >= TASKS_MAX
    return may_omit_waiting(answer, task.name)


def may_omit_waiting(answer: WorkerAnswer, name: str) -> bool:
    """Return whether the answer of a worker may lack a task of some name that waits there."""
    if answer.missing:
        return True
    is_cut = len(answer.active) + answer.reserved + answer.scheduled > len(answer.tasks)
    # Celery lists no task that waits for a rate limit.
    return is_cut or len(answer.tasks) >= TASKS_MAX or name in answer.rate_limits


def break_after(task: SeenTask, worker: WorkerRecord) -> Break | None:
    """Return the first time that a worker came online without a shutdown, after a task's event."""
    return next((each for each in worker.breaks if each.back_at > task.heard_at), None)


def has_ended_before(task: SeenTask, signs: Signs) -> bool:
    """Return whether a worker that has ended had already shown that it no longer ran a task."""
    worker = _sole_process(task, signs)
    was_idle = worker is not None and worker.idle_at > task.heard_at + ORDER_MARGIN_S
    return was_idle or task.uuid in signs.released


def _is_left(task: SeenTask, supervised: Supervised) -> bool:
    since = supervised.since
    if task.uuid in supervised.listed:
        return False
    if since is None or since > task.heard_at + ORDER_MARGIN_S:
        return True
    # A killed worker is replaced at once, so only the pid distinguishes it from its successor.
    is_near = since > task.heard_at - ORDER_MARGIN_S
    return is_near and bool(supervised.pids) and task.pid not in {None, *supervised.pids}


def _has_fallen_silent(held: QuietTask, worker: WorkerRecord, now: float) -> bool:
    if now - held.listed_at < worker.period_s * PERIODS_MISSED_MAX and worker.beats:
        return False
    if worker.left_at is not None:
        return held.task.kind is not STARTED and worker.is_silent(now)
    if worker.is_replaced(now):
        return True
    is_disconnected = worker.disconnected_at > max(held.seen_at, worker.seen_at)
    if not worker.is_silent(now) and (worker.beats or not is_disconnected):
        return False
    # A solo worker is silent as long as it runs a task.
    return is_disconnected or worker.heartbeat_at > held.task.heard_at


def _may_be_frozen(worker: WorkerRecord, signs: Signs) -> bool:
    is_connected = worker.id in signs.connected_ids and not worker.is_followed
    return is_connected and signs.now - worker.seen_at < FROZEN_S_MAX


def _beside_successor(held: QuietTask, signs: Signs) -> Process:
    """Return what it means that another process has answered under the task's node name."""
    task = held.task
    worker = signs.workers.get(task.worker_id)
    if worker is None or worker.first_seen_at > task.heard_at:
        return Process.HAS_VANISHED  # this branch has not heard its process at all
    if break_after(task, worker) is not None:
        return Process.HAS_ENDED
    # After a shutdown under the same name and pid, the record is that of the successor.
    has_left = worker.began_at > task.heard_at
    if has_left and (task.kind is not STARTED or signs.now - worker.began_at > WORKER_KEPT_S):
        return Process.HAS_VANISHED
    is_end_missed = held.seen_at < signs.missed_at <= signs.now - RECONNECT_S
    if is_end_missed and (has_left or worker.left_at is not None):
        return Process.HAS_VANISHED
    return Process.MAY_HAVE_IT


def _is_idle(held: QuietTask, signs: Signs) -> bool:
    """Return whether a later heartbeat or the shutdown of the task's process leaves no task."""
    worker = _sole_process(held.task, signs)
    if worker is None:
        return False
    if worker.left_at is not None and worker.unfinished <= 0:
        return True
    is_idle_now = worker.left_at is None and not worker.active
    idle_at = worker.heartbeat_at if is_idle_now else worker.idle_at
    return idle_at > held.seen_at + ORDER_MARGIN_S


def _sole_process(task: SeenTask, signs: Signs) -> WorkerRecord | None:
    """Return the worker of a started task, if its counts are current and of that process alone."""
    worker = signs.workers.get(task.worker_id)
    if worker is None or task.kind is not STARTED or task.worker in signs.delayed:
        return None
    is_mixed = task.worker in signs.shared and not worker.statement.identity
    is_successor = worker.is_start_heard and worker.began_at > task.heard_at
    return None if is_mixed or is_successor else worker
