"""Use cases that report the current health of branches, workers and queues."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeVar

from gevent.lock import BoundedSemaphore

from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import counted
from cyme.brokers.keys import broker_key
from cyme.controller.branches import Branches
from cyme.controller.interfaces import Supervision
from cyme.controller.queues import Queues
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerUnavailable, Conflict, DeadlineExceeded
from cyme.models.access import Caller, Role, require
from cyme.models.alerts import (
    Alert,
    AlertKey,
    gravest_first,
)
from cyme.models.broker import BrokerStorage
from cyme.models.figures.vitals import (
    BranchFigures,
    BranchShare,
    ClusterVitals,
    InstanceVitals,
    QueueVitals,
    with_earlier_workers,
)
from cyme.models.names import node_name
from cyme.models.records import Broker
from cyme.models.status import InstanceState
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.throughput import merged_totals
from cyme.watching.queues.monitor import QueueMonitor

#: Timeout for the answers of all branches, in seconds.
BRANCHES_TIMEOUT_S = 1.0
#: The cluster's vitals are cached for this many seconds.
VITALS_CACHE_S = timer_s(2.0)

#: A purge is refused if the queue has more than ``PURGED_FACTOR * expected + PURGED_MORE``
#: messages, because the queue has then grown since the caller saw it.
PURGED_FACTOR = 2

PURGED_MORE = 100

T = TypeVar("T")


class Vitals(UseCases):
    def __init__(
        self,
        context: Context,
        queues: Queues,
        branches: Branches,
        statuses: InstanceStatuses,
        telemetry: TaskMonitor,
        supervisor: Supervision,
        queue_monitor: QueueMonitor,
        alerts: Callable[[], tuple[Alert, ...]],
    ) -> None:
        super().__init__(context)
        self._queues = queues
        self._branches = branches
        self._statuses = statuses
        self._telemetry = telemetry
        self._supervisor = supervisor
        self._queue_monitor = queue_monitor
        self._alerts = alerts
        self._gathering = BoundedSemaphore(1)
        self._gathered: tuple[float, ClusterVitals] | None = None
        self._is_expired = False

    def cluster(self) -> ClusterVitals:
        """Return the vitals of the cluster, from the branches that answer within a second.

        Callers that ask at about the same time share one result.
        """
        with self._gathering:
            cached = self._gathered
            now = self._clock.monotonic()
            if cached is None or now - cached[0] >= VITALS_CACHE_S or self._is_expired:
                self._is_expired = False
                cached = self._gathered = (now, self._gather())
            return cached[1]

    def expire(self) -> None:
        """Let the next caller gather the vitals again, also if that is under way now."""
        self._is_expired = True

    def _gather(self) -> ClusterVitals:
        asked = [each.id for each in self._members.view().branches if not each.is_absent]
        shares_by_branch = self._peers.ask_all(
            asked, self.vitals_share_here, timeout_s=BRANCHES_TIMEOUT_S
        )
        shares = {each: shares_by_branch[each] for each in asked if each in shares_by_branch}
        answers = shares.values()
        busy = {node: count for share in answers for node, count in share.busy.items()}
        queues = {(row.app, row.name, row.broker): row for share in answers for row in share.queues}
        instances = (
            replace(each, busy=busy.get(node_name(each.name, branch)))
            for branch, share in shares.items()
            for each in share.instances
        )
        return ClusterVitals(
            as_of=self._clock.wall(),
            branches={branch: share.branch for branch, share in shares.items()},
            instances=with_earlier_workers(
                instances, (worker for share in answers for worker in share.earlier_workers)
            ),
            queues=tuple(queues[key] for key in sorted(queues)),
            tasks=merged_totals(share.tasks for share in answers),
            alerts=_each_once(
                alert
                for share in answers
                for alert in (
                    *share.alerts,
                    *share.newer_alerts,
                    *share.latest_alerts,
                    *share.alerts_since_0_6,
                )
            ),
            missing=tuple(branch for branch in asked if branch not in shares),
        )

    @remote(writes=False)
    def vitals_share_here(self) -> BranchShare:
        """Return the vitals of this branch, its workers, and the queues that it watches."""
        now = self._clock.wall()
        collecting = self._telemetry.collecting
        ledgers = collecting.ledgers()
        listening = collecting.listening()
        return BranchShare(
            branch=self._branches.vitals_here(),
            instances=tuple(map(self._with_slots, self._supervisor.vitals())),
            queues=self._queue_monitor.rows(),
            tasks=merged_totals(each.totals(now) for each in ledgers.values()),
            busy={
                worker.node: worker.active
                for key, ledger in ledgers.items()
                if key in listening  # otherwise the new event leader has newer figures
                for worker in ledger.workers(now)
                if worker.is_up
            },
            alerts=tuple(self._alerts()),
            earlier_workers=tuple(
                replace(each, tasks=()) for each in self._supervisor.earlier_workers()
            ),
        )

    def _with_slots(self, vitals: InstanceVitals) -> InstanceVitals:
        """Fill in the configured slots if the worker has not reported its own."""
        instance = self._records.instance(vitals.name)
        if vitals.slots is not None or vitals.processes == 0 or instance is None:
            return vitals
        return replace(vitals, slots=self._find.effective(instance).max_concurrency)

    # --- one queue ------------------------------------------------------------------------------

    def queue(self, app: str, queue: str, *, timeout_s: float) -> QueueVitals:
        """Return the current vitals of a queue, from its broker."""
        return self._at_leader(self.queue_vitals_here, app, queue, timeout_s=timeout_s)

    @remote(writes=False)
    def queue_vitals_here(
        self, broker: Broker, app: str, queue: str, *, timeout_s: float
    ) -> QueueVitals:
        broker = self._queues.with_options(broker, app, queue, timeout_s)
        return self._queue_monitor.ask(broker, app, queue, timeout_s=timeout_s)

    def purge_queue(
        self,
        app: str,
        queue: str,
        *,
        expect: int,
        in_lines: int = 0,
        caller: Caller,
        timeout_s: float,
    ) -> int:
        """Remove the waiting messages of a queue, and return their number.

        Nothing is removed if there are many more than the caller expects. The caller's number
        includes the tasks ``in_lines``, which wait for a limit outside the queue.
        """
        require(caller, Role.OPERATOR, "purge queues")
        most = PURGED_FACTOR * expect + PURGED_MORE - in_lines
        if most < 0:
            raise Conflict(
                f"{in_lines} tasks of the queue {queue!r} wait for a limit or a pause, many more "
                "than you expected, so nothing was removed. Count them too, and purge again."
            )
        return self._at_leader(
            self.purge_queue_here, app, queue, count_max=most, caller=caller, timeout_s=timeout_s
        )

    @remote(writes=True)
    def purge_queue_here(
        self,
        broker: Broker,
        app: str,
        queue: str,
        count_max: int,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> int:
        require(caller, Role.OPERATOR, "purge queues")
        broker = self._queues.with_options(broker, app, queue, timeout_s)
        count = self._queue_monitor.purge(broker, queue, count_max=count_max, timeout_s=timeout_s)
        action = f"{counted(count, 'message')} of queue {queue!r} removed"
        self._writes.record("queue.purged", caller, action, app=app, queue=queue, count=count)
        return count

    def storage(self, app: str, *, timeout_s: float) -> BrokerStorage:
        """Return what Cyme keeps at an app's broker. Without an answer, the note has the reason."""
        broker = self._find.broker_of(self._find.app(app))
        try:
            return self._queue_monitor.storage(broker, timeout_s=timeout_s)
        except (BrokerUnavailable, DeadlineExceeded) as exc:
            return BrokerStorage(note=exc.detail)

    def _at_leader(
        self,
        perform: Callable[..., T],
        app: str,
        queue: str,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        """Perform a call on the event leader of a queue's broker, which watches its queues."""
        broker = self._queues.broker_of(app, queue, timeout_s)
        return self._leaders.ask(
            broker, perform, broker=broker, app=app, queue=queue, timeout_s=timeout_s, **arguments
        )

    # --- local figures --------------------------------------------------------------------------

    def figures(self) -> BranchFigures:
        """Return figures for metrics; no branch is asked."""
        owned = {str(each.name): each for each in self._records.instances_owned()}
        states = Counter(str(self._supervisor.status(name).state) for name in owned)
        workers = with_earlier_workers(
            self._supervisor.vitals(), self._supervisor.earlier_workers()
        )
        return BranchFigures(
            branch=self._branches.vitals_here(),
            states=states,
            workers=tuple((owned[name].app, workers[name]) for name in workers if name in owned),
            queues=self._queue_monitor.known(),
            members=Counter(str(info.state) for info in self._peers.infos()),
            fenced=self._branches.is_fenced(),
            alerts=Counter(str(alert.kind) for alert in self._alerts()),
        )

    def nodes_running(self, brokers: Collection[str]) -> Iterator[str]:
        """Yield the node names of the running workers on some brokers, given by their keys."""
        keys: dict[Broker, str] = {}
        for instance in self._records.instances() if brokers else ():
            broker = self._find.broker_of(instance)
            key = keys.get(broker) or keys.setdefault(broker, broker_key(broker))
            is_running = self._statuses.of(instance).status.state is InstanceState.RUNNING
            if self._namespace_of(key) in brokers and is_running:
                yield instance.node

    def is_to_run(self, node: str) -> bool:
        """Return whether a worker should be running; always true for an unmanaged worker."""
        name, _, branch = node.rpartition("@")
        if self._members.info(branch) is None:
            return True
        instance = self._records.instance(name)
        return (
            instance is not None
            and instance.owner == branch
            and self._find.effective(instance).is_enabled is not False
        )


def _each_once(alerts: Iterable[Alert]) -> tuple[Alert, ...]:
    """Return alerts, the gravest first. If two branches report one alert, keep the older."""
    oldest_by_key: dict[AlertKey, Alert] = {}
    for alert in sorted(alerts, key=lambda alert: (alert.since, alert.id)):
        oldest_by_key.setdefault(alert.key, alert)
    return gravest_first(oldest_by_key.values())
