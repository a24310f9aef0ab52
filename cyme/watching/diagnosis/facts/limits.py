"""Gathers the facts about limits for a diagnosis."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final

from cyme.controller.statuses import InstanceStatuses
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import BrokerRefused
from cyme.models.latest import Latest
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.names import direct_queue
from cyme.models.running_workers import RunningWorker
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.diagnosis.rules.case import MINUTE_S
from cyme.watching.diagnosis.rules.limits import LimitFacts, Rise
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.workers.use_cases import Workers

RISES_MAX: Final = 1_000

_WITHOUT_WORKER: Final = frozenset({InstanceState.STOPPED, InstanceState.DISABLED})


class LimitFactFinder(UseCases):
    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        statuses: InstanceStatuses,
        telemetry: TaskMonitor,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._statuses = statuses
        self._telemetry = telemetry
        self._workers = workers
        self._rises: Latest[tuple[str, TaskLimit], Rise] = Latest(RISES_MAX)

    def with_trends(
        self, apps: Collection[str], ledger: TaskLedger, timeout_s: float
    ) -> tuple[LimitFacts, ...]:
        """Return the limits of some apps, with how their waiting tasks have developed."""
        limits, _ = self.gather("", apps, is_id=False, timeout_s=timeout_s)
        if not limits:
            return ()
        now = self._clock.wall()
        tasks = ledger.clocks.tasks(ledger.recents)
        done = Counter(each.name for each in tasks if now - (each.ended_at or 0.0) < MINUTE_S)
        trends = []
        for each in limits:
            key = each.app, each.limit
            rise = self._rises.get(key, Rise()).after(
                now, each.usage.waiting_count - each.usage.paused
            )
            self._rises[key] = rise
            trends.append(replace(each, rise=rise, done_lately=done[each.limit.task]))
        return tuple(trends)

    def gather(
        self, subject: str, among: Collection[str] | None, *, is_id: bool, timeout_s: float
    ) -> tuple[list[LimitFacts], list[str]]:
        """Return the limits that concern a subject, and the apps whose usage is not known."""
        apps = [each for each in self._limits.limited_apps() if among is None or each in among]
        usages = self._limits.usages(apps, timeout_s)
        refusals = {each: usages.errors[each].detail for each in usages.failed_with(BrokerRefused)}
        facts: list[LimitFacts] = []
        for name in apps:
            limits = {each.task: each for each in self._limits.all(name, removed=True)}
            refusal = refusals.get(name, "")
            of_app = usages.get(name, ())
            app = self._records.app(name)
            paused = frozenset(app.paused_queues if app else ())
            if refusal:  # the usage is not known, but each limit gets the finding
                of_app = [LimitUsage(task=each.task) for each in self._limits.in_effect(name)]
            consumed = self._consumed(name)
            if app and (rest := {it for each in of_app for it in each.waiting} - consumed - paused):
                known = self._workers.unsupervised_on(self._find.broker_of(app))
                consumed |= _served(name, rest, known)
                if not rest <= consumed:  # a worker may be new, or known only to the event leader
                    consumed |= _served(name, rest, self._workers.unsupervised(timeout_s=timeout_s))
            for usage in of_app:
                if usage.task not in limits:
                    continue
                limit = limits[usage.task]
                whole = LimitFacts(name, limit, usage, consumed, refusal, paused=paused)
                if part := self._about(whole, subject, is_id=is_id):
                    facts.append(part)
        unread = [each for each in apps if each not in usages and each not in refusals]
        return facts, unread

    def _about(self, facts: LimitFacts, subject: str, *, is_id: bool) -> LimitFacts | None:
        """Return the part of a limit that a queue, instance, app, schedule or task is about."""
        records = self._records
        waiting = facts.usage.waiting
        if subject in waiting:
            return replace(facts, usage=replace(facts.usage, waiting={subject: waiting[subject]}))
        instance = records.instance(subject)
        task = self._telemetry.known.seen(subject)
        schedule = records.schedule(facts.app, subject.removeprefix(f"{facts.app}/"))
        names = {subject}  # of the tasks that the subject may mean
        if schedule is not None:
            names.add(schedule.task)
        if task is not None and not task.is_over:
            names.add(task.name)
        is_about = (
            subject in {"", facts.app}
            or facts.limit.task in names
            or (bool(facts.refusal) and subject in facts.consumed)
            or (instance is not None and instance.app == facts.app)
            or (task is None and is_id)  # a task that went straight to a limit's line has no event
        )
        return facts if is_about else None

    def _consumed(self, app: str) -> frozenset[str]:
        """Return the queues that have an instance, or will get one again automatically."""
        return frozenset(
            queue
            for each in self._records.instances_of(app)
            if self._statuses.of(each).status.state not in _WITHOUT_WORKER
            for queue in (*self._find.queues_consumed(each), direct_queue(each.name))
        )


def _served(app: str, queues: Iterable[str], workers: Collection[RunningWorker]) -> set[str]:
    return {queue for queue in queues if any(it.may_serve_limits(app, queue) for it in workers)}
