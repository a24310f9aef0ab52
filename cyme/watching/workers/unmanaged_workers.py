"""Finds the workers that no branch has started.

The event leader of a broker surveys it. A worker is found by its events or by its answer to a
ping, because either can be missing: a busy solo worker does not answer, and a worker can be started
without events. A ``Roster`` keeps what the surveys of a broker have found.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from itertools import chain
from math import inf, sqrt
from typing import Final

from gevent.lock import BoundedSemaphore

from cyme.base.greenlets.gather import for_all
from cyme.brokers.keys import broker_key
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import AWAIT_LOAD, CymeError
from cyme.models.records import Broker
from cyme.models.running_workers import (
    Namesakes,
    RollCall,
    RunningWorker,
    WorkerProfile,
)
from cyme.models.task_events import TaskEventKind
from cyme.peers.remote import remote
from cyme.store.pauses import stored_pauses, with_taken_queue
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.ledger.heard_workers import WORKERS_MAX, WorkerRecord
from cyme.watching.ledger.reconciliation.balance import CONFIRM_S
from cyme.watching.ledger.reconciliation.worker import Sends
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.broker_plans import BrokerPlan, broker_plans, is_of_instance
from cyme.watching.workers.interfaces import SMALL_FLEET_MAX, WORKER_SURVEY_TIMEOUT_S
from cyme.watching.workers.kept_descriptions import KeptDescriptions
from cyme.watching.workers.roster import Roster, WorkerPast
from cyme.watching.workers.task_events import WatchedEvents
from cyme.watching.workers.watch_coverage import WatchCoverage
from cyme.watching.workers.worker_descriptions import WorkerDescriptions
from cyme.worker_protocol.arguments import DEEP_ADDITION

logger = logging.getLogger(__name__)

#: Timeouts for workers to answer the ping and to describe themselves, in seconds.
PING_TIMEOUT_S: Final = 0.6
PROFILE_S: Final = 1.0
#: The first timeout for a watched worker that has never answered.
FIRST_PING_S: Final = 1.5

#: A broker is surveyed in the background this often, and sooner when events name a new worker.
SURVEY_PERIOD_S: Final = 60.0

AT_A_TIME: Final = 16

#: A worker that comes or goes causes a survey of a large fleet at most this often, in seconds.
NEWS_PAUSE_S: Final = 3.0

#: The answer to another branch has at most this many workers, so that it fits into a message.
SENT_MAX: Final = 200
#: The broker is asked for the connections of this many workers at a time.
CONNECTIONS_AT_A_TIME: Final = 100

#: A worker reports a delivery with one of these. An unknown or expired task has no receipt.
_FIRST_REPORTS: Final = (TaskEventKind.RECEIVED, TaskEventKind.FAILED, TaskEventKind.REVOKED)

#: All workers that answered a broadcast, and the profiles of the unmanaged ones.
_Answers = tuple[RollCall, Mapping[str, WorkerProfile]]


class UnmanagedWorkers(UseCases):
    """The ``WorkerSource`` of the workers that Cyme finds at brokers."""

    def __init__(
        self,
        context: Context,
        telemetry: TaskMonitor,
        surveys: WorkerSurveys,
        events: WatchedEvents,
        coverage: WatchCoverage,
    ) -> None:
        super().__init__(context)
        self._telemetry = telemetry
        self._surveys = surveys
        self._events = events
        self._coverage = coverage
        self._apps = self._telemetry.watched_apps
        self._rosters: dict[Broker, Roster] = {}
        self._kept: dict[Broker, KeptDescriptions] = {}
        self._surveying = BoundedSemaphore()  # one survey of the watched workers at a time

    def ask(self, *, timeout_s: float) -> Sequence[RunningWorker]:
        leaders = self._leaders.of(plan.broker for plan in self._plans())
        workers_by_leader = self._peers.ask_all(
            leaders, self.unmanaged_workers_here, own=self._own_workers, timeout_s=timeout_s
        )
        return list({_key(each): each for each in chain(*workers_by_leader.values())}.values())

    @remote(writes=False)
    def unmanaged_workers_here(self, *, timeout_s: float) -> tuple[RunningWorker, ...]:
        """Survey the brokers that this branch leads, and return their unmanaged workers."""
        return self._own_workers(timeout_s=timeout_s)[:SENT_MAX]

    def _own_workers(self, *, timeout_s: float) -> tuple[RunningWorker, ...]:
        plans = self._plans()
        asked = self._leaders.asked_about(plan.broker for plan in plans)
        plans = [plan for plan in plans if plan.broker in asked]
        due = [plan for plan in plans if not self._is_large(plan) or self._is_changed(plan)]
        for_all(due, self._survey, at_once_max=AT_A_TIME, timeout_s=0.9 * timeout_s)
        return self._listed(plans)

    def listed(self, broker: Broker, *, is_fresh: bool = False) -> Sequence[RunningWorker]:
        plans = [plan for plan in self._plans() if plan.is_of(broker)]
        if is_fresh:
            for plan in plans:
                self._survey(plan)
        return self._listed(plans)

    def recent(self, broker: Broker, since: float | None) -> Sequence[RunningWorker]:
        plan = next((each for each in self._plans() if each.is_of(broker)), None)
        if plan is None:
            return ()
        pasts = self._pasts(plan) if since == -inf else self._present(plan, since)
        describe = self._descriptions(plan).of
        if not self._is_large(plan):
            return list(map(describe, pasts))
        kept = self._kept.setdefault(plan.broker, KeptDescriptions())
        return kept.of(pasts, describe, self._clock.monotonic())

    def _listed(self, plans: Sequence[BrokerPlan]) -> tuple[RunningWorker, ...]:
        workers = (
            it for plan in plans for it in self._descriptions(plan).listed(self._pasts(plan))
        )
        return tuple({_key(each): each for each in workers}.values())[:WORKERS_MAX]

    def refresh(self) -> None:
        """Survey the brokers whose survey is old, or on which a worker has come or gone."""
        plans = self._led()
        brokers = {plan.broker for plan in plans}
        self._rosters = {each: it for each, it in self._rosters.items() if each in brokers}
        self._kept = {each: it for each, it in self._kept.items() if each in brokers}
        used = (it for it in plans if it.queues or self._is_of_watched(it) or self._present(it))
        due = [plan for plan in used if self._is_due(plan)]
        workers = max((len(self._up(plan)) for plan in due), default=0)
        timeout_s = _timeout_s(WORKER_SURVEY_TIMEOUT_S, workers)
        for_all(due, self._survey, at_once_max=AT_A_TIME, timeout_s=timeout_s)

    def expire(self, broker: Broker) -> None:
        """Let the next ``refresh`` survey a broker, because one of its workers has changed."""
        if broker in self._rosters:
            self._rosters[broker].expire()

    # --- surveys ---------------------------------------------------------------------------------

    def _is_due(self, plan: BrokerPlan) -> bool:
        roster = self._roster(plan)
        now = self._clock.wall()
        period_s = SURVEY_PERIOD_S
        heard = self._heard_lately(plan)
        if self._is_of_watched(plan):
            self._coverage.forget_others(_up_among(heard))
            do_all_beat = all(it.beats for it in heard.values() if it.is_up)
            shows = plan.broker.kind.shows_deliveries
            if self._coverage.needs_frequent_surveys(shows_deliveries=shows) or not do_all_beat:
                period_s = self._coverage.pause_s
        period_s *= _size(roster.answers)
        age_s = now - (roster.surveyed_at or 0.0)
        if not 0 <= age_s < period_s:
            return True
        if self._is_large(plan) and age_s < NEWS_PAUSE_S * _size(roster.answers):
            return False
        return self._awaits_counts(plan) or roster.has_news(heard, now)

    def _awaits_counts(self, plan: BrokerPlan) -> bool:
        """Return whether the events that were overdue at the last survey need a second look."""
        if not self._is_of_watched(plan) or self._coverage.is_in_doubt:
            return False
        # A worker that has vanished confirms nothing, so it causes only one survey.
        since = self._roster(plan).surveyed_at or 0.0
        return self._ledger(plan).reconciliation.has_overdue(
            CONFIRM_S, self._clock.wall(), since=since
        )

    def _is_large(self, plan: BrokerPlan) -> bool:
        return self._roster(plan).answers > SMALL_FLEET_MAX

    def _is_changed(self, plan: BrokerPlan) -> bool:
        """Return whether a command has changed a worker since the latest survey."""
        return self._roster(plan).surveyed_at is None

    def _survey(self, plan: BrokerPlan) -> None:
        """Survey the workers on a broker now. An unreachable broker yields no answers."""
        if not self._is_of_watched(plan):
            self._take_answers(plan, self._ask_unmanaged)
            return
        before = self._roster(plan).surveys
        with self._surveying:
            has_waited = self._roster(plan).surveys != before
            if self._is_due(plan) or not (has_waited or self._coverage.is_in_doubt):
                self._take_answers(plan, self._ask_watched)
                roster = self._roster(plan)
                self._coverage.note_outcome(roster.traces, awaits_load=roster.awaits_load)

    def _ask_unmanaged(self, plan: BrokerPlan, heard: Set[str]) -> _Answers:
        broker = plan.broker
        responders = self._surveys.nodes(broker, wait_s=_timeout_s(PING_TIMEOUT_S, len(heard)))
        return RollCall(responders), self._profiles(broker, heard | responders)

    def _ask_watched(self, plan: BrokerPlan, heard: Set[str]) -> _Answers:
        """Ask with as few commands as possible, because a worker may log an error for each."""
        broker = plan.broker
        coverage = self._coverage
        began_at = self._clock.monotonic()
        answered_before = set(filter(coverage.has_answered, heard)) - coverage.deaf.keys()
        wait_s = FIRST_PING_S if heard - answered_before else PING_TIMEOUT_S
        call = self._events.roll_call(broker, wait_s=_timeout_s(wait_s, len(heard)))
        responders = call.nodes
        profiles = self._with_taken_queues(self._profiles(broker, answered_before | responders))
        answered = {node for node in responders if not self._is_managed(node)} | profiles.keys()
        coverage.note(began_at, heard, answered, profiles, self._occupied(plan, heard - answered))
        if coverage.is_empty or coverage.deaf:
            coverage.note_mailboxes(self._surveys.other_mailboxes(broker))
        return call, profiles

    def _occupied(self, plan: BrokerPlan, silent: Set[str]) -> Set[str]:
        pasts = self._present(plan) if silent else ()
        return {each.node for each in pasts if each.node in silent and _may_be_busy_solo(each)}

    def _with_taken_queues(
        self, profiles: Mapping[str, WorkerProfile]
    ) -> Mapping[str, WorkerProfile]:
        """Add the queues that the watch has taken for a pause. They are still the workers' own."""
        completed = dict(profiles)
        for app in self._apps.names():
            for pause in stored_pauses(self._records, app).values():
                for node in pause.taken.keys() & completed.keys():
                    completed[node] = with_taken_queue(
                        completed[node], pause.queue, pause.taken[node], self._clock.wall()
                    )
        return completed

    def _compare_counts(
        self,
        broker: Broker,
        call: RollCall,
        profiles: Mapping[str, WorkerProfile],
        namesakes: Mapping[str, Namesakes],
    ) -> None:
        """Compare the workers' own counts of tasks with their events, which ``call`` enabled."""
        if (collected := self._telemetry.collecting.sink_of(broker_key(broker))) is None:
            return
        by_node = dict.fromkeys(call.nodes, Sends.FROM_NOW)
        by_node |= dict.fromkeys(call.refusing, Sends.NEVER)
        for node, profile in profiles.items():
            sends = by_node.get(node, Sends.UNKNOWN)
            if _are_several(node, namesakes.get(node, Namesakes()), call):
                collected.ledger.reconciliation.distrust({node}, self._clock.wall())
            elif profile.own_count is not None:
                is_attached = "refused-messages" in profile.announcement.additions
                if is_attached and sends is not Sends.NEVER:
                    sends = Sends.FROM_START
                collected.compare(node, profile.own_count, sends)

    def _profiles(self, broker: Broker, nodes: Set[str]) -> Mapping[str, WorkerProfile]:
        asked = sorted(node for node in nodes if not self._is_managed(node))[:WORKERS_MAX]
        timeout_s = _timeout_s(PROFILE_S, len(asked))
        return self._surveys.profiles(broker, asked, timeout_s=timeout_s) if asked else {}

    def _take_answers(
        self, plan: BrokerPlan, ask: Callable[[BrokerPlan, Set[str]], _Answers]
    ) -> None:
        began_at = self._clock.wall()
        roster = self._roster(plan)
        try:
            call, profiles = ask(plan, self._up(plan))
        except CymeError as exc:
            logger.debug("cannot list the workers on a broker: %s", exc.detail)
            now = self._clock.wall()
            awaits_load = exc.suggests(AWAIT_LOAD)
            roster.note_answers(self._heard(plan), {}, began_at, now, awaits_load=awaits_load)
            self._coverage.count_survey()
            return
        roster.note_answers(self._heard(plan), profiles, began_at, self._clock.wall())
        self._note_answering(plan)
        self._coverage.count_survey()
        with suppress(CymeError):  # the next survey asks again
            namesakes = self._find_namesakes(plan, call, profiles)
            if self._is_of_watched(plan):
                self._compare_counts(plan.broker, call, profiles, namesakes)
                took_s = self._clock.wall() - began_at
                self._events.note_survey(plan.broker, profiles, namesakes, took_s)
            self._look_for_connections(plan, call.nodes | profiles.keys(), namesakes)
        if self._is_of_watched(plan):
            self._follow_idle_queues(plan)
            self._count_deliveries(plan)

    def _note_answering(self, plan: BrokerPlan) -> None:
        """Pass on the apps and the queues of the workers that have just answered."""
        ledger = self._ledger(plan)
        key = self._namespace_of(broker_key(plan.broker))
        for past in self._present(plan):
            if past.answers and past.profile is not None:
                ledger.note_queues(past.id, past.profile.queues)
                ledger.note_acknowledgements(past.id, past.profile.acks_late)
                ledger.broadcasts.note(past.node, has_queue=past.profile.has_broadcast)
                self._apps.note(key, past.id, past.profile.announcement.app)
                beats = past.heard is not None and past.heard.beats
                if DEEP_ADDITION in past.profile.announcement.additions and not beats:
                    self._telemetry.depths.note_quiet(plan.broker, past.id, self._clock.wall())

    def _find_namesakes(
        self, plan: BrokerPlan, call: RollCall, profiles: Mapping[str, WorkerProfile]
    ) -> Mapping[str, Namesakes]:
        """Ask again under the node names that several workers may have. One has answered so far."""
        roster = self._roster(plan)
        maybe_shared = roster.shared_names(self._heard_lately(plan)) | call.shared
        nodes = sorted(maybe_shared & set(profiles))
        by_node = self._surveys.namesakes(plan.broker, nodes, timeout_s=PROFILE_S) if nodes else {}
        shared = {node: each for node, each in by_node.items() if _are_several(node, each, call)}
        for node, each in shared.items():
            roster.note_namesakes(node, profiles[node], each.profiles, self._clock.wall())
        if shared:
            self._note_answering(plan)
            self._coverage.count_survey()
        if self._is_of_watched(plan):
            identified = {node for node, each in shared.items() if _are_identified(each)}
            self._coverage.note_shared(self._clock.monotonic(), shared.keys(), identified)
        return by_node

    def _look_for_connections(
        self, plan: BrokerPlan, answered: Set[str], namesakes: Mapping[str, Namesakes]
    ) -> None:
        """Find out which of the quiet workers still have a connection."""
        roster = self._roster(plan)
        others = len(answered) + sum(max(0, len(it.profiles) - 1) for it in namesakes.values())
        # The broker counts these listeners by name. Each of them that has not answered is quiet.
        spare = {
            node: each.listeners - max(1, len(each.profiles))
            for node, each in namesakes.items()
            if each.listeners is not None
        }
        quiet = []
        for past in roster.quiet(self._heard(plan)):
            if past.node in spare:
                connected = [past.id] if spare[past.node] > 0 else []
                spare[past.node] -= 1
                roster.note_connections([past.id], connected, self._clock.wall())
            elif past.node in namesakes or past.node not in answered:
                quiet.append(past)
        for first in range(0, len(quiet), CONNECTIONS_AT_A_TIME):
            some = quiet[first : first + CONNECTIONS_AT_A_TIME]
            nodes = self._surveys.connected(plan.broker, [it.node for it in some], others=others)
            ids = None if nodes is None else _first_of_each(nodes, some)
            roster.note_connections([each.id for each in some], ids, self._clock.wall())
            others += len(nodes or ())

    def _follow_idle_queues(self, plan: BrokerPlan) -> None:
        """A plain worker drops a message that it cannot read, and sends no event for it."""
        roster = self._roster(plan)
        metrics = self._ledger(plan).metrics
        events = Counter(metrics.unplaced())
        events.update({node: each.events for node, each in metrics.counters.by_worker.items()})
        idle = roster.note_work(self._heard(plan), events)
        with suppress(CymeError):  # the next survey asks again
            roster.note_passed(self._surveys.passed(plan.broker, idle), self._clock.wall())

    def _count_deliveries(self, plan: BrokerPlan) -> None:
        """The queue of a busy worker changes all the time, so only a count shows its drops."""
        with suppress(CymeError):  # the next survey asks again
            if (delivered := self._surveys.deliveries(plan.broker)) is not None:
                ledger = self._ledger(plan)
                reported = ledger.metrics.counters.total(*_FIRST_REPORTS)
                reported += sum(ledger.metrics.unplaced().values())
                self._roster(plan).note_deliveries(delivered - reported, self._clock.wall())

    def _roster(self, plan: BrokerPlan) -> Roster:
        return self._rosters.setdefault(plan.broker, Roster())

    def _pasts(self, plan: BrokerPlan) -> Sequence[WorkerPast]:
        return self._unmanaged(self._roster(plan).known(self._heard(plan)))

    def _present(self, plan: BrokerPlan, since: float | None = None) -> Sequence[WorkerPast]:
        return self._unmanaged(self._roster(plan).present(self._heard_lately(plan, since)))

    def _unmanaged(self, pasts: Sequence[WorkerPast]) -> Sequence[WorkerPast]:
        return [each for each in pasts if each.heard or not self._is_managed(each.node)]

    # --- descriptions ----------------------------------------------------------------------------

    def _descriptions(self, plan: BrokerPlan) -> WorkerDescriptions:
        is_watched = self._apps.is_watched(plan.broker)
        return WorkerDescriptions(
            plan=plan,
            ledger=self._ledger(plan),
            now=self._clock.wall(),
            app_of=lambda worker: self._apps.of_worker(worker) or "",
            is_watched=is_watched,
            is_large=self._is_large(plan),
            is_backed_off=is_watched and self._coverage.is_in_doubt,
            awaits_load=self._roster(plan).awaits_load,
        )

    def _is_managed(self, node: str) -> bool:
        return is_of_instance(self._context, node)

    def _is_of_watched(self, plan: BrokerPlan) -> bool:
        return self._apps.own is not None and plan.is_of(self._apps.broker)

    def _up(self, plan: BrokerPlan) -> set[str]:
        return _up_among(self._heard_lately(plan))

    def _heard(self, plan: BrokerPlan) -> Mapping[str, WorkerRecord]:
        return self._by_id(plan, self._ledger(plan).workers(self._clock.wall()))

    def _heard_lately(
        self, plan: BrokerPlan, since: float | None = None
    ) -> Mapping[str, WorkerRecord]:
        return self._by_id(plan, self._ledger(plan).present_workers(self._clock.wall(), since))

    def _by_id(
        self, plan: BrokerPlan, workers: Sequence[WorkerRecord]
    ) -> Mapping[str, WorkerRecord]:
        if self._is_of_watched(plan):
            workers = [each for each in workers if not each.only_finishes]
        return {each.id: each for each in workers if not self._is_managed(each.node)}

    def _ledger(self, plan: BrokerPlan) -> TaskLedger:
        return self._telemetry.collecting.ledgers().get(broker_key(plan.broker)) or TaskLedger()

    def _plans(self) -> Sequence[BrokerPlan]:
        """Return the plans of the brokers, also for apps that have no queue yet."""
        plans = list(broker_plans(self._context))
        for broker in dict.fromkeys(map(self._find.broker_of, self._records.apps())):
            if broker.kind.has_remote_control and not any(plan.is_of(broker) for plan in plans):
                plans.append(BrokerPlan(broker, self._namespace_of))
        return plans

    def _led(self) -> Sequence[BrokerPlan]:
        return [plan for plan in self._plans() if self._leaders.is_here(plan.broker)]


