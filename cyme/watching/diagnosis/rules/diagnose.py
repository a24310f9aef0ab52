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
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.errors import FailureKind
from cyme.models.inspection import HeldTask, Holding
from cyme.values import replace
from cyme.watching.diagnosis.rules import (
    abandoned,
    additions,
    brokers,
    clocks,
    consuming,
    deviations,
    doubled_runs,
    failures,
    holding,
    losses,
    memory,
    not_run,
    piles,
    progress,
    put_off,
    redelivery,
    restarts,
    silence,
    slots,
    timed,
    unmanaged,
    unreported,
    watched,
    workflows,
)
from cyme.watching.diagnosis.rules.case import Case, cases_of
from cyme.watching.diagnosis.rules.effects import without_effects
from cyme.watching.diagnosis.rules.findings import Basis, Cause, Diagnosis, Finding, together
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.rule import (
    Doubt,
    Note,
    Question,
    Rule,
    RuledOut,
    Statement,
    for_each_name,
    for_each_queue,
    statements,
)
from cyme.watching.diagnosis.rules.task_states import without_other_tasks
from cyme.watching.diagnosis.rules.watched_advice import for_watched
from cyme.watching.diagnosis.rules.work import (
    discarded,
    harm,
    kept_data,
    policies,
    stopped,
    stranded,
)

#: A rule that yields a ``Fallback`` stands after the rules that can explain it.
RULES: Final[tuple[Rule[Facts], ...]] = (
    silence.dropped_events,
    # Queues
    consuming.paused,
    for_each_queue(
        lambda _case: "the broker answers and accepts messages",  # otherwise no rule would run
        brokers.queue_unusable,
        consuming.not_running,
        consuming.no_consumer,
        redelivery.consumer_timeout,
        redelivery.visibility_timeout,
        redelivery.task_ends_workers,
        losses.lost_with_worker,
        stranded.tasks_stranded,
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
        unreported.messages_dropped,
        unreported.outcomes_missing,
    ),
    progress.progress_of_queues,
    consuming.instances_down,
    progress.faulty_limits,
    additions.limits_refused,
    progress.stalled_limits,
    unreported.unreceived_tasks,
    abandoned.abandoned_queues,
    # Servers
    brokers.broker_drops,
    brokers.broker_moved,
    brokers.backends_down,
    silence.events_not_received,
    # Workers
    silence.silences,
    silence.events_not_sent,
    silence.events_off,
    silence.failures_not_kept,
    additions.additions_missing,
    holding.unlisted_tasks,
    clocks.differing_clocks,
    memory.leaks,
    restarts.restarting,
    restarts.possible_restarts,
    unmanaged.unmanaged_workers,
    # Tasks
    slots.hanging_tasks,
    slots.possible_hangs,
    not_run.not_run,
    not_run.stopped_chains,
    losses.unrouted,
    doubled_runs.doubled_schedules,
    failures.failing_tasks,
    failures.doubts_about_releases,
    failures.failed_before_rollbacks,
    harm.dying_tasks,
    harm.lost_tasks,
    harm.frozen_tasks,
    unreported.silent_ends,
    unreported.unheard_ends,
    harm.cured_errors,
    harm.eventless_tasks,
    for_each_name(
        deviations.worker_differs,
        deviations.slower,
        deviations.loops,
        deviations.floods,
        deviations.waits_longer,
        deviations.stopped,
    ),
    doubled_runs.doubled_tasks,
    watched.tasks_left_behind,
    stranded.unclaimed_tasks,
    workflows.stalled_workflows,
    workflows.pausing_workflows,
    piles.piling_names,
    put_off.circling,
    put_off.retrying,
    policies.dropped_by_policy,
    kept_data.lost_to_policy,
    kept_data.evicted_copies,
    discarded.discarded_tasks,
    stopped.stopped_tasks,
    timed.stopped_timers,
    unreported.unexplained_absences,
    progress.fruitless,
)


def diagnose(facts: Facts) -> Diagnosis:
    if facts.failure_kind is FailureKind.SLOW:
        gap = f"the queues and workers on {facts.broker} (it runs, but is slow: {facts.failure})"
        return Diagnosis(unknown=(*facts.gaps, gap), is_whole=False)
    trouble = brokers.broker_trouble(facts)
    if trouble is not None:
        gap = f"the queues and workers on {facts.broker} (the broker cannot be used)"
        return Diagnosis(findings=(trouble,), unknown=(*facts.gaps, gap), is_whole=False)
    made = [it for it in statements(_in_turns(facts), facts) if not silence.rests_on_gap(facts, it)]
    whole = together([_summed_up(facts, made), *map(_of_queue, cases_of(facts))])
    whole = _of_task(facts, whole) if facts.task else without_effects(whole)
    return replace(whole, findings=tuple(_advised(facts, each) for each in whole.findings))


