"""Rules: why do the slots of the workers not take the tasks that wait?"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from shlex import quote
from typing import Final

from cyme.features.diagnosis.rules.case import BUSY_S, MINUTE_S, PATIENCE_S, Case, Verdict, names
from cyme.features.diagnosis.rules.consuming import SETTLED_S
from cyme.features.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.features.diagnosis.rules.holding import limited, runs_text
from cyme.features.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.features.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.status import InstanceState
from cyme.monitoring.reserved import queue_of
from cyme.text.words import counted, does, duration, listed

#: A task may hang if it has run ``LONGER`` times its usual time, ``LONGER_THAN_ALL`` times the
#: longest recent run of its name, and at least ``LONG_S`` seconds.
LONGER: Final = 5.0
LONGER_THAN_ALL: Final = 2.0
LONG_S: Final = 60.0

#: Maximum number of tasks that a finding lists.
_SHOWN_MAX: Final = 5

_Running = Sequence[tuple[WorkerFacts, HeldTask]]


def slots_busy(case: Case) -> Verdict:
    """All slots are busy, and the waiting tasks will not start within a minute."""
    blocked = next((each for each in case.consuming if _is_blocked(case.facts, each)), None)
    if blocked is not None:
        return _blocks(case, blocked)
    free = [each for each in case.consuming if each.has_free_slot and not each.reserved]
    if free:
        return f"{does(names(free), 'have')} a free slot"
    if not case.consuming or not case.waiting:
        return None
    silent = next((each for each in case.consuming if not (each.answer or each.is_busy)), None)
    return _all_busy(case) if silent is None else _without_answer(case, silent)


def _without_answer(case: Case, worker: WorkerFacts) -> Finding | None:
    if not case.waits:
        return None
    if not worker.is_silent:
        return _frozen(case, worker)
    return _blocks(case, worker) if (worker.slots or 1) > 1 else _silent(case, worker)


def _frozen(case: Case, worker: WorkerFacts) -> Finding | None:
    """Return the finding of a worker that neither answers nor takes tasks."""
    idle_s = worker.state_s if worker.took_s is None else worker.took_s
    is_old = (case.queue.oldest_s or 0.0) >= BUSY_S
    if idle_s < BUSY_S or not (is_old or (case.queue.depth_before and worker.is_heard)):
        return None
    return Finding(
        cause=Cause.INSTANCE_NOT_RUNNING,
        reason=f"{worker.instance} does not answer, and takes no tasks from {case.queue.name}.",
        evidence=case.evidence(f"{worker.instance} has taken no task for {duration(idle_s)}"),
        remedy=worker.remedy(RemedyAction.RESTART),
        advice=f"Its process may be stopped or blocked: see 'cyme stack {worker.instance}'.",
        instances=(worker.instance,),
        is_certain=False,
    )


def _all_busy(case: Case) -> Finding | None:
    facts = case.facts
    running = [(worker, task) for worker in case.consuming for task in worker.active]
    running.sort(key=lambda each: -facts.age(each[1].began_at))
    is_full = all(each.is_busy for each in case.consuming)
    same_s = facts.age(running[-1][1].began_at) if is_full else 0.0
    is_held_up = same_s >= BUSY_S and _is_held_up(case, running, same_s)
    uuids = {task.uuid for _, task in running}
    is_seen_waiting = same_s >= BUSY_S and not uuids.isdisjoint(facts.awaiting)
    if is_seen_waiting or (is_held_up and uuids <= facts.parents):
        return _deadlock(case, running, is_certain=is_seen_waiting and bool(uuids & facts.parents))
    if not (is_held_up or case.is_overloaded):
        return None
    task_names = listed(list(dict.fromkeys(task.name for _, task in running))) or "short tasks"
    reason = f"{_which(sum(each.slots_max or 1 for each in case.consuming))} busy with {task_names}"
    if is_held_up:
        reason += f" for {duration(same_s)}"
    reason += f", and {case.waiting} more {'waits' if case.waiting == 1 else 'wait'}."
    if case.queue.is_growing and not is_held_up:
        reason += " Tasks arrive faster than they finish."
    hanging = next((task for _, task in running if hangs(facts, task)), None)
    advice = (
        "" if hanging is None else "The task runs much longer than usual: check where it hangs."
    )
    if is_held_up and (oldest := running[0][1]).name not in facts.usual_s and not advice:
        advice = (
            f"No run of {oldest.name} is known to have ended. If it hangs, "
            f"'cyme stack {quote(oldest.uuid)}' shows where."
        )
    return Finding(
        cause=Cause.SLOTS_BUSY,
        reason=reason,
        evidence=_evidence(case, running),
        remedy=Remedy(RemedyAction.STACK, task=hanging.uuid)
        if hanging
        else case.one_more(case.consuming[0]),
        advice=advice,
        instances=names(case.consuming),
        tasks=tuple(task.uuid for _, task in running[:_SHOWN_MAX]),
    )


def _is_held_up(case: Case, running: _Running, same_s: float) -> bool:
    """Return whether the running tasks keep the others waiting for a minute or more.

    A queue still drains if its tasks take their usual time and that is less than a minute.
    """
    facts = case.facts
    is_ordinary = any(
        task.name in facts.usual_s
        and facts.usual_s[task.name] < MINUTE_S
        and facts.age(task.began_at) <= LONGER_THAN_ALL * facts.longest(task.name)
        for _, task in running
    )
    rounds = ceil(case.waiting / len(running))
    return not is_ordinary and same_s * (1 + rounds) >= MINUTE_S


def _which(slots: int) -> str:
    return {1: "The only slot is", 2: "Both slots are"}.get(slots, f"All {slots} slots are")


def _evidence(case: Case, running: _Running) -> tuple[Evidence, ...]:
    some = running[:_SHOWN_MAX]
    return case.evidence(*(f"{runs_text(case.facts, *each)} ({each[1].uuid})" for each in some))


def _deadlock(case: Case, running: _Running, *, is_certain: bool) -> Finding:
    task_names = listed(list(dict.fromkeys(task.name for _, task in running)))
    return Finding(
        cause=Cause.SUBTASK_DEADLOCK,
        reason=(
            f"{_which(len(running))} busy with {task_names}, waiting for the results of subtasks "
            "that have no free slot."
        ),
        evidence=_evidence(case, running),
        remedy=case.one_more(case.consuming[0]),
        advice=(
            "More slots help only until such tasks fill them too. Use a chain or a chord instead "
            "of get(), or route the subtasks to a queue that has its own workers."
        ),
        instances=names(case.consuming),
        tasks=tuple(task.uuid for _, task in running[:_SHOWN_MAX]),
        is_certain=is_certain,
    )


def pool_stalled(case: Case) -> Verdict:
    """A worker has received tasks, and its pool starts none."""
    for worker in case.consuming:
        is_idle = not worker.active and all(each.began_at is None for each in worker.seen)
        has_waited = min(worker.took_s or 0.0, worker.state_s) >= SETTLED_S
        if worker.answer and worker.reserved and is_idle and has_waited and not worker.done_lately:
            return _pool_stalled(case, worker)
    return None


def _pool_stalled(case: Case, worker: WorkerFacts) -> Finding:
    seen = [
        (
            f"{worker.instance} runs no task, and received its last one "
            f"{duration(worker.took_s or 0)} ago"
        )
    ]
    why, action, advice = "its pool does not accept them", RemedyAction.RESTART, ""
    if worker.late_starts:
        seen.append(f"it logged 'Timed out waiting for UP message' {worker.late_starts} times")
        why, action = "its pool processes are killed before they have started", RemedyAction.LOGS
        advice = "Raise worker_proc_alive_timeout, or do less in worker_process_init."
    return Finding(
        cause=Cause.SLOTS_UNUSED,
        reason=f"{worker.instance} does not start the tasks that it has reserved: {why}.",
        evidence=case.evidence(*seen),
        remedy=worker.remedy(action),
        advice=advice,
        instances=(worker.instance,),
    )


def slots_unused(case: Case) -> Verdict:
    """A worker runs fewer tasks than it has slots, although more wait for it."""
    for worker in case.consuming:
        answer, slots = worker.answer, worker.slots_max or 1
        if answer and 0 < len(answer.active) < slots and _leaves_slots(case, worker, answer):
            takes = (
                f"it reserves at most {counted(answer.prefetch or 0, 'message')} (prefetch count)"
            )
            return Finding(
                cause=Cause.SLOTS_UNUSED,
                reason=f"{worker.instance} uses {len(answer.active)} of its {slots} slots, "
                f"although tasks of {case.queue.name} wait.",
                evidence=case.evidence(
                    runs_text(case.facts, worker, answer.active[0]),
                    *([takes] if answer.prefetch else []),
                ),
                remedy=worker.remedy(RemedyAction.RESTART),
                advice=(
                    "An autoscaling worker can stay small after a lost connection. If that happens "
                    "again, set min_concurrency to max_concurrency."
                ),
                instances=(worker.instance,),
            )
    return None


def _leaves_slots(case: Case, worker: WorkerFacts, answer: WorkerAnswer) -> bool:
    """Return whether a worker's slots stay free for longer than the gap between two tasks."""
    queue, prefetch = case.queue, answer.prefetch
    is_filled = bool(queue.depth and queue.depth_before)
    is_full_of_others = limited(worker, answer) or (prefetch and answer.scheduled >= prefetch)
    if worker.state_s < SETTLED_S or is_full_of_others or not (is_filled or answer.reserved):
        return False
    unacknowledged = sum(not task.is_acknowledged for task in answer.tasks)
    if is_filled and prefetch and unacknowledged >= prefetch and not answer.reserved:
        return True
    began_s = min(case.facts.age(task.began_at) for task in answer.active)
    if answer.reserved:  # a pool takes a while to grow
        return min(began_s, worker.took_s or 0.0) >= SETTLED_S
    return min(began_s, began_s if worker.took_s is None else worker.took_s) >= PATIENCE_S


