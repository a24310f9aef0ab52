"""Measures how late the event loop runs a timer."""

from __future__ import annotations

import time

from cyme.base.greenlets.periodic_task import PeriodicTask, aligned

LAG_PERIOD_S = 2.0


class HubLag(PeriodicTask):
    """``lag_s`` is the delay of the latest round."""

    def __init__(self) -> None:
        super().__init__(self._measure, period_s=self._plan, what="measuring the lag")
        self.lag_s = 0.0
        self._due_at = 0.0

    def _plan(self) -> float:
        pause_s = aligned(LAG_PERIOD_S) or LAG_PERIOD_S
        self._due_at = time.monotonic() + pause_s
        return pause_s

    def _measure(self) -> None:
        self.lag_s = max(0.0, time.monotonic() - self._due_at)
