"""Rules: do the queue's workers hold back tasks, or fail to take them?"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Final

from cyme.base.text.words import counted, does, duration, fine_duration, listed
from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.watching.diagnosis.rules.case import (
    LASTING_S,
    MINUTE_S,
    STALLED_AFTER_S,
    STANDSTILL_S,
    Case,
    CheckResult,
    names,
)
from cyme.watching.diagnosis.rules.findings import SHOWN_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Note
from cyme.watching.ledger.baselines import SAMPLES_MIN
from cyme.worker_protocol.workload import Obstacle, Workload, obstacle_of

#: A task may hang if it has run ``LONGER`` times its usual time, ``LONGER_THAN_ALL`` times the
#: longest recent run of its name, and at least ``LONG_S`` seconds.
LONGER: Final = 5.0
LONGER_THAN_ALL: Final = 2.0
LONG_S: Final = 60.0

#: A rate limit is a finding if it keeps tasks at their worker for this many seconds.
LIMITED_S: Final = 120.0

#: Its backlog grows if it has risen in two steps of this many seconds, or of a minute.
GROWTH_STEP_S: Final = 15.0

_RATE: Final = re.compile(r"(?P<count>\d+(?:\.\d+)?)(?:/(?P<unit>[smh]))?")
_UNITS_S: Final = {None: 1.0, "s": 1.0, "m": 60.0, "h": 3600.0}


def hangs(facts: Facts, task: HeldTask, *, least_s: float = LONG_S) -> bool:
    """Return whether a task runs much longer than others of its name."""
    usual_s = facts.usual_s.get(task.name)
    longest_s = facts.longest(task.name)
    if usual_s is None:
        return False
    # The more the run times differ, the further the next long one may exceed the longest so far.
    factor = LONGER if longest_s > LONGER**2 * usual_s else LONGER_THAN_ALL
    return facts.age(task.began_at) > max(least_s, LONGER * usual_s, factor * longest_s)


def blocks_limit(facts: Facts, name: str) -> bool:
    """Return whether tasks wait for a limit whose places are all taken by tasks that may hang."""
    running = (task for each in facts.workers for task in each.active if task.name == name)
    hanging = sum(hangs(facts, task, least_s=STANDSTILL_S) for task in running)
    return any(
        each.limit.task == name
        and each.usage.waiting
        and hanging >= (each.limit.total or each.limit.at_once or inf)
        for each in facts.limits
    )


def runs_text(facts: Facts, worker: WorkerFacts, task: HeldTask) -> str:
    """Describe how long a worker has been running a task, and how long that usually takes."""
    usual_s = facts.usual_s.get(task.name)
    usually = "" if usual_s is None else f", usually {fine_duration(usual_s)}"
    return (
        f"{worker.instance} has been running {task.name} for "
        f"{duration(facts.age(task.began_at))}{usually}"
    )


def tasks_held(case: Case) -> CheckResult:
    """One worker has reserved tasks that idle workers could run."""
    idle = [
        each for each in case.consuming if each.answer and each.has_free_slot and not each.tasks
    ]
    waiting = {
        worker.instance: [task for task in worker.waiting if case.came_by(task)]
        for worker in case.consuming
        if worker.is_busy and _holds_for_long(case.facts, worker)
    }
    holder = max(waiting, key=lambda name: len(waiting[name]), default="")
    if not holder or not waiting[holder]:
        return None
    if not idle:
        return "no worker is idle while others have reserved tasks"
    count = len(waiting[holder])
    wait = "waits" if count == 1 else "wait"
    busy = next(each for each in case.consuming if each.instance == holder)
    return Finding(
        cause=Cause.TASKS_HELD,
        reason=(
            f"{holder} has reserved {counted(count, 'task')} that {listed(names(idle))} could run."
        ),
        evidence=(
            Evidence(
                f"{holder} has reserved {counted(count, 'task')} that {wait} for one of its slots"
            ),
            Evidence(runs_text(case.facts, busy, busy.active[0])),
            Evidence(f"{does(names(idle), 'have')} nothing to run"),
        ),
        remedy=busy.remedy(RemedyAction.RESTART),
        advice=(
            "A restart returns them to the queue. To stop workers from reserving more than they "
            "can run, set worker_prefetch_multiplier=1, and task_acks_late=True if the tasks may "
            "run twice."
        ),
        instances=(holder, *names(idle)),
        tasks=tuple(task.uuid for task in waiting[holder][:SHOWN_MAX]),
    )


def _holds_for_long(facts: Facts, worker: WorkerFacts) -> bool:
    """Return whether no slot of a busy worker is expected to become free soon."""
    return all(
        hangs(facts, task)
        if facts.usual_s.get(task.name, MINUTE_S) < MINUTE_S
        else facts.age(task.began_at) >= LASTING_S
        for task in worker.active
    )


def limited(worker: WorkerFacts, answer: WorkerAnswer) -> list[HeldTask]:
    """Return the tasks that wait for their rate limit. Only events show them, not the answer."""
    if not answer.rate_limits:
        return []
    reported = {each.uuid for each in answer.tasks}
    return [
        each
        for each in worker.seen
        if each.holding is Holding.RESERVED
        and each.uuid not in reported
        and each.name in answer.rate_limits
    ]


def unlisted_tasks(facts: Facts) -> Iterator[Note]:
    """Yield a note for the workers that have answered without a list of their waiting tasks."""
    if partial := [each for each in facts.concerned if each.answer and each.answer.missing]:
        yield Note(
            f"only events show some waiting tasks of {listed(names(partial))}; a plain worker "
            "cannot list a task whose arguments are no JSON"
        )


def obstacle(facts: Facts, worker: WorkerFacts) -> Obstacle | None:
    """Return why a worker begins no further task; None if its answer does not tell."""
    answer = worker.answer
    if answer is None:
        return None
    if answer.missing:
        return Obstacle.POOL if answer.reserved and not answer.active else None
    prefetch = answer.prefetch or inf
    # No answer tells whether the worker has global QoS, so the count may be fixed on any RabbitMQ.
    is_fixed = facts.kind.enforces_prefetch
    # Events may miss some of the tasks that wait for a rate limit.
    may_be_limited = limited(worker, answer) or (answer.rate_limits and not worker.is_heard)
    workload = Workload(
        running=len(answer.active),
        unacknowledged=sum(not each.is_acknowledged for each in answer.active),
        reserved=answer.reserved,
        scheduled=answer.scheduled,
        throttled=inf if may_be_limited else 0,
        prefetch=prefetch,
        fixed_prefetch=prefetch - answer.scheduled if is_fixed else inf,
    )
    return obstacle_of(workload)


def prefetch_full(case: Case) -> CheckResult:
    """Tasks that wait for their ETA, or for a rate limit, leave a worker no room for others."""
    for worker in case.consuming:
        answer = worker.answer
        if answer is None or not worker.has_free_slot:
            continue
        held = [each for each in limited(worker, answer) if case.came_by(each)]
        if held and _drains_as_planned(case, held):
            continue
        if sum(interval_s(answer.rate_limits[each.name]) for each in held) >= LIMITED_S:
            return _full_of_limited(case, worker, answer.rate_limits, held)
        found = obstacle(case.facts, worker)
        if found is Obstacle.FIXED_PREFETCH and _gets_nothing(case, answer):
            return _full_of_etas(case, worker, answer, is_fixed=True)
        if not case.waits:
            continue
        if found is Obstacle.ETAS:
            return _full_of_etas(case, worker, answer, is_fixed=False)
        if held or (found is Obstacle.THROTTLED and not worker.is_heard and _idles(worker)):
            return _full_of_limited(case, worker, answer.rate_limits, held)
    return "no worker is full of tasks that wait for their ETA or a rate limit"


def _drains_as_planned(case: Case, held: Sequence[HeldTask]) -> bool:
    """Return whether a rate limit spreads a batch over time, and delays no other task."""
    grows = any(map(case.progress.backlog.rises, (GROWTH_STEP_S, MINUTE_S)))
    return not (grows or (case.queue.depth and _delays_others(case, {it.name for it in held})))


def _delays_others(case: Case, limited_names: set[str]) -> bool:
    """Return whether tasks of other names wait in the queue, or may do so."""
    if case.others_wait(*limited_names):
        return True
    if (next_names := case.progress.next_names) is not None:
        return not next_names <= limited_names
    # The broker does not show its messages, so those that it has delivered are the only sample.
    return sum(it.received for it in case.facts.names if it.name in limited_names) < SAMPLES_MIN


def _gets_nothing(case: Case, answer: WorkerAnswer) -> bool:
    """Return whether RabbitMQ delivers nothing although the worker has raised its count."""
    etas = [each.eta for each in answer.tasks if each.eta is not None]
    if min(etas, default=0.0) < case.facts.now + STALLED_AFTER_S:
        return False
    # Another worker may take the messages, and a message may have arrived a moment ago.
    depth = case.queue.depth or 0
    before = case.queue.depth_before
    return bool(before and depth >= before and (case.waits or len(case.consuming) == 1))


def interval_s(limit: str) -> float:
    """Return the seconds between two tasks at a rate limit such as ``10/m``; 0 if it is none."""
    match = _RATE.fullmatch(limit)
    rate = float(match["count"]) if match else 0.0
    return _UNITS_S[match["unit"]] / rate if match and rate else 0.0


def _full_of_etas(
    case: Case, worker: WorkerFacts, answer: WorkerAnswer, *, is_fixed: bool
) -> Finding:
    etas = [each.eta for each in answer.tasks if each.eta is not None]
    soonest = f", the first in {duration(min(etas) - case.facts.now)}" if etas else ""
    most = counted((answer.prefetch or 0) - is_fixed * answer.scheduled, "message")
    return Finding(
        cause=Cause.PREFETCH_FULL,
        reason=(
            f"{worker.instance} is full of tasks that wait for their ETA, and receives no others."
        ),
        evidence=case.evidence(
            f"{worker.instance} has reserved {counted(answer.scheduled, 'task')} with an ETA or "
            f"countdown{soonest}",
            f"without global QoS, RabbitMQ gives it at most {most} of a queue"
            if is_fixed
            else f"it reserves at most {most}",
        ),
        remedy=case.one_more(worker),
        advice="Send tasks with an ETA to a queue that has its own workers, or raise "
        + (
            "worker_prefetch_multiplier. Celery has no global QoS with quorum queues, with "
            "RabbitMQ 4.3, or with Kombu 5.7 on RabbitMQ 4. Quorum queues with a topic exchange "
            "get Celery's delayed delivery, which keeps such tasks at the broker."
            if is_fixed
            else "worker_eta_task_limit. Quorum queues need Celery's delayed delivery for such "
            "tasks."
        ),
        instances=(worker.instance,),
    )


def _full_of_limited(
    case: Case, worker: WorkerFacts, limits: Mapping[str, str], held: Sequence[HeldTask]
) -> Finding:
    name = held[0].name if held else next(iter(limits))
    waits = f"the rate limit delays {counted(len(held), 'task')} on {worker.instance}"
    return Finding(
        cause=Cause.PREFETCH_FULL,
        reason=f"The rate limit of {name} ({limits[name]}) slows down {worker.instance}.",
        evidence=case.evidence(
            waits if held else f"{worker.instance} is idle, although messages wait"
        ),
        remedy=case.one_more(worker),
        advice=(
            f"The limit applies to each worker. Raise the rate_limit of {name}, or send the task "
            "to its own queue."
        ),
        instances=(worker.instance,),
        tasks=tuple(each.uuid for each in held[:SHOWN_MAX]),
        is_certain=bool(held),
    )


def consumer_stalled(case: Case) -> CheckResult:
    """A worker answers and lists the queue, and takes nothing from it."""
    if not case.waits or case.queue.depth_before == 0:
        return None
    stalled = [
        each
        for each in case.consuming
        if obstacle(case.facts, each) is Obstacle.NONE and _idles(each)
    ]
    if not stalled:
        return None
    count = case.queue.consumers
    scheduled = stalled[0].answer.scheduled if stalled[0].answer else 0
    has = f"has only {counted(scheduled, 'task')} with an ETA" if scheduled else "has no tasks"
    counts = () if count is None else (f"the broker counts {counted(count, 'consumer')}",)
    return Finding(
        cause=Cause.CONSUMER_STALLED,
        reason=f"{does(names(stalled), 'take')} nothing from {case.queue.name}, though idle.",
        evidence=case.evidence(
            f"{stalled[0].instance} answers, reports that it consumes from {case.queue.name}, and "
            f"{has}", *counts
        ),
        remedy=Remedy(RemedyAction.RESTART, app=stalled[0].app, instances=names(stalled)),
        advice="This happens to Celery workers after some lost connections."
        + ("" if scheduled else " Cyme repairs it automatically within about two minutes."),
        instances=names(stalled),
    )  # fmt: skip


def _idles(worker: WorkerFacts) -> bool:
    """Return whether a worker has been running but idle for a while."""
    took_s = worker.state_s if worker.took_s is None else worker.took_s
    return worker.has_free_slot and not worker.active and took_s >= STALLED_AFTER_S
