"""Rules: do messages leave a queue, or miss it, or end with their worker?

No worker reports such a message. The evidence is a limit of the queue, the event of a sender
(``task_send_sent_event``) that no event of a worker has followed, or the failures of a worker.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from cyme.base.text.words import counted, duration, listed
from cyme.watching.diagnosis.rules.brokers import ON_A_NODE, virtual_host
from cyme.watching.diagnosis.rules.case import Case, CheckResult, more_slots
from cyme.watching.diagnosis.rules.findings import TASKS_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, TroubledTask
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction, ToolLine
from cyme.watching.diagnosis.rules.seen import UNRECEIVED_FROM_S

#: A queue is full from this fraction of its limit, because workers take a few messages between two
#: polls.
FULL_PART: Final = 0.9

#: A smaller limit is a way to keep only the latest messages, and is reached on purpose.
LIMIT_MIN: Final = 10

#: Minimum number of expired messages, or of a worker's failures with the same task.
LOSSES_MIN: Final = 3

#: Tasks that are found lost within this many seconds of each other ended with the same worker.
_TOGETHER_S: Final = 3.0

_ADD_WORKERS: Final = (
    "Add workers, or raise the limit. Those messages are lost unless the queue has a dead letter "
    "exchange."
)


def queue_full(case: Case) -> CheckResult:
    """The queue has reached its ``x-max-length``."""
    queue = case.queue
    limit = case.queue.length_max
    if limit is None or limit < LIMIT_MIN or (queue.depth or 0) < FULL_PART * limit:
        return None
    fate = "rejects new messages" if queue.rejects else "drops the oldest messages"
    return Finding(
        cause=Cause.QUEUE_FULL,
        reason=f"{queue.name} is full: RabbitMQ {fate} beyond its x-max-length of {limit}.",
        evidence=case.evidence(),
        remedy=case.one_more(case.consuming[0])
        if case.consuming
        else Remedy(RemedyAction.DESCRIBE_QUEUE, app=queue.app, queue=queue.name),
        advice=_ADD_WORKERS,
    )


def messages_expire(case: Case) -> CheckResult:
    """Messages reach the ``x-message-ttl`` of their queue before a worker takes them."""
    queue = case.queue
    ttl_s = case.queue.ttl_s
    if ttl_s is None or case.unmanaged or (queue.consumers or 0) > len(case.workers):
        return None
    tasks = [
        each
        for each in case.facts.unreceived
        if each.queue == queue.name and each.at_s > ttl_s + UNRECEIVED_FROM_S
    ]
    if len(tasks) < LOSSES_MIN:
        return None
    return Finding(
        cause=Cause.TASKS_EXPIRED,
        reason=f"Messages expire in {queue.name} before a worker takes them: its x-message-ttl is "
        f"{duration(ttl_s)}.",
        evidence=case.evidence(_never_received(tasks).text),
        remedy=more_slots(case.facts, queue.name)
        or Remedy(RemedyAction.DESCRIBE_QUEUE, app=queue.app, queue=queue.name),
        advice=_ADD_WORKERS,
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )


def flushed(case: Case) -> CheckResult:
    """Waiting tasks have gone when somebody emptied a database. A purge alone is meant."""
    drops = case.facts.drops
    lost = [it for it in case.progress.removals if drops.may_have_flushed(it.earlier_s, it.later_s)]
    if not lost or case.unmanaged or not all(each.is_heard for each in case.running):
        return None
    count = sum(each.count for each in lost)
    return Finding(
        cause=Cause.BROKER_DROPS,
        reason=f"Redis was emptied with FLUSHDB or FLUSHALL, so the waiting tasks of "
        f"{case.queue.name} are lost.",
        evidence=(Evidence(f"at least {count} left it and reached no worker", lost[-1].later_s),),
        advice="Send the tasks again. Clearing a cache can do that, as Django's cache.clear() "
        "does: give the cache a database of its own.",
    )


def lost_with_worker(case: Case) -> CheckResult:
    """A worker fails repeatedly while it runs tasks of one name, and those tasks are lost."""
    for worker in case.workers:
        by_name: dict[str, list[TroubledTask]] = {}
        for task in case.facts.lost:
            if task.instance in worker.names and case.came_by(task):
                by_name.setdefault(task.name, []).append(task)
        tasks = max(by_name.values(), key=_occasions, default=[])
        times = min(worker.failures, _occasions(tasks))
        if times >= LOSSES_MIN:
            last = tasks[0]
            return Finding(
                cause=Cause.TASK_ENDS_WORKERS,
                name=last.name,
                reason=f"{worker.instance} has failed {times} times while it ran {last.name}, and "
                "no task of that name has succeeded since.",
                evidence=(
                    Evidence(f"{counted(len(tasks), 'task')} lost, the last is {last.uuid}"),
                    Evidence(f"the last failure of {worker.instance}: {worker.failure}"),
                ),
                remedy=worker.remedy(RemedyAction.LOGS),
                advice=(
                    "The usual cause is lack of memory. Route the task to a queue with its own "
                    "worker, so that other tasks are not lost with it."
                ),
                instances=(worker.instance,),
                tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
            )
    return None


def _occasions(tasks: Sequence[TroubledTask]) -> int:
    """Return on how many occasions some tasks were lost."""
    ages = sorted(each.at_s for each in tasks)
    return bool(ages) + sum(later - earlier > _TOGETHER_S for earlier, later in pairwise(ages))


def other_consumer(case: Case) -> CheckResult:
    """A program that is not a Celery worker takes the tasks of Cyme's workers."""
    queue = case.queue
    others = (queue.consumers or 0) - len(case.workers)
    # A worker holds limited tasks without an event if it cannot park them. It then consumes anew
    # with a higher prefetch count, and a quorum queue goes on counting the earlier consumer.
    limited = {each.limit.task for each in case.facts.limits}
    tasks = [
        each
        for each in case.facts.unreceived
        if each.queue == queue.name and each.name not in limited
    ]
    if others <= 0 or not case.consuming or case.unmanaged or queue.depth or not tasks:
        return None
    consumers = f"RabbitMQ counts {counted(queue.consumers or 0, 'consumer')} of {queue.name}"
    return Finding(
        cause=Cause.UNMANAGED_WORKER,
        reason=f"A consumer that Cyme does not manage takes tasks from {queue.name}.",
        evidence=(
            Evidence(f"{consumers}, and Cyme has {counted(len(case.workers), 'worker')} there"),
            _never_received(tasks),
        ),
        command=ToolLine.CONSUMERS.at(host=virtual_host(case.facts)),
        advice=f"{ON_A_NODE} Stop that program. Its unacknowledged messages then return to the "
        "queue.",
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )


def unrouted(facts: Facts) -> Iterator[Finding]:
    """Yield the finding of tasks that were sent to an exchange, and are in no queue."""
    tasks = [each for each in facts.unreceived if not each.queue and each.name in facts.known_tasks]
    may_be_queued = any(each.depth != 0 or each.hidden for each in facts.queues)
    may_be_somewhere = facts.strays or facts.unmanaged or may_be_queued
    if not tasks or may_be_somewhere:
        return
    names = list(dict.fromkeys(each.name for each in tasks))
    app = next((each.app for each in facts.workers if names[0] in each.registered), "")
    yield Finding(
        cause=Cause.SENT_ELSEWHERE,
        app=app,
        name=names[0],
        reason=f"The route of {listed(names)} leads to no queue that workers consume from.",
        evidence=(
            _never_received(tasks),
            Evidence("the sender named an exchange and no queue, and all queues are empty"),
        ),
        remedy=Remedy(RemedyAction.DESCRIBE_APP, app=app),
        advice="Compare the exchange and routing_key in task_routes with the bindings in "
        "task_queues. The broker drops a message that matches no binding.",
        tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        is_certain=False,
    )


def _never_received(tasks: Sequence[TroubledTask]) -> Evidence:
    seen = f"no worker has received {counted(len(tasks), 'task')}, the last is {tasks[0].uuid}"
    return Evidence(seen, tasks[0].at_s)