def _is_blocked(facts: Facts, worker: WorkerFacts) -> bool:
    """Return whether one task blocks a whole worker, as a greenlet that waits in C code does."""
    if worker.answer is not None or not worker.is_silent or (worker.slots or 1) == 1:
        return False
    is_sure = worker.state is InstanceState.UNRESPONSIVE
    return is_sure or any(facts.age(task.began_at) >= LONG_S for task in worker.active)


def _blocks(case: Case, worker: WorkerFacts) -> Finding:
    running = sorted(worker.active, key=lambda task: -case.facts.age(task.began_at))[:_SHOWN_MAX]
    name = worker.instance
    return Finding(
        cause=Cause.TASK_HANGS,
        reason=f"{name} hangs: one of its tasks blocks all the others.",
        evidence=case.evidence(
            *(f"{runs_text(case.facts, worker, task)} ({task.uuid})" for task in running),
            f"{name} does not answer meanwhile",
        ),
        remedy=worker.remedy(RemedyAction.RESTART_NOW),
        advice=(
            "That drops the worker's running tasks. A blocking call in C code stops all greenlets "
            f"of a worker; the prefork pool does not have this problem. 'cyme stack {name}' shows "
            "where it hangs."
        ),
        instances=(name,),
        tasks=tuple(task.uuid for task in running),
    )


