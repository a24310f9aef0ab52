"""Gathers the signs and the evidence about the open tasks of a broker. It takes no message."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Final

from cyme.brokers.interfaces import Inspections, QueueStatus
from cyme.brokers.keys import broker_key
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.branches import BranchState
from cyme.models.inspection import Inspection
from cyme.models.names import direct_queue
from cyme.models.records import BranchId, Broker, Instance
from cyme.models.running_workers import RunningWorker
from cyme.models.task_events import LOST, RECEIVED, RETRIED, STARTED
from cyme.models.workers import TaskHolders
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.collected import Collected
from cyme.watching.ledger.heard_workers import DEPARTED_AFTER_S, WorkerRecord
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.queues.monitor import QueueMonitor
from cyme.watching.settling.rules.doubts import is_steady
from cyme.watching.settling.rules.inputs import Evidence, QueueContent, QuietTask, Signs, Supervised
from cyme.watching.settling.rules.processes import Process, process_by_signs
from cyme.watching.settling.rules.verdicts import queues_of
from cyme.watching.workers.local_workers import LocalWorkers
from cyme.watching.workers.use_cases import Workers

#: Timeouts in seconds: for a call to a branch or a broker, and for the answers of workers.
CALL_TIMEOUT_S: Final = 2.0
ANSWER_TIMEOUT_S: Final = 1.2

#: One look asks at most this many workers.
ASKED_MAX: Final = 200

#: A worker that has ended so many tasks within a second may send its events in batches.
BUSY_PER_S: Final = 10

_NOBODY: Final = TaskHolders(uptime_s=None)

#: Given an app and task names, returns those that are acknowledged late; None if that is not known.
LateTasks = Callable[[str, frozenset[str]], Collection[str] | None]


class SettlingFacts(UseCases):
    def __init__(
        self,
        context: Context,
        telemetry: TaskMonitor,
        workers: Workers,
        local_workers: LocalWorkers,
        limits: AppLimits,
        queue_monitor: QueueMonitor,
        inspections: Inspections,
        late_tasks: LateTasks,
        cancelled: Container[str],
    ) -> None:
        super().__init__(context)
        self._telemetry = telemetry
        self._workers = workers
        self._local_workers = local_workers
        self._limits = limits
        self._queue_monitor = queue_monitor
        self._inspections = inspections
        self._late_tasks = late_tasks
        self._cancelled = cancelled

    # --- brokers --------------------------------------------------------------------------------

    def broker_of(self, task: SeenTask | TaskSnapshot) -> Broker | None:
        """Return the broker of a task, with the settings of its worker; None if it is not known."""
        instance = self._instance_of(task.worker)
        if instance is not None and not instance.deleted:
            return self._find.broker_of(instance)
        worker = (isinstance(task, SeenTask) and task.worker_id) or task.worker
        name = task.app or self._telemetry.locate(worker).app or ""
        if self._workers.is_watched_app(name):
            return self._workers.watched_broker
        app = self._records.app(name)
        return None if app is None else self._find.broker_of(app)

    def is_of(self, key: str, task: TaskSnapshot) -> bool:
        """Return whether a stored task belongs to a ledger. A row does not name its broker."""
        broker = self.broker_of(task)
        if broker is None:
            return self._telemetry.collecting.choice.keys_in_use() == {key}
        return self._namespace_of(broker_key(broker)) == key

    # --- signs ----------------------------------------------------------------------------------

    def followed_since(self, ledger: TaskLedger) -> dict[str, float]:
        """Return since when each steady worker is followed, by its id, unless it has a supervisor.

        A supervisor may know of an end before the heartbeats show it.
        """
        now = self._clock.wall()
        return {
            each.id: max(ledger.ends_missed_at, each.began_at)
            for each in ledger.present_workers(now)
            if is_steady(each, now) and self._instance_of(each.node) is None
        }

    def signs(self, collected: Collected, tasks: Sequence[QuietTask]) -> Signs:
        """Return the signs about some tasks. Only the supervisors of their workers are asked."""
        ledger = collected.ledger
        held = [it.task for it in tasks if it.task.kind is STARTED or it.task.kind is RECEIVED]
        supervised = self._supervised({each.worker for each in held})
        started: defaultdict[str, list[SeenTask]] = defaultdict(list)
        for task in ledger.recents.held():
            if task.kind is STARTED and not task.is_ignored:
                started[task.worker_id].append(task)
        records = map(ledger.worker, {each.task.worker_id for each in tasks})
        by_id = {each.id: each for each in records if each is not None}
        # A stored task has only the node name of its worker.
        by_node = {it.node: ledger.worker(it.node) or it for it in by_id.values()}
        url = collected.broker.masked_url
        rows = (each for each in self._queue_monitor.known() if each.broker == url)
        running = self._running(collected.broker, by_id)
        return Signs(
            now=self._clock.wall(),
            missed_at=ledger.ends_missed_at,
            workers=by_node | by_id,
            supervised=supervised,
            started=started,
            delayed=ledger.reconciliation.lacking_since(inf),
            connected={each.node for each in running},
            connected_ids={each.id for each in running if not each.is_supervised},
            shared={*self._workers.coverage.shared, *self._shared_names(ledger)},
            silent_names={name for name, it in ledger.outcomes.by_name.items() if it.silent_ends},
            filled={each.name for each in rows if each.depth != 0 and not each.is_missing},
            purged_at=ledger.purged_at,
        )

    def _shared_names(self, ledger: TaskLedger) -> set[str]:
        """Return the names under which workers have run side by side, unless only one is left."""
        now = self._clock.wall()

        def may_answer(worker: WorkerRecord) -> bool:
            # The earlier worker of an instance has had its signal, even if no event has shown that.
            is_leaving = worker.left_at is not None or self._workers.is_supervised(worker.node)
            return not (is_leaving or worker.is_silent(now))

        sharing = (each for each in ledger.present_workers(now) if each.shares_name)
        nodes = Counter(
            it.node for it in sharing if now - it.seen_at < DEPARTED_AFTER_S or may_answer(it)
        )
        return {node for node, count in nodes.items() if count > 1}

    def _running(self, broker: Broker, holders: Mapping[str, WorkerRecord]) -> list[RunningWorker]:
        """Return the workers that run. A survey first looks for a holder that has fallen silent."""
        running = self._workers.on(broker)
        now = self._clock.wall()
        # A solo worker falls silent with each long task, and a quiet one has missed a survey.
        unchecked = (it for it in running if not (it.is_supervised or it.is_solo or it.is_quiet))
        if not any(holders[it.id].is_silent(now) for it in unchecked if it.id in holders):
            return running
        self._workers.unsupervised_on(broker, is_fresh=True)
        return self._workers.on(broker)

    def _instance_of(self, node: str) -> Instance | None:
        return self._records.instance_or_tombstone(node.partition("@")[0])

    def _supervised(self, nodes: Iterable[str]) -> dict[str, Supervised]:
        """Ask the branches that have started some workers. Other workers are left out."""
        by_branch: defaultdict[BranchId, list[Instance]] = defaultdict(list)
        supervised: dict[str, Supervised] = {}
        for node in nodes:
            instance = self._instance_of(node)
            branch = self._members.info(node.rpartition("@")[2])
            if instance is None or branch is None:
                continue
            if branch.state is BranchState.ALIVE:
                by_branch[branch.id].append(instance)
            elif not instance.deleted and instance.owner != branch.id:
                # Another branch took it over, as its worker did not answer on its broker.
                supervised[node] = Supervised(since=None)
        for branch_id, instances in by_branch.items():
            with suppress(CymeError):  # the next round asks again
                supervised |= self._ask_supervisor(branch_id, instances)
        return supervised

    def _ask_supervisor(
        self, branch: BranchId, instances: Sequence[Instance]
    ) -> dict[str, Supervised]:
        now = self._clock.wall()
        by_name = self._peers.ask(
            branch,
            self._local_workers.task_holders_here,
            instances=tuple(sorted(each.name for each in instances)),
            timeout_s=CALL_TIMEOUT_S,
        )
        supervised = {}
        for instance in instances:
            holders = by_name.get(instance.name, _NOBODY)
            supervised[f"{instance.name}@{branch}"] = Supervised(
                since=None if holders.uptime_s is None else now - holders.uptime_s,
                listed=frozenset(holders.listed),
                pids=self._members.pids(instance),
            )
        return supervised

    # --- evidence -------------------------------------------------------------------------------

    def evidence(
        self, ledger: TaskLedger, broker: Broker, tasks: Sequence[QuietTask], signs: Signs
    ) -> Evidence:
        """Ask the workers and the broker about some tasks."""
        acks_late = self._acks_late(ledger, [each.task for each in tasks])
        asked = [each.task for each in tasks if not _is_left_by_instance(each, signs)]
        # The broker has forgotten a running task that was acknowledged early.
        queued = [
            each.task
            for each in tasks
            if each.task.kind is not LOST
            and broker.kind.has_remote_control
            and (each.task.kind is not STARTED or acks_late.get(each.task.uuid) is not False)
        ]
        consumed = self._consumed(broker)
        queues = {name for it in queued for name in queues_of(it, consumed.get(it.worker, ()))}
        nodes = {each.worker for each in asked if each.kind in {RECEIVED, STARTED, LOST}}
        nodes |= {
            node
            for node, own in consumed.items()
            if node in signs.connected and queues and not (own and queues.isdisjoint(own))
        }
        inspection = self._inspect(broker, nodes)
        evidence = Evidence(
            signs=signs,
            is_broker_away=inspection.failure is not None,
            answers=inspection.workers,
            listed={it.uuid: node for node, own in inspection.workers.items() for it in own.tasks},
            queues_of=consumed,
            acks_late=acks_late,
            limited={
                each.task
                for app in self._limits.limited_apps()
                for each in self._limits.in_effect(app)
            },
            cancelled=self._cancelled,
        )
        if queues and not evidence.is_broker_away:
            with suppress(CymeError):  # a broker that is not read may hold any task
                evidence = self._with_broker(evidence, broker, queues, queued)
        # Events have arrived during the questions.
        signs = replace(signs, now=self._clock.wall(), missed_at=ledger.ends_missed_at)
        return _with_recent_tasks(replace(evidence, signs=signs), ledger)

    def _consumed(self, broker: Broker) -> dict[str, frozenset[str]]:
        """Return the queues of each node name that was seen within the last hour."""
        consumed: defaultdict[str, frozenset[str]] = defaultdict(frozenset)
        for worker in (*self._workers.recent(broker, since=-inf), *self._workers.on(broker)):
            own = () if worker.instance is None else (direct_queue(worker.instance),)
            consumed[worker.node] |= {*worker.queues, *own}
        return dict(consumed)

    def _inspect(self, broker: Broker, nodes: Collection[str]) -> Inspection:
        # A worker that cannot read commands logs an error for each.
        if not nodes or self._workers.is_backed_off(broker):
            return Inspection()
        some = sorted(nodes)[:ASKED_MAX]
        return self._inspections.inspect(broker, some, timeout_s=ANSWER_TIMEOUT_S)

    def _with_broker(
        self, evidence: Evidence, broker: Broker, queues: Collection[str], tasks: Sequence[SeenTask]
    ) -> Evidence:
        may_be_delayed = any(each.kind is RETRIED or each.has_eta for each in tasks)
        delays = [broker.kind.delay_queue] if may_be_delayed and broker.kind.delay_queue else []
        statuses = self._queue_monitor.statuses(
            broker, [*sorted(queues), *delays], timeout_s=CALL_TIMEOUT_S
        )
        contents = {name: _content(each) for name, each in statuses.items()}
        if not any(contents[name].is_empty for name in contents.keys() & queues):
            return evidence
        return replace(
            evidence,
            queues=contents,
            delivered=self._inspections.delivered(broker, timeout_s=CALL_TIMEOUT_S),
            has_delay_queues=any(not statuses.get(it, QueueStatus()).is_missing for it in delays),
        )

    def _acks_late(self, ledger: TaskLedger, tasks: Iterable[SeenTask]) -> dict[str, bool]:
        """Ask the application of an instance. Other workers have answered that in a survey."""
        of_apps: defaultdict[str, list[SeenTask]] = defaultdict(list)
        acks_late: dict[str, bool] = {}
        for task in (each for each in tasks if each.kind is STARTED):
            if (instance := self._instance_of(task.worker)) is not None:
                of_apps[instance.app].append(task)
            elif (is_late := ledger.acks_late(task.worker_id, task.name)) is not None:
                acks_late[task.uuid] = is_late
        for app, own in of_apps.items():
            if (late := self._late_tasks(app, frozenset(each.name for each in own))) is not None:
                acks_late |= {each.uuid: each.name in late for each in own}
        return acks_late


def _is_left_by_instance(held: QuietTask, signs: Signs) -> bool:
    is_supervised = held.task.worker in signs.supervised and held.task.kind is not LOST
    return is_supervised and process_by_signs(held, signs) is Process.HAS_ENDED


def _content(status: QueueStatus) -> QueueContent:
    has_more = status.hidden or status.depth_doubt
    is_empty = status.is_missing or (status.depth == 0 and not has_more)
    return QueueContent(is_empty, status.consumers)


def _with_recent_tasks(evidence: Evidence, ledger: TaskLedger) -> Evidence:
    """Add what the other tasks of a ledger show."""
    recent: Mapping[str, SeenTask] = {task.uuid: task for task in ledger.recents}
    workers = evidence.signs.workers
    child_at: dict[str, float] = {}
    last_ends: Counter[str] = Counter()
    for task in recent.values():
        if task.parent:
            child_at[task.parent] = max(task.heard_at or task.at, child_at.get(task.parent, 0.0))
        if task.is_over and (worker := workers.get(task.worker_id)):
            moments = (worker.seen_at, *(each.seen_at for each in worker.breaks))
            last_ends[task.worker_id] += any(0 <= at - task.heard_at < 1 for at in moments)
    busy = {worker for worker, count in last_ends.items() if count >= BUSY_PER_S}
    return replace(evidence, recent=recent, child_at=child_at, busy=busy)
