"""Gathers the facts about stuck queues on one broker, within a deadline.

A source that does not answer delays no other. Its facts are left out and reported as unknown.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from typing import Final

import gevent
from gevent.pool import Group

from cyme.base.greenlets.cooperation import give_way
from cyme.base.text.words import listed
from cyme.brokers.interfaces import Inspections
from cyme.brokers.urls import tool_options
from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.workers import ASKABLE
from cyme.errors import BrokerUnavailable
from cyme.models.alerts import Alert
from cyme.models.catalogue import NamedAlert
from cyme.models.inspection import Failure, Inspection
from cyme.models.records import Broker, Instance
from cyme.models.stacks import Thread
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.facts.backends import BackendFactFinder
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from cyme.watching.diagnosis.facts.events import EventFactFinder
from cyme.watching.diagnosis.facts.histories import HistoryFactFinder
from cyme.watching.diagnosis.facts.limits import LimitFactFinder
from cyme.watching.diagnosis.facts.outcomes import OutcomeFactFinder
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.facts.queues import QUEUES_MAX, QueueFactFinder
from cyme.watching.diagnosis.facts.servers import ServerFactFinder
from cyme.watching.diagnosis.facts.stacks import StackFactFinder
from cyme.watching.diagnosis.facts.workers import WorkerFactFinder
from cyme.watching.diagnosis.rules import seen
from cyme.watching.diagnosis.rules.inputs import (
    Facts,
)
from cyme.watching.diagnosis.rules.watched import (
    most_doubtful_first,
)
from cyme.watching.ledger.seen_workers import workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.reachability.brokers import BrokerContacts
from cyme.watching.workers.use_cases import Workers

#: Maximum number of workers that are inspected.
WORKERS_MAX: Final = 100
WATCHED_MAX: Final = 200

#: The fraction of the timeout that may be spent on gathering facts.
GATHER_PART: Final = 0.75

#: The facts need about this many calls of the broker, one after the other.
CALLS_IN_SERIES: Final = 2

#: The seconds that each name, queue and worker add to a timeout. A diagnosis gives way to other
#: work, so a busy branch needs many times its processor time.
SUBJECT_S: Final = 0.003

#: The timeout for workers to answer, and what the reading of each answer adds, in seconds.
INSPECT_S: Final = 1.2
ANSWER_S: Final = 0.006

#: The timeout for other branches to try a broker that this one cannot connect to, in seconds.
WITNESS_S: Final = 0.7


class BrokerFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        cluster_facts: ClusterFactFinder,
        queue_facts: QueueFactFinder,
        outcome_facts: OutcomeFactFinder,
        limit_facts: LimitFactFinder,
        backend_facts: BackendFactFinder,
        server_facts: ServerFactFinder,
        stack_facts: StackFactFinder,
        history_facts: HistoryFactFinder,
        event_facts: EventFactFinder,
        worker_facts: WorkerFactFinder,
        statuses: InstanceStatuses,
        workers: Workers,
        telemetry: TaskMonitor,
        inspections: Inspections,
        alerts: Callable[[], tuple[Alert, ...]],
        cancelled: Container[str],
        contacts: BrokerContacts,
    ) -> None:
        super().__init__(context)
        self._cluster_facts = cluster_facts
        self._queue_facts = queue_facts
        self._outcome_facts = outcome_facts
        self._limit_facts = limit_facts
        self._backend_facts = backend_facts
        self._server_facts = server_facts
        self._stack_facts = stack_facts
        self._history_facts = history_facts
        self._event_facts = event_facts
        self._worker_facts = worker_facts
        self._statuses = statuses
        self._workers = workers
        self._telemetry = telemetry
        self._inspections = inspections
        self._alerts = alerts
        self._cancelled = cancelled
        self._contacts = contacts

    def allowance_s(self, questions: Iterable[Asked]) -> float:
        """Return how much longer some questions may take because of distance and of size."""
        return max(map(self._allowance_s, questions), default=0.0)

    def _allowance_s(self, asked: Asked) -> float:
        ledger = self._telemetry.collecting.ledgers().get(asked.key)
        names = len(ledger.outcomes.by_name) if ledger else 0
        subjects = names + len(asked.there.queues) + len(asked.there.consumers) + len(asked.watched)
        return CALLS_IN_SERIES * self._inspections.allowance_s(asked.broker) + SUBJECT_S * subjects

    def gather(self, asked: Asked, *, timeout_s: float, with_names: bool = True) -> Facts:
        """Return the facts for a question about a broker. Facts that come late are left out."""
        sources = Group()
        deadline = time.monotonic() + GATHER_PART * timeout_s
        try:
            return self._gather(asked, sources, deadline, with_names=with_names)
        except BrokerUnavailable as exc:
            return self._without_broker(asked.broker, Failure.of(exc))
        finally:
            sources.kill(block=False)

    def _gather(self, asked: Asked, sources: Group, deadline: float, *, with_names: bool) -> Facts:
        began = time.monotonic()
        ledger = self._telemetry.collecting.ledgers().get(asked.key) or TaskLedger()
        instances = self._instances(asked)
        states = {each.name: self._statuses.of(each).status.state for each in instances}
        concerned = [each for each in instances if asked.concerns(each.name)]
        askable = [each for each in concerned if states[each.name] in ASKABLE]
        running = [each for each in concerned if states[each.name] is InstanceState.RUNNING]
        readers = self._watched_to_ask(asked, ledger)
        watched = readers[:WATCHED_MAX]

        # These sources run side by side, while this greenlet reads the queues.
        inspecting = sources.spawn(self._inspect, asked, askable[:WORKERS_MAX], watched)
        searching = sources.spawn(self._queue_facts.strays, asked, ledger, self._alerted(asked))
        checking = sources.spawn(self._backend_facts.faults, running)
        measuring = sources.spawn(self._cluster_facts.recent_memory, running)
        sources.spawn(self._outcome_facts.extend, ledger.outcomes, asked.apps)
        limiting = sources.spawn(
            self._limit_facts.with_trends, asked.apps, ledger, deadline - began
        )
        stopped = [name for name, state in states.items() if state not in ASKABLE]
        give_way()
        queues = self._queue_facts.first_look(asked, stopped)
        inspection, failed = inspecting.get()
        if inspection.failure is not None:
            return self._without_broker(failed, inspection.failure)

        # These need the workers' answers.
        self._event_facts.compare(asked, instances, inspection)
        unheard = [each for each in running if each.node not in inspection.workers]
        locating = sources.spawn(self._server_facts.servers, unheard if inspection.server else ())
        queues = self._queue_facts.second_look(asked, queues, began)
        nodes = [each.node for each in askable]
        everyone = {*(each.name for each in instances), *asked.watched}
        inspected = {asked.name_of(node) for node in (*nodes[:WORKERS_MAX], *watched)}
        unasked = everyone - inspected
        give_way()
        facts = self._worker_facts.facts(
            asked, ledger, instances, inspection, queues, unasked=unasked
        )
        gaps = (*_gaps(nodes, inspection), *_unasked(len(readers), WATCHED_MAX))
        if of_leader := self._gaps_without_leader(asked):
            facts = replace(facts, missed_at=facts.now)
        facts = replace(facts, gaps=(*of_leader, *gaps, *self._unlisted_queues(asked, ledger)))
        reading = sources.spawn(self._stack_facts.stacks, facts, deadline - time.monotonic())
        workers = self._history_facts.workers(
            asked, facts, ledger.outcomes, timeout_s=deadline - time.monotonic()
        )
        sources.join(timeout=max(0.0, deadline - time.monotonic()))

        # A source that has not ended has no value.
        strays, abandoned = searching.value or ((), ())
        stacks: Mapping[str, Sequence[Thread]] = reading.value or {}
        queues = self._queue_facts.with_strays(
            asked, facts.queues, strays, facts.known_tasks, ledger
        )
        give_way()
        limits = [each for each in limiting.value or () if asked.includes_any(each.usage.waiting)]
        facts = replace(
            facts,
            workers=tuple(workers),
            queues=tuple(queues),
            strays=strays,
            abandoned=abandoned,
            server=inspection.server,
            servers=locating.value or {},
            backends=checking.value or (),
            memory=measuring.value or {},
            awaiting=frozenset(uuid for uuid in stacks if seen.awaits_result(stacks[uuid])),
            receiving=frozenset(uuid for uuid in stacks if seen.awaits_network(stacks[uuid])),
            not_run=self._outcome_facts.not_run(asked, ledger.outcomes),
            limits=tuple(limits),
        )
        if with_names:
            tasks = ledger.clocks.tasks(ledger.recents)
            names = tuple(self._outcome_facts.names(asked, ledger.outcomes, asked.apps, tasks))
            facts = self._outcome_facts.with_work(replace(facts, names=names), self._cancelled)
        return self._event_facts.added(asked, facts, deadline)

    def _alerted(self, asked: Asked) -> list[str]:
        """Return the queues that have an alert because no worker consumes from them."""
        alerts = (each for each in self._alerts() if each.kind == NamedAlert.QUEUE_UNCONSUMED)
        return [each.subject for each in alerts if asked.may_concern(each.app)]

    def _unlisted_queues(self, asked: Asked, ledger: TaskLedger) -> tuple[str, ...]:
        """A watch learns queues from workers and from senders' events, or else from the broker."""
        kind = asked.broker.kind
        if kind.lists_queues or not (asked.is_about_all and self._workers.is_watched(asked.broker)):
            return ()
        if {each.sent_at is not None for each in ledger.recents} == {True}:
            return ()
        why = f"{kind.name} lists no queues, so ask 'cyme why QUEUE'"
        return (f"whether tasks wait in a queue that no worker consumes from ({why})",)

    def _without_broker(self, broker: Broker, failure: Failure) -> Facts:
        url = broker.masked_url
        now = self._clock.wall()
        since = next((each.since for each in self._alerts() if each.subject == url), now)
        is_unreached = failure.kind.is_unreached
        return Facts(
            now=now,
            broker=url,
            address=tool_options(broker),
            kind=broker.kind,
            failure=failure.reason,
            failure_kind=failure.kind,
            failure_s=now - since,
            branch=self._peers.here,
            witnesses=self._contacts.witnesses(broker, timeout_s=WITNESS_S) if is_unreached else (),
        )

    def _gaps_without_leader(self, asked: Asked) -> tuple[str, ...]:
        """Return the gaps in the facts if the broker's event leader is another, silent branch."""
        [leader] = self._leaders.of([asked.broker])
        if leader == self._records.branch_id:
            return ()
        gap = (
            f"recent task activity (branch {leader!r}, which reads the task events, cannot be "
            "reached)"
        )
        more = len(asked.there.queues) - QUEUES_MAX
        if asked.queues is not None or more <= 0:
            return (gap,)
        return gap, f"the state of {more} more queues (only {QUEUES_MAX} were checked)"

    # --- workers --------------------------------------------------------------------------------

    def _instances(self, asked: Asked) -> list[Instance]:
        """Return the instances on the broker, those that the question concerns first."""
        there = filter(None, map(self._records.instance, asked.there.consumers))
        return sorted(there, key=lambda each: (not asked.concerns(each.name), each.name))

    def _watched_to_ask(self, asked: Asked, ledger: TaskLedger) -> list[str]:
        """Return the watched workers that can read a question. The others log an error for each."""
        if self._workers.coverage.deaf:
            return []
        now = self._clock.wall()
        surveyed = (each for each in self._workers.surveyed() if each.node in asked.watched)
        concerned = [each for each in surveyed if asked.concerns(each.node)]
        by_node = workers_seen([each for each in ledger.recents.due() if each.started_at], now)
        return most_doubtful_first(concerned, by_node, self._queue_facts.backlogged())

    def _inspect(
        self, asked: Asked, instances: Iterable[Instance], watched: Sequence[str]
    ) -> tuple[Inspection, Broker]:
        """Inspect workers with their own broker settings; also return the broker of a failure."""
        nodes = {self._workers.watched_broker: list(watched)} if watched else {}
        for each in instances:
            nodes.setdefault(self._find.broker_of(each), []).append(each.node)
        if not nodes:
            nodes = {asked.broker: []}  # the inspection also reads the broker's own state
        timeout_s = INSPECT_S + ANSWER_S * sum(map(len, nodes.values()))
        asking = {
            broker: gevent.spawn(self._inspections.inspect, broker, names, timeout_s=timeout_s)
            for broker, names in nodes.items()
        }
        parts: dict[Broker, Inspection] = {broker: each.get() for broker, each in asking.items()}
        for broker, part in parts.items():
            if part.failure:
                return part, broker
        workers = {node: answer for part in parts.values() for node, answer in part.workers.items()}
        return replace(next(iter(parts.values())), workers=workers), asked.broker


def _gaps(nodes: Sequence[str], inspection: Inspection) -> tuple[str, ...]:
    silent = [node for node in nodes[:WORKERS_MAX] if node not in inspection.workers]
    gaps = []
    if silent:
        names = listed([node.partition("@")[0] for node in silent])
        why = "the application is still loading" if inspection.is_loading else "no answer in time"
        gaps.append(f"the state of {names} ({why})")
    return (*gaps, *_unasked(len(nodes), WORKERS_MAX))


def _unasked(workers: int, most: int) -> Iterator[str]:
    if workers > most:
        yield f"the state of {workers - most} more workers (only {most} were asked)"
