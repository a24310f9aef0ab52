"""Rules: why do the slots of the workers not take the tasks that wait?"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil, inf
from shlex import quote
from statistics import mode
from typing import Final

from cyme.base.text.words import counted, does, duration, listed
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules.case import (
    LASTING_S,
    MINUTE_S,
    STALLED_AFTER_S,
    STANDSTILL_S,
    Case,
    CheckResult,
    names,
)
from cyme.watching.diagnosis.rules.consuming import SETTLED_S
from cyme.watching.diagnosis.rules.findings import ASK_AGAIN, SHOWN_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.holding import (
    LONG_S,
    LONGER_THAN_ALL,
    blocks_limit,
    hangs,
    obstacle,
    runs_text,
)
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt, Fallback
from cyme.watching.queues.reserved import queue_of
from cyme.worker_protocol.workload import Obstacle

#: A slot counts as idle if it loses this many seconds between two tasks.
BETWEEN_TASKS_S: Final = 0.5

#: A pool counts as idle if its tasks take at most this part of its time.
USED_PART: Final = 1 / 3

#: A batch is a finding after this many seconds if no task of its name has ever ended.
UNKNOWN_S: Final = 300.0

#: Tasks that run much longer than usual and delay no other are a finding after this many seconds,
#: or from this number.
HUNG_FINDING_AFTER_S: Final = 600.0
HUNG_MIN: Final = 3

#: Maximum number of tasks that one command ends.
_ENDED_MAX: Final = 20

_Running = Sequence[tuple[WorkerFacts, HeldTask]]


def slots_busy(case: Case) -> CheckResult:
    """All slots are busy, and the waiting tasks will not start within a minute."""
    blocked = next((each for each in case.consuming if _is_blocked(case.facts, each)), None)
    if blocked is not None:
        return _blocks(case, blocked)
    free = [each for each in case.consuming if each.has_free_slot and not each.reserved]
    if free:
        return f"{does(names(free), 'have')} a free slot"
    if not case.consuming or not case.waiting or (pool_stalled(case) and _is_idle(case)):
        return None
    if slots_unused(case) and not any(each.is_busy for each in case.consuming):
        return None
    silent = next((each for each in case.consuming if not (each.answer or each.is_busy)), None)
    return _all_busy(case) if silent is None else _without_answer(case, silent)


def _is_idle(case: Case) -> bool:
    return not any(each.active or each.done_lately for each in case.consuming)


def _without_answer(case: Case, worker: WorkerFacts) -> Finding | None:
    if not case.waits:
        return None
    if not worker.is_silent:
        return _frozen(case, worker)
    return _blocks(case, worker) if (worker.model.slots or 1) > 1 else _silent(case, worker)


def _frozen(case: Case, worker: WorkerFacts) -> Finding | None:
    """Return the finding of a worker that neither answers nor takes tasks."""
    idle_s = worker.state_s if worker.took_s is None else worker.took_s
    is_old = (case.queue.oldest_s or 0.0) >= LASTING_S
    # A frozen worker's events stop too, and the age of the messages is then unknown.
    is_left = worker.took_s is not None and case.progress.unfallen_s >= STANDSTILL_S
    is_waiting = is_old or is_left or (case.queue.depth_before and worker.is_heard)
    if idle_s < LASTING_S or not (is_waiting and worker.is_asked):
        return None
    return Finding(
        cause=Cause.INSTANCE_NOT_RUNNING,
        reason=f"{worker.instance} does not answer, and takes no tasks from {case.queue.name}.",
        evidence=_evidence(
            case,
            [(worker, task) for task in worker.active],
            f"{worker.instance} has taken no task for {duration(idle_s)}",
        ),
        remedy=worker.remedy(RemedyAction.RESTART),
        advice=f"Its process may be stopped or blocked: see 'cyme stack {worker.instance}'.",
        instances=(worker.instance,),
        is_certain=False,
    )


def _all_busy(case: Case) -> CheckResult:
    facts = case.facts
    running = [(worker, task) for worker in case.consuming for task in worker.active]
    running.sort(key=lambda each: -facts.age(each[1].began_at))
    is_full = all(each.is_busy for each in case.consuming)
    same_s = facts.age(running[-1][1].began_at) if is_full else 0.0
    is_long = same_s >= LASTING_S and same_s * (1 + ceil(case.waiting / len(running))) >= MINUTE_S
    is_held_up = is_long and _is_held_up(case, [task for _, task in running], same_s)
    uuids = {task.uuid for _, task in running}
    is_seen_waiting = same_s >= LASTING_S and not uuids.isdisjoint(facts.awaiting)
    if is_seen_waiting or (is_long and uuids <= facts.parents):
        return _deadlock(case, running, is_certain=is_seen_waiting and bool(uuids & facts.parents))
    task_names = list(dict.fromkeys(task.name for _, task in running))
    slots = _which(case.slots)
    reason = f"{slots} busy with {listed(task_names) or 'short tasks'}"
    if not is_long and (idle := _idle_between_tasks(case)):
        return idle
    if not (is_held_up or (case.is_overloaded and not case.is_taking_batch)):
        return f"{reason.lower()[0]}{reason[1:]}, and the queue drains" if is_long else None
    odd = next((task for _, task in running if is_held_up and _is_odd(facts, task)), None)
    if odd is None and case.may_grow:
        return f"the scaler adds workers for {case.queue.name}"
    reason += f" for {duration(same_s)}" if is_held_up else ""
    reason += f", and {case.waiting} more {'waits' if case.waiting == 1 else 'wait'}."
    if case.queue.is_growing and not is_held_up:
        reason += " Tasks arrive faster than they finish."
    advice = "" if odd is None else f"{odd.name} may hang: check where it waits."
    if is_held_up and (oldest := running[0][1]).name not in facts.usual_s and not advice:
        advice = (
            f"No run of {oldest.name} is known to have ended. If it hangs, "
            f"'cyme stack {quote(oldest.uuid)}' shows where."
        )
    return Finding(
        cause=Cause.SLOTS_BUSY,
        name=mode(task.name for _, task in running) if running else "",
        reason=reason,
        evidence=_evidence(case, running, *case.largest_share),
        remedy=Remedy(RemedyAction.STACK, task=odd.uuid)
        if odd
        else case.one_more(case.consuming[0]),
        advice=advice,
        instances=names(case.consuming),
        tasks=tuple(task.uuid for _, task in running[:SHOWN_MAX] if task.uuid),
        may_pass=case.may_be_batch and not is_held_up,
    )


def _idle_between_tasks(case: Case) -> Finding | None:
    """Return the finding that a pool spends most of its time between tasks."""
    queue = case.queue
    use = case.progress.use
    # A batch that drains is no fault, however slowly its processes start.
    keeps_coming = 2 * (queue.in_rate or 0.0) > (queue.out_rate or inf)
    if use is None or not (case.is_overloaded or keeps_coming):
        return None
    slots_s = case.slots * use.within_s
    if use.busy_s > USED_PART * slots_s or slots_s - use.busy_s < BETWEEN_TASKS_S * use.runs:
        return None
    seen = (
        f"tasks have waited for {duration(use.within_s)}, and {counted(use.runs, 'run')} took "
        f"{use.busy_s / slots_s:.0%} of the time of the slots"
    )
    why = "its pool is idle between them, probably because new processes start slowly"
    return _pool_stalled(case, case.consuming[0], seen, why, RemedyAction.LOGS)


def _is_held_up(case: Case, running: Sequence[HeldTask], same_s: float) -> bool:
    """Return whether long tasks are a fault, and not a batch that takes its time.

    They are if they delay other tasks, or if one of them may hang.
    """
    facts = case.facts
    queue = case.queue
    is_short = any(
        facts.usual_s.get(task.name, MINUTE_S) < MINUTE_S
        and facts.age(task.began_at) <= LONGER_THAN_ALL * facts.longest(task.name)
        for task in running
    )
    # The rate covers a minute, so until then it includes the batch itself.
    arrives = queue.is_growing or (same_s > MINUTE_S + LASTING_S and bool(queue.in_rate))
    delays = not case.is_passing and (arrives or case.others_wait(*(it.name for it in running)))
    is_unknown = same_s >= UNKNOWN_S and any(task.name not in facts.usual_s for task in running)
    return not is_short and (delays or is_unknown or any(_is_odd(facts, each) for each in running))


def _is_odd(facts: Facts, task: HeldTask) -> bool:
    """Return whether a task runs far longer than usual, or waits long for the network."""
    if task.name not in facts.usual_s:
        return task.uuid in facts.receiving and facts.age(task.began_at) >= LONG_S
    return hangs(facts, task, least_s=LASTING_S)


def _which(slots: int) -> str:
    return {1: "The only slot is", 2: "Both slots are"}.get(slots, f"All {slots} slots are")


def _evidence(case: Case, running: _Running, *more: str) -> tuple[Evidence, ...]:
    runs = (
        runs_text(case.facts, worker, task) + (task.uuid and f" ({task.uuid})")
        for worker, task in running[:SHOWN_MAX]
    )
    return case.evidence(*runs, *more)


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
        tasks=tuple(task.uuid for _, task in running[:SHOWN_MAX]),
        is_certain=is_certain,
    )


def pool_stalled(case: Case) -> CheckResult:
    """A worker has received tasks, and its pool starts none."""
    for worker in case.consuming:
        is_idle = not worker.done_lately and all(each.began_at is None for each in worker.seen)
        has_waited = min(worker.took_s or 0.0, worker.state_s) >= SETTLED_S
        if obstacle(case.facts, worker) is Obstacle.POOL and is_idle and has_waited:
            seen = f"it runs no task, and received its last one {duration(worker.took_s or 0)} ago"
            why = "its pool does not accept them"
            return _pool_stalled(case, worker, seen, why, RemedyAction.RESTART)
    return None


def _pool_stalled(
    case: Case, worker: WorkerFacts, evidence: str, why: str, action: RemedyAction
) -> Finding:
    seen = [evidence]
    advice = "Do less in worker_process_init, or raise worker_max_tasks_per_child."
    if worker.late_starts:
        seen.append(f"it logged 'Timed out waiting for UP message' {worker.late_starts} times")
        why = "its pool processes are killed before they have started"
        action = RemedyAction.LOGS
        advice = "Raise worker_proc_alive_timeout, or do less in worker_process_init."
    return Finding(
        cause=Cause.SLOTS_UNUSED,
        reason=f"{worker.instance} does not start the tasks that it has reserved: {why}.",
        evidence=case.evidence(*seen),
        remedy=worker.remedy(action),
        advice=advice,
        instances=(worker.instance,),
    )


def slots_unused(case: Case) -> CheckResult:
    """A worker runs fewer tasks than it has slots, although more wait for it."""
    for worker in case.consuming:
        answer = worker.answer
        slots = worker.slots_max or 1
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
                    "again, give it a fixed number of processes."
                ),
                instances=(worker.instance,),
            )
    return None


def _leaves_slots(case: Case, worker: WorkerFacts, answer: WorkerAnswer) -> bool:
    """Return whether a worker's slots stay free for longer than the gap between two tasks."""
    queue = case.queue
    prefetch = answer.prefetch
    is_filled = bool(queue.depth and queue.depth_before)
    is_full_of_others = obstacle(case.facts, worker) is not Obstacle.RUNNING
    if worker.state_s < SETTLED_S or is_full_of_others or not (is_filled or answer.reserved):
        return False
    unacknowledged = sum(not task.is_acknowledged for task in answer.tasks)
    if is_filled and prefetch and unacknowledged >= prefetch and not answer.reserved:
        return True
    began_s = min(case.facts.age(task.began_at) for task in answer.active)
    if answer.reserved:  # a pool takes a while to grow
        return min(began_s, worker.took_s or 0.0) >= SETTLED_S
    return min(began_s, began_s if worker.took_s is None else worker.took_s) >= STALLED_AFTER_S


