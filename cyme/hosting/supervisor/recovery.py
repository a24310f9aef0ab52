"""Returns the tasks of dead workers to their queues, on the brokers that do not do so themselves.

Each round compares the sessions at a broker with the processes of this machine. So it needs no
record of a death, and also finds the workers that died while the branch was away.
"""

from __future__ import annotations

from typing import Final

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.text.words import counted
from cyme.brokers.interfaces import OwnWorkers
from cyme.brokers.monitor import BrokerMonitor
from cyme.brokers.monitors import Brokers
from cyme.models.task_events import why_returned
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore

RECOVERY_PERIOD_S: Final = 3.0

#: One broker has this long for a round, in seconds. The next round continues its work.
RECOVERY_TIMEOUT_S: Final = 5.0


class TaskRecovery(PeriodicTask):
    def __init__(
        self, *, records: RecordStore, brokers: Brokers, own: OwnWorkers, journal: Journal
    ) -> None:
        self.records = records
        self.brokers = brokers
        self.own = own
        self.journal = journal
        super().__init__(
            self.observe, period_s=RECOVERY_PERIOD_S, what="returning the tasks of workers"
        )

    def observe(self) -> None:
        monitors = [
            each
            for each in self.brokers.monitors()
            if each.broker.kind.has_sessions and each.view.up
        ]
        for_all(monitors, self._recover, timeout_s=2 * RECOVERY_TIMEOUT_S)

    def _recover(self, monitor: BrokerMonitor) -> None:
        for each in monitor.return_tasks(self.own, timeout_s=RECOVERY_TIMEOUT_S):
            record = self.records.instance_or_tombstone(each.node.partition("@")[0])
            self.journal.record(
                "instance.tasks-returned",
                f"{counted(each.count, 'task')} returned: {why_returned(each.node, each.reason)}",
                app=record.app if record else None,
                instance=record.name if record else None,
            )
