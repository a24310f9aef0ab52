"""The one rule that settles an open task.

Laws:

* a task that a worker or the broker may still have stays open. A place that cannot be read counts
  as having it;
* a task that nothing holds has ended, and its outcome is unknown;
* a task is lost only if it had started, was acknowledged early, and its worker died while it ran,
  and if the branch has listened throughout;
* any later event of a task overrides the verdict.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from cyme.models.task_events import LOST, RECEIVED, RETRIED, SENT, STARTED, TaskEventKind
from cyme.watching.attempts.heard import WHY_LOST
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.settling.rules.doubts import is_purged, runs_fewer
from cyme.watching.settling.rules.inputs import Evidence, QuietTask
from cyme.watching.settling.rules.processes import (
    ORDER_MARGIN_S,
    Process,
    break_after,
    has_ended_before,
    is_from_process_of,
    may_omit,
    process_of,
)
from cyme.watching.workflows.rules.shape import plan_in

#: A busy worker takes its last batch of events with it. That batch has probably ended one of its
#: tasks, unless these had run for so many seconds.
LONG_RUN_S: Final = 10.0

#: The reason that is shown for a task that may wait again, and may also have ended.
MAY_HAVE_ENDED: Final = "its worker no longer has it; it has ended, or it is back at the broker"


class Settlement(NamedTuple):
    """The state that a task gets.

    Attributes:
        kind: ``LOST``, ``REQUEUED`` or ``UNKNOWN``. ``STARTED`` takes a loss back.
        is_final: Whether it rests on the end of a process. Any other verdict needs a second look,
            because a message or an event may have been on its way.
    """

    kind: TaskEventKind
    reason: str = ""
    is_final: bool = False


def verdict_on(held: QuietTask, evidence: Evidence) -> Settlement | None:
    """Return the new state of a task; None if it stays as it is."""
    task = held.task
    is_listed = task.uuid in evidence.listed
    if task.kind is LOST:
        return _of_lost(held, evidence)
    if not is_listed and _is_followed(task, evidence):
        return _unknown(WhyUnknown.FOLLOWED)
    if not is_listed and task.is_ignored:
        return _unknown(WhyUnknown.IGNORED)
    if task.kind is not STARTED and task.kind is not RECEIVED:
        return None if _may_wait(held, evidence) else _unknown(_why_gone(held, evidence))
    process = process_of(held, evidence)
    return None if process is Process.MAY_HAVE_IT else _of_left(held, evidence, process)


def _of_left(held: QuietTask, evidence: Evidence, process: Process) -> Settlement:
    """Return the state of a task that its worker does not have any more."""
    task = held.task
    has_listened = _has_listened(held, evidence, process)
    if process is Process.HAS_ENDED and has_listened:
        return _of_death(held, evidence)
    if task.kind is STARTED and task.uuid not in evidence.listed:
        if process is Process.HAS_RELEASED_IT and has_listened:
            is_cancelled = task.uuid in evidence.cancelled
            return _unknown(WhyUnknown.CANCELLED if is_cancelled else WhyUnknown.SILENT)
        if evidence.acks_late.get(task.uuid) is False:  # the broker has forgotten its message
            return _unknown(WhyUnknown.UNHEARD)
    if _may_wait(held, evidence):
        return Settlement(TaskEventKind.REQUEUED, MAY_HAVE_ENDED)
    return _unknown(_why_gone(held, evidence))


def _unknown(reason: WhyUnknown, *, is_final: bool = False) -> Settlement:
    return Settlement(TaskEventKind.UNKNOWN, reason.value, is_final)


def _has_listened(held: QuietTask, evidence: Evidence, process: Process) -> bool:
    """Return whether every event that a task's worker has sent since its last sign has arrived."""
    task = held.task
    signs = evidence.signs
    if signs.missed_at > held.seen_at or task.worker in signs.delayed:
        return False
    worker = signs.workers.get(task.worker_id)
    if worker is None:
        return task.worker in signs.supervised
    if worker.beats and held.listed_at > worker.overdue_at:
        return False  # it has answered while its events did not arrive
    # A worker that has reconnected may have ended tasks meanwhile.
    return process is Process.HAS_ENDED or worker.began_at < held.seen_at + ORDER_MARGIN_S


# --- deaths --------------------------------------------------------------------------------------


def _of_death(held: QuietTask, evidence: Evidence) -> Settlement:
    task = held.task
    acks_late = evidence.acks_late.get(task.uuid)
    if task.kind is RECEIVED or acks_late or task.uuid in evidence.listed:
        return Settlement(TaskEventKind.REQUEUED, is_final=True)
    if acks_late is None:
        return Settlement(TaskEventKind.REQUEUED, MAY_HAVE_ENDED, is_final=True)
    if task.uuid in evidence.cancelled:
        return _unknown(WhyUnknown.CANCELLED, is_final=True)
    if _may_have_ended_first(held, evidence):
        return _unknown(WhyUnknown.DIED, is_final=True)
    return Settlement(LOST, WHY_LOST, is_final=True)


