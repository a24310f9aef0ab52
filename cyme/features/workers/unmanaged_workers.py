"""Use cases that find the workers which no branch has started.

The event leader of a broker surveys it. A worker is found by its events or by its answer to a
ping, because either can be missing: a busy solo worker does not answer, and a worker can be started
without events. A ``Roster`` keeps what the surveys of a broker have found.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from itertools import chain
from math import sqrt
from typing import Final

from gevent.lock import BoundedSemaphore

from cyme.brokers.keys import broker_key, shares_queues
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.use_cases import UseCases
from cyme.errors import AWAIT_LOAD, CymeError
from cyme.features.workers.broker_plans import BrokerPlan, broker_plans
from cyme.features.workers.watch_coverage import WatchCoverage
from cyme.features.workers.worker_descriptions import WorkerDescriptions
from cyme.greenlets.gather import for_all
from cyme.models.records import Broker
from cyme.models.records.tombstones import is_old
from cyme.models.running_workers import (
    Announcement,
    RollCall,
    RunningWorker,
    WorkerProfile,
)
from cyme.models.task_events import TaskEventKind
from cyme.monitoring.heard_workers import WORKERS_MAX, HeardWorker
from cyme.monitoring.reconciliation import CONFIRM_S, Sends
from cyme.monitoring.roster import Roster, WorkerPast
from cyme.monitoring.task_stats import TaskLedger
from cyme.monitoring.tasks import TaskMonitor
from cyme.peers.remote import remote
from cyme.store.pauses import stored_pauses, with_taken_queue

logger = logging.getLogger(__name__)

#: Timeouts for workers to answer the ping and to describe themselves, in seconds.
PING_TIMEOUT_S: Final = 0.6
PROFILE_S: Final = 1.0
#: The first timeout for a watched worker that has never answered.
FIRST_PING_S: Final = 1.5
WORKER_SURVEY_TIMEOUT_S: Final = 6.0

#: A broker is surveyed in the background this often, and sooner when events name a new worker.
SURVEY_PERIOD_S: Final = 60.0

AT_A_TIME: Final = 16

#: A fleet with more workers than this is *large*. Its pauses and timeouts grow with its size, and a
#: request for its list causes no survey.
SMALL_FLEET_MAX: Final = 100
#: A worker that comes or goes causes a survey of a large fleet at most this often, in seconds.
NEWS_PAUSE_S: Final = 3.0

#: The answer to another branch has at most this many workers, so that it fits into a message.
SENT_MAX: Final = 200
#: The broker is asked for the connections of this many workers at a time.
CONNECTIONS_AT_A_TIME: Final = 100

#: A worker reports a delivery with one of these. An unknown or expired task has no receipt.
_FIRST_REPORTS: Final = (TaskEventKind.RECEIVED, TaskEventKind.FAILED, TaskEventKind.REVOKED)

#: All workers that answered a broadcast, and the profiles of the unmanaged ones.
_Answers = tuple[Set[str], Mapping[str, WorkerProfile]]


class UnmanagedWorkers(UseCases):
    _telemetry: TaskMonitor
    _surveys: WorkerSurveys

    def __post_init__(self) -> None:
        super().__post_init__()
        self._apps = self._telemetry.watched_apps
        self._rosters: dict[Broker, Roster] = {}
        self._coverage = WatchCoverage()
        self._surveying = BoundedSemaphore()  # one survey of the watched workers at a time

    @property
    def watched_broker(self) -> Broker:
        """The broker of the watched workers, with the options of their app."""
        return self._apps.broker

    @property
    def surveys(self) -> int:
        """How many surveys this branch has made of the brokers that it leads."""
        return sum(each.surveys for each in self._rosters.values())

    def may_broadcast(self) -> bool:
        """Return whether watched workers are there, and all of them seem to read commands."""
        return not (self._coverage.is_empty or self._coverage.is_in_doubt)

    def are_all_attached(self) -> bool:
        """Return whether all watched workers have Cyme's additions, and send events."""
        return self._coverage.is_complete

    def is_backed_off(self, broker: Broker) -> bool:
        """Return whether a watched worker on a broker may be unable to read commands."""
        return self._coverage.is_in_doubt and self.is_watched(broker)

    def blind_spots(
        self, explained: Collection[str] = (), queues: Collection[str] = ()
    ) -> Sequence[str]:
        """Return what Cyme cannot see of the watched workers, and why. See ``WatchCoverage``."""
        app = self._records.app(self._apps.own or "")
        if app is None:
            return ()
        if any(it.awaits_load for broker, it in self._rosters.items() if self.is_watched(broker)):
            return ("the watched workers (their application is still loading)",)
        has_application = app.spec.application_name is not None
        has_queues = bool(self._records.queues_of(app.name))
        spots = self._coverage.blind_spots(
            has_application=has_application,
            has_queues=has_queues,
            explained=explained,
            queues=queues,
        )
        return [*spots]

    def list(self, *, timeout_s: float = WORKER_SURVEY_TIMEOUT_S) -> Sequence[RunningWorker]:
        """Survey all brokers now, and return their unmanaged workers by name."""
        leaders = self._leaders.of(plan.broker for plan in self._plans())
        workers_by_leader = self._peers.ask_all(
            leaders, self.unmanaged_workers_here, timeout_s=timeout_s
        )
        is_cut = len(workers_by_leader.get(self._peers.here) or ()) >= SENT_MAX
        found = chain(*workers_by_leader.values(), self._known(self._led()) if is_cut else ())
        workers = {(each.node, each.broker): each for each in found}
        return [workers[key] for key in sorted(workers)]

    @remote(writes=False)
    def unmanaged_workers_here(self, *, timeout_s: float) -> tuple[RunningWorker, ...]:
        """Survey the brokers that this branch leads, and return their unmanaged workers."""
        plans = self._plans()
        asked = self._leaders.asked_about(plan.broker for plan in plans)
        plans = [plan for plan in plans if plan.broker in asked]
        due = [plan for plan in plans if not self._is_large(plan) or self._is_changed(plan)]
        for_all(due, self.survey, at_once_max=AT_A_TIME, timeout_s=0.9 * timeout_s)
        return self._known(plans)[:SENT_MAX]

    def known_here(self, broker: Broker) -> tuple[RunningWorker, ...]:
        """Return the unmanaged workers from the latest survey and events, without waiting."""
        return self._known([plan for plan in self._plans() if plan.is_of(broker)])

    def announcements(self, broker: Broker) -> Mapping[str, Announcement]:
        """Return the last announcement of each unmanaged worker on a broker, without waiting."""
        pasts = (it for plan in self._plans() if plan.is_of(broker) for it in self._present(plan))
        return {it.node: it.profile.announcement for it in pasts if it.profile and not it.has_ended}

    def is_watched(self, broker: Broker) -> bool:
        """Return whether the unmanaged workers on a broker count as ordinary ones."""
        return self._apps.own is not None and shares_queues(
            broker, self.watched_broker, self._namespace_of
        )

    def is_watched_app(self, app: str) -> bool:
        return app in self._apps

    def watched_apps(self) -> Sequence[str]:
        return self._apps.names()

    def app_of(self, node: str) -> str:
        """Return the app of a watched worker."""
        return self._apps.of_worker(node) or ""

    def watched_on(self, key: str) -> Mapping[str, frozenset[str]]:
        """Return the queues of each watched worker on the broker of a key, without waiting."""
        namespace_of = self._namespace_of
        broker = self.watched_broker
        if self._apps.own is None or namespace_of(key) != namespace_of(broker_key(broker)):
            return {}
        return {node: frozenset(each.queues) for node, each in self.watched_profiles().items()}

    def watched_profiles(self, app: str | None = None) -> Mapping[str, WorkerProfile]:
        """Return the last answer of each watched worker that has not ended, without waiting."""
        plans = filter(self._is_of_watched, self._plans())
        pasts = self._of_app(chain.from_iterable(map(self._present, plans)), app)
        return {each.node: each.profile for each in pasts if each.profile and not each.has_ended}

    def watched_tasks(self, broker: Broker, app: str | None = None) -> Set[str]:
        """Return the names of the tasks that the watched workers on a broker have registered."""
        profiles = (each.profile for each in self.present_pasts(broker, app) if each.answers)
        return set[str]().union(*{each.registered for each in filter(None, profiles)})

    def watched_pasts(self, broker: Broker, app: str | None = None) -> Sequence[WorkerPast]:
        """Return the watched workers on a broker, also those that have ended, without waiting."""
        for plan in self._plans() if self.is_watched(broker) else ():
            if plan.is_of(broker):
                pasts = self._unmanaged(self._roster(plan).pasts(self._heard(plan)))
                return self._of_app(pasts, app)
        return ()

    def present_pasts(
        self, broker: Broker, app: str | None = None, *, since: float | None = None
    ) -> Sequence[WorkerPast]:
        """Return the same without the departed workers, apart from those seen ``since`` a moment.

        A periodic duty needs no others.
        """
        for plan in self._plans() if self.is_watched(broker) else ():
            if plan.is_of(broker):
                return self._of_app(self._present(plan, since), app)
        return ()

    def _of_app(self, pasts: Iterable[WorkerPast], app: str | None) -> Sequence[WorkerPast]:
        return [each for each in pasts if app is None or self.app_of(each.node) == app]

    def watched_app_on(self, broker: Broker) -> str:
        """Return the app of the watched workers if they use a broker; else an empty string."""
        return self._apps.own or "" if self.is_watched(broker) else ""

    @property
    def has_deaf_worker(self) -> bool:
        """Whether a watched worker keeps ignoring commands, and may log an error for each."""
        return bool(self._coverage.deaf)

    def _known(self, plans: Sequence[BrokerPlan]) -> tuple[RunningWorker, ...]:
        workers = {(each.node, each.broker): each for plan in plans for each in self.known_on(plan)}
        return tuple(workers.values())[:WORKERS_MAX]

    def refresh(self) -> None:
        """Survey the brokers whose survey is old, or on which a worker has come or gone."""
        plans = self._led()
        brokers = {plan.broker for plan in plans}
        self._rosters = {each: it for each, it in self._rosters.items() if each in brokers}
        used = (it for it in plans if it.queues or self._is_of_watched(it) or self._present(it))
        due = [plan for plan in used if self._is_due(plan)]
        workers = max((len(self._up(plan)) for plan in due), default=0)
        timeout_s = _timeout_s(WORKER_SURVEY_TIMEOUT_S, workers)
        for_all(due, self.survey, at_once_max=AT_A_TIME, timeout_s=timeout_s)

    def expire(self, broker: Broker) -> None:
        """Let the next ``refresh`` survey a broker, because one of its workers has changed."""
        if broker in self._rosters:
            self._rosters[broker].expire()

    def is_managed(self, node: str) -> bool:
        """Return whether a branch has started the worker of a node name."""
        name, _, branch = node.partition("@")
        record = self._records.instance_or_tombstone(name)
        if record is None or is_old(record, self._clock.wall()):
            return False
        return branch == record.owner or branch in self._members.ids()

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

    def survey(self, plan: BrokerPlan) -> None:
        """Survey the workers on a broker now. An unreachable broker yields no answers."""
        if not self._is_of_watched(plan):
            self._survey(plan, self._ask_unmanaged)
            return
        before = self._roster(plan).surveys
        with self._surveying:
            has_waited = self._roster(plan).surveys != before
            if self._is_due(plan) or not (has_waited or self._coverage.is_in_doubt):
                self._survey(plan, self._ask_watched)

    def _ask_unmanaged(self, broker: Broker, heard: Set[str]) -> _Answers:
        responders = self._surveys.nodes(broker, wait_s=_timeout_s(PING_TIMEOUT_S, len(heard)))
        return responders, self._profiles(broker, heard | responders)

    def _ask_watched(self, broker: Broker, heard: Set[str]) -> _Answers:
        """Ask with as few commands as possible, because a worker may log an error for each."""
        coverage = self._coverage
        began_at = self._clock.monotonic()
        answered_before = set(filter(coverage.has_answered, heard)) - coverage.deaf.keys()
        wait_s = FIRST_PING_S if heard - answered_before else PING_TIMEOUT_S
        call = self._surveys.enable_events(broker, wait_s=_timeout_s(wait_s, len(heard)))
        responders = call.nodes
        profiles = self._with_taken_queues(self._profiles(broker, answered_before | responders))
        answered = {node for node in responders if not self.is_managed(node)} | profiles.keys()
        for node, profile in profiles.items():
            self._apps.note(node, profile.announcement.app)
        self._compare_counts(broker, call, profiles)
        coverage.note(began_at, heard, answered, profiles)
        coverage.note_shared(began_at, call.shared & answered)
        if coverage.is_empty or coverage.deaf:
            coverage.note_mailboxes(self._surveys.other_mailboxes(broker))
        return responders, profiles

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
        self, broker: Broker, call: RollCall, profiles: Mapping[str, WorkerProfile]
    ) -> None:
        """Compare the workers' own counts of tasks with their events, which ``call`` enabled."""
        if (collected := self._telemetry.collecting.sink_of(broker_key(broker))) is None:
            return
        by_node = dict.fromkeys(call.nodes, Sends.FROM_NOW)
        by_node |= dict.fromkeys(call.refusing, Sends.NEVER)
        for node, profile in profiles.items():
            sends = by_node.get(node, Sends.UNKNOWN)
            if node in call.shared:
                collected.ledger.reconciliation.distrust(node, self._clock.wall())
            elif profile.own_count is not None:
                is_attached = "refused-messages" in profile.announcement.additions
                collected.compare(
                    node, profile.own_count, Sends.FROM_START if is_attached else sends
                )

    def _profiles(self, broker: Broker, nodes: Set[str]) -> Mapping[str, WorkerProfile]:
        asked = sorted(node for node in nodes if not self.is_managed(node))[:WORKERS_MAX]
        timeout_s = _timeout_s(PROFILE_S, len(asked))
        return self._surveys.profiles(broker, asked, timeout_s=timeout_s) if asked else {}

    def _survey(self, plan: BrokerPlan, ask: Callable[[Broker, Set[str]], _Answers]) -> None:
        began_at = self._clock.wall()
        roster = self._roster(plan)
        try:
            responders, profiles = ask(plan.broker, self._up(plan))
        except CymeError as exc:
            logger.debug("cannot list the workers on a broker: %s", exc.detail)
            now = self._clock.wall()
            awaits_load = exc.suggests(AWAIT_LOAD)
            roster.note_answers(self._heard(plan), {}, began_at, now, awaits_load=awaits_load)
            return
        roster.note_answers(self._heard(plan), profiles, began_at, self._clock.wall())
        ledger = self._ledger(plan)
        for node, profile in profiles.items():
            ledger.note_queues(node, profile.queues)
        quiet = [each for each in roster.quiet(self._heard(plan)) if each not in responders]
        others = len(responders | profiles.keys())
        with suppress(CymeError):  # the next survey asks again
            for first in range(0, len(quiet), CONNECTIONS_AT_A_TIME):
                some = quiet[first : first + CONNECTIONS_AT_A_TIME]
                connected = self._surveys.connected(plan.broker, some, others=others)
                roster.note_connections(some, connected, self._clock.wall())
                others += len(connected or ())
        if self._is_of_watched(plan):
            self._follow_idle_queues(plan)
            self._count_deliveries(plan)

    def _follow_idle_queues(self, plan: BrokerPlan) -> None:
        """A plain worker drops a message that it cannot read, and sends no event for it."""
        roster = self._roster(plan)
        ledger = self._ledger(plan)
        events = Counter(ledger.unplaced())
        events.update({node: each.events for node, each in ledger.counters.by_worker.items()})
        idle = roster.note_work(self._heard(plan), events)
        with suppress(CymeError):  # the next survey asks again
            roster.note_passed(self._surveys.passed(plan.broker, idle), self._clock.wall())

    def _count_deliveries(self, plan: BrokerPlan) -> None:
        """The queue of a busy worker changes all the time, so only a count shows its drops."""
        with suppress(CymeError):  # the next survey asks again
            if (delivered := self._surveys.deliveries(plan.broker)) is not None:
                ledger = self._ledger(plan)
                reported = ledger.counters.total(*_FIRST_REPORTS)
                reported += sum(ledger.unplaced().values())
                self._roster(plan).note_deliveries(delivered - reported, self._clock.wall())

    def _roster(self, plan: BrokerPlan) -> Roster:
        return self._rosters.setdefault(plan.broker, Roster())

    def _pasts(self, plan: BrokerPlan) -> Sequence[WorkerPast]:
        return self._unmanaged(self._roster(plan).known(self._heard(plan)))

    def _present(self, plan: BrokerPlan, since: float | None = None) -> Sequence[WorkerPast]:
        return self._unmanaged(self._roster(plan).present(self._heard_lately(plan, since)))

    def _unmanaged(self, pasts: Sequence[WorkerPast]) -> Sequence[WorkerPast]:
        return [each for each in pasts if each.heard or not self.is_managed(each.node)]

    # --- descriptions ----------------------------------------------------------------------------

    def known_on(self, plan: BrokerPlan) -> Sequence[RunningWorker]:
        if not (pasts := self._pasts(plan)):
            return ()
        descriptions = WorkerDescriptions(
            plan=plan,
            ledger=self._ledger(plan),
            now=self._clock.wall(),
            app_of=self.app_of,
            is_watched=self.is_watched(plan.broker),
            is_large=self._is_large(plan),
            is_backed_off=self.is_backed_off(plan.broker),
            awaits_load=self._roster(plan).awaits_load,
        )
        return descriptions.of(pasts)

    def _is_of_watched(self, plan: BrokerPlan) -> bool:
        return self._apps.own is not None and plan.is_of(self.watched_broker)

    def _up(self, plan: BrokerPlan) -> set[str]:
        return _up_among(self._heard_lately(plan))

    def _heard(self, plan: BrokerPlan) -> Mapping[str, HeardWorker]:
        return self._by_node(plan, self._ledger(plan).workers(self._clock.wall()))

    def _heard_lately(
        self, plan: BrokerPlan, since: float | None = None
    ) -> Mapping[str, HeardWorker]:
        return self._by_node(plan, self._ledger(plan).present_workers(self._clock.wall(), since))

    def _by_node(
        self, plan: BrokerPlan, workers: Sequence[HeardWorker]
    ) -> Mapping[str, HeardWorker]:
        if self._is_of_watched(plan):
            workers = [each for each in workers if not each.only_finishes]
        return {each.node: each for each in workers if not self.is_managed(each.node)}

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


def _up_among(heard: Mapping[str, HeardWorker]) -> set[str]:
    """Return the workers that should answer. One that finishes its last tasks does not."""
    return {it.node for it in heard.values() if it.is_up and it.left_at is None}


def _size(workers: int) -> float:
    """Return how many times larger than a small one a fleet is, at least 1."""
    return max(1.0, workers / SMALL_FLEET_MAX)


def _timeout_s(usual_s: float, workers: int) -> float:
    """Workers answer side by side and the branch reads in series, so a timeout grows slowly."""
    return usual_s * sqrt(_size(workers))
