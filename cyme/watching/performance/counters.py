"""What the runs of each name have used since this branch began to collect, for ``/metrics``."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cyme.models.figures.histogram import Histogram
from cyme.models.task_events import Usage

CPU_BOUNDS_S: Final = (0.001, 0.01, 0.1, 0.5, 1.0, 5.0, 30.0, 300.0)
PEAK_BOUNDS_BYTES: Final = tuple(float(4**step * 1024**2) for step in range(7))


class UsageCounters:
    """The counters of one name. A histogram is empty if no pool has measured its figure."""

    def __init__(self) -> None:
        self.cpu_s = Histogram(CPU_BOUNDS_S)
        self.peak_bytes = Histogram(PEAK_BOUNDS_BYTES)
        self.kept_bytes: int | None = None

    def add(self, usages: Iterable[Usage]) -> None:
        for each in usages:
            if each.cpu_s is not None:
                self.cpu_s.observe(each.cpu_s)
            if each.peak_bytes is not None:
                self.peak_bytes.observe(each.peak_bytes)
            if each.kept_bytes is not None:
                self.kept_bytes = (self.kept_bytes or 0) + each.kept_bytes
