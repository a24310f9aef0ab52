"""Counts the tasks that the workers on one broker have reserved."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import Final

from cyme.base.clock import Clock
from cyme.brokers.interfaces import Inspections
from cyme.models.inspection import Holding, WorkerAnswer
from cyme.models.records import Broker
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.reserved import reserved_by_queue

#: Maximum number of workers that are asked, and the seconds that they have to answer.
WORKERS_MAX: Final = 100
RESERVED_REPLY_TIMEOUT_S: Final = 0.4

#: A worker that did not answer is not asked again for this many seconds.
SILENT_S: Final = 30.0


class ReservedCounter:
    """Asks the busy workers, and counts the tasks of the others from their events.

    Events alone miss the tasks that were taken before this branch listened.
    """

    def __init__(self, broker: Broker, inspections: Inspections | None, clock: Clock) -> None:
        self._broker = broker
        self._inspections = inspections
        self._clock = clock
        self._silent_until: dict[str, float] = {}

    def count(
        self, workers: Mapping[str, frozenset[str]], ledger: TaskLedger, *, may_ask: bool = True
    ) -> Counter[str]:
        """Return the reserved tasks by queue; ``workers`` has the queues of each node."""
        seen = self._seen(ledger)
        answers = self._ask(workers, ledger, seen) if may_ask else None
        if answers is not None:  # events have arrived meanwhile
            seen = self._seen(ledger)
        counts: Counter[str] = Counter()
        for node, queues in workers.items():
            tasks = seen.get(node, WorkerSeen()).tasks
            counts.update(reserved_by_queue(queues, (answers or {}).get(node), tasks))
        return counts

    def _ask(
        self,
        workers: Mapping[str, frozenset[str]],
        ledger: TaskLedger,
        seen: Mapping[str, WorkerSeen],
    ) -> Mapping[str, WorkerAnswer] | None:
        """Return the answers of the busy workers; None if none is asked."""
        now = self._clock.monotonic()
        wall = self._clock.wall()
        self._silent_until = {node: at for node, at in self._silent_until.items() if at > now}
        idle = {
            each.node for each in ledger.present_workers(wall) if each.is_heard and not each.active
        }
        unasked = (idle - seen.keys()) | self._silent_until.keys()
        nodes = sorted(workers.keys() - unasked)[:WORKERS_MAX]
        if not nodes or self._inspections is None:
            return None
        may_be_limited = any(
            task.holding is Holding.RESERVED for each in seen.values() for task in each.tasks
        )
        answers = self._inspections.reserved(
            self._broker, nodes, with_rate_limits=may_be_limited, timeout_s=RESERVED_REPLY_TIMEOUT_S
        )
        self._silent_until |= dict.fromkeys(set(nodes) - answers.keys(), now + SILENT_S)
        return answers

    def _seen(self, ledger: TaskLedger) -> Mapping[str, WorkerSeen]:
        return workers_seen(ledger.recents.due(), self._clock.wall())
