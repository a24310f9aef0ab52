"""The counters of a broker's task events.

A counter for each name on each worker would not fit a large fleet. So there are two tables. The one
by name serves the metrics, and gives up the workers when it grows. The one by worker has no names,
and stays exact however many workers have come and gone.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable
from typing import Final

from msgspec import Struct, field

from cyme.models.task_events import RECEIVED, SENT, TaskEventKind

OTHER: Final = "other"

#: Once there are more counters by name than this, they have ``other`` for every worker.
ROWS_WITH_WORKERS_MAX: Final = 2_000

#: Maximum number of counters by name. Further events are counted with ``other`` for every label.
ROWS_MAX: Final = 20_000

#: Maximum number of queues for one worker. Further tasks count as those of an unknown queue.
WORKER_QUEUES_MAX: Final = 500


class TaskCount(Struct, frozen=True):
    """The number of events of one kind, for one task name on one worker.

    Attributes:
        name: The tasks' name; ``unknown`` if no event reported it, ``other`` beyond the limit.
        worker: Celery's node name of the worker. For ``sent`` events it is the sender, or only the
            host if the sender is not a worker, because its name contains its pid.
        queue: The queue; empty if no event reports it.
        count: The number since the ledger began. It never decreases.
    """

    name: str
    worker: str
    queue: str
    kind: TaskEventKind
    exception: str
    count: int


#: The fields of a ``TaskCount`` before the count.
RowKey = tuple[str, str, str, TaskEventKind, str]


class WorkerCounts(Struct):
    """The task events of one node name: all, and the receipts by queue."""

    events: int = 0
    received: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))


class TaskCounts:
    """Counts events by task name and by worker.

    Attributes:
        by_worker: The workers that have reported a task, by node name.
    """

    def __init__(self) -> None:
        self.by_worker: dict[str, WorkerCounts] = {}
        self._rows: defaultdict[RowKey, int] = defaultdict(int)
        self._has_workers = True
        self._forgotten: Counter[TaskEventKind] = Counter()

    def add(self, key: RowKey, real_queue: str, count: int) -> None:
        """Count equal events. The key has ``other`` in place of a queue beyond the limit."""
        name, worker, queue, kind, exception = key
        if kind is not SENT:
            if (own := self.by_worker.get(worker)) is None:
                own = self.by_worker[worker] = WorkerCounts()
            own.events += count
            if kind is RECEIVED:
                fits = real_queue in own.received or len(own.received) < WORKER_QUEUES_MAX
                own.received[real_queue if fits else ""] += count
        if not self._has_workers:
            key = (name, OTHER, queue, kind, exception)
        if len(self._rows) >= ROWS_MAX and key not in self._rows:
            key = (OTHER, OTHER, OTHER, kind, OTHER if exception else "")
        self._rows[key] += count
        if self._has_workers and len(self._rows) > ROWS_WITH_WORKERS_MAX:
            self._give_up_workers()

    def _give_up_workers(self) -> None:
        """This is final, because a sum that came and went would mislead ``rate()``."""
        rows = self._rows
        self._rows = defaultdict(int)
        self._has_workers = False
        for (name, _, queue, kind, exception), count in rows.items():
            self._rows[name, OTHER, queue, kind, exception] += count

    def forget(self, nodes: Container[str], *, known: Container[str]) -> None:
        """Drop the counters of some workers. ``known`` are the workers that remain."""
        self.by_worker = {node: each for node, each in self.by_worker.items() if node in known}
        if self._has_workers:
            for key in [key for key in self._rows if key[1] in nodes]:
                self._forgotten[key[3]] += self._rows.pop(key)

    def by_name(self) -> list[TaskCount]:
        return [TaskCount(*key, count) for key, count in self._rows.items()]

    def received_by(self, nodes: Iterable[str]) -> list[TaskCount]:
        """Return how many tasks of any name some workers have received from each queue."""
        return [
            TaskCount(OTHER, node, queue, RECEIVED, "", count)
            for node in nodes
            if node in self.by_worker
            for queue, count in self.by_worker[node].received.items()
        ]

    def total(self, *kinds: TaskEventKind) -> int:
        """Return the number of all events of some kinds, also those of forgotten workers."""
        counted = sum(count for key, count in self._rows.items() if key[3] in kinds)
        return counted + sum(self._forgotten[kind] for kind in kinds)