def _is_blocked(facts: Facts, worker: WorkerFacts) -> bool:
    """Return whether one task blocks a whole worker, as a greenlet that waits in C code does."""
    if worker.answer is not None or not worker.is_silent or (worker.model.slots or 1) == 1:
        return False
    is_sure = worker.state is InstanceState.UNRESPONSIVE
    return is_sure or any(facts.age(task.began_at) >= LONG_S for task in worker.active)


def _blocks(case: Case, worker: WorkerFacts) -> Finding:
    running = sorted(worker.active, key=lambda task: -case.facts.age(task.began_at))[:SHOWN_MAX]
    name = worker.instance
    return Finding(
        cause=Cause.TASK_HANGS,
        reason=f"{name} hangs: one of its tasks blocks all the others.",
        evidence=_evidence(
            case, [(worker, task) for task in running], f"{name} does not answer meanwhile"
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


def hanging_tasks(facts: Facts) -> Iterator[Fallback]:
    """Yield the names whose tasks hang, unless the finding of a queue names their workers."""

    def unless_listed(finding: Finding) -> Fallback:
        causes = {Cause.SUBTASK_DEADLOCK, Cause.TASK_HANGS}
        workers = set(finding.instances)
        return Fallback(finding, lambda it: it.cause in causes and workers <= set(it.instances))

    hanging: dict[tuple[str, str], list[tuple[WorkerFacts, HeldTask]]] = {}
    for worker in (each for each in facts.workers if each.answer is not None or each.is_silent):
        for task in (each for each in worker.active if hangs(facts, each)):
            hanging.setdefault((worker.app, task.name), []).append((worker, task))
    return map(unless_listed, filter(None, (tasks_hang(facts, it) for it in hanging.values())))


def tasks_hang(facts: Facts, running: _Running) -> Finding | None:
    """Return one finding for the tasks of one name that run much longer than usual.

    One large input also takes long. So a few such tasks are no finding until they delay others or
    have run for ``HUNG_FINDING_AFTER_S``, and the command ends only those that show more signs of
    hanging.
    """
    running = sorted(running, key=lambda each: -facts.age(each[1].began_at))
    (worker, task) = running[0]
    uuids = tuple(each.uuid for _, each in running[:_ENDED_MAX])
    delays = blocks_limit(facts, task.name) or any(_delays_others(facts, it) for it, _ in running)
    if not (delays or len(running) >= HUNG_MIN or facts.age(task.began_at) >= HUNG_FINDING_AFTER_S):
        return None
    hung = [each for each in running[:_ENDED_MAX] if _is_hung(facts, each[1])] if delays else []
    stack = Remedy(RemedyAction.STACK, app=worker.app, task=task.uuid)
    advice = f"If it hangs, '{_ending(running[:1]).command}' ends it."
    if hung:
        advice = f"First, '{stack.command}' shows where it hangs."
    instances = tuple(dict.fromkeys(each.instance for each, _ in running))
    return Finding(
        cause=Cause.TASK_HANGS,
        queue=queue_of(task.queue, worker.queues),
        app=worker.app,
        name=task.name,
        reason=f"{task.name} runs much longer than usual on {listed(instances)}.",
        evidence=tuple(Evidence(runs_text(facts, *each)) for each in running[:SHOWN_MAX]),
        remedy=_ending(hung) if hung else stack,
        advice=f"{advice} task_time_limit ends such tasks automatically.",
        instances=instances,
        tasks=uuids,
    )


def possible_hangs(facts: Facts) -> Iterator[Doubt]:
    """Yield a doubt for each name whose tasks seem to hang, and are too young to be a finding."""
    overdue: dict[str, list[tuple[WorkerFacts, HeldTask]]] = {}
    for worker in (each for each in facts.workers if each.runs):
        for task in (each for each in worker.active if hangs(facts, each, least_s=STANDSTILL_S)):
            overdue.setdefault(task.name, []).append((worker, task))
    for name, running in sorted(overdue.items()):
        is_stopped = len(running) >= HUNG_MIN and facts.idle_s(name) >= STANDSTILL_S
        fills = (
            it for it, _ in running if all(hangs(facts, x, least_s=LASTING_S) for x in it.active)
        )
        delays = blocks_limit(facts, name) or any(_delays_others(facts, it) for it in fills)
        old = [each for each in running if hangs(facts, each[1])]
        if (is_stopped or delays) and not (old and tasks_hang(facts, old)):
            yield Doubt(f"whether {name} hangs ({runs_text(facts, *running[0])}; {ASK_AGAIN})")


def _delays_others(facts: Facts, worker: WorkerFacts) -> bool:
    cases = (Case.of(facts, each) for each in facts.queues if each.name in worker.queues)
    return worker.is_busy and any(each.waiting for each in cases)


def _is_hung(facts: Facts, task: HeldTask) -> bool:
    return task.uuid in facts.receiving or facts.age(task.began_at) >= HUNG_FINDING_AFTER_S


def _ending(running: _Running) -> Remedy:
    """Return the remedy that ends some tasks, with their workers if their pools need that."""
    app = running[0][0].app
    if all(each.model.can_terminate for each, _ in running):
        return Remedy(RemedyAction.TERMINATE, app, tasks=tuple(task.uuid for _, task in running))
    instances = tuple(dict.fromkeys(worker.instance for worker, _ in running))
    return Remedy(RemedyAction.RESTART_NOW, app, instances=instances)
