"""Polls the queues on the brokers for which this branch is the event leader."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Final

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.interfaces import Inspections, ProbeOf, QueueStatus
from cyme.brokers.keys import Access, NamespaceOf, broker_key
from cyme.controller.leaders.queue_plan import (
    BrokerQueues,
    BrokersAndQueues,
    Consumption,
    consumption_of,
    with_all_consumers,
)
from cyme.models.broker import BrokerStorage
from cyme.models.figures.vitals import QueueVitals
from cyme.models.names import node_name
from cyme.models.records import Broker, Instance, Queue, Record
from cyme.models.status import InstanceState
from cyme.models.tasks import WaitingTask
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.queue_poller import BrokerQueuePoller
from cyme.watching.queues.reserved_counter import ReservedCounter

#: Seconds between two choices of the brokers that this branch polls.
JUDGE_PERIOD_S: Final = timer_s(5.0)

#: Seconds from a new queue until the next choice, so that a series of new queues is handled once.
NEW_QUEUE_DELAY_S: Final = 0.2

#: A request waits this many seconds for a fresh poll, and then gets older figures.
POLL_TIMEOUT_S: Final = 0.6

#: Maximum number of brokers that one branch polls.
BROKERS_MAX: Final = 64

#: Maximum bytes of the rows that one branch reports. They must fit into a reply to another branch,
#: together with the vitals of a thousand instances.
BYTES_MAX: Final = 242_000

#: Bytes of a row without its texts. It has either rates or their bounds.
_ROW_BYTES: Final = 244

STOP_TIMEOUT_S: Final = 2.0

#: Workers in these states consume.
_CONSUMING = frozenset({InstanceState.RUNNING, InstanceState.UNRESPONSIVE})


class QueuePollers:
    """The pollers of the polled brokers. Only ``QueueMonitor`` adds and removes them.

    They stand apart from it, so that the task history can read their figures. That history is built
    first, because the monitor needs the events of tasks.
    """

    def __init__(self) -> None:
        self.by_access: dict[Access, BrokerQueuePoller] = {}

    def of(self, broker: Broker) -> BrokerQueuePoller | None:
        return self.by_access.get((broker_key(broker), broker.options))

    def known(self) -> tuple[QueueVitals, ...]:
        """Return the figures of the last poll."""
        rows: list[QueueVitals] = []
        size = 0
        for row in chain.from_iterable(each.rows() for each in self.by_access.values()):
            texts = (row.app, row.name, row.broker, row.error, row.depth_doubt)
            size += _ROW_BYTES + sum(map(len, texts))
            if size > BYTES_MAX:
                break
            rows.append(row)
        return tuple(rows)


class QueueMonitor(PeriodicTask):
    """Polls queues and reports their figures.

    Attributes:
        ledgers: Returns the ledgers of task events, by the keys of their brokers.
        inspections: Asks workers for their reserved tasks; without it, only events count.
        watched: Returns the queues of each watched worker on the broker of a key.
        is_backed_off: Returns whether a worker on a broker may log an error for each command.
    """

    def __init__(
        self,
        *,
        pollers: QueuePollers,
        probe_of: ProbeOf,
        records: RecordStore,
        brokers_and_queues: Callable[[], BrokersAndQueues],
        namespace_of: NamespaceOf,
        leads: Callable[[Broker], bool],
        clock: Clock,
        state_of: Callable[[Instance], InstanceState],
        ledgers: Callable[[], Mapping[str, TaskLedger]] = dict,
        inspections: Inspections | None = None,
        watched: Callable[[str], Mapping[str, frozenset[str]]] = lambda _key: {},
        is_backed_off: Callable[[Broker], bool] = lambda _broker: False,
    ) -> None:
        self.pollers = pollers
        self.probe_of = probe_of
        self.records = records
        self.brokers_and_queues = brokers_and_queues
        self.namespace_of = namespace_of
        self.leads = leads
        self.clock = clock
        self.state_of = state_of
        self.ledgers = ledgers
        self.inspections = inspections
        self.watched = watched
        self.is_backed_off = is_backed_off
        super().__init__(
            self.judge,
            period_s=JUDGE_PERIOD_S,
            what="choosing the queues to watch",
            is_due=True,
            gather_s=NEW_QUEUE_DELAY_S,
        )
        self._by_access = self.pollers.by_access
        self._named: Mapping[Access, Mapping[str, tuple[str, ...]]] = {}
        self._strays: dict[Access, Mapping[str, tuple[str, ...]]] = {}

    # --- lifecycle ------------------------------------------------------------------------------

    def start(self) -> None:
        self.records.listen(self._on_records)
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Stop polling, and close all connections."""
        super().stop(timeout_s)
        pollers = list(self._by_access.values())
        self._by_access.clear()
        gevent.joinall(
            [gevent.spawn(each.stop, STOP_TIMEOUT_S) for each in pollers], timeout=timeout_s
        )

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        if any(isinstance(record, Queue) for record in records):
            self.wake()

    def watch_also(self, queues: Mapping[Access, Mapping[str, tuple[str, ...]]]) -> None:
        """Set the queues to poll although no record may know them, each with its apps."""
        self._named = queues

    def watch_strays(self, broker: Broker, queues: Mapping[str, tuple[str, ...]]) -> None:
        """Do the same for the stray queues of the watched broker. ``watch_also`` goes first."""
        self._strays = {(broker_key(broker), broker.options): queues}

    def _unrecorded(self, access: Access) -> Mapping[str, tuple[str, ...]]:
        return {**self._strays.get(access, {}), **self._named.get(access, {})}

    def judge(self) -> None:
        """Start polling the brokers that this branch leads, and stop polling the others."""
        brokers, queues = self.brokers_and_queues()
        queues = {
            access: replace(plan, queues={**self._unrecorded(access), **plan.queues})
            for access, plan in with_all_consumers(queues, self.namespace_of).items()
        }
        filled = (access for access, plan in queues.items() if plan.queues)
        mine = [access for access in filled if self.leads(brokers[access])][:BROKERS_MAX]
        for access, poller in list(self._by_access.items()):
            if access not in mine or poller.broker != brokers[access]:
                del self._by_access[access]
                gevent.spawn(poller.stop, STOP_TIMEOUT_S)
        for access in mine:
            if access not in self._by_access:
                self._by_access[access] = self._new(access[0], brokers[access])
                self._by_access[access].start()
            self._by_access[access].plan(
                queues[access], is_busy=self._ledger(access[0]).is_busy(self.clock.wall())
            )

    def _new(self, key: str, broker: Broker) -> BrokerQueuePoller:
        counter = ReservedCounter(broker, self.inspections, self.clock)
        return BrokerQueuePoller(
            broker,
            self.probe_of(broker),
            clock=self.clock,
            consumption=lambda queues: self._consumption(key, queues),
            reserved=lambda queues: counter.count(
                self._by_node(key, queues),
                self._ledger(key),
                may_ask=not self.is_backed_off(broker),
            ),
        )

    def _ledger(self, key: str) -> TaskLedger:
        return self.ledgers().get(key) or TaskLedger()

    # --- requests -------------------------------------------------------------------------------

    def rows(self) -> tuple[QueueVitals, ...]:
        """Poll the queues on the brokers that this branch leads, and return their figures.

        A broker that is slow to answer keeps its earlier figures; ``age_s`` shows that.
        """
        if self.is_running:
            self.judge()
        pollers = list(self._by_access.values())
        for poller in pollers:
            poller.want()
        gevent.wait([each.looked for each in pollers], timeout=POLL_TIMEOUT_S)
        return self.known()

    def known(self) -> tuple[QueueVitals, ...]:
        """Return the figures of the last poll."""
        return self.pollers.known()

    def polled(self, broker: Broker, queue: str) -> Sequence[tuple[float, int]]:
        """Return the ages in seconds and the depths of a queue's polls, the oldest first."""
        poller = self.pollers.of(broker)
        return () if poller is None else poller.depths(queue)

    def ask(self, broker: Broker, app: str, queue: str, *, timeout_s: float) -> QueueVitals:
        """Return the current figures of a queue, or raise ``BrokerUnavailable``."""
        return self.ask_all(broker, app, [queue], with_reserved=True, timeout_s=timeout_s)[0]

    def look(self, broker: Broker, app: str, queue: str, *, timeout_s: float) -> QueueVitals:
        """Return the same as ``ask``, but ask no worker for its reserved tasks."""
        return self.ask_all(broker, app, [queue], with_reserved=False, timeout_s=timeout_s)[0]

    def ask_all(
        self,
        broker: Broker,
        app: str,
        queues: Sequence[str],
        *,
        with_reserved: bool,
        timeout_s: float,
    ) -> list[QueueVitals]:
        """Return the current figures of several queues from one poll. Raises like ``ask``."""
        with self._poller_of(broker) as poller:
            return poller.ask(app, queues, with_reserved=with_reserved, timeout_s=timeout_s)

    def purge(self, broker: Broker, queue: str, *, count_max: int, timeout_s: float) -> int:
        """Remove the waiting messages of a queue, and return their number.

        Raises:
            Conflict: There are more than ``count_max``; nothing was removed.
            BrokerUnavailable: The broker cannot be reached, or hangs.
        """
        with self._poller_of(broker) as poller:
            count = poller.purge(queue, count_max=count_max, timeout_s=timeout_s)
        self._ledger(broker_key(broker)).purged_at[queue] = self.clock.wall()
        return count

    def statuses(
        self, broker: Broker, queues: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, QueueStatus]:
        """Return what a broker says about some queues now, or raise ``BrokerUnavailable``."""
        with self._poller_of(broker) as poller:
            return poller.probe.poll(queues, timeout_s=timeout_s)

    def waiting(
        self, broker: Broker, queue: str, *, count: int, timeout_s: float
    ) -> Sequence[WaitingTask]:
        """Return the first tasks that wait in a queue, without changing them.

        Raises:
            NotSupported: The broker cannot show messages without changing them.
            BrokerUnavailable: The broker cannot be reached, or hangs.
        """
        with self._poller_of(broker) as poller:
            return poller.probe.waiting(queue, count=count, timeout_s=timeout_s)

    def storage(self, broker: Broker, *, timeout_s: float) -> BrokerStorage:
        """Return what Cyme keeps at a broker, or raise ``BrokerUnavailable``."""
        with self._poller_of(broker) as poller:
            return poller.probe.storage(timeout_s=timeout_s)

    @contextmanager
    def _poller_of(self, broker: Broker) -> Iterator[BrokerQueuePoller]:
        """Yield the poller of a polled broker, or else a temporary poller.

        A broker is polled through one of its URLs. A caller with another URL gets a temporary
        poller for that URL.
        """
        key = broker_key(broker)
        if self.is_running and (key, broker.options) not in self._by_access:
            # An application may just have named this broker. A temporary poller knows no consumers
            # or broadcasts.
            self.judge()
        poller = self._by_access.get((key, broker.options))
        if poller is not None and poller.broker == broker:
            yield poller
            return
        temporary = self._new(key, broker)
        if poller is not None:
            temporary.plan(poller.queues)  # so that it still knows the consumers
        try:
            yield temporary
        finally:
            temporary.stop(STOP_TIMEOUT_S)

    # --- consumers ------------------------------------------------------------------------------

    def _by_node(self, key: str, queues: BrokerQueues) -> Mapping[str, frozenset[str]]:
        """Return the queues of each worker that runs."""
        by_node = dict(self.watched(key))
        for name, consumed in queues.consumers.items():
            instance = self.records.instance(name)
            if instance is not None and self.state_of(instance) in _CONSUMING:
                by_node[node_name(name, instance.owner)] = consumed
        return by_node

    def _consumption(self, key: str, queues: BrokerQueues) -> Mapping[str, Consumption]:
        """Return which workers consume from each queue, and what they took from it."""
        by_node = self._by_node(key, queues)
        ledger = self._ledger(key)
        heard = {each.node for each in ledger.present_workers(self.clock.wall()) if each.is_heard}
        counts = ledger.metrics.counters.received_by(by_node)
        unplaced = ledger.metrics.unplaced()
        by_queue = consumption_of(queues.queues, by_node, counts, unplaced, heard)
        return {queue: replace(each, shed=ledger.shed) for queue, each in by_queue.items()}
