"""The general rules: a queue is healthy only if its work comes out.

They know no cause. They account for the work: what waits, what has ended, and which live worker
has the rest. A named cause of the same queue takes their place.

Laws:

* work that has waited for ``STOPPED_AFTER_S`` while none has ended is a finding, unless live
  workers are busy with tasks that are not overdue, a worker is just starting, or a rate limit is
  the reason;
* no such reason counts while tasks keep ending with their workers;
* a backlog that keeps growing, or that does not shrink while its tasks grow old, is a finding;
* so is a queue whose tasks all end without success;
* without the evidence for either answer, the result is a ``Doubt``. So it is for work that has
  stood still for ``STANDSTILL_S``, and not yet for ``STOPPED_AFTER_S``, and for a backlog that
  rises, until it has lasted for ``PASSING_S``.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.models.inspection import HeldTask
from cyme.models.limits import read_rate
from cyme.values import replace
from cyme.watching.diagnosis.rules.case import (
    LASTING_S,
    MINUTE_S,
    OLD_S,
    STALLED_AFTER_S,
    STANDSTILL_S,
    Case,
    cases_of,
    names,
)
from cyme.watching.diagnosis.rules.cluster import STARTING, USUAL_START_S_MAX
from cyme.watching.diagnosis.rules.findings import (
    ASK_AGAIN,
    SHOWN_MAX,
    TASKS_MAX,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.holding import (
    hangs,
    interval_s,
    limited,
    runs_text,
)
from cyme.watching.diagnosis.rules.inputs import Facts, TroubledTask, WorkerFacts
from cyme.watching.diagnosis.rules.limits import LimitFacts, findings_of_limits
from cyme.watching.diagnosis.rules.piles import piling_queue
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import (
    Doubt,
    Fallback,
    Note,
    Statement,
    in_queue,
    unless_named,
)
from cyme.watching.diagnosis.rules.slots import UNKNOWN_S
from cyme.watching.ledger.baselines import SAMPLES_MIN
from cyme.watching.queues.reserved import queue_of

#: Work has stopped if it has waited for this many seconds, and none has ended meanwhile.
STOPPED_AFTER_S: Final = 60.0

#: A backlog keeps growing if it has risen in two steps of this many seconds.
RISE_STEP_S: Final = 45.0

#: The figures of a queue are no evidence after this many seconds.
STALE_S: Final = 90.0

#: A queue may wait for this many runs of other queues' tasks, because its workers take turns.
TURNS_MAX: Final = 3

#: So many tasks must have vanished, over at least ``LASTING_S``. One kill of a worker is no
#: pattern.
VANISHED_MIN: Final = 3

#: So many tasks of a queue in a row must have ended without success.
FAILED_MIN: Final = 20


def progress_of_queues(facts: Facts) -> Iterator[Fallback]:
    for case in cases_of(facts):
        if (it := _progress_of(case)) is not None:
            yield unless_named(
                in_queue(case, it) if isinstance(it, Finding) else it, case.queue.name
            )


def _progress_of(case: Case) -> Statement | None:
    """Return what is wrong with a queue's progress; None if the evidence shows that it is fine."""
    queue = case.queue
    # Some brokers never count their messages, so finished tasks are all the evidence there is.
    if queue.is_missing or (queue.depth is None and case.idle_s < MINUTE_S):
        return None
    if queue.depth is None:
        # An error is reported once for all the queues that have it.
        return Doubt("" if queue.error else f"whether tasks wait in {queue.name}")
    if queue.age_s > STALE_S:
        return Doubt(f"how many messages wait in {queue.name} now (its figures are old)")
    if vanishing := _vanishing(case):
        return vanishing
    if not case.waiting:
        return None
    return _stalled(case) or _falling_behind(case) or _pausing(case) or _piling(case)


# --- work that stands still ----------------------------------------------------------------------


def _stalled(case: Case) -> Finding | Doubt | None:
    facts = case.facts
    queue = case.queue
    stood_s = _stood_s(case)
    if case.idle_s < STOPPED_AFTER_S or _is_beginning(case) or _is_occupied(case, stood_s):
        return None
    if stood_s < STOPPED_AFTER_S + _excused_s(case):
        if (
            queue.depth
            and queue.oldest_s is None
            and stood_s < STOPPED_AFTER_S
            and not queue.is_paused
        ):
            return Doubt(f"how long the messages in {queue.name} have waited ({ASK_AGAIN})")
        return None
    if case.running and facts.age(facts.missed_at) < STOPPED_AFTER_S:
        return Doubt(f"whether tasks of {queue.name} end (task events were missed a moment ago)")
    is_visible = bool(case.running) and all(each.is_heard or each.answer for each in case.running)
    if not is_visible and queue.consumers != 0 and case.waited_s < STOPPED_AFTER_S:
        return Doubt(f"whether tasks of {queue.name} end (its consumers send no task events)")
    return _about(case, Cause.NO_PROGRESS, f"{_standstill(case, f' of {queue.name}')}.")


