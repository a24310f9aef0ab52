"""Describes the workers of a broker that no branch has started, from their answers and events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import cached_property, lru_cache
from math import inf
from typing import Final

from msgspec import Struct

from cyme.models.inspection import HeldTask, Holding
from cyme.models.names import WATCHED_APP
from cyme.models.running_workers import (
    Announcement,
    Presence,
    RunningWorker,
    WorkerProfile,
    failed_in,
)
from cyme.models.task_events import STARTED, Statement
from cyme.values import replace
from cyme.watching.ledger.seen_workers import WorkerSeen, workers_seen
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.workers.broker_plans import BrokerPlan
from cyme.watching.workers.roster import WorkerPast, listed_failures
from cyme.worker_protocol.additions import LIMITS_ADDITION
from cyme.worker_protocol.built_in_tasks import is_built_in

#: A list has at most this many workers that have ended.
GONE_MAX: Final = 200
MISSING_TASKS_MAX: Final = 20

#: An answer shows a worker's running tasks for this many seconds, which is the time of a survey.
FRESH_ANSWER_S: Final = 6.0

#: The pools whose modules have other names.
_POOLS: Final = {"thread": "threads"}


class WorkerDescriptions(Struct, frozen=True, kw_only=True, dict=True):
    """The circumstances of one broker at one moment.

    Attributes:
        app_of: Returns the app of a watched worker, by its id.
        is_large: Whether its fleet is so large that the last survey may be old.
        is_backed_off: Whether the surveys are rare, because a worker cannot read them.
        awaits_load: Whether the last survey was not sent, because an application is loading.
    """

    plan: BrokerPlan
    ledger: TaskLedger
    now: float
    app_of: Callable[[str], str]
    is_watched: bool
    is_large: bool
    is_backed_off: bool
    awaits_load: bool

    def listed(self, pasts: Sequence[WorkerPast]) -> list[RunningWorker]:
        """Describe workers for a list. One that has ended explains failed, lost or open tasks."""
        running = [each for each in pasts if not each.has_ended]
        failures = listed_failures(pasts, self.app_of)
        nodes = {each.node for each in running}  # a restart adds no row
        dead = {each.id for each in pasts if each.has_died_at_work and each.node not in nodes}
        unfinished = self._unfinished(pasts)
        explaining = dead | failures.keys() | unfinished.keys()
        ended = [each for each in pasts if each.has_ended and each.id in explaining]
        gone = sorted(ended, key=lambda each: each.seen_at)[-GONE_MAX:]
        if self.is_large:
            started = [each for each in self.ledger.recents.due() if each.kind is STARTED]
            by_node = workers_seen(started, self.now)
            running = [self._with_reported_tasks(it, by_node.get(it.node)) for it in running]
        pasts = sorted([*running, *gone], key=lambda each: each.id)
        workers = (self.of(each).in_brief() for each in pasts)
        workers = (_as_heir(it, failures[it.id]) if it.id in failures else it for it in workers)
        return [
            replace(each, unfinished=unfinished[each.id]) if each.id in unfinished else each
            for each in workers
        ]

    def _unfinished(self, pasts: Sequence[WorkerPast]) -> Counter[str]:
        """Count the started tasks of each worker that has announced its shutdown."""
        leaving = {each.id for each in pasts if each.left_at is not None}
        held = self.ledger.recents.due() if leaving else ()
        started = (each for each in held if each.kind is STARTED and not each.is_ignored)
        return Counter(each.worker_id for each in started if each.worker_id in leaving)

    def of(self, past: WorkerPast) -> RunningWorker:
        """Describe a worker, as it last was if it has ended."""
        plan = self.plan
        state = past.presence(self.now)
        stated = past.statement
        profile = past.profile or _stated_profile(stated)
        announced = profile.announcement
        heard = past.heard if past.heard is not None and past.heard.is_up else None
        mixed_at = past.heard.mixed_at if past.heard else -inf
        running = self._running(past, profile, state)
        reported = heard.active if heard and stated.identity else None
        shared = tuple(queue for queue in profile.queues if queue in plan.queues)
        apps = sorted({app for queue in shared for app in plan.queues[queue]})
        app = self.app_of(past.id) if self.is_watched else _app_among(apps, announced)
        tasks_of_apps = tuple(frozenset(plan.tasks[each]) for each in apps if past.profile)
        return RunningWorker(
            id=past.id,
            node=past.node,
            broker=self._broker_url,
            state=state,
            app=app,
            group=past.group,
            release=past.release,
            is_identified=bool(stated.identity),
            is_watched=self.is_watched,
            # Its life.
            seen_at=past.seen_at,
            began_at=past.began_at,
            may_be_older=past.may_be_older,
            asked_at=past.asked_at if past.profile else None,
            left_at=past.left_at,
            is_lost=past.is_lost,
            is_quiet=past.is_quiet,
            is_unasked=self.awaits_load,
            processes=past.processes,
            deaths=past.deaths,
            mixed_at=mixed_at if mixed_at > -inf else None,
            # Its settings.
            pool=_POOLS.get(profile.pool, profile.pool),
            slots=profile.slots,
            pid=profile.pid,
            uptime_s=profile.uptime_s,
            queues=profile.queues,
            lasting_queues=profile.lasting_queues if self.is_watched else (),
            paused_queues=profile.paused_queues,
            published_queues=profile.published_queues,
            shared_queues=shared,
            apps=tuple(apps),
            registered=profile.registered,
            missing_tasks=_missing(tasks_of_apps, profile.registered),
            celery=announced.celery or (heard.celery if heard else ""),
            # Its additions.
            announced_app=announced.app,
            announced_release=announced.release,
            expected_app=app if self.is_watched and _has_other_limits(announced, app) else "",
            additions=_sorted(announced.additions),
            missing_additions=profile.missing_additions,
            broker_faults=profile.broker_faults,
            pauses_tasks=announced.pauses_tasks,
            # Its work.
            taken=profile.taken,
            failures=dict(past.failures),
            failed_earlier=_failed_earlier(past),
            sends_events=self._sends_events(past, profile),
            is_heard=heard is not None and heard.is_heard,
            active=heard.active if heard else None,
            busy=reported if running is None else len(running),
            running=tuple(running or ()),
            load=heard.load if heard else (),
        )

    @cached_property
    def _broker_url(self) -> str:
        return self.plan.broker.masked_url

    def _running(
        self, past: WorkerPast, profile: WorkerProfile, state: Presence
    ) -> list[HeldTask] | None:
        """Return the running tasks, the oldest first; None if they may have ended long ago."""
        is_old = self.is_backed_off and self.now - past.asked_at > FRESH_ANSWER_S
        if profile.running is None or is_old or state is not Presence.RUNNING:
            return None
        return sorted(profile.running, key=lambda task: task.began_at or 0.0)

    def _sends_events(self, past: WorkerPast, profile: WorkerProfile) -> bool | None:
        if past.node in self.ledger.metrics.counters.by_worker:
            return True
        if self.is_watched:
            return None  # its events were off only until the branch switched them on
        listened_s = past.asked_at - self.ledger.missed_at
        ran_unreported = bool(profile.taken) and (profile.uptime_s or 0.0) < listened_s
        is_unheard = past.heard is not None and past.heard.is_up and not past.heard.is_heard
        return False if ran_unreported or is_unheard else None

    def _with_reported_tasks(self, past: WorkerPast, seen: WorkerSeen | None) -> WorkerPast:
        """Bring the running tasks of the last answer up to date with the events since."""
        if past.profile is None or self.now - past.asked_at <= FRESH_ANSWER_S:
            return past
        ledger = self.ledger
        running = None
        if past.heard is not None and past.heard.is_heard and ledger.missed_at < past.asked_at:
            held = seen.tasks if seen else ()
            begun = [each for each in held if each.holding is Holding.ACTIVE]
            # A task that began before the branch listened is only in the answer.
            older = [it for it in past.profile.running or () if not ledger.recents.find(it.uuid)]
            running = (*begun, *older[: max(0, past.heard.active - len(begun))])
        return past._replace(profile=replace(past.profile, running=running))


def _failed_earlier(past: WorkerPast) -> int:
    """Containers that follow each other under one name and pid have one record."""
    if past.heard is None or len(past.processes) <= 1:
        return 0
    return past.heard.failed_before(past.processes[-1].began_at)


def _as_heir(worker: RunningWorker, failures: dict[str, int]) -> RunningWorker:
    """Give a worker the failures of its ended namesakes too, without counting them as its own."""
    return replace(worker, failures=failures, failed_earlier=failed_in(failures) - worker.failed)


def _stated_profile(stated: Statement) -> WorkerProfile:
    """Return what is known of a worker before its first answer."""
    announcement = Announcement(app=stated.app, release=stated.release, group=stated.group)
    return WorkerProfile(
        queues=stated.queues, lasting_queues=stated.queues, announcement=announcement
    )


@lru_cache(maxsize=32)  # most workers of a fleet have the same additions
def _sorted(additions: frozenset[str]) -> tuple[str, ...]:
    return tuple(sorted(additions))


def _app_among(apps: Sequence[str], announced: Announcement) -> str:
    """Return the app of a worker that no branch watches, given the apps of its queues."""
    if announced.app in apps:
        return announced.app
    return apps[0] if len(apps) == 1 else ""


def _has_other_limits(announced: Announcement, app: str) -> bool:
    return LIMITS_ADDITION in announced.additions and (announced.app or WATCHED_APP) != app


@lru_cache(maxsize=32)  # most workers of a fleet have the same tasks
def _missing(of_apps: tuple[frozenset[str], ...], registered: tuple[str, ...]) -> tuple[str, ...]:
    missing = set[str]().union(*of_apps).difference(registered)
    return tuple(sorted(name for name in missing if not is_built_in(name))[:MISSING_TASKS_MAX])
