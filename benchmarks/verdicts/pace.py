"""Ways to save the processor time of a simulated branch. They change no day.

The branch's own periodic work costs far more than the workers do. Errors are always compared each
second, because each look can be a false alarm.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.diagnosis.use_cases import Diagnoses

_COARSE: dict[str, object] = {
    "cyme.hosting.deploys.loop.DRIVE_PERIOD_S": 1.0,
    "cyme.watching.releases.inquiries.INQUIRY_PERIOD_S": 20.0,
    "cyme.watching.diagnosis.loop.DIAGNOSIS_PERIOD_S": 900.0,
    "cyme.watching.alerts.loop.ALERT_CHECK_PERIOD_S": 900.0,
    "cyme.watching.collecting.collector.JUDGE_PERIOD_S": 300.0,
    "cyme.watching.queues.monitor.JUDGE_PERIOD_S": 300.0,
    "cyme.watching.queues.queue_poller.WANTED_PERIOD_S": 60.0,
    "cyme.watching.queues.queue_poller.BUSY_PERIOD_S": 60.0,
    "cyme.watching.queues.queue_poller.IDLE_PERIOD_S": 60.0,
    "cyme.watching.settling.loop.SETTLING_PERIOD_S": 20.0,
    "cyme.watching.history.history.WRITE_PERIOD_S": 10.0,
    # Only the reports on performance read these runs.
    "cyme.watching.history.history.TaskHistory.note_run": lambda *_: None,
    "tests.support.playing.branch.AT_A_TIME": "25%",
}


@contextmanager
def coarse() -> Iterator[None]:
    with ExitStack() as stack:
        for name, value in _COARSE.items():
            stack.enter_context(patch(name, value))
        yield


@contextmanager
def without_diagnosis() -> Iterator[None]:
    """Give releases no findings, so that only their tasks and their workers decide."""
    with patch.object(Diagnoses, "of_app", lambda *_: Diagnosis()):
        yield
