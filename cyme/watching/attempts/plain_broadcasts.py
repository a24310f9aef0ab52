"""Recognizes the copies of a broadcast at plain workers, whose events name no queue.

A receipt is such a copy if another worker has received its id a moment before and has not given it
back, and if one of the two has a broadcast queue. Without such a queue, it is a redelivery.
"""

from __future__ import annotations

from typing import Final

from msgspec import structs

from cyme.models.latest import Latest
from cyme.models.task_events import FAILED, RECEIVED, STARTED, SUCCEEDED, TaskEvent
from cyme.watching.attempts.record import BROADCAST_S, TaskRecord
from cyme.watching.attempts.worker_clocks import WorkerClocks

#: After these, a worker has not given its message back.
_KEPT: Final = frozenset({RECEIVED, STARTED, SUCCEEDED, FAILED})


class PlainBroadcasts:
    def __init__(self, clocks: WorkerClocks, workers_max: int) -> None:
        self._clocks = clocks
        self._has_queue: Latest[str, bool] = Latest(workers_max)

    def note(self, node: str, *, has_queue: bool) -> None:
        """Record whether a worker has named a broadcast queue in its answer."""
        self._has_queue[node] = has_queue

    def marked(self, receipt: TaskEvent, task: TaskRecord | None) -> TaskEvent:
        """Return a receipt with ``is_broadcast`` set. ``task`` is the record before it."""
        if task is None or receipt.queue or not self._is_copy(receipt, task):
            return receipt
        return structs.replace(receipt, is_broadcast=True)

    def _is_copy(self, receipt: TaskEvent, task: TaskRecord) -> bool:
        if task.received_at is None or task.worker == receipt.node or task.resent_at:
            return False
        if task.kind not in _KEPT or (receipt.retries or 0) != task.retries:
            return False
        if not (self._has_queue.get(receipt.node) or self._has_queue.get(task.worker)):
            return False
        at = receipt.at + self._clocks.event_behind_s(receipt.node)
        other_at = task.received_at + self._clocks.event_behind_s(task.worker)
        return abs(at - other_at) <= BROADCAST_S
