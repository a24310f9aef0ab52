"""Rules: does the broker deliver tasks repeatedly?"""

from __future__ import annotations

from collections import Counter
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.models.inspection import HeldTask, Holding
from cyme.watching.diagnosis.rules.case import MINUTE_S, Case, CheckResult, names
from cyme.watching.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import TroubledTask, WorkerFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction, ToolLine
from cyme.worker_protocol.sessions.returns import DEATHS_MAX

#: RabbitMQ's default ``consumer_timeout``, in seconds.
CONSUMER_TIMEOUT_S: Final = 1800.0

#: The timeout that a finding advises, in seconds.
RAISED_TIMEOUT_S: Final = 86_400

#: From this version of RabbitMQ on, that timeout applies to quorum queues alone.
QUORUM_TIMEOUT_ONLY: Final = (4, 3)

#: Celery's default ``visibility_timeout`` on Redis, in seconds.
VISIBILITY_TIMEOUT_S: Final = 3600.0

#: This many starts of an unfinished task are not a coincidence.
STARTS_MIN: Final = 3

#: A task that has started this many times is in a loop.
LOOPS_MIN: Final = 10


def raising_consumer_timeout(seconds: int) -> tuple[str, str]:
    """Return the command that raises the timeout, and the advice that belongs to it."""
    milliseconds = 1000 * seconds
    return ToolLine.RAISE_CONSUMER_TIMEOUT.at(milliseconds=milliseconds), (
        "Run that on each node of the broker. Then restart the workers, because their open "
        f"channels keep the old timeout. Set consumer_timeout = {milliseconds} in rabbitmq.conf "
        "too, unless it has more."
    )


def consumer_timeout(case: Case) -> CheckResult:
    """RabbitMQ ended a delivery that was not acknowledged in time."""
    if not case.facts.kind.has_consumer_timeout:
        return None
    timed_out = [each for each in case.workers if each.timeouts]
    held = [
        (worker, task)
        for worker in case.consuming
        for task in worker.active
        if not task.is_acknowledged and case.facts.age(task.began_at) > CONSUMER_TIMEOUT_S
    ]
    if not timed_out and case.facts.rabbitmq_version >= QUORUM_TIMEOUT_ONLY:
        held = []  # the type of the queue is not known, so a long task alone is no evidence
    if not (timed_out or held):
        return f"no delivery exceeded {case.facts.kind.name}'s consumer_timeout"
    worker = timed_out[0] if timed_out else held[0][0]
    tasks = [task for _, task in held] or list(worker.active)
    command, advice = raising_consumer_timeout(RAISED_TIMEOUT_S)
    return Finding(
        cause=Cause.CONSUMER_TIMEOUT,
        reason=(
            f"{case.facts.kind.name} redelivers tasks that {worker.instance} does not acknowledge "
            "within the consumer_timeout."
        ),
        evidence=(
            *(
                Evidence(f"{each.instance} logged {counted(each.timeouts, 'such timeout')}")
                for each in timed_out
            ),
            *(Evidence(_unacknowledged(case, task)) for task in tasks[:1]),
        ),
        command=command,
        advice=f"{advice} Or acknowledge long tasks early (task_acks_late=False).",
        instances=names(timed_out) or (worker.instance,),
        tasks=tuple(each.uuid for each in tasks[:1]),
        is_certain=bool(timed_out),
    )  # fmt: skip


def _unacknowledged(case: Case, task: HeldTask) -> str:
    for_s = duration(case.facts.age(task.began_at))
    return f"{task.name} has been running for {for_s} and is not acknowledged ({task.uuid})"


def visibility_timeout(case: Case) -> CheckResult:
    """The broker delivers a task again while a worker still has it."""
    if not case.facts.kind.visibility_timeout_s:
        return None
    often = {each.uuid: each.deliveries for each in case.facts.tasks}
    copies: Counter[str] = Counter()
    if often or not all(each.is_heard for each in case.consuming):  # else no task has two copies
        # Count only the workers' answers, because a killed worker's events still show its tasks.
        answers = filter(None, (each.answer for each in case.consuming))
        copies.update(task.uuid for each in answers for task in each.tasks)
    for worker in case.consuming:
        if worker.keeps_messages:
            continue
        own_limit_s = _limit_s(case, worker)
        for task in worker.tasks:
            if task.is_acknowledged or not case.came_by(task):
                continue
            # A task that retries itself has two copies for a moment. Its events count only one.
            deliveries = often.get(task.uuid, 1) if worker.is_heard else copies[task.uuid]
            # A lost connection delivers tasks again too.
            is_doubled = deliveries > 1 and copies[task.uuid] > 1 and not case.facts.dropped
            if is_doubled and worker.model.published_queues:  # each worker gets a broadcast once
                is_doubled = sum(each.uuid == task.uuid for each in worker.tasks) > 1
            limit_s = task.visibility_timeout_s or own_limit_s
            if _held_s(case, task) > limit_s or is_doubled:
                return _redelivered(case, worker, task, deliveries)
    return f"no task exceeds the visibility_timeout of {case.facts.kind.name}"


def _limit_s(case: Case, worker: WorkerFacts) -> float:
    reported = worker.answer.visibility_timeout_s if worker.answer else None
    return reported or case.facts.kind.visibility_timeout_s or VISIBILITY_TIMEOUT_S


def _held_s(case: Case, task: HeldTask) -> float:
    """Return a lower bound for the seconds that a worker keeps a task unacknowledged."""
    if task.holding is Holding.SCHEDULED:
        return max(0.0, (task.eta or 0.0) - case.facts.now)
    return case.facts.age(task.began_at)


