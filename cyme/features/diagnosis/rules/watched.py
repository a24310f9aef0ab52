"""Rules for the workers of ``cyme watch``. Cyme cannot start them, so no finding has a remedy."""

from __future__ import annotations

from collections.abc import Iterator

from cyme.features.diagnosis.rules.case import BUSY_S, Case, Verdict
from cyme.features.diagnosis.rules.findings import LATELY_S, TASKS_MAX, Cause, Evidence, Finding
from cyme.features.diagnosis.rules.inputs import Facts, UnrunTask
from cyme.models.task_events import REFUSALS, exception_class
from cyme.text.words import counted, duration, listed


def watched_slots_busy(case: Case) -> Verdict:
    """Tasks wait, and every slot of the queue's watched workers has had its task for a while."""
    facts, queue = case.facts, case.queue
    workers = [each for each in facts.unmanaged if each.is_watched and queue.name in each.queues]
    if not workers or case.running or not queue.depth:
        return None
    running = [(each, task) for each in workers for task in each.running]
    is_full = all(each.busy and each.slots and each.busy >= each.slots for each in workers)
    # The age counts until the answer, because a task may have ended since.
    ages = [each.seen_at - (task.began_at or each.seen_at) for each, task in running]
    lists_all = all(each.busy == len(each.running) for each in workers)
    if not is_full or not ((lists_all and min(ages) >= BUSY_S) or case.is_overloaded):
        return None
    worker, task = running[ages.index(max(ages))]
    return Finding(
        cause=Cause.SLOTS_BUSY,
        reason=f"All slots of {listed([each.node for each in workers])} are busy.",
        evidence=case.evidence(f"{worker.node} has run {task.name} for {duration(max(ages))}"),
        command="cyme get workers",
        advice=f"Start another worker for {queue.name}, or raise the concurrency.",
        tasks=tuple(task.uuid for _, task in running[:TASKS_MAX]),
    )


def discarded(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each name of tasks that watched workers have discarded lately."""
    managed = {each.instance for each in facts.workers}
    by_name: dict[str, list[UnrunTask]] = {}
    for task in facts.not_run if facts.is_watched else ():
        is_open = task.at_s < LATELY_S and not task.succeeded_since
        if is_open and task.instance not in managed and exception_class(task.exception) in REFUSALS:
            by_name.setdefault(task.name, []).append(task)
    for name, tasks in by_name.items():
        error = exception_class(tasks[0].exception)
        is_unknown = error == "NotRegistered"
        yield Finding(
            cause=Cause.TASK_NOT_REGISTERED if is_unknown else Cause.MESSAGE_REFUSED,
            name=name,
            reason=f"A worker discards {name or 'tasks'}, because it cannot run them ({error}).",
            evidence=(Evidence(f"{counted(len(tasks), 'message')} discarded", tasks[0].at_s),),
            command="cyme get workers",
            advice="Restart the worker with the code and the serializers that the sender has.",
            tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        )
