"""Derives the facts about the workers of one broker from their answers and their events."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Final

from cyme.base.greenlets.cooperation import give_way
from cyme.brokers.urls import tool_options
from cyme.controller.application.interfaces import Machine
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.models.inspection import DeliveredTask, Inspection, RedisInfo
from cyme.models.latest import Latest
from cyme.models.names import direct_queue
from cyme.models.records import Broker, Instance
from cyme.models.running_workers import RunningWorker
from cyme.models.status import InstanceState
from cyme.store.scaling import mark_of
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.collecting.collector import LISTENERS_MAX
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from cyme.watching.diagnosis.facts.events import EventFactFinder
from cyme.watching.diagnosis.facts.outcomes import OutcomeFactFinder
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.facts.queues import QueueFactFinder
from cyme.watching.diagnosis.rules import seen
from cyme.watching.diagnosis.rules.doubled_runs import succeeded_again
from cyme.watching.diagnosis.rules.drops import Drops
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
    QueueFacts,
    TroubledTask,
    WorkerFacts,
)
from cyme.watching.diagnosis.rules.silence import BLIND_S
from cyme.watching.diagnosis.rules.watched import (
    Signs,
    leaving,
    left_behind,
    names_of_several,
    queues_by_node,
    watched_workers,
)
from cyme.watching.history.missing_periods import ANY_BROKER
from cyme.watching.ledger.seen_workers import WorkerSeen, per_minute, workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.additions import KEEPING_ADDITIONS

#: Maximum number of recent tasks whose events are examined.
TASKS_MAX: Final = 10_000


class WorkerFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        cluster_facts: ClusterFactFinder,
        queue_facts: QueueFactFinder,
        outcome_facts: OutcomeFactFinder,
        event_facts: EventFactFinder,
        statuses: InstanceStatuses,
        task_reports: TaskReports,
        workers: Workers,
        telemetry: TaskMonitor,
        machine: Machine,
        cancelled: Container[str],
    ) -> None:
        super().__init__(context)
        self._cluster_facts = cluster_facts
        self._queue_facts = queue_facts
        self._outcome_facts = outcome_facts
        self._event_facts = event_facts
        self._statuses = statuses
        self._task_reports = task_reports
        self._workers = workers
        self._telemetry = telemetry
        self._machine = machine
        self._cancelled = cancelled
        self._drops: Latest[str, Drops] = Latest(LISTENERS_MAX)

    def facts(
        self,
        asked: Asked,
        ledger: TaskLedger,
        instances: Sequence[Instance],
        inspection: Inspection,
        queues: Sequence[QueueFacts],
        *,
        unasked: Container[str],
    ) -> Facts:
        """Return the facts that follow from the workers' answers and events, without any call."""
        now = self._clock.wall()
        tasks = ledger.recents.newest(asked.task_filter(self._app_of), TASKS_MAX)
        tasks = ledger.clocks.tasks(tasks)
        give_way()
        inspection = replace(inspection, workers=ledger.clocks.answers(inspection.workers))
        by_node = workers_seen(tasks, now)
        heard = {each.node for each in ledger.present_workers(now) if each.is_heard}
        workers = [self._worker(asked, each, inspection, by_node, heard) for each in instances]
        watched = self._workers.watched_lately(asked.broker)
        replying = inspection.workers.keys() - {each.node for each in watched if each.runs}
        ended = {each.id for each in watched if each.is_lost and each.node not in replying}
        stopped = {each.instance for each in workers if each.state is InstanceState.STOPPED}
        self._event_facts.note_ended(
            asked, ended | {each.node for each in instances if each.name in stopped}
        )
        drops = [it for it in self._telemetry.drops(0.0) if it.broker in {ANY_BROKER, asked.key}]
        gaps = [*drops, *self._event_facts.outages(asked)]
        signs = Signs.of(watched, inspection.workers, tasks, by_node, now)
        by_app = self._by_app(asked.broker, watched)
        for of_app in by_app.values():
            workers += watched_workers(of_app, signs, now, gaps, self._workers.coverage.traces)
        shared = names_of_several(watched)
        workers = [
            replace(each, is_asked=each.instance not in unasked and each.instance not in shared)
            for each in workers
        ]
        give_way()
        apps = asked.apps
        name_of = asked.name_of
        with_stored = [*tasks, *ledger.stored_tasks()]
        left = {each.uuid: each for each in left_behind(watched, with_stored, inspection, now)}
        unlisted = _unlisted(inspection)
        stranded = seen.stranded(unlisted, tasks, now, name_of, left)
        longest_s = seen.longest_runtimes(tasks)
        returning = set(leaving(watched, signs, now, longest_s))
        unclaimed = seen.unclaimed(unlisted, with_stored, now, self._name_of, returning)
        quiet = {it.id for it in watched if it.is_quiet and it.node not in inspection.workers}
        frozen = (seen.in_trouble(it, now, name_of) for it in seen.frozen(ledger, quiet, now))
        known_tasks = self._known_tasks(asked, workers)
        doubled = tuple(self._outcome_facts.doubled(asked, apps, tasks))
        # Describing a large fleet is costly, and ``workers`` has the watched ones already.
        needs_others = doubled or not self._workers.is_watched(asked.broker)
        others = self._workers.unsupervised_on(asked.broker) if needs_others else ()
        unmanaged = [
            each for each in others if not each.is_watched and asked.includes_any(each.queues)
        ]
        return Facts(
            now=now,
            broker=asked.broker.masked_url,
            address=tool_options(asked.broker),
            kind=asked.broker.kind,
            drops=self._drops_after(asked, inspection.redis, queues),
            policy_losses=self._queue_facts.policy_losses(asked),
            missed_at=ledger.missed_at,
            dropped=tuple(each for each in drops if now - each.until < LATELY_S),
            dropped_at=max((each.until for each in drops if each.lacks_events), default=-inf),
            lacking_queues=_lacking_queues(ledger, watched, instances, workers, now),
            rabbitmq_version=inspection.rabbitmq_version,
            queues=tuple(_with_done(asked, queues, workers, by_node, now)),
            instances=asked.instances,
            workers=tuple(workers),
            tasks=self._not_cancelled(seen.troubled(tasks, now, name_of)),
            lost=tuple(seen.lost(tasks, now, name_of)),
            stranded=self._not_cancelled(it for it in stranded if it.instance not in returning),
            unclaimed=self._not_cancelled(unclaimed),
            frozen=tuple(each for each in frozen if asked.concerns(each.instance)),
            unheard=tuple(
                each
                for each in seen.unheard(ledger.outcomes, now, name_of)
                if asked.concerns_task(each.instance, each.queue)
            ),
            left=tuple(each for each in left.values() if asked.concerns(each.instance)),
            doubled_tasks=tuple(succeeded_again(tasks, ledger.workers(now), now, ledger.missed_at)),
            unreceived=tuple(
                each
                for each in seen.unreceived(tasks, now, ledger.missed_at)
                if asked.is_about_all or each.queue in (asked.queues or ())
            ),
            sizes=self._app_sizes(),
            clocks_behind_s=ledger.clocks.lasting(),
            usual_s=self._task_reports.usual_s({it.name for each in workers for it in each.due}),
            longest_s=longest_s,
            parents=seen.parents(tasks),
            known_tasks=known_tasks,
            unmanaged=tuple(unmanaged),
            watched_apps=frozenset(by_app),
            beats=frozenset(each.node for each in others if self._runs_beat(each)),
            has_schedules=any(map(self._records.has_schedules, apps)),
            periodic=self._outcome_facts.periodic(apps),
            doubled=doubled,
            give_way=give_way,
        )

    def _name_of(self, node: str) -> str:
        """Unlike a question, this also knows a watched worker that had ended before the start."""
        return seen.instance_of(node) if self._workers.is_supervised(node) else node

    def _by_app(
        self, broker: Broker, watched: Iterable[RunningWorker]
    ) -> dict[str, list[RunningWorker]]:
        """Return the workers of each app that is watched on a broker. An app may have none."""
        apps = self._workers.watched_apps() if self._workers.is_watched(broker) else ()
        by_app: dict[str, list[RunningWorker]] = {app: [] for app in apps}
        for each in watched:
            by_app.setdefault(each.app, []).append(each)
        # The advice for watched workers does not fit the findings about instances.
        return {app: of_app for app, of_app in by_app.items() if of_app or not self._has_own(app)}

    def _has_own(self, app: str) -> bool:
        return bool(self._records.instances_of(app))

    def _known_tasks(self, asked: Asked, workers: Iterable[WorkerFacts]) -> frozenset[str]:
        """Return the names of the tasks that an application or a worker on the broker has."""
        apps = filter(None, map(self._records.app, asked.apps))
        applications = filter(None, (self._find_application(None, each) for each in apps))
        names = {name for each in applications for name in each.tasks}
        names |= self._workers.watched_tasks(asked.broker)
        names |= set[str]().union(*{each.registered for each in workers})
        return frozenset(names)

    def _app_sizes(self) -> Counter[str]:
        """Count the instances of each app as 'cyme scale' does, without those of the scaler."""
        instances = self._records.instances()
        return Counter(each.app for each in instances if not mark_of(self._records, each).is_added)

    def _app_of(self, task: SeenTask) -> str:
        record = self._records.instance_or_tombstone(task.worker.partition("@")[0])
        return task.app if record is None else record.app

    def _runs_beat(self, worker: RunningWorker) -> bool:
        if worker.pid is None or worker.uptime_s is None:
            return False
        uptime_s = worker.uptime_s + self._clock.wall() - worker.seen_at
        return self._machine.runs_beat(worker.pid, uptime_s)

    def _not_cancelled(self, tasks: Iterable[TroubledTask]) -> tuple[TroubledTask, ...]:
        return tuple(each for each in tasks if each.uuid not in self._cancelled)

    def _drops_after(self, asked: Asked, info: RedisInfo, queues: Iterable[QueueFacts]) -> Drops:
        before = self._drops.get(asked.key, Drops())
        depth = sum(each.depth or 0 for each in queues) if asked.is_about_all else before.depth
        self._drops[asked.key] = before.after(info, depth, self._clock.monotonic())
        return self._drops[asked.key]

    def _worker(
        self,
        asked: Asked,
        instance: Instance,
        inspection: Inspection,
        by_node: Mapping[str, WorkerSeen],
        heard: Collection[str],
    ) -> WorkerFacts:
        supervised = self._cluster_facts.worker(instance, self._statuses.of(instance))
        events = by_node.get(instance.node, WorkerSeen())
        now = self._clock.wall()
        mark = mark_of(self._records, instance)
        queues = asked.consumed_by(instance.name)
        spec = self._find.effective(instance)
        answer = inspection.workers.get(instance.node)
        should_keep = KEEPING_ADDITIONS.isdisjoint(spec.disabled_additions or ())
        return replace(
            supervised,
            queues=queues & {direct_queue(instance.name)} if mark.is_retiring else queues,
            answer=answer,
            keeps_messages=should_keep if answer is None else answer.keeps_messages,
            is_heard=instance.node in heard,
            seen=tuple(events.tasks) if asked.concerns(instance.name) else (),
            took_s=None if events.took_at is None else max(0.0, now - events.took_at),
            done_lately=sum(map(len, events.done.values())),
        )


