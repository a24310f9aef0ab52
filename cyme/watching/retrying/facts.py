"""Finds the failed tasks of a retry by their events, and the brokers that keep their messages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache
from typing import Final, NamedTuple

from cyme.brokers.keys import shares_queues
from cyme.brokers.task_interfaces import FailedTask
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import Broker
from cyme.models.running_workers import Ability
from cyme.models.tasks import KeptDetails, TaskState
from cyme.peers.late_branches import late_branches
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import rules
from cyme.watching.tasks.reach import ChosenTask, taken
from cyme.watching.tasks.use_cases import SELECTED_MAX, TaskReports
from cyme.watching.workers.broker_plans import BrokerPlan, broker_plans
from cyme.watching.workers.use_cases import Workers
from cyme.worker_protocol.workflows import UNLOCK_TASK

_NOT_KEPT_BY_PLAIN: Final = (
    "A plain worker keeps the messages of failed tasks only if the application has the line "
    "'import cyme_worker.attach'."
)


class Selection(NamedTuple):
    """The failed tasks whose events match a filter."""

    tasks: dict[str, TaskSnapshot]
    cancelled: int  # further tasks that match, and are left out
    expected: set[str]  # likewise
    note: str  # a sentence if more tasks may match
    is_partial: bool  # whether the caller has asked for those too


class RetryFacts(UseCases):
    def __init__(
        self,
        context: Context,
        task_reports: TaskReports,
        telemetry: TaskMonitor,
        cancelled: CancelledTasks,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._telemetry = telemetry
        self._cancelled = cancelled
        self._workers = workers

    # --- tasks -----------------------------------------------------------------------------------

    def select(self, task_filter: TaskFilter) -> Selection:
        states = rules.failed_states(task_filter)
        failed: list[TaskSnapshot] = []
        with late_branches() as late:
            if states:
                failed += self._task_reports.matching(replace(task_filter, states=states))
        cancelled = {each.uuid for each in failed if self.is_cancelled(each.uuid, each.group)}
        tasks = {each.uuid: each for each in failed if each.uuid not in cancelled}
        expected = set()
        if not rules.takes_expected(task_filter):
            expected = {uuid for uuid, task in tasks.items() if rules.is_expected(task)}
        return Selection(
            tasks={uuid: task for uuid, task in tasks.items() if uuid not in expected},
            expected=expected,
            cancelled=len(cancelled),
            note=rules.note_on_late(sorted(late))
            or rules.note_on_limit(len(failed), min(task_filter.limit, SELECTED_MAX)),
            is_partial=bool(late) or len(failed) >= SELECTED_MAX,
        )

    def described(self, uuids: Sequence[str]) -> tuple[ChosenTask, ...]:
        """Return tasks with their names and arguments, as far as events have reported them."""
        seen = self._task_reports.snapshots(uuids) if uuids else {}
        return tuple(taken(seen[each]) if each in seen else ChosenTask(uuid=each) for each in uuids)

    def is_cancelled(self, uuid: str, group: str | None) -> bool:
        return uuid in self._cancelled or group in self._cancelled

    def unreported(self, began_at: float, tasks: Sequence[FailedTask]) -> Mapping[str, bool]:
        """Return the kept tasks whose failure no event reports, and whether they are still failed.

        False means that the task may have run again since: a branch is silent, or its history does
        not reach back to the failure.
        """
        earlier = [each for each in tasks if each.failed_at < began_at]
        snapshots = self._task_reports.snapshots([each.id for each in earlier])
        failed_at = {
            each.id: each.failed_at
            for each in earlier
            if rules.is_unreported(snapshots.get(each.id), each.failed_at)
        }
        if not failed_at:
            return {}
        certain = self._task_reports.without_news(failed_at)
        return {uuid: uuid in certain for uuid in failed_at}

    def message_matches(
        self,
        task_filter: TaskFilter,
        plans: Sequence[BrokerPlan],
        task: FailedTask,
        details: KeptDetails,
        *,
        only_app: str | None = None,
    ) -> bool:
        """Return whether a retry takes a kept task whose failure no event reports.

        With ``only_app``, it leaves a task that may also belong to another app.
        """
        if self.is_cancelled(task.id, details.group):
            return False
        if details.name == UNLOCK_TASK:
            return False  # only a continue may send it
        if not rules.can_match_message(task_filter, details, SELECTED_MAX):
            return False
        apps: set[str] = set()
        for plan in plans:
            if not details.queue or details.queue in plan.queues:
                apps.update(plan.apps_of(details.queue, details.name))
        if apps and self._workers.is_watched_app(details.app):
            apps = {details.app}
        if only_app is not None and apps != {only_app}:
            return False
        return rules.matches_message(
            task_filter,
            task.id,
            task.failed_at,
            details,
            apps=apps,
            locate=self._telemetry.locate,
            arguments=self._telemetry.values.shown_arguments(apps, details.unmasked),
        )

    def has_succeeded(self, uuid: str) -> bool:
        ledgers = self._telemetry.collecting.ledgers().values()
        seen = (ledger.recents.find(uuid) for ledger in ledgers)
        return any(task is not None and task.state == TaskState.SUCCESS for task in seen)

    def why_not_kept(self, task_filter: TaskFilter) -> str:
        """Return why the workers of the filter's apps keep no messages; empty if they do."""
        apps = task_filter.apps or [each.name for each in self._records.apps()]
        if watched := list(filter(self._workers.is_watched_app, apps)):
            workers = [each for each in self._workers.surveyed() if each.app in watched]
            if not (workers and all(each.can(Ability.RETRIES) for each in workers)):
                return _NOT_KEPT_BY_PLAIN
        return self._find.missing_addition("failed-tasks", apps)

    # --- brokers ---------------------------------------------------------------------------------

    def brokers_of(self, task_filter: TaskFilter) -> list[Broker]:
        """Return the distinct brokers of the filter's apps, or of all apps."""
        chosen = task_filter.apps
        apps = [app for app in self._records.apps() if chosen is None or app.name in chosen]
        names = {app.name for app in apps}
        instances = [each for each in self._records.instances() if each.app in names]
        in_use, _ = self._find.brokers_in_use(apps, instances)
        distinct: list[Broker] = []
        for broker in in_use.values():
            if not any(shares_queues(broker, each, self._namespace_of) for each in distinct):
                distinct.append(broker)
        return distinct

    def plans_on(self, broker: Broker) -> list[BrokerPlan]:
        plans = broker_plans(self._context)
        return [each for each in plans if shares_queues(each.broker, broker, self._namespace_of)]

    def narrowed(self, task_filter: TaskFilter, broker: Broker) -> TaskFilter:
        """Narrow a filter to one broker, by restricting it to the apps on that broker."""
        if len(self.brokers_of(task_filter)) == 1:
            return task_filter

        @cache
        def is_same(other: Broker) -> bool:
            return shares_queues(broker, other, self._namespace_of)

        names = {app.name for app in self._records.apps() if is_same(self._find.broker_of(app))}
        for instance in self._records.instances():
            if is_same(self._find.broker_of(instance)):
                names.add(instance.app)
        return replace(task_filter, apps=tuple(names.intersection(task_filter.apps or names)))
