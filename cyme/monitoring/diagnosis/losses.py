"""Rules: do messages leave a queue, or miss it, without reaching a worker?

No worker reports such a message. The evidence is the limit of the queue, or the event of a sender
(``task_send_sent_event``) that no event of a worker has followed.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from cyme.monitoring.diagnosis.case import Case, Verdict
from cyme.monitoring.diagnosis.facts import Facts, UnreceivedTask
from cyme.monitoring.diagnosis.findings import Cause, Evidence, Finding
from cyme.monitoring.diagnosis.remedies import Action, Remedy
from cyme.monitoring.diagnosis.words import counted, listed

#: A queue is full from this part of its limit on: workers take a few messages between two looks.
FULL_PART: Final = 0.9

#: A smaller limit is a way to keep only the latest messages, and is reached on purpose.
LIMIT_MIN: Final = 10

#: Tasks that a finding lists.
_TASKS_MAX: Final = 200


def queue_full(case: Case) -> Verdict:
    """The queue has reached its ``x-max-length``."""
    queue, limit = case.queue, case.queue.length_max
    if limit is None or limit < LIMIT_MIN or (queue.depth or 0) < FULL_PART * limit:
        return None
    fate = "rejects new messages" if queue.rejects else "drops the oldest messages"
    return Finding(
        cause=Cause.QUEUE_FULL,
        reason=f"{queue.name} is full: RabbitMQ {fate} beyond its x-max-length of {limit}.",
        evidence=case.evidence(),
        remedy=case.one_more(case.consuming[0])
        if case.consuming
        else Remedy(Action.DESCRIBE_QUEUE, app=queue.app, queue=queue.name),
        advice="Add workers, or raise the limit. Only a dead letter exchange keeps those messages.",
    )


def other_consumer(case: Case) -> Verdict:
    """A program that is no Celery worker takes the tasks of Cyme's workers."""
    queue = case.queue
    others = (queue.consumers or 0) - len(case.workers)
    tasks = [each for each in case.facts.unreceived if each.queue == queue.name]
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
        command="rabbitmqctl list_consumers -p VHOST",
        advice="Stop that program. The messages that it has not acknowledged come back then.",
        tasks=tuple(each.uuid for each in tasks[:_TASKS_MAX]),
        is_certain=False,
    )


def unrouted(facts: Facts) -> Finding | None:
    """Return the finding of tasks that were sent to an exchange, and are in no queue."""
    tasks = [each for each in facts.unreceived if not each.queue and each.name in facts.known_tasks]
    may_be_somewhere = facts.strays or facts.unmanaged or any(q.depth != 0 for q in facts.queues)
    if not tasks or may_be_somewhere:
        return None
    names = list(dict.fromkeys(each.name for each in tasks))
    app = next((each.app for each in facts.workers if names[0] in each.registered), "")
    return Finding(
        cause=Cause.SENT_ELSEWHERE,
        app=app,
        name=names[0],
        reason=f"The route of {listed(names)} leads to no queue of the workers.",
        evidence=(
            _never_received(tasks),
            Evidence("the sender named an exchange and no queue, and all queues are empty"),
        ),
        remedy=Remedy(Action.DESCRIBE_APP, app=app),
        advice="Compare the exchange and routing_key in task_routes with the bindings in "
        "task_queues. The broker drops a message that matches no binding.",
        tasks=tuple(each.uuid for each in tasks[:_TASKS_MAX]),
        is_certain=False,
    )


def _never_received(tasks: Sequence[UnreceivedTask]) -> Evidence:
    seen = f"no worker has received {counted(len(tasks), 'task')}, the last is {tasks[0].uuid}"
    return Evidence(seen, tasks[0].sent_s)
