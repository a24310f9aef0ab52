"""Diagnoses the brokers that this branch leads at intervals, so that findings become alerts."""

from __future__ import annotations

from typing import Final

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.watching.collecting.collector import Collecting
from cyme.watching.diagnosis.led_brokers import LedBrokers
from cyme.watching.diagnosis.rules.findings import by_alert
from cyme.watching.ledger.outcomes import RETURN_S
from cyme.watching.queues.monitor import QueueMonitor

#: Seconds between two diagnoses while there is work or trouble, and while the brokers are idle.
DIAGNOSIS_PERIOD_S: Final = 30.0
IDLE_PERIOD_S: Final = 300.0


class DiagnosisMonitor(PeriodicTask):
    """Keeps the open findings up to date while nobody asks.

    A diagnosis queries every worker, so an idle cluster is diagnosed less often.
    """

    def __init__(
        self,
        led_brokers: LedBrokers,
        queue_monitor: QueueMonitor,
        collecting: Collecting,
        clock: Clock,
    ) -> None:
        super().__init__(self.look, period_s=DIAGNOSIS_PERIOD_S, what="diagnosing the brokers")
        self._led_brokers = led_brokers
        self._queue_monitor = queue_monitor
        self._collecting = collecting
        self._clock = clock
        self._thorough_at = float("-inf")

    def look(self) -> None:
        """Diagnose the brokers if it is time."""
        now = self._clock.monotonic()
        is_thorough = now - self._thorough_at >= IDLE_PERIOD_S
        if is_thorough:
            self._thorough_at = now
        elif self._is_idle():
            return
        self._led_brokers.diagnose_all(is_thorough=is_thorough)

    def _is_idle(self) -> bool:
        now = self._clock.wall()
        ledgers = self._collecting.ledgers().values()
        return not (
            by_alert(self._led_brokers.open_findings())
            or not self._led_brokers.has_checked(None)
            or any(row.waiting for row in self._queue_monitor.known())
            or any(ledger.is_busy(now) for ledger in ledgers)
            or any(
                it.outcomes.lost_since(now - RETURN_S - 2 * DIAGNOSIS_PERIOD_S) for it in ledgers
            )
            or any(ledger.reconciliation.has_overdue(0.0, now) for ledger in ledgers)
        )
