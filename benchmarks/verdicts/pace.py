"""A coarser pace for a simulated branch, whose own periodic work takes most of the time."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

#: The tasks of a release are still compared each second, because each look can be a false alarm.
COARSE_S = {
    "cyme.features.releases.duty.DRIVE_PERIOD_S": 1.0,
    "cyme.features.releases.inquiries.INQUIRY_PERIOD_S": 20.0,
    "cyme.features.diagnosis.duty.DIAGNOSIS_PERIOD_S": 300.0,
    "cyme.features.alerts.duty.ALERT_CHECK_PERIOD_S": 300.0,
    "cyme.monitoring.collector.JUDGE_PERIOD_S": 60.0,
    "cyme.monitoring.queues.JUDGE_PERIOD_S": 60.0,
    "cyme.monitoring.queue_poller.BUSY_PERIOD_S": 30.0,
    "cyme.monitoring.lost_task_finder.LOST_TASK_SEARCH_PERIOD_S": 20.0,
    "cyme.monitoring.history.history.WRITE_PERIOD_S": 10.0,
}


@contextmanager
def coarse() -> Iterator[None]:
    with ExitStack() as stack:
        for name, period_s in COARSE_S.items():
            stack.enter_context(patch(name, period_s))
        stack.enter_context(patch("cyme.testing.playing.branch.AT_A_TIME", "25%"))
        yield