def _silent(case: Case, worker: WorkerFacts) -> Finding:
    """Return the finding for a worker that cannot answer while it is busy, such as a solo one."""
    return Finding(
        cause=Cause.SLOTS_BUSY,
        reason=f"{worker.instance} is busy, and does not answer meanwhile.",
        evidence=(Evidence(worker.reason, age_s=worker.heard_s), *case.evidence()),
        remedy=worker.remedy(RemedyAction.STACK),
        advice=(
            "A solo worker answers only between tasks. The stack shows what it is doing. With the "
            "prefork or threads pool, it would answer during a task too."
        ),
        instances=(worker.instance,),
        is_certain=False,
    )


def hangs(facts: Facts, task: HeldTask) -> bool:
    """Return whether a task runs much longer than others of its name."""
    usual_s = facts.usual_s.get(task.name)
    return usual_s is not None and facts.age(task.began_at) > max(
        LONG_S, LONGER * usual_s, LONGER_THAN_ALL * facts.longest(task.name)
    )


def task_hangs(facts: Facts, worker: WorkerFacts, task: HeldTask) -> Finding:
    return Finding(
        cause=Cause.TASK_HANGS,
        queue=queue_of(task, worker.queues),
        app=worker.app,
        name=task.name,
        reason=f"{task.name} runs much longer than usual on {worker.instance}.",
        evidence=(Evidence(f"{runs_text(facts, worker, task)} ({task.uuid})"),),
        remedy=worker.remedy(RemedyAction.STACK, task.uuid),
        advice=(
            f"The stack shows where it hangs. 'cyme cancel {task.uuid} --terminate' ends it; "
            "task_time_limit ends such tasks automatically."
        ),
        instances=(worker.instance,),
        tasks=(task.uuid,),
    )