def _pausing(case: Case) -> Doubt | None:
    stood_s = _stood_s(case)
    if (
        stood_s < STANDSTILL_S + _excused_s(case)
        or _is_beginning(case)
        or _is_occupied(case, stood_s)
    ):
        return None
    return Doubt(f"whether {case.queue.name} has stopped ({_standstill(case)}; {ASK_AGAIN})")


def _stood_s(case: Case) -> float:
    """Return for how long tasks have waited while none has ended."""
    return min(case.idle_s, case.backlog_s)


def _excused_s(case: Case) -> float:
    """Return how long a rate limit or the scaler may take to start the next task."""
    return _rate_limited_s(case) + (USUAL_START_S_MAX if case.may_grow else 0.0)


def _standstill(case: Case, whose: str = "") -> str:
    wait = "waits" if case.waiting == 1 else "wait"
    return (
        f"{counted(case.waiting, 'task')}{whose} {wait}, and none has ended for "
        f"{duration(_stood_s(case))}"
    )


def _is_beginning(case: Case) -> bool:
    """Return whether a worker is about to take the work, or has just begun to."""
    queue = case.queue
    if queue.depth_before is not None and (queue.depth or 0) < queue.depth_before:
        return True
    return any(map(_is_starting, case.workers)) or any(
        case.facts.age(task.began_at) < LASTING_S for task in _own_tasks(case)
    )


def _is_starting(worker: WorkerFacts) -> bool:
    if worker.state in STARTING:
        return not worker.failures and worker.state_s <= USUAL_START_S_MAX + worker.loading_s
    return worker.runs and worker.state_s < STALLED_AFTER_S


def _own_tasks(case: Case) -> list[HeldTask]:
    return [
        task
        for worker in case.consuming
        for task in worker.active
        if queue_of(task.queue, worker.queues) == case.queue.name
    ]


def _is_occupied(case: Case, stood_s: float) -> bool:
    """Return whether all slots are busy, and one of them should become free for this queue."""
    facts = case.facts
    if not case.consuming or not all(each.is_busy for each in case.consuming):
        return False
    own = _own_tasks(case)
    for task in (task for worker in case.consuming for task in worker.active):
        turn_s = max(facts.age(task.began_at), facts.longest(task.name))
        if not _is_overdue(facts, task) and (task in own or stood_s < TURNS_MAX * turn_s):
            return True
    return False


def _is_overdue(facts: Facts, task: HeldTask) -> bool:
    if task.name in facts.usual_s:
        return hangs(facts, task)
    return facts.age(task.began_at) >= UNKNOWN_S


def _rate_limited_s(case: Case) -> float:
    """Return how long Celery's rate limits may keep the queue's next task from starting."""
    return max(
        (
            interval_s(worker.answer.rate_limits[task.name])
            for worker in case.consuming
            if worker.answer is not None
            for task in limited(worker, worker.answer)
        ),
        default=0.0,
    )


# --- work that piles up --------------------------------------------------------------------------


def _piling(case: Case) -> Doubt | Note | None:
    return None if any(map(_is_starting, case.workers)) else piling_queue(case)


def _falling_behind(case: Case) -> Finding | None:
    backlog = case.progress.backlog
    name = case.queue.name
    if backlog.is_shrinking or case.may_grow or case.is_passing:
        return None
    is_felt = case.waiting > max(SAMPLES_MIN, case.per_minute * STANDSTILL_S / MINUTE_S)
    if backlog.rises(RISE_STEP_S) and is_felt:
        earlier = f"{backlog.steps(RISE_STEP_S, 2)[0]} over {duration(2 * RISE_STEP_S)} ago"
        reason = f"More tasks arrive in {name} than end: {case.waiting} wait, after {earlier}."
        finding = _about(case, Cause.FALLING_BEHIND, reason)
        if case.consuming and all(each.is_busy for each in case.consuming):
            return replace(finding, remedy=case.one_more(case.consuming[0]), command="", advice="")
        return finding
    counts = backlog.steps(MINUTE_S, 2)
    is_standing = (
        counts
        and counts[-1] >= counts[0]
        and case.waited_s >= OLD_S
        and case.idle_s < STOPPED_AFTER_S
    )
    if is_standing and not _rate_limited_s(case):
        reason = f"A task of {name} has waited for {duration(case.waited_s)}"
        return _about(case, Cause.FALLING_BEHIND, f"{reason}, and the backlog does not shrink.")
    return None


# --- work that is nowhere ------------------------------------------------------------------------