def _may_have_ended_first(held: QuietTask, evidence: Evidence) -> bool:
    """Return whether a task may have ended without an event before its worker died."""
    task = held.task
    signs = evidence.signs
    worker = signs.workers.get(task.worker_id)
    if task.name in signs.silent_names:
        return True
    if worker is None:
        return task.uuid in evidence.child_at
    broken = break_after(task, worker)
    last_at = worker.seen_at if broken is None else broken.seen_at
    if task.worker_id in evidence.busy and last_at - task.heard_at < LONG_RUN_S:
        return True
    # Of a plain worker, the next step of a chain looks like any task that this one has sent.
    if evidence.child_at.get(task.uuid, 0.0) > last_at - ORDER_MARGIN_S:
        return True
    started = sum(
        each.heard_at <= last_at and not (each.is_ignored or each.name in signs.silent_names)
        for each in signs.started.get(task.worker_id, ())
        if not has_ended_before(each, signs)
    )
    return runs_fewer(worker, started) if broken is None else broken.active < started


def _of_lost(held: QuietTask, evidence: Evidence) -> Settlement | None:
    """Take a loss back if the worker was only cut off."""
    task = held.task
    answer = evidence.answers.get(task.worker)
    if answer is None or not is_from_process_of(held, answer, evidence.signs.now):
        return None
    if evidence.listed.get(task.uuid) == task.worker:
        return Settlement(STARTED, is_final=True)
    return _unknown(WhyUnknown.UNHEARD)


# --- later steps ---------------------------------------------------------------------------------


def _is_followed(task: SeenTask, evidence: Evidence) -> bool:
    """Return whether a worker has reported a step that waits for a task, or for its group."""
    plan = plan_in(task.plan) if task.plan else ()
    if not plan:
        return False
    _, _, _, group, _ = plan[0]
    awaited = {0, group} - {-1}
    later = (evidence.recent.get(uuid) for uuid, _, after, _, _ in plan if after in awaited)
    return any(each is not None and each.heard_at > task.heard_at for each in later)


# --- the broker ----------------------------------------------------------------------------------


def queues_of(task: SeenTask, of_worker: Collection[str]) -> Collection[str]:
    """Return the queues that a task may be in. Its own may be a routing key, or not known."""
    if task.queue and (task.queue in of_worker or not of_worker):
        return (task.queue,)
    return of_worker


def _may_wait(held: QuietTask, evidence: Evidence) -> bool:
    """Return whether the broker or any worker may have the message of a task."""
    task = held.task
    if task.uuid in evidence.listed or evidence.delivered is None:
        return True
    if task.uuid in evidence.delivered or _may_wait_outside_queue(task, evidence):
        return True
    names = queues_of(task, evidence.queues_of.get(task.worker, ()))
    return not names or any(_may_be_in(name, task, evidence) for name in names)


def _may_wait_outside_queue(task: SeenTask, evidence: Evidence) -> bool:
    signs = evidence.signs
    may_be_parked = task.kind is TaskEventKind.PARKED or task.name in evidence.limited
    if may_be_parked and not is_purged(task, signs):
        return True
    # Only the receipt of a retry reports its countdown.
    is_delayed = task.kind is RETRIED or (task.due_at or 0.0) > signs.now
    return is_delayed and evidence.has_delay_queues


def _may_be_in(queue: str, task: SeenTask, evidence: Evidence) -> bool:
    content = evidence.queues.get(queue)
    if content is None or not content.is_empty:
        return True
    signs = evidence.signs
    nodes = [
        node
        for node, queues in evidence.queues_of.items()
        if node in signs.connected and (queue in queues or not queues)
    ]
    if (content.consumers or 0) > len(nodes):
        return True
    return any(_may_hide(node, task, evidence) for node in nodes)


def _may_hide(node: str, task: SeenTask, evidence: Evidence) -> bool:
    answer = evidence.answers.get(node)
    signs = evidence.signs
    return answer is None or node in signs.shared or node in signs.delayed or may_omit(answer, task)


def _why_gone(held: QuietTask, evidence: Evidence) -> WhyUnknown:
    task = held.task
    if task.uuid in evidence.cancelled:
        return WhyUnknown.CANCELLED
    if is_purged(task, evidence.signs):
        return WhyUnknown.PURGED
    if task.kind is SENT and evidence.signs.missed_at < held.seen_at:
        return WhyUnknown.UNRECEIVED
    return WhyUnknown.UNHEARD
