"""Finds and repairs stalled workers, which answer and list their queues but receive no tasks.

This happens to Celery workers after some reconnects (celery#8030, #8091). The check reads the
queues first. Hosted brokers allow few connections, so it uses the branch's poller of those queues,
or else connects briefly. It asks the workers only if messages wait at two checks in a row.

Laws:

* All signs must be present at two checks in a row: messages wait in a queue of the worker, the
  worker has no task, and it has started none in between. A task that waits for a rate limit counts.
* The first repair adds the worker's consumers again, which interrupts nothing. A restart is the
  last resort.
* A worker that has never started a task is not restarted, because the broker may prefer another
  consumer.
* A repair that does not help is repeated only a limited number of times.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.interfaces import Control, ProbeOf, QueueProbe
from cyme.brokers.monitors import Brokers
from cyme.errors import CymeError
from cyme.hosting.supervisor.managed_instance import ManagedInstance
from cyme.models.records import EPOCH_STAMP, AppName, Broker, Queue, QueueName
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.watching.queues.monitor import QueuePollers

logger = logging.getLogger(__name__)

STALL_CHECK_PERIOD_S = 30.0

#: The timeouts for reading a broker's queues, and for a command to a worker.
QUEUE_READ_TIMEOUT_S = 4.0
COMMAND_TIMEOUT_S = 2.0

#: Queues of one broker that are looked at, and workers that are asked, in one round.
QUEUES_MAX = 1_000
WORKERS_MAX = 20

#: A worker's consumers are added again at most this many times.
RENEWALS_MAX = 2

#: The number of tasks that a worker had begun when it first seemed stalled, and the number of
#: repairs since.
Stall = tuple[int, int]


class StallMonitor(PeriodicTask):
    """Finds and repairs the stalled workers of this branch.

    ``consuming`` returns instances whose workers answer, and ``restart`` restarts one gracefully.
    ``can_start`` returns whether an instance would get its next worker.
    """

    def __init__(
        self,
        *,
        consuming: Callable[[], Iterable[ManagedInstance]],
        restart: Callable[[str], None],
        probe_of: ProbeOf,
        pollers: QueuePollers,
        brokers: Brokers,
        records: RecordStore,
        journal: Journal,
        can_start: Callable[[str], bool] = lambda _: True,
    ) -> None:
        super().__init__(
            self.observe, period_s=STALL_CHECK_PERIOD_S, what="looking for stalled workers"
        )
        self._consuming = consuming
        self._restart = restart
        self._can_start = can_start
        self._probe_of = probe_of
        self._pollers = pollers
        self._brokers = brokers
        self._records = records
        self._journal = journal
        self._probes: dict[Broker, QueueProbe] = {}
        self._filled: Mapping[Broker, frozenset[str]] = {}
        self._stalls: Mapping[str, Stall] = {}

    def observe(self) -> None:
        groups: dict[Broker, dict[ManagedInstance, frozenset[str]]] = {}
        for each in self._consuming():
            groups.setdefault(each.broker, {})[each] = each.memory.queues or frozenset()
        for gone in self._probes.keys() - groups.keys():
            del self._probes[gone]
        before = self._filled
        self._filled = {b: self._filled_of(b, groups[b]) for b in groups}
        suspects = [
            (each, waiting)
            for broker, group in groups.items()
            for each, queues in group.items()
            if (waiting := queues & self._filled[broker] & before.get(broker, frozenset()))
        ]
        # Earlier suspects go first, so that each examination completes.
        suspects.sort(key=lambda suspect: suspect[0].name not in self._stalls)
        stalls = {each.name: self._examined(each, q) for each, q in suspects[:WORKERS_MAX]}
        self._stalls = {name: stall for name, stall in stalls.items() if stall is not None}

    def _filled_of(
        self, broker: Broker, group: Mapping[ManagedInstance, frozenset[str]]
    ) -> frozenset[str]:
        if broker not in self._probes:
            self._probes[broker] = self._probe_of(broker)
        names = sorted(frozenset().union(*group.values()))[:QUEUES_MAX]
        try:
            if poller := self._pollers.of(broker):
                return poller.filled(names, timeout_s=QUEUE_READ_TIMEOUT_S)
            statuses = self._probes[broker].poll(names, timeout_s=QUEUE_READ_TIMEOUT_S)
        except CymeError as exc:
            logger.debug("cannot read the queues of %s: %s", broker.masked_url, exc)
            return frozenset()
        finally:
            self._probes[broker].close()
        return frozenset(name for name, observed in statuses.items() if observed.depth)

    def _examined(self, worker: ManagedInstance, waiting: frozenset[str]) -> Stall | None:
        """Examine a worker, and repair it if it is stalled; return the suspected stall."""
        before = self._stalls.get(worker.name)
        control = self._brokers.control(worker.broker)
        try:
            total = control.stats(worker.node, timeout_s=COMMAND_TIMEOUT_S).get("total")
            begun = sum(total.values()) if isinstance(total, dict) else 0
            if control.held(worker.node, timeout_s=COMMAND_TIMEOUT_S):
                return None
            if before is None or before[0] != begun:
                return begun, 0
            remedies = before[1]
            if remedies < RENEWALS_MAX:
                self._renew(control, worker, waiting)
            elif remedies == RENEWALS_MAX and begun and self._can_start(worker.name):
                why = "adding its consumers again did not help; restarting it"
                self._record_event(worker, waiting, why)
                self._restart(worker.name)
            else:
                return before
        except CymeError as exc:  # a busy worker is asked again later
            logger.debug("the worker %s cannot be examined: %s", worker.node, exc)
            return before
        return begun, remedies + 1

    def _renew(self, control: Control, worker: ManagedInstance, waiting: Iterable[str]) -> None:
        self._record_event(worker, waiting, "adding its consumers again")
        for name in sorted(waiting):
            queue = self._records.queue(worker.app, name) or Queue(
                app=AppName(worker.app), name=QueueName(name), stamp=EPOCH_STAMP
            )
            try:
                control.cancel_consumer(worker.node, name, timeout_s=COMMAND_TIMEOUT_S)
            finally:  # a worker that answers late still cancels
                control.add_consumer(worker.node, queue, timeout_s=COMMAND_TIMEOUT_S)

    def _record_event(self, worker: ManagedInstance, waiting: Iterable[str], what: str) -> None:
        queues = ", ".join(sorted(waiting))
        self._journal.record(
            "instance.stalled",
            f"it receives no tasks, although messages wait in {queues}: {what}",
            app=worker.app,
            instance=worker.name,
        )