def _vanishing(case: Case) -> Finding | None:
    """Tasks keep leaving the queue, or missing it, without an end."""
    name = case.queue.name
    lost = [each for each in case.progress.interrupted if each.at_s < case.ended_s]
    if _keep_coming(lost):
        reason = f"Tasks of {name} are cut off by the end of their workers, and none finishes."
        return _about(case, Cause.NO_PROGRESS, reason, lost)
    if case.waiting or case.queue.hidden or case.limited or case.unmanaged:
        return None
    # A purge also removes tasks without an event, but only those that were seen to wait.
    unseen_s = min(case.ended_s, case.facts.age(case.progress.backlog.filled_at) - MINUTE_S)
    unsent = [it for it in case.facts.unreceived if it.queue == name and it.at_s < unseen_s]
    if _keep_coming(unsent) and all(each.is_heard for each in case.running):
        reason = f"Tasks are sent to {name}, but they neither wait there nor reach a worker."
        return _about(case, Cause.NO_PROGRESS, reason, unsent)
    return None


def fruitless(facts: Facts) -> Iterator[Fallback]:
    """Yield a finding for each queue whose tasks end without success."""
    for case in cases_of(facts):
        # A restart may have corrected the cause.
        started_s = min((each.state_s for each in case.running), default=inf)
        within_s = min(started_s, facts.age(facts.dropped_at))  # successes are dropped first
        failed = [each for each in case.progress.failed if each.at_s < within_s]
        if len(failed) >= FAILED_MIN and _keep_coming(failed):
            reason = (
                f"The last {len(failed)} tasks of {case.queue.name} have ended without success."
            )
            finding = _about(case, Cause.NO_PROGRESS, reason, failed)
            yield unless_named(
                in_queue(case, finding), case.queue.name, *(it.name for it in failed)
            )


def _keep_coming(tasks: Sequence[TroubledTask]) -> bool:
    ages = [each.at_s for each in tasks]
    return len(ages) >= VANISHED_MIN and max(ages) - min(ages) >= LASTING_S and min(ages) < OLD_S


def _about(case: Case, cause: Cause, reason: str, tasks: Sequence[TroubledTask] = ()) -> Finding:
    """Return a finding whose evidence is the account of its queue."""
    queue = case.queue
    seen = [f"{counted(len(tasks), 'task')}, the last is {tasks[0].uuid}"] if tasks else []
    if queue.in_rate is not None:
        arrived = round(MINUTE_S * queue.in_rate)
        seen.append(f"in the last minute, {arrived} arrived and {queue.done_lately} ended")
    seen += case.largest_share
    seen += [_state_of(case.facts, each) for each in case.workers[:SHOWN_MAX]]
    return Finding(
        cause=cause,
        reason=reason,
        evidence=case.evidence(*seen),
        remedy=Remedy(RemedyAction.DESCRIBE_QUEUE, queue.app, queue=queue.name)
        if queue.app
        else None,
        advice="No known cause fits. Read the logs of its workers.",
        instances=names(case.workers),
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
    )


def _state_of(facts: Facts, worker: WorkerFacts) -> str:
    if not worker.runs:
        return f"{worker.instance} is {worker.state}"
    if worker.active:
        return runs_text(facts, worker, max(worker.active, key=lambda it: facts.age(it.began_at)))
    return f"{worker.instance} {'runs no task' if worker.answer else 'does not answer'}"


# --- work outside of queues ----------------------------------------------------------------------


def faulty_limits(facts: Facts) -> Iterator[Finding | Fallback]:
    for each in findings_of_limits(facts.limits, ()):
        is_of_queue = each.cause in {Cause.QUEUE_PAUSED, Cause.NO_CONSUMER}
        yield unless_named(each, each.queue) if is_of_queue else each


def stalled_limits(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each limit behind which tasks wait, while none runs or ends."""
    cases = cases_of(facts)
    for each in facts.limits:
        stood_s = min(facts.age(each.rise.since), facts.idle_s(each.limit.task))
        if each.usage.waiting and stood_s >= STOPPED_AFTER_S + _period_s(each):
            own = [case for case in cases if case.queue.name in each.usage.waiting]
            if not any(_serves_limit(case, each.limit.task, stood_s) for case in own):
                yield _of_limit(each, stood_s)


def _period_s(limit: LimitFacts) -> float:
    return 0.0 if limit.limit.rate is None else read_rate(limit.limit.rate)[1]


def _serves_limit(case: Case, name: str, stood_s: float) -> bool:
    running = (task for worker in case.running for task in worker.active if task.name == name)
    runs_one = any(not _is_overdue(case.facts, each) for each in running)
    return runs_one or any(map(_is_starting, case.workers)) or _is_occupied(case, stood_s)


def _of_limit(facts: LimitFacts, stood_s: float) -> Finding:
    limit = facts.limit
    usage = facts.usage
    return Finding(
        cause=Cause.NO_PROGRESS,
        app=facts.app,
        queue=max(usage.waiting, key=lambda queue: usage.waiting[queue]),
        name=limit.task,
        reason=f"Tasks of {limit.task} wait for their limit ({limit}), and none has ended for "
        f"{duration(stood_s)}.",
        evidence=(
            Evidence(f"{usage.waiting_count} wait, and the limit counts {usage.in_use} as running"),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=facts.app),
        advice="No known cause fits. Read the logs of the app's workers.",
    )
