"""Use cases that find the workers which no branch has started.

The event leader of a broker surveys it. A worker is found by its events or by its answer to a
ping, because either can be missing: a busy solo worker does not answer, and a worker can be started
without events.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final

from gevent.lock import BoundedSemaphore

from cyme.brokers.keys import broker_key, shares_queues
from cyme.brokers.surveys import WorkerSurveys
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.greenlets.gather import for_all
from cyme.models.records import Broker
from cyme.models.task_events import TaskEventKind
from cyme.models.unmanaged_workers import Presence, UnmanagedWorker, WorkerProfile
from cyme.monitoring.task_stats import HeardWorker, TaskLedger
from cyme.monitoring.tasks import TaskMonitor
from cyme.peers.remote import remote
from cyme.reports.broker_plans import BrokerPlan, broker_plans
from cyme.reports.watch_coverage import WatchCoverage

logger = logging.getLogger(__name__)

#: Timeouts for workers to answer the ping and to describe themselves, in seconds.
PING_S: Final = 0.6
PROFILE_S: Final = 1.0
#: The first timeout for a watched worker that has never answered.
FIRST_PING_S: Final = 1.5
TIMEOUT_S: Final = 6.0

#: A broker is surveyed in the background this often, and sooner when events name a new worker.
SURVEY_S: Final = 60.0

AT_A_TIME: Final = 16
WORKERS_MAX: Final = 200
MISSING_TASKS_MAX: Final = 20
RUNNING_MAX: Final = 8

#: Every application has these tasks, or Cyme adds them.
_BUILT_IN: Final = ("celery.", "cyme.")


@dataclass(frozen=True, slots=True)
class _Survey:
    at: float
    asked: frozenset[str]
    profiles: Mapping[str, WorkerProfile]
    #: The last queues of watched workers that were asked and did not answer.
    silent: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    is_expired: bool = False

    def queues_of(self, node: str) -> tuple[str, ...]:
        return self.profiles[node].queues if node in self.profiles else self.silent.get(node, ())


class UnmanagedWorkers(UseCases):
    _telemetry: TaskMonitor
    _surveys: WorkerSurveys
    _watched_app: str | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        self._latest: dict[Broker, _Survey] = {}
        self._coverage = WatchCoverage()
        self._watching = BoundedSemaphore()  # one survey of the watched workers at a time

    @property
    def watched_broker(self) -> Broker:
        """The broker of the watched workers, with the options of their app."""
        app = self._records.app(self._watched_app or "")
        return self._default_broker if app is None else self._find.broker_of(app)

    def may_broadcast(self) -> bool:
        """Return whether watched workers are there, and all of them seem to read commands."""
        return not (self._coverage.is_empty or self._coverage.is_in_doubt)

    def is_backed_off(self, broker: Broker) -> bool:
        """Return whether a watched worker on a broker may be unable to read commands."""
        return self._coverage.is_in_doubt and self.is_watched(broker)

    def blind_spots(self) -> Sequence[str]:
        """Return what Cyme cannot see of the watched workers, and why."""
        app = self._records.app(self._watched_app or "")
        if app is None:
            return ()
        has_application = app.spec.application_name is not None
        has_queues = bool(self._records.queues_of(app.name))
        return [*self._coverage.blind_spots(has_application=has_application, has_queues=has_queues)]

    def list(self, *, timeout_s: float = TIMEOUT_S) -> Sequence[UnmanagedWorker]:
        """Survey all brokers now, and return their unmanaged workers by name."""
        leaders = self._leaders.of(plan.broker for plan in self._plans())
        found = self._peers.ask_all(leaders, self.unmanaged_workers_here, timeout_s=timeout_s)
        workers = {(each.node, each.broker): each for each in chain(*found.values())}
        return [workers[key] for key in sorted(workers)]

    @remote(writes=False)
    def unmanaged_workers_here(self, *, timeout_s: float) -> tuple[UnmanagedWorker, ...]:
        """Survey the brokers that this branch leads, and return their unmanaged workers."""
        plans = self._plans()
        asked = self._leaders.asked_about(plan.broker for plan in plans)
        plans = [plan for plan in plans if plan.broker in asked]
        for_all(plans, self.survey, at_once_max=AT_A_TIME, timeout_s=0.9 * timeout_s)
        return self._known(plans)

    def known_here(self, broker: Broker) -> tuple[UnmanagedWorker, ...]:
        """Return the unmanaged workers from the latest survey and events, without waiting."""
        return self._known([plan for plan in self._plans() if plan.is_of(broker)])

    def is_watched(self, broker: Broker) -> bool:
        """Return whether the unmanaged workers on a broker count as ordinary ones."""
        return self._watched_app is not None and shares_queues(
            broker, self.watched_broker, self._records.namespace_of
        )

    def is_watched_app(self, app: str) -> bool:
        return app == self._watched_app

    def watched_on(self, key: str) -> Mapping[str, frozenset[str]]:
        """Return the queues of each watched worker on the broker of a key, without waiting."""
        namespace_of, broker = self._records.namespace_of, self.watched_broker
        if self._watched_app is None or namespace_of(key) != namespace_of(broker_key(broker)):
            return {}
        return {each.node: frozenset(each.queues) for each in self.known_here(broker)}

    def watched_tasks(self, broker: Broker) -> Set[str]:
        """Return the names of the tasks that the watched workers on a broker have registered."""
        plans = [each for each in self._plans() if each.is_of(broker) and self.is_watched(broker)]
        surveys = filter(None, (self._latest.get(each.broker) for each in plans))
        return {
            name for one in surveys for each in one.profiles.values() for name in each.registered
        }

    def _known(self, plans: Sequence[BrokerPlan]) -> tuple[UnmanagedWorker, ...]:
        found = {(each.node, each.broker): each for plan in plans for each in self.known_on(plan)}
        return tuple(found.values())[:WORKERS_MAX]

    def refresh(self) -> None:
        """Survey the brokers whose survey is old, or on which a worker has come or gone."""
        plans = self._led()
        brokers = {plan.broker for plan in plans}
        self._latest = {each: latest for each, latest in self._latest.items() if each in brokers}
        due = [plan for plan in plans if self._is_due(plan)]
        for_all(due, self.survey, at_once_max=AT_A_TIME, timeout_s=TIMEOUT_S)

    def expire(self, broker: Broker) -> None:
        """Let the next ``refresh`` survey a broker, because one of its workers has changed."""
        if (survey := self._latest.get(broker)) is not None:
            self._latest[broker] = replace(survey, is_expired=True)

    def is_managed(self, node: str) -> bool:
        """Return whether a branch has started the worker of a node name."""
        name, _, branch = node.partition("@")
        record = self._records.instance_or_tombstone(name)
        return record is not None and (branch == record.owner or branch in self._members.ids())

    # --- surveys ---------------------------------------------------------------------------------

    def _is_due(self, plan: BrokerPlan) -> bool:
        survey = self._latest.get(plan.broker)
        period_s = SURVEY_S
        if self._is_of_watched(plan):
            self._coverage.forget_others(self._up(plan))
            period_s = self._coverage.pause_s
        if (
            survey is None
            or survey.is_expired
            or not 0 <= self._clock.wall() - survey.at < period_s
        ):
            return True
        return any(
            node not in survey.asked if each.is_up else node in survey.profiles
            for node, each in self._heard(plan).items()
            if each.seen_at > survey.at
        )

    def survey(self, plan: BrokerPlan) -> None:
        """Survey the workers on a broker now. An unreachable broker yields no answers."""
        if not self._is_of_watched(plan):
            self._survey(plan, self._ask_unmanaged)
            return
        before = self._latest.get(plan.broker)
        with self._watching:
            has_waited = self._latest.get(plan.broker) is not before
            if self._is_due(plan) or not (has_waited or self._coverage.is_in_doubt):
                self._survey(plan, self._ask_watched)

    def _ask_unmanaged(self, broker: Broker, heard: Set[str]) -> Mapping[str, WorkerProfile]:
        answered = self._surveys.nodes(broker, wait_s=PING_S)
        return self._profiles(broker, heard | answered)

    def _ask_watched(self, broker: Broker, heard: Set[str]) -> Mapping[str, WorkerProfile]:
        """Ask with as few commands as possible, because a worker may log an error for each."""
        coverage, began_at = self._coverage, self._clock.monotonic()
        known = set(filter(coverage.has_answered, heard)) - coverage.deaf.keys()
        found = self._surveys.enable_events(
            broker, wait_s=FIRST_PING_S if heard - known else PING_S
        )
        profiles = self._profiles(broker, known | found)
        answered = {node for node in found if not self.is_managed(node)} | profiles.keys()
        coverage.note(began_at, heard, answered, profiles)
        if coverage.is_empty or coverage.deaf:
            coverage.mailboxes = self._surveys.other_mailboxes(broker)
        return profiles

    def _profiles(self, broker: Broker, nodes: Set[str]) -> Mapping[str, WorkerProfile]:
        asked = sorted(node for node in nodes if not self.is_managed(node))[:WORKERS_MAX]
        return self._surveys.profiles(broker, asked, timeout_s=PROFILE_S) if asked else {}

    def _survey(
        self, plan: BrokerPlan, ask: Callable[[Broker, Set[str]], Mapping[str, WorkerProfile]]
    ) -> None:
        began_at, nodes = self._clock.wall(), self._up(plan)
        profiles: Mapping[str, WorkerProfile] = {}
        try:
            profiles = ask(plan.broker, nodes)
            nodes |= profiles.keys()
        except CymeError as exc:
            logger.debug("cannot list the workers on a broker: %s", exc.detail)
        silent = {}
        if self.is_watched(plan.broker) and (before := self._latest.get(plan.broker)):
            # One late answer must not make a worker's queues look unconsumed.
            silent = {node: before.queues_of(node) for node in nodes - profiles.keys()}
        self._latest[plan.broker] = _Survey(began_at, frozenset(nodes), profiles, silent)

    # --- descriptions ----------------------------------------------------------------------------

    def known_on(self, plan: BrokerPlan) -> Sequence[UnmanagedWorker]:
        survey = self._latest.get(plan.broker, _Survey(0.0, frozenset(), {}))
        heard = self._heard(plan)
        nodes = sorted(heard.keys() | survey.profiles.keys())
        if not nodes:
            return ()
        failures: dict[str, Counter[str]] = {}
        for row in self._ledger(plan).counts():
            if row.kind is not TaskEventKind.SENT:
                counts = failures.setdefault(row.worker, Counter())
                if row.kind is TaskEventKind.FAILED:
                    counts[row.exception] += row.count
        found = (
            self._described(plan, node, survey, heard.get(node), failures.get(node))
            for node in nodes
        )
        # A worker that has ended stays in the list only as the explanation of failures.
        return [each for each in found if each.state is not Presence.GONE or each.failures]

    def _described(
        self,
        plan: BrokerPlan,
        node: str,
        survey: _Survey,
        heard: HeardWorker | None,
        failures: Mapping[str, int] | None,
    ) -> UnmanagedWorker:
        """Describe a worker; ``failures`` is None if it has sent no task event."""
        answer = survey.profiles.get(node)
        if heard is not None and not heard.is_up and heard.seen_at > survey.at:
            answer = None  # it has ended since it answered
        state = Presence.SILENT if heard is not None and heard.is_up else Presence.GONE
        last_queues = survey.silent.get(node, ()) if state is Presence.SILENT else ()
        profile = answer or WorkerProfile(queues=last_queues)
        is_watched = self.is_watched(plan.broker)
        if self.is_backed_off(plan.broker) and self._clock.wall() - survey.at > TIMEOUT_S:
            profile = replace(profile, running=None)  # those tasks may have ended long ago
        running = sorted(profile.running or (), key=lambda task: task.began_at or 0.0)
        shared = tuple(queue for queue in profile.queues if queue in plan.queues)
        apps = sorted({app for queue in shared for app in plan.queues[queue]})
        missing = {name for app in apps for name in plan.tasks[app]} - set(profile.registered)
        missing_tasks = sorted(name for name in missing if not name.startswith(_BUILT_IN))
        listened_s = survey.at - self._ledger(plan).missed_at
        ran_unreported = bool(profile.taken) and (profile.uptime_s or 0.0) < listened_s
        is_quiet = ran_unreported or (heard is not None and heard.is_up and not heard.is_heard)
        is_quiet &= not is_watched  # its events were off only until the branch switched them on
        return UnmanagedWorker(
            node=node,
            broker=plan.broker.masked_url,
            state=state if answer is None else Presence.RUNNING,
            seen_at=max(0.0 if answer is None else survey.at, heard.seen_at if heard else 0.0),
            queues=profile.queues,
            apps=tuple(apps),
            shared_queues=shared,
            missing_tasks=tuple(missing_tasks[:MISSING_TASKS_MAX]),
            failures=dict(failures or {}),
            sends_events=True if failures is not None else False if is_quiet else None,
            slots=profile.slots,
            pid=profile.pid,
            uptime_s=profile.uptime_s,
            taken=profile.taken,
            is_watched=is_watched,
            busy=None if profile.running is None else len(running),
            running=tuple(running[:RUNNING_MAX]),
            lasting_queues=profile.lasting_queues if is_watched else (),
            load=heard.load if heard is not None and heard.is_up else (),
        )

    def _is_of_watched(self, plan: BrokerPlan) -> bool:
        return self._watched_app is not None and plan.is_of(self.watched_broker)

    def _up(self, plan: BrokerPlan) -> set[str]:
        return {node for node, each in self._heard(plan).items() if each.is_up}

    def _heard(self, plan: BrokerPlan) -> Mapping[str, HeardWorker]:
        workers = self._ledger(plan).workers(self._clock.wall())
        return {each.node: each for each in workers if not self.is_managed(each.node)}

    def _ledger(self, plan: BrokerPlan) -> TaskLedger:
        return self._telemetry.collecting.ledgers().get(broker_key(plan.broker)) or TaskLedger()

    def _plans(self) -> Sequence[BrokerPlan]:
        plans, default = broker_plans(self._records, self._default_broker), self.watched_broker
        # Without its app, the watched broker lacks the options that its workers understand.
        has_app = self._records.app(self._watched_app or "") is not None
        if not has_app or any(plan.is_of(default) for plan in plans):
            return plans
        return [*plans, BrokerPlan(default, self._records.namespace_of)]  # it has no queue yet

    def _led(self) -> Sequence[BrokerPlan]:
        return [plan for plan in self._plans() if self._leaders.is_here(plan.broker)]
