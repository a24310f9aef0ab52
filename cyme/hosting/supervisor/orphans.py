"""Stops the orphan workers of branches that are gone, through their brokers.

The event leader of each broker does this. It asks for the workers that may be orphans, and does so
rarely while none answers. If one answers, the leader asks again a while later, because the worker's
branch may be returning. It then asks the worker to finish its tasks and stop. If the branch had
reported the worker's process, the process must match, because another cluster on the broker may use
the same names.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from itertools import islice
from math import inf

import gevent
from msgspec import Struct, field

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.monitors import Brokers
from cyme.controller.application.specs import broker_of
from cyme.errors import CymeError
from cyme.hosting.supervisor.rules.orphans import Orphan, orphans
from cyme.models.application import FindApplication
from cyme.models.cluster import Members
from cyme.models.names import node_name
from cyme.models.records import BranchId, Broker, Instance, Record
from cyme.models.records.tombstones import is_old
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

ORPHAN_CHECK_PERIOD_S = timer_s(5.0)

#: A worker that answers is asked again after this many seconds, before it is stopped.
CONFIRM_AFTER_S = timer_s(10.0)

#: The pause between polls doubles while no worker answers, in seconds.
ORPHAN_POLL_PAUSE_S = timer_s(30.0)
ORPHAN_POLL_PAUSE_S_MAX = 600.0

#: A worker that still answers after a shutdown is left alone this long, in seconds. It was
#: restarted, so its branch is alive and only unreachable.
LEAVE_ALONE_S = 600.0

#: The limits on the workers in one poll, and on all possible orphans.
ASKED_MAX = 500
ORPHANS_MAX = 10_000

#: Yield to other greenlets after this many records, for this many seconds.
YIELD_EVERY = 2_000
YIELD_S = 0.0005

#: Workers whose processes are remembered.
PIDS_MAX = 100_000

#: At most this many unknown branches are remembered from records. Then the list starts anew.
NAMED_MAX = 2_000

POLL_TIMEOUT_S = 2.0
COMMAND_TIMEOUT_S = 0.5


class _OrphanSearch(Struct):
    """The search on one broker."""

    nodes: Set[str] = frozenset()  # the nodes to poll
    due: float = -inf  # when to ask again, in monotonic seconds
    pause_s: float = ORPHAN_POLL_PAUSE_S  # how long to wait if nobody answers
    seen: Set[str] = frozenset()  # nodes that answered last time, and were not stopped
    asked: Mapping[str, float] = field(default_factory=dict)  # when each was asked to stop


class OrphanWorkers(PeriodicTask):
    """Looks for orphan workers, and ends them on the brokers of which this branch is the leader."""

    def __init__(
        self,
        *,
        records: RecordStore,
        find_application: FindApplication,
        members: Members,
        brokers: Brokers,
        journal: Journal,
        clock: Clock,
        default_broker: Broker,
        leader_of: Callable[[Broker], BranchId | None],
    ) -> None:
        self.records = records
        self.find_application = find_application
        self.members = members
        self.brokers = brokers
        self.journal = journal
        self.clock = clock
        self.default_broker = default_broker
        self.leader_of = leader_of
        super().__init__(self.observe, period_s=ORPHAN_CHECK_PERIOD_S, what="ending orphan workers")
        self._searches: dict[Broker, _OrphanSearch] = {}
        self._orphans: Sequence[Orphan] = ()
        self._branches: tuple[Sequence[BranchId], ...] = ()  # the inputs of that result
        self._is_outdated = True
        self._named: set[BranchId] = set()  # branches that only records name
        self._pids: dict[str, tuple[int, ...]] = {}  # of workers, as their branches reported
        self.records.listen(self._on_records)

    def _on_records(self, _records: Sequence[Record], _here: bool) -> None:
        self._is_outdated = True

    def observe(self) -> None:
        gone = self.members.absent()
        self._record_processes(gone)
        if not self.members.is_unfenced():
            return
        branches = (self.members.ids(), gone)
        if self._is_outdated or branches != self._branches:
            self._is_outdated = False
            self._branches = branches
            self._orphans = self._possible(*branches)
        orphans_by_broker: dict[Broker, list[Orphan]] = {}
        for orphan in self._orphans:
            # The application may have been loaded meanwhile, and may name another broker.
            orphans_by_broker.setdefault(self._broker_of(orphan.instance), []).append(orphan)
        self._searches = {
            broker: self._searches.get(broker, _OrphanSearch()) for broker in orphans_by_broker
        }
        for broker, those in orphans_by_broker.items():
            if self.leader_of(broker) == self.records.branch_id:
                self._search(broker, {orphan.node: orphan for orphan in those})

    def _record_processes(self, gone: Sequence[BranchId]) -> None:
        """Remember the pids that branches reported before they went away.

        Nobody else takes their instances over before this was done.
        """
        if len(self._pids) > PIDS_MAX:
            self._pids.clear()
        for branch in gone:
            for instance in self.records.instances_owned(branch):
                if pids := self.members.pids(instance):
                    self._pids[node_name(instance.name, branch)] = pids

    def _possible(
        self, member_ids: Sequence[BranchId], gone: Sequence[BranchId]
    ) -> Sequence[Orphan]:
        instances = []
        now = self.clock.wall()
        for count, record in enumerate(self.records.records(), start=1):
            if isinstance(record, Instance) and not is_old(record, now):
                instances.append(record)
                self._named.update((record.owner, record.home))
            if count % YIELD_EVERY == 0:
                gevent.sleep(YIELD_S)
        # A move takes the name of a branch out of the record, and its worker may run on there.
        self._named = self._named.difference(member_ids) if len(self._named) < NAMED_MAX else set()
        return tuple(islice(orphans(instances, sorted({*gone, *self._named})), ORPHANS_MAX))

    def _broker_of(self, instance: Instance) -> Broker:
        app = self.records.app_or_tombstone(instance.app)
        return broker_of(instance, app, self.default_broker, self.find_application)

    def _search(self, broker: Broker, those: Mapping[str, Orphan]) -> None:
        search = self._searches[broker]
        now = self.clock.monotonic()
        if search.nodes != those.keys():
            # Orphans arise when a branch goes away or an owner changes, so search at once.
            search.nodes = frozenset(those)
            search.pause_s = ORPHAN_POLL_PAUSE_S
            search.due = now
        if now < search.due:
            return
        asked = {node: at for node, at in search.asked.items() if now < at + LEAVE_ALONE_S}
        answering = frozenset(self._answering(broker, sorted(those))) - asked.keys()
        ending = answering & search.seen
        if ending:
            self._end(broker, [those[node] for node in ending if self._is_ours(broker, node)])
        search.seen = answering - ending
        search.asked = asked | dict.fromkeys(ending, now)
        if search.seen:
            search.due = now + CONFIRM_AFTER_S
        else:
            search.due = now + search.pause_s
            search.pause_s = min(search.pause_s * 2, ORPHAN_POLL_PAUSE_S_MAX)

    def _answering(self, broker: Broker, nodes: Sequence[str]) -> Iterator[str]:
        """Yield the nodes that answer; a broker that is away is asked another time."""
        try:
            control = self.brokers.control(broker)
            for first in range(0, len(nodes), ASKED_MAX):
                some = nodes[first : first + ASKED_MAX]
                yield from control.poll(some, with_limits=False, timeout_s=POLL_TIMEOUT_S)
        except CymeError as exc:
            logger.info("cannot look for orphan workers: %s", exc.detail)

    def _is_ours(self, broker: Broker, node: str) -> bool:
        """Return whether a worker has a pid that its branch reported; True if none is known."""
        if node not in self._pids:
            return True
        try:
            stats = self.brokers.control(broker).stats(node, timeout_s=POLL_TIMEOUT_S)
        except CymeError as exc:
            logger.info("cannot find out whether %s is an orphan: %s", node, exc.detail)
            return False
        if stats.get("pid") not in self._pids[node]:
            logger.warning("%s is left running: it is not the worker that its branch started", node)
            return False
        return True

    def _end(self, broker: Broker, those: Sequence[Orphan]) -> None:
        nodes = [orphan.node for orphan in those]
        if not nodes:
            return
        try:
            self.brokers.control(broker).shutdown(nodes, timeout_s=COMMAND_TIMEOUT_S)
        except CymeError as exc:
            logger.warning("orphan workers could not be stopped: %s", exc.detail)
            return
        for orphan in those:
            self.journal.record(
                "instance.orphan-ended",
                f"its worker {orphan.node} was asked to finish its tasks and stop: {orphan.why}, "
                f"and the worker's branch {orphan.branch!r} is gone",
                app=orphan.instance.app,
                instance=orphan.instance.name,
                branch=orphan.branch,
            )
