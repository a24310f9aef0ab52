"""Applies the rules to the facts of a broker, to find out why queues are stuck.

Laws:

* a certain cause was observed. An inferred cause is shown as uncertain and comes later;
* a queue is not stuck if it drains, or if its workers can empty it within a minute;
* a queue without a named cause must still show progress, and missing evidence is no proof;
* if the broker does not answer, no other cause is checked, because that explains everything;
* a diagnosis of a part finds nothing that the diagnosis of everything would not find.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from cyme.errors import FailureKind
from cyme.features.diagnosis.rules import brokers, consuming, holding, losses, redelivery, slots
from cyme.features.diagnosis.rules.additions import additions_disabled, additions_missing
from cyme.features.diagnosis.rules.case import Case, Rule
from cyme.features.diagnosis.rules.deviations import deviations
from cyme.features.diagnosis.rules.doubled_runs import doubled
from cyme.features.diagnosis.rules.effects import without_effects
from cyme.features.diagnosis.rules.failures import many_failures
from cyme.features.diagnosis.rules.findings import Basis, Cause, Diagnosis, Finding, together
from cyme.features.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.features.diagnosis.rules.limits import findings_of_limits
from cyme.features.diagnosis.rules.memory import leaks
from cyme.features.diagnosis.rules.not_run import not_run, why_not_sent
from cyme.features.diagnosis.rules.piles import piling_names, with_schedule
from cyme.features.diagnosis.rules.progress import (
    Doubt,
    fruitless,
    progress_of,
    stalled_limits,
)
from cyme.features.diagnosis.rules.put_off import circling, postponed, retrying
from cyme.features.diagnosis.rules.restarts import has_just_died, possible_restarts, restarts
from cyme.features.diagnosis.rules.silence import silences
from cyme.features.diagnosis.rules.timed import stopped_timers
from cyme.features.diagnosis.rules.unmanaged import unmanaged_worker
from cyme.features.diagnosis.rules.unreported import (
    deliveries_unreported,
    hides_drops,
    messages_vanish,
    outcomes_missing,
    tasks_dropped,
    unexplained_absences,
    unknown_outcomes,
)
from cyme.features.diagnosis.rules.watched_advice import for_watched
from cyme.features.diagnosis.rules.workflows import pausing_workflows, stalled_workflows
from cyme.models.inspection import HeldTask, Holding
from cyme.monitoring.vitals import TaskSighting
from cyme.text.words import counted, duration
from cyme.worker_protocol.workflows import UNLOCK_TASK

RULES: Final[tuple[Rule, ...]] = (
    lambda _case: "the broker answers and accepts messages",  # otherwise no rule would run
    brokers.queue_unusable,
    consuming.not_running,
    consuming.no_consumer,
    redelivery.consumer_timeout,
    redelivery.visibility_timeout,
    redelivery.task_ends_workers,
    losses.lost_with_worker,
    redelivery.tasks_stranded,
    holding.prefetch_full,
    holding.consumer_stalled,
    slots.pool_stalled,
    slots.slots_unused,
    holding.tasks_held,
    losses.queue_full,
    losses.flushed,
    slots.slots_busy,
    losses.other_consumer,
    losses.messages_expire,
    brokers.sent_elsewhere,
    lambda case: messages_vanish(case) or tasks_dropped(case) or deliveries_unreported(case),
    outcomes_missing,
)

#: A finding of these causes names the tasks that hang on its workers.
_OF_SLOTS: Final = frozenset({Cause.SUBTASK_DEADLOCK, Cause.TASK_HANGS})

_OVER: Final = {
    "SUCCESS": "has succeeded",
    "FAILURE": "has failed",
    "REVOKED": "was revoked",
    "REJECTED": "was rejected",
    "LOST": "is lost: its worker ended while it ran",
}


def diagnose(facts: Facts) -> Diagnosis:
    if facts.failure_kind is FailureKind.SLOW:
        gap = f"the queues and workers on {facts.broker} (it runs, but is slow: {facts.failure})"
        return Diagnosis(unknown=(*facts.gaps, gap), is_whole=False)
    trouble = brokers.broker_trouble(facts)
    if trouble is not None:
        gap = f"the queues and workers on {facts.broker} (the broker cannot be used)"
        return Diagnosis(findings=(trouble,), unknown=(*facts.gaps, gap), is_whole=False)
    queues = together(_of_queue(Case.of(facts, queue)) for queue in facts.queues)
    findings = (
        *_down(facts, queues.findings),
        *_of_workers(facts, queues.findings),
        *_of_names(facts, queues.findings),
    )
    findings += tuple(fruitless(facts, (*findings, *queues.findings)))
    doubts = (
        *silences(facts),
        *unknown_outcomes(facts),
        *slots.possible_hangs(facts),
        *pausing_workflows(facts),
        *piling_names(facts),
        *retrying(facts),
        *possible_restarts(_concerned(facts)),
    )
    questions = (
        *(text for _, text in postponed(facts)),
        *stopped_timers(facts),
        *unexplained_absences(facts),
    )
    # A finding usually answers them.
    asked = () if findings or queues.findings else questions
    gaps = (*facts.gaps, *doubts, *asked, *consuming.unread(facts.queues))
    idle = (each for each in facts.workers if each.instance in facts.instances and not each.runs)
    states = (f"{each.instance} is {each.state}." for each in idle)
    state = " ".join((*states, *additions_disabled(facts)))
    rest = Diagnosis(
        findings=findings, unknown=gaps, state=state, is_whole=not doubts, basis=_basis(facts)
    )
    whole = together([rest, queues])
    whole = _of_task(facts, whole) if facts.task else without_effects(whole)
    advised = (with_schedule(facts, for_watched(facts, each)) for each in whole.findings)
    return replace(whole, findings=tuple(advised))


def _down(facts: Facts, of_queues: Sequence[Finding]) -> Iterator[Finding]:
    """Yield the instances that are down, and that the findings of their queues do not name."""
    named = {name for finding in of_queues for name in finding.instances}
    queues = {queue.name for queue in facts.queues}
    for each in facts.workers:
        is_asked = each.instance in facts.instances or not each.queues.isdisjoint(queues)
        if (
            is_asked
            and each.state in consuming.FAILING
            and not (each.runs or each.instance in named)
        ):
            yield consuming.instance_down(each)


def _basis(facts: Facts) -> Basis:
    answering = [each for each in facts.workers if each.answer is not None or each.is_silent]
    return Basis(
        queues=sum(each.depth is not None or each.is_missing for each in facts.queues),
        workers=len(answering),
        running=sum(len(each.active) for each in answering),
        ended=facts.ended,
        failed=sum(
            facts.failures[it.name].failed for it in facts.names if it.name in facts.failures
        ),
        died=sum(map(has_just_died, _concerned(facts))),
        uncounted=sum(hides_drops(Case.of(facts, each)) for each in facts.queues),
        plain=len(facts.unmanaged) + sum(each.is_watched for each in facts.workers),
        postponed=sum(count for count, _ in postponed(facts)),
        overdue=len(list(stopped_timers(facts))),
    )


def _concerned(facts: Facts) -> list[WorkerFacts]:
    asked = {*facts.instances, *(it.name for it in facts.queues)}
    return [it for it in facts.workers if not asked.isdisjoint({it.instance, *it.queues})]


def _of_workers(facts: Facts, of_queues: Sequence[Finding]) -> Iterator[Finding]:
    if dropped := facts.drops.finding(facts.broker, brokers.with_address(facts, "redis-cli")):
        yield dropped
    yield from filter(None, [brokers.broker_moved(facts)])
    yield from map(brokers.backend_down, facts.backends)
    yield from additions_missing(facts)
    yield from filter(None, (leaks(facts, each) for each in facts.workers))
    yield from filter(None, map(restarts, _concerned(facts)))
    for each in facts.unmanaged:
        if finding := unmanaged_worker(facts, each):
            yield finding
    named = {
        name for finding in of_queues if finding.cause in _OF_SLOTS for name in finding.instances
    }
    hanging: dict[tuple[str, str], list[tuple[WorkerFacts, HeldTask]]] = {}
    for worker in facts.workers:
        if worker.instance not in named and (worker.answer is not None or worker.is_silent):
            for task in (each for each in worker.active if holding.hangs(facts, each)):
                hanging.setdefault((worker.app, task.name), []).append((worker, task))
    yield from filter(None, (slots.tasks_hang(facts, each) for each in hanging.values()))


def _of_names(facts: Facts, of_queues: Sequence[Finding]) -> Iterator[Finding]:
    yield from not_run(facts)
    yield from filter(None, [losses.unrouted(facts)])
    yield from (doubled(facts, each) for each in facts.doubled)
    unusual = list(deviations(facts))
    yield from unusual
    failing = {each.name for each in unusual if each.cause is Cause.TASKS_FAILING}
    yield from (each for each in many_failures(facts) if each.name not in failing)
    yield from findings_of_limits(facts.limits, of_queues)
    yield from stalled_limits(facts)
    stalled = list(stalled_workflows(facts))
    yield from (each for each in circling(facts) if not (stalled and each.name == UNLOCK_TASK))
    yield from stalled


def _of_queue(case: Case) -> Diagnosis:
    # No worker should consume from a paused queue, so the other rules do not apply.
    verdicts = [rule(case) for rule in ((consuming.paused,) if case.queue.is_paused else RULES)]
    findings = [each for each in verdicts if isinstance(each, Finding)]
    progress = None if findings else progress_of(case)
    if isinstance(progress, Finding):
        findings.append(progress)
    doubts = (progress.text,) if isinstance(progress, Doubt) else ()
    queue = case.queue
    return Diagnosis(
        findings=tuple(
            replace(each, queue=queue.name, app=each.app or queue.app) for each in findings
        ),
        ruled_out=tuple(each for each in verdicts if isinstance(each, str)),
        # The error of a queue is reported together with the queues that have the same.
        unknown=(*(() if queue.error else doubts), *consuming.unknown(case)),
        is_whole=not doubts,
        state=_state(case),
        depth=queue.depth or 0,
        reserved=case.reserved,
    )


def _state(case: Case) -> str:
    """Describe in one sentence the state of a queue that is not stuck."""
    queue = case.queue
    if queue.depth is None:
        return ""
    state = f"{counted(queue.depth, 'message')} in {queue.name}"
    if case.reserved:
        wait = "waits" if case.waiting == 1 else "wait"
        state = (
            f"{counted(case.waiting, 'task')} of {queue.name} {wait}: {queue.depth} in the queue, "
            f"{case.reserved} reserved by workers"
        )
    elif queue.hidden:
        state += f", and {queue.hidden} more that the broker hides"
    elif not queue.depth:
        state = f"{queue.name} is empty"
    if queue.done_lately:
        state += f", {counted(queue.done_lately, 'task')} done in the last minute"
    if 0 < queue.done_lately < case.waiting:
        state += f": the backlog will take {duration(60 * case.waiting / queue.done_lately)}"
    return f"{state}."


# --- one task ------------------------------------------------------------------------------------


def _of_task(facts: Facts, queues: Diagnosis) -> Diagnosis:
    """Return why a task is not done. The findings of its queue apply while it waits there.

    Args:
        facts: ``facts.task`` is the task's id.
        queues: The diagnosis of its queue, or of all queues if its queue is not known.
    """
    for worker in facts.workers:
        for task in worker.tasks:
            if task.uuid == facts.task:
                return _held(facts, queues, worker, task)
    for failed in facts.not_run:
        if any(each.uuid == facts.task for each in failed.followers):
            about = tuple(each for each in queues.findings if failed.uuid in each.tasks)
            state = f"It was never sent. {why_not_sent(failed)} The task was {failed.uuid}."
            return replace(queues, findings=about, state=state)
    return replace(
        without_effects(queues),
        state="No worker has received it: it waits in its queue, or was sent elsewhere.",
    )


def _held(facts: Facts, queues: Diagnosis, worker: WorkerFacts, task: HeldTask) -> Diagnosis:
    about = tuple(each for each in queues.findings if task.uuid in each.tasks)
    if task.holding is Holding.RESERVED:
        return replace(
            without_effects(queues),
            state=f"{worker.instance} has reserved it, and runs other tasks first.",
        )
    if task.holding is Holding.SCHEDULED:
        soon = duration(max(0.0, (task.eta or 0.0) - facts.now))
        state = f"{worker.instance} has reserved it, and its ETA is in {soon}."
        return replace(queues, findings=about, state=state)
    is_deadlocked = any(each.cause is Cause.SUBTASK_DEADLOCK for each in about)
    if holding.hangs(facts, task) and not is_deadlocked:
        hangs = slots.tasks_hang(facts, [(worker, task)])
        about = (hangs,) if hangs else about
    own = tuple(each for each in about if each.cause not in {Cause.SLOTS_BUSY, Cause.TASKS_HELD})
    backends = tuple(map(brokers.backend_down, facts.backends))
    return replace(
        queues, findings=backends + own, state=f"{holding.runs_text(facts, worker, task)}."
    )


def over(task: TaskSighting, now: float) -> str:
    """Describe in one sentence how a task ended; empty if it has not ended."""
    if task.state not in _OVER:
        return ""
    ago = "" if task.ended_at is None else f" {duration(max(0.0, now - task.ended_at))} ago"
    where = f" on {task.instance}" if task.instance else ""
    why = f": {task.exception}" if task.exception and task.state == "FAILURE" else ""
    if "(SIGKILL)" in why:
        why += ", possibly because the machine ran out of memory"
    return f"{task.name or 'The task'} {_OVER[task.state]}{where}{ago}{why}."