def _key(worker: RunningWorker) -> tuple[str, str]:
    return worker.id or worker.node, worker.broker


def _may_be_busy_solo(past: WorkerPast) -> bool:
    """Only an answer shows the pool. A plain solo worker sends no event while it is busy."""
    if past.heard is None or not past.statement.identity:
        return False
    return past.heard.active == 1 and (past.is_solo or past.profile is None)


def _are_several(node: str, namesakes: Namesakes, call: RollCall) -> bool:
    return node in call.shared or max(len(namesakes.profiles), namesakes.listeners or 0) > 1


def _are_identified(namesakes: Namesakes) -> bool:
    """Return whether the events of all these workers can be told apart."""
    return len(namesakes.profiles) > 1 and all(
        it.announcement.identity for it in namesakes.profiles
    )


def _first_of_each(nodes: Set[str], pasts: Sequence[WorkerPast]) -> set[str]:
    """Return the id of the first worker of each of some node names."""
    first_ids: dict[str, str] = {}
    for past in pasts:
        if past.node in nodes:
            first_ids.setdefault(past.node, past.id)
    return set(first_ids.values())


def _up_among(heard: Mapping[str, WorkerRecord]) -> set[str]:
    """Return the workers that should answer. One that finishes its last tasks does not."""
    return {it.node for it in heard.values() if it.is_up and it.left_at is None}


def _size(workers: int) -> float:
    """Return how many times larger than a small one a fleet is, at least 1."""
    return max(1.0, workers / SMALL_FLEET_MAX)


def _timeout_s(usual_s: float, workers: int) -> float:
    """Workers answer side by side and the branch reads in series, so a timeout grows slowly."""
    return usual_s * sqrt(_size(workers))
