"""How many tasks of each queue a worker has reserved: taken from the broker, and not begun.

A task that waits for its ETA is not due, so it does not count. A task that waits for a rate limit
counts. Workers do not list such a task, so it is known from their events.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.names import DIRECT_QUEUE_PREFIX


def reserved_by_queue(
    queues: Collection[str], answer: WorkerAnswer | None, seen: Iterable[HeldTask]
) -> Counter[str]:
    """Return the reserved tasks of a worker by queue.

    Args:
        queues: The queues that it consumes from.
        answer: Its own answer; None if it gave none.
        seen: The tasks that it has according to its events.
    """
    reserved = Holding.RESERVED
    tasks = [each for each in seen if each.holding is reserved]
    if answer is None:
        return Counter(queue_of(each.queue, queues) for each in tasks)
    listed = [each for each in answer.tasks_with(tasks) if each.holding is reserved]
    counts = Counter(queue_of(each.queue, queues) for each in listed)
    if answer.reserved > len(listed):  # the list was truncated
        counts[max(counts, key=counts.__getitem__, default=_first(queues))] += (
            answer.reserved - len(listed)
        )
        return counts
    if not answer.rate_limits:
        return counts
    reported_ids = {each.uuid for each in (*answer.tasks, *listed)}
    limited = (
        each for each in tasks if each.name in answer.rate_limits and each.uuid not in reported_ids
    )
    return counts + Counter(queue_of(each.queue, queues) for each in limited)


def queue_of(key: str, queues: Collection[str]) -> str:
    """Return the queue of a routing key, or the worker's first queue if the key names none."""
    if key in queues or key.startswith(DIRECT_QUEUE_PREFIX):
        return key
    return _first(queues)


def _first(queues: Collection[str]) -> str:
    return min(queues, key=lambda name: (name.startswith(DIRECT_QUEUE_PREFIX), name), default="")
