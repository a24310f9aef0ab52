"""Describes the workers of a broker that no branch has started, from their answers and events."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final

from cyme.features.workers.broker_plans import BrokerPlan
from cyme.models.inspection import HeldTask, Holding
from cyme.models.names import WATCHED_APP
from cyme.models.running_workers import Announcement, Presence, RunningWorker, WorkerProfile
from cyme.monitoring.roster import WorkerPast
from cyme.monitoring.seen_workers import WorkerSeen, workers_seen
from cyme.monitoring.task_stats import TaskLedger
from cyme.worker_protocol.additions import LIMITS_ADDITION
from cyme.worker_protocol.built_in_tasks import is_built_in

#: A list has at most this many workers that have ended.
GONE_MAX: Final = 200
MISSING_TASKS_MAX: Final = 20
RUNNING_MAX: Final = 8

#: An answer shows a worker's running tasks for this many seconds, which is the time of a survey.
FRESH_ANSWER_S: Final = 6.0

_NO_PROFILE: Final = WorkerProfile()


@dataclass(frozen=True, kw_only=True)
class WorkerDescriptions:
    """The circumstances of one broker at one moment.

    Attributes:
        app_of: Returns the app of a watched worker, by its node name.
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

    def of(self, pasts: Sequence[WorkerPast]) -> list[RunningWorker]:
        """Describe workers. One that has ended is kept only as the explanation of failures."""
        by_worker = self.ledger.counters.by_worker
        failed = {node for node, counts in by_worker.items() if counts.failures}
        gone = [each for each in pasts if each.node in failed and each.has_ended]
        gone.sort(key=lambda each: each.seen_at)
        shown = {each.node for each in gone[-GONE_MAX:]}
        pasts = [each for each in pasts if each.node in shown or not each.has_ended]
        if self.is_large:
            by_node = workers_seen(self.ledger.recents.held(), self.now)
            pasts = [self._with_reported_tasks(it, by_node.get(it.node)) for it in pasts]
        return [self._described(each) for each in pasts]

    def _described(self, past: WorkerPast) -> RunningWorker:
        plan = self.plan
        state = past.presence(self.now)
        profile = past.profile if past.profile and state is not Presence.GONE else _NO_PROFILE
        announced = profile.announcement
        heard = past.heard if past.heard is not None and past.heard.is_up else None
        counts = self.ledger.counters.by_worker.get(past.node)
        running = self._running(past, profile, state)
        shared = tuple(queue for queue in profile.queues if queue in plan.queues)
        apps = sorted({app for queue in shared for app in plan.queues[queue]})
        app = self.app_of(past.node) if self.is_watched else _app_among(apps, announced)
        tasks_of_apps = tuple(frozenset(plan.tasks[each]) for each in apps)
        return replace(
            past.as_worker(profile, app, self.now),
            broker=plan.broker.masked_url,
            apps=tuple(apps),
            shared_queues=shared,
            missing_tasks=_missing(tasks_of_apps, profile.registered),
            failures={} if counts is None else dict(counts.failures),
            sends_events=self._sends_events(past, profile),
            is_watched=self.is_watched,
            busy=None if running is None else len(running),
            running=() if running is None else tuple(running[:RUNNING_MAX]),
            lasting_queues=profile.lasting_queues if self.is_watched else (),
            load=heard.load if heard else (),
            is_unasked=self.awaits_load,
            expected_app=app if self.is_watched and _has_other_limits(announced, app) else "",
            celery=announced.celery or (heard.celery if heard else ""),
        )

    def _running(
        self, past: WorkerPast, profile: WorkerProfile, state: Presence
    ) -> list[HeldTask] | None:
        """Return the running tasks, the oldest first; None if they may have ended long ago."""
        is_old = self.is_backed_off and self.now - past.asked_at > FRESH_ANSWER_S
        if profile.running is None or is_old or state is Presence.SILENT:
            return None
        return sorted(profile.running, key=lambda task: task.began_at or 0.0)

    def _sends_events(self, past: WorkerPast, profile: WorkerProfile) -> bool | None:
        if past.node in self.ledger.counters.by_worker:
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
