"""Gathers what is to be known of stuck queues on one broker, within the time that there is.

Nobody who does not answer holds up the others: what they would have said is left out, and told as
missing.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

import gevent

from cyme.controller.use_cases import UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import BrokerUnavailable, CymeError
from cyme.greenlets.gather import for_all
from cyme.models.inspection import Inspection
from cyme.models.names import DIRECT_QUEUE_PREFIX, direct_queue
from cyme.models.records import Broker, Instance
from cyme.models.status import InstanceState
from cyme.monitoring.diagnosis.cluster import START_S
from cyme.monitoring.diagnosis.consuming import FAILING, slips
from cyme.monitoring.diagnosis.facts import Facts, QueueFacts, TroubledTask, WorkerFacts
from cyme.monitoring.diagnosis.seen import (
    WorkerSeen,
    losses_in,
    per_minute,
    stranded,
    timeouts_in,
    troubled,
    workers_seen,
)
from cyme.monitoring.diagnosis.words import listed
from cyme.monitoring.queue_plan import BrokerQueues
from cyme.monitoring.vitals import QueueVitals
from cyme.supervisor.rules.running import HELD_UP, WORKS

#: Workers that are asked what they do, and queues that are looked at anew.
WORKERS_MAX: Final = 100
QUEUES_MAX: Final = 20

#: So much of the time that there is may be used for questions.
GATHER_PART: Final = 0.75

#: Workers have so long to answer, and the broker to tell of one queue, in seconds.
INSPECT_S: Final = 1.2
LOOK_S: Final = 1.0

#: Two looks at a queue that are so far apart show whether it moves, in seconds.
BETWEEN_S: Final = 0.7

#: Tasks of which the events are looked at.
TASKS_MAX: Final = 10_000

#: Workers whose branches are asked what happened to them, how far it goes back, how many of the
#: last lines of a log are read, and how long each may take, in seconds.
HISTORIES_MAX: Final = 10
HISTORY_SINCE_S: Final = 900.0
LOG_LINES_MAX: Final = 400
HISTORY_S: Final = 0.8

_FAILED: Final = frozenset({"instance.failed", "instance.disabled"})

#: Queues of a worker that consumes from one, and from its direct queue.
_ALONE: Final = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """What somebody asks about on one broker."""

    key: str
    broker: Broker
    there: BrokerQueues  # the queues on it, and who consumes from them
    queues: frozenset[str] | None = None  # the queues that are asked about; None for all
    instances: tuple[str, ...] = ()  # the instances that are asked about by their names
    #: Where else workers consume from queues of those names.
    consumed_at: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


class DiagnosisFacts(UseCases):
    def gather(self, asked: Asked, *, timeout_s: float) -> Facts:
        """Return what is known of what somebody asks about; what takes longer is left out."""
        inspections = self._parts.inspections
        assert inspections is not None, "only a running branch is asked"
        deadline = time.monotonic() + GATHER_PART * timeout_s
        workers = self._workers(asked)
        nodes = [
            each.node
            for each in workers
            if _matters(asked, each) and self._controller.statuses.of(each).status.state in ASKABLE
        ]
        inspecting = gevent.spawn(
            inspections.inspect, asked.broker, nodes[:WORKERS_MAX], timeout_s=INSPECT_S
        )
        began = time.monotonic()
        try:
            queues = self._queues(asked)
        except BrokerUnavailable as exc:
            inspecting.kill(block=False)
            return self._without_broker(asked, exc.reason or exc.detail)
        inspection: Inspection = inspecting.get()
        if inspection.failure:
            return self._without_broker(asked, inspection.failure)
        queues = self._again(asked, queues, began)
        now = self._clock.wall()
        ledger = self._telemetry.collecting.ledgers().get(asked.key)
        tasks = ledger.recents.newest(lambda _: True, TASKS_MAX) if ledger is not None else []
        seen, trouble = workers_seen(tasks, now), troubled(tasks, now)
        heard = {each.node for each in ledger.workers(now) if each.is_heard} if ledger else ()
        facts = [self._worker(asked, each, inspection, seen, heard, now) for each in workers]
        queues = [_with_done(each, facts, seen, now) for each in queues]
        if time.monotonic() < deadline:
            doubtful = _doubtful(asked, facts, queues, trouble)
            facts = self._with_histories(facts, doubtful, timeout_s=deadline - time.monotonic())
        if asked.queues is not None:
            queues = [
                each if _is_served(each, facts) else self._with_places(asked, each, deadline)
                for each in queues
            ]
        failing = [
            each.instance
            for each in facts
            if each.state in FAILING
            or (each.state is InstanceState.PENDING and each.state_s > START_S)
        ]
        return Facts(
            now=now,
            broker=asked.broker.masked_url,
            driver=_driver(asked.broker),
            queues=tuple(queues),
            # Who asks about all means those, too, for which nothing waits.
            instances=asked.instances if asked.queues is not None else tuple(failing),
            workers=tuple(facts),
            tasks=tuple(trouble),
            stranded=tuple(stranded(inspection.unacknowledged, tasks, now)),
            sizes=Counter(each.app for each in self._records.instances()),
            usual_s=self._controller.task_reports.usual_s(
                tasks, {task.name for each in facts for task in each.active}
            ),
            gaps=(*self._unwatched(asked), *_gaps(nodes, inspection)),
        )

    def _without_broker(self, asked: Asked, failure: str) -> Facts:
        url, now = asked.broker.masked_url, self._clock.wall()
        since = next((each.since for each in self._parts.alerts() if each.subject == url), now)
        return Facts(
            now=now,
            broker=url,
            driver=_driver(asked.broker),
            failure=failure,
            failure_s=now - since,
        )

    def _unwatched(self, asked: Asked) -> tuple[str, ...]:
        """Return what is missing where another branch watches the broker, and cannot be asked."""
        leader = self._telemetry.collecting.leader(asked.broker)
        if leader in {None, self._records.branch_id}:
            return ()
        gap = f"what tasks did lately: branch {leader!r}, which reads their events, was not reached"
        more = len(asked.there.queues) - QUEUES_MAX
        if asked.queues is not None or more <= 0:
            return (gap,)
        return gap, f"how {more} more queues are: {QUEUES_MAX} were looked at"

    # --- queues ---------------------------------------------------------------------------------

    def _queues(self, asked: Asked) -> list[QueueFacts]:
        """Return how the queues are that are asked about; filled ones are looked at anew."""
        url = asked.broker.masked_url
        known = {row.name: row for row in self._parts.watching.rows() if row.broker == url}
        if asked.queues is None and known:
            filled = sorted(known.values(), key=lambda row: -(row.depth or 0))
            fresh = {row.name for row in filled[:QUEUES_MAX] if row.depth != 0}
            names: Iterable[str] = known
        else:
            wanted = asked.there.queues if asked.queues is None else asked.queues
            names = fresh = set(sorted(wanted)[:QUEUES_MAX])
        found = [
            self._queue(asked, self._look(asked, name) if name in fresh else known[name])
            for name in names
        ]
        # Direct queues are seldom used; an empty one says nothing that the others do not.
        return [
            each for each in found if each.depth or not each.name.startswith(DIRECT_QUEUE_PREFIX)
        ] or found

    def _queue(self, asked: Asked, row: QueueVitals) -> QueueFacts:
        app = self._records.app(row.app)
        return QueueFacts(
            name=row.name,
            app=row.app,
            depth=row.depth,
            # Redis counts no consumers; what stands there is what Cyme knows itself.
            consumers=row.consumers if asked.broker.is_amqp else None,
            oldest_s=row.oldest_s,
            in_rate=row.in_rate,
            out_rate=row.out_rate,
            error=row.error,
            is_paused=app is not None and row.name in app.paused_queues,
        )

    def _look(self, asked: Asked, name: str) -> QueueVitals:
        app = next(iter(asked.there.queues.get(name, ())), "")
        try:
            return self._parts.watching.ask(asked.broker, app, name, timeout_s=LOOK_S)
        except BrokerUnavailable:
            raise
        except CymeError as exc:
            return QueueVitals(app=app, name=name, broker="", error=exc.detail)

    def _again(self, asked: Asked, queues: list[QueueFacts], began: float) -> list[QueueFacts]:
        """Return filled queues as they are a little later, so that it is seen whether they move."""
        if not any(each.depth for each in queues):
            return queues
        gevent.sleep(max(0.0, began + BETWEEN_S - time.monotonic()))
        return [
            replace(self._queue(asked, self._look(asked, each.name)), depth_before=each.depth)
            if each.depth
            else each
            for each in queues
        ]

    def _with_places(self, asked: Asked, queue: QueueFacts, deadline: float) -> QueueFacts:
        """Return a queue with where tasks may wait that were meant for it, and who takes them."""
        if queue.depth:
            return replace(queue, consumed_at=asked.consumed_at.get(queue.name, ()))
        consumed = {name for names in asked.there.consumers.values() for name in names}
        similar = {}
        for name in slips(queue.name):
            if name in consumed or time.monotonic() > deadline:
                continue
            found = self._look(asked, name)
            if found.depth and not found.consumers:
                similar[name] = found.depth
        left_s = deadline - time.monotonic()
        inspections = self._parts.inspections
        if similar or left_s <= 0 or inspections is None:
            return replace(queue, similar=similar)
        places = inspections.elsewhere(asked.broker, queue.name, timeout_s=left_s)
        return replace(queue, elsewhere=places)

    # --- workers --------------------------------------------------------------------------------

    def _workers(self, asked: Asked) -> list[Instance]:
        """Return the instances on the broker, those that matter first."""
        there = [self._records.instance(name) for name in asked.there.consumers]
        instances = [each for each in there if each is not None]
        return sorted(instances, key=lambda each: (not _matters(asked, each), each.name))

    def _worker(
        self,
        asked: Asked,
        instance: Instance,
        inspection: Inspection,
        seen: Mapping[str, WorkerSeen],
        heard: Collection[str],
        now: float,
    ) -> WorkerFacts:
        fresh, node = self._controller.statuses.of(instance), instance.node
        events = seen.get(node, WorkerSeen())
        return WorkerFacts(
            instance=instance.name,
            app=instance.app,
            queues=_consumed(asked, instance),
            state=fresh.status.state,
            reason=fresh.status.reason,
            state_s=max(0.0, now - fresh.status.since) if fresh.status.since else 0.0,
            lost_branch=instance.owner if self._owners.is_absent(instance.owner) else "",
            heard_s=fresh.age_s or 0.0,
            changed_s=max(0.0, now - instance.updated_at),
            answer=inspection.workers.get(node),
            is_silent=fresh.status.reason in {WORKS, HELD_UP},
            is_heard=node in heard,
            seen=tuple(events.tasks),
            took_s=None if events.took_at is None else max(0.0, now - events.took_at),
            slots=self._find.effective(instance).max_concurrency,
        )

    def _with_histories(
        self, workers: Sequence[WorkerFacts], names: Collection[str], *, timeout_s: float
    ) -> list[WorkerFacts]:
        """Return workers, those of some instances with what happened to them lately."""
        found: dict[str, WorkerFacts] = {}

        def ask(worker: WorkerFacts) -> None:
            try:
                found[worker.instance] = self._with_history(worker)
            except CymeError:
                return  # it is evidence that is missing, not more

        wanted = [each for each in workers if each.instance in names]
        for_all(wanted[:HISTORIES_MAX], ask, at_once_max=HISTORIES_MAX, timeout_s=timeout_s)
        return [found.get(each.instance, each) for each in workers]

    def _with_history(self, worker: WorkerFacts) -> WorkerFacts:
        record = self._records.instance(worker.instance)
        if record is None:
            return worker
        since = self._clock.wall() - HISTORY_SINCE_S
        events = self._owners.at_owner(
            record, self._controller.events.history_here, instance=record.name, timeout_s=HISTORY_S
        )
        failures = [each for each in events if each.kind in _FAILED and each.at > since]
        piece = self._owners.at_owner(
            record,
            self._controller.logs.log_here,
            name=record.name,
            lines=LOG_LINES_MAX,
            since=since,
            timeout_s=HISTORY_S,
        )
        log = piece.text.decode(errors="replace")
        return replace(
            worker,
            failures=len(failures),
            failure=failures[-1].reason if failures else "",
            timeouts=timeouts_in(log),
            losses=losses_in(log),
        )


def _consumed(asked: Asked, instance: Instance) -> frozenset[str]:
    return asked.there.consumers.get(instance.name, frozenset()) | {direct_queue(instance.name)}


def _matters(asked: Asked, instance: Instance) -> bool:
    """Tell whether an instance is to consume from a queue that is asked about."""
    return asked.queues is None or not asked.queues.isdisjoint(_consumed(asked, instance))


def _doubtful(
    asked: Asked,
    workers: Iterable[WorkerFacts],
    queues: Iterable[QueueFacts],
    tasks: Iterable[TroubledTask],
) -> frozenset[str]:
    """Return the instances whose history may tell why a queue is stuck."""
    had_trouble = {each.instance for each in tasks if each.deliveries > 1}
    filled = {each.name for each in queues if each.depth} if asked.broker.is_amqp else ()
    return frozenset(
        each.instance
        for each in workers
        if each.instance in had_trouble or (each.runs and not each.queues.isdisjoint(filled))
    )


def _driver(broker: Broker) -> str:
    return "amqp" if broker.is_amqp else "redis"


def _is_served(queue: QueueFacts, workers: Iterable[WorkerFacts]) -> bool:
    """Tell whether tasks come by a queue for certain: its workers did some, and have no other."""
    own = [each.queues for each in workers if queue.name in each.queues]
    is_direct = queue.name.startswith(DIRECT_QUEUE_PREFIX)
    return is_direct or (queue.done_lately > 0 and all(len(queues) == _ALONE for queues in own))


def _with_done(
    queue: QueueFacts, workers: Iterable[WorkerFacts], seen: Mapping[str, WorkerSeen], now: float
) -> QueueFacts:
    """Return a queue with how many tasks of it were done; those of an unknown queue may be its."""
    names = {each.instance for each in workers if queue.name in each.queues}
    began = [
        moment
        for node, each in seen.items()
        if node.partition("@")[0] in names
        for moment in each.done_of(queue.name)
    ]
    return replace(queue, done_lately=len(began), per_minute=per_minute(began, now))


def _gaps(asked: Sequence[str], inspection: Inspection) -> tuple[str, ...]:
    silent = [node for node in asked[:WORKERS_MAX] if node not in inspection.workers]
    gaps = []
    if silent:
        names = listed([node.partition("@")[0] for node in silent])
        gaps.append(f"what {names} would say: there was no answer in time")
    if len(asked) > WORKERS_MAX:
        gaps.append(f"what {len(asked) - WORKERS_MAX} more workers do: {WORKERS_MAX} were asked")
    return tuple(gaps)