def _redelivered(case: Case, worker: WorkerFacts, task: HeldTask, deliveries: int) -> Finding:
    broker = case.facts.kind.name
    held_s = _held_s(case, task)
    waits = task.holding is Holding.SCHEDULED
    does = (
        f"waits {duration(held_s)} more for its ETA"
        if waits
        else f"has been running for {duration(held_s)}"
    )
    if task.holding is Holding.RESERVED:
        does = "waits for a free slot"
    times = f"it was delivered {deliveries} times"
    limit_s = task.visibility_timeout_s or _limit_s(case, worker)
    limit = f"its visibility_timeout is {duration(limit_s)}"
    advice = (
        f"Raise the attribute VisibilityTimeout of the queue {task.queue} at the broker; "
        "the application's option applies only to new queues."
        if case.facts.kind.has_queue_timeouts
        else "Raise visibility_timeout in the broker_transport_options of each application on "
        "this broker, and restart their workers."
    )
    advice += " It must exceed the longest task and the longest countdown."
    if worker.answer and limit_s == worker.answer.hides_messages_s and held_s > limit_s:
        advice = f"{broker} hides no message for longer. Split the task, or its countdown."
    reason = f"{broker} delivers {task.name} again while {worker.instance} still has it: {limit}."
    if waits and deliveries == 1:
        reason = f"{task.name} {does}, and {broker} will deliver it again before it ends: {limit}."
    return Finding(
        cause=Cause.VISIBILITY_TIMEOUT,
        reason=reason,
        evidence=(
            Evidence(f"{task.name} {does} ({task.uuid})"),
            *([Evidence(times)] if deliveries > 1 else []),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=worker.app),
        advice=advice,
        instances=(worker.instance,),
        tasks=(task.uuid,),
    )


def task_ends_workers(case: Case) -> CheckResult:
    """One task crashes each worker that takes it, or is requeued each time."""
    for task in case.facts.stranded:
        if task.deaths >= DEATHS_MAX and case.came_by(task):
            return _set_aside(case, task)
    workers = {name: each for each in case.workers for name in each.names}
    # An outage of the broker delivers a task again too, so a single death shows no pattern.
    has_deaths = sum(each.failures + each.losses for each in case.workers) >= STARTS_MIN - 1
    for task in case.facts.tasks:
        worker = workers.get(task.instance)
        if worker is None or task.starts < STARTS_MIN or not case.came_by(task):
            continue
        if has_deaths and (worker.failures or worker.losses):
            return _ends(task, worker)
        if task.starts >= LOOPS_MIN and task.at_s < MINUTE_S:
            return _loops(task, worker)
    return "no task was redelivered after it crashed its worker"


def _set_aside(case: Case, task: TroubledTask) -> Finding:
    left_s = max(0.0, any_limit_s(case) - task.at_s)
    return Finding(
        cause=Cause.TASK_ENDS_WORKERS,
        name=task.name,
        reason=(
            f"{counted(task.deaths, 'worker')} died while they ran the task {task.name}; "
            f"{case.facts.kind.name} delivers it again in {duration(left_s)}."
        ),
        evidence=(Evidence(f"{task.uuid} last ran on {task.instance}", age_s=task.at_s),),
        remedy=Remedy(
            RemedyAction.CANCEL, app=case.queue.app, instances=(task.instance,), task=task.uuid
        ),
        advice=(
            f"Then look for the cause in 'cyme logs {task.instance}'. Usually the worker ran out "
            "of memory."
        ),
        instances=(task.instance,),
        tasks=(task.uuid,),
    )


def any_limit_s(case: Case) -> float:
    """Return the visibility timeout of the first worker that has answered."""
    limits = (_limit_s(case, each) for each in case.workers if each.answer)
    return next(limits, case.facts.kind.visibility_timeout_s or VISIBILITY_TIMEOUT_S)


def _loops(task: TroubledTask, worker: WorkerFacts) -> Finding:
    seen = f"{task.uuid} was delivered {task.deliveries} times, last to {worker.instance}"
    return Finding(
        cause=Cause.TASK_LOOPS,
        name=task.name,
        reason=f"The task {task.name} is requeued repeatedly and never ends.",
        evidence=(Evidence(seen, task.at_s),),
        remedy=worker.remedy(RemedyAction.CANCEL, task.uuid),
        advice="It raises Reject(requeue=True), or it fails with task_acks_on_failure_or_timeout "
        "off. Use retry() with max_retries.",
        instances=(worker.instance,),
        tasks=(task.uuid,),
    )


def _ends(task: TroubledTask, worker: WorkerFacts) -> Finding:
    ended = (
        f"{worker.instance} failed {counted(worker.failures, 'time')} lately: {worker.failure}"
        if worker.failures
        else f"processes of {worker.instance} were killed {counted(worker.losses, 'time')} lately"
    )
    return Finding(
        cause=Cause.TASK_ENDS_WORKERS,
        reason=f"The task {task.name} crashes each worker that runs it, and is delivered again.",
        evidence=(
            Evidence(
                f"{task.uuid} was delivered {counted(task.deliveries, 'time')}, last to "
                f"{worker.instance}",
                age_s=task.at_s,
            ),
            Evidence(ended),
        ),
        remedy=worker.remedy(RemedyAction.CANCEL, task.uuid),
        advice=(
            f"Then look for the cause in 'cyme logs {worker.instance}'. Usually the worker ran out "
            "of memory."
        ),
        instances=(worker.instance,),
        tasks=(task.uuid,),
    )