def _unlisted(inspection: Inspection) -> list[DeliveredTask]:
    """Return the tasks that the broker has delivered, and that no answer has."""
    if not inspection.unacknowledged:
        return []
    listed = {task.uuid for each in inspection.workers.values() for task in each.tasks}
    return [each for each in inspection.unacknowledged if each.uuid not in listed]


def _with_done(
    asked: Asked,
    queues: Iterable[QueueFacts],
    workers: Sequence[WorkerFacts],
    by_node: Mapping[str, WorkerSeen],
    now: float,
) -> Iterator[QueueFacts]:
    """Yield each queue with its count of finished tasks, including those of an unknown queue."""
    by_name: dict[str, list[WorkerSeen]] = {}
    for node, events in by_node.items():
        by_name.setdefault(asked.name_of(node), []).append(events)
    consumers: defaultdict[str, set[str]] = defaultdict(set)
    for worker in workers:
        for name in worker.queues:
            consumers[name] |= worker.names
    for queue in queues:
        of_workers = (each for name in consumers[queue.name] for each in by_name.get(name, ()))
        began = [moment for each in of_workers for moment in each.done_of(queue.name)]
        yield replace(queue, done_lately=len(began), per_minute=per_minute(began, now))


def _lacking_queues(
    ledger: TaskLedger,
    watched: Sequence[RunningWorker],
    instances: Sequence[Instance],
    workers: Sequence[WorkerFacts],
    now: float,
) -> frozenset[str]:
    """Return the queues of the workers whose events are missing; none unless all are known."""
    by_name = {each.instance: each.queues for each in workers}
    by_node = queues_by_node(watched)
    by_node |= {each.node: by_name[each.name] for each in instances}
    nodes = ledger.reconciliation.lacking_since(now - BLIND_S)
    queues = [by_node.get(each, frozenset()) for each in nodes]
    return frozenset[str]().union(*queues) if all(queues) else frozenset()
