"""Counts task events by worker and task name, as Flower's metrics label them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Sequence
from typing import Final, NamedTuple

from cyme.models.figures.histogram import Histogram
from cyme.models.latest import Latest
from cyme.models.task_events import CONCLUDED, TaskEvent, TaskEventKind
from cyme.watching.attempts.seen_task import SeenTask

#: Each process that sends tasks counts as a worker, so the pairs that were idle longest give way.
ROWS_MAX: Final = 5_000

#: Only Cyme has these kinds.
_UNCOUNTED: Final = CONCLUDED | {TaskEventKind.PARKED}


class Row(NamedTuple):
    events: Counter[TaskEventKind]
    runtimes: Histogram


class EventCounters:
    """Has a row for each pair of a node name and a task name."""

    def __init__(self, bounds_s: Sequence[float]) -> None:
        self.rows: Latest[tuple[str, str], Row] = Latest(ROWS_MAX)
        self._bounds_s = tuple(sorted(set(bounds_s)))

    def note(self, task: SeenTask, events: Sequence[TaskEvent]) -> None:
        for event in events:
            if event.kind in _UNCOUNTED or event.is_repeated:
                continue
            key = (event.node, task.name)
            if key in self.rows:
                self.rows.move_to_end(key)
            else:
                self.rows[key] = Row(Counter(), Histogram(self._bounds_s))
            row = self.rows[key]
            row.events[event.kind] += 1
            if event.runtime_s:
                row.runtimes.observe(event.runtime_s)

    def forget(self, nodes: Container[str]) -> None:
        for key in [key for key in self.rows if key[0] in nodes]:
            del self.rows[key]
