"""Sends finished tasks as spans, in batches."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.models.task_events import UNKNOWN, TaskEvent
from cyme.values import replace
from cyme.version import __version__
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.deliveries.http_sender import OTLP_RETRIED, HttpSender
from cyme.watching.deliveries.outbox import DeliveryQueue
from cyme.watching.traces.spans import request_of

TRACE_EXPORT_PERIOD_S: Final = 2.0

#: Maximum number of tasks in one request, and of waiting tasks. The oldest are dropped first.
TASKS_MAX: Final = 500
WAITING_MAX: Final = 10_000


def collector_outbox(url: str) -> DeliveryQueue:
    """Return the outbox for an OpenTelemetry collector. It retries as OTLP/HTTP prescribes."""
    sender = HttpSender(url, secret=None, retried=OTLP_RETRIED)
    return DeliveryQueue(sender, what="traces", keeps_order=False)


class TraceExporter(PeriodicTask):
    """Gathers finished tasks and passes them to an outbox."""

    def __init__(self, outbox: DeliveryQueue, snapshot: Callable[[SeenTask], TaskSnapshot]) -> None:
        super().__init__(self.export, period_s=TRACE_EXPORT_PERIOD_S, what="exporting traces")
        self._outbox = outbox
        self._snapshot = snapshot
        self._waiting: deque[TaskSnapshot] = deque(maxlen=WAITING_MAX)
        self._requests = 0

    def start(self) -> None:
        self._outbox.start()
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Export the waiting tasks for at most ``timeout_s`` seconds, and then stop."""
        super().stop(timeout_s)
        self.export()
        self._outbox.stop(timeout_s)

    def note(self, task: SeenTask, events: Sequence[TaskEvent]) -> None:
        """Export a task soon if its latest event ends it; never waits."""
        event = events[-1]
        # The end of a task with an unknown outcome has no time.
        if task.is_over and event.kind is task.kind and event.kind is not UNKNOWN:
            self._waiting.append(replace(self._snapshot(task), traceback=event.traceback or None))

    def export(self) -> None:
        while self._waiting:
            some = [self._waiting.popleft() for _ in range(min(TASKS_MAX, len(self._waiting)))]
            self._requests += 1
            body = msgspec.json.encode(request_of(some, __version__))
            self._outbox.put(f"traces-{self._requests}", body)