def _in_turns(facts: Facts) -> Iterator[Rule[Facts]]:
    for rule in RULES:
        yield rule
        facts.give_way()


def _advised(facts: Facts, finding: Finding) -> Finding:
    facts.give_way()
    return piles.with_schedule(facts, for_watched(facts, finding))


def _summed_up(facts: Facts, made: Sequence[Statement]) -> Diagnosis:
    findings = tuple(each for each in made if isinstance(each, Finding))
    doubts = [each for each in made if isinstance(each, Doubt)]
    questions = [each for each in made if isinstance(each, Question)]
    notes = [each for each in made if isinstance(each, Note)]
    if findings:  # they usually answer the questions, and they take the place of the notes
        asked = [f"whether it is meant that {each.text}" for each in notes if each.may_be_loss]
    else:
        asked = [each.text for each in questions]
    idle = (each for each in facts.workers if each.instance in facts.instances and not each.runs)
    basis = sum((each.counts for each in questions), _basis(facts))
    is_unchecked = bool(facts.queues) and basis.is_empty
    states = (f"{each.instance} is {each.state}." for each in idle)
    return Diagnosis(
        findings=findings,
        ruled_out=tuple(each.text for each in made if isinstance(each, RuledOut)),
        unknown=(
            *facts.gaps,
            *(each.text for each in doubts if each.text),
            *silence.dropped_periods(facts),
            *asked,
            *consuming.unread(facts.queues),
        ),
        state=" ".join((*states, *additions.additions_disabled(facts))),
        is_whole=not (doubts or is_unchecked),
        late_steps_of=tuple(each.late_step_of for each in doubts if each.late_step_of),
        notes=tuple(each.text for each in notes),
        unknown_notes=tuple(each.text for each in notes if each.is_unknown),
        basis=basis,
    )


def _basis(facts: Facts) -> Basis:
    concerned = set(map(id, facts.concerned))  # the others may be of another app, even a namesake
    workers = [each for each in facts.workers if id(each) in concerned or not each.queues]
    checked = [each for each in workers if each.is_checked]
    return Basis(
        queues=sum(each.depth is not None or each.is_missing for each in facts.queues),
        workers=len(checked),
        running=sum(len(each.active) for each in checked),
        ended=facts.ended,
        failed=sum(
            facts.failures[it.name].failed for it in facts.names if it.name in facts.failures
        ),
        died=sum(map(restarts.has_just_died, facts.concerned)),
        uncounted=sum(map(unreported.hides_drops, cases_of(facts))),
        plain=len(facts.unmanaged) + sum(not each.model.is_supervised for each in workers),
    )


def _of_queue(case: Case) -> Diagnosis:
    case.facts.give_way()
    return Diagnosis(
        unknown=tuple(consuming.unknown(case)),
        state=_state(case),
        depth=case.queue.depth or 0,
        reserved=case.reserved,
        backlogs=((case.queue.name, case.waiting),) if case.waiting else (),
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
    elif queue.depth_doubt:
        state += ", and possibly more"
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
    for left in (each for each in facts.left if each.uuid == facts.task):
        about = tuple(each for each in queues.findings if left.uuid in each.tasks)
        return replace(queues, findings=about, state=f"{watched.last_seen(left)}.")
    for worker in facts.workers:
        for task in worker.tasks:
            if task.uuid == facts.task:
                return _held(facts, queues, worker, task)
    for failed in facts.not_run:
        if any(each.uuid == facts.task for each in failed.followers):
            about = tuple(each for each in queues.findings if failed.uuid in each.tasks)
            state = f"It was never sent. {not_run.why_not_sent(failed)} The task was {failed.uuid}."
            return replace(queues, findings=about, state=state)
    return replace(without_effects(queues), state="")  # its record says the rest


def _held(facts: Facts, queues: Diagnosis, worker: WorkerFacts, task: HeldTask) -> Diagnosis:
    about = tuple(each for each in queues.findings if task.uuid in each.tasks)
    if task.holding is Holding.RESERVED:
        return replace(
            without_other_tasks(without_effects(queues), task.uuid, task.name),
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
    backends = tuple(brokers.backends_down(facts))
    return replace(
        queues, findings=backends + own, state=f"{holding.runs_text(facts, worker, task)}."
    )
