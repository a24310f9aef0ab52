"""Finds what still refers to the tasks, arguments and queues that the code of a release changes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from cyme.application.locations import has_own_code
from cyme.brokers.keys import shares_queues
from cyme.brokers.surveys import QueueBrowser
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.limits.use_cases import AppLimits
from cyme.features.releases.rules import changes
from cyme.features.releases.rules.fleet import CodeCheck
from cyme.features.tasks.use_cases import TaskReports
from cyme.features.workers.unmanaged_workers import UnmanagedWorkers
from cyme.models.application import Application
from cyme.models.records import App, Release
from cyme.monitoring.task_filter import TaskFilter
from cyme.store.scaling import group_scalings_of
from cyme.text.words import listed

#: Tasks of this period show that something still sends them, in seconds.
LATELY_S = 3600.0

#: Timeouts for a search of the tasks, for reading the queues, and for a survey of unmanaged
#: workers, in seconds.
SEARCH_TIMEOUT_S = 1.0
BROWSE_S = 2.0
SURVEY_TIMEOUT_S = 3.0

#: At most this many lost tasks are looked up in the history, and as many get a warning.
TASKS_MAX = 20


class References(UseCases):
    _limits: AppLimits
    _task_reports: TaskReports
    _browser: QueueBrowser
    _unmanaged_workers: UnmanagedWorkers

    def review(
        self, app: App, release: Release, checks: Collection[CodeCheck]
    ) -> tuple[tuple[str, ...], str]:
        """Return the warnings about the code of a release, and why it must fail, if it must."""
        every = [each.changes for each in checks]
        consumers = self._consumers(app)
        # Unmanaged workers may take the stranded tasks. A survey takes time, so it comes last.
        if changes.stranded(every, consumers):
            unmanaged = self._unmanaged_workers.list(timeout_s=SURVEY_TIMEOUT_S)
            their_queues = {queue for each in unmanaged for queue in each.queues}
            consumers = replace(consumers, named=consumers.named | their_queues)
        warnings = (*changes.sentences(every, consumers), *self._of_lost(app, checks))
        return warnings, changes.objection(release, every, consumers)

    def _consumers(self, app: App) -> changes.Consumers:
        own = self._records.instances_of(app.name)
        broker = self._find.broker_of(app)
        # These consume from whichever queues the code of the app names.
        following = {each.name for each in own if not (each.queues or has_own_code(each.spec))}
        scaled = group_scalings_of(self._records, app.name)
        named = {queue for _, group in scaled for queue in group.queues}
        for each in self._records.instances():
            if each.name in following:
                continue
            is_own = each.app == app.name
            if is_own or shares_queues(self._find.broker_of(each), broker, self._namespace_of):
                named.update(self._find.queues_consumed(each))
        return changes.Consumers(named=frozenset(named), has_default=bool(following) or not own)

    def _of_lost(self, app: App, checks: Collection[CodeCheck]) -> tuple[str, ...]:
        """Return a sentence for each lost task or argument that is still in use."""
        lost = sorted({name for each in checks for name in each.lost_tasks})
        of_tasks = [
            f"The new code has no task {name}, which is still named by {listed(users)}."
            for name, users in self._users_of(app, lost).items()
            if users
        ]
        of_limits = [
            f"In the new code, {task} has no argument {per}, so all its tasks share one limit."
            for task, per in sorted({pair for each in checks for pair in each.lost_arguments})
        ]
        return (*of_tasks[:TASKS_MAX], *of_limits[:TASKS_MAX])

    def _users_of(self, app: App, tasks: list[str]) -> dict[str, list[str]]:
        """Return in words what still names each of some tasks."""
        waiting = self._waiting(app) if tasks else Counter[str]()
        users: dict[str, list[str]] = {name: [] for name in tasks}
        for name in tasks:
            if count := waiting[name]:
                users[name].append(f"{count} waiting {'message' if count == 1 else 'messages'}")
        without_messages = [name for name in tasks if not users[name]]
        for name in without_messages[:TASKS_MAX]:
            if self._is_sent(app, name):
                users[name].append("messages of the last hour")
        for schedule in self._records.schedules_of(app.name):
            if schedule.task in users:
                users[schedule.task].append(f"the schedule {schedule.name}")
        for limit in self._limits.in_effect(app.name):
            if limit.task in users:
                users[limit.task].append("a limit")
        return users

    def _waiting(self, app: App) -> Counter[str]:
        """Count the messages in the queues of an app by their tasks, as far as time allows."""
        instances = self._records.instances_of(app.name)
        queues = {queue for each in instances for queue in self._find.queues_consumed(each)}
        own = (self._find_application(None, app) or Application()).queues
        declared = self._records.queues_of(app.name)
        names = {*queues, *(each.name for each in own), *(each.name for each in declared)}
        names_by_id: dict[str, str] = {}
        broker = self._find.broker_of(app)
        with (
            suppress(CymeError),
            self._browser.browse(broker, names, may_take=True, timeout_s=BROWSE_S) as tasks,
        ):
            names_by_id.update((task.uuid, task.name) for task in tasks)
        return Counter(names_by_id.values())

    def _is_sent(self, app: App, name: str) -> bool:
        since = self._clock.wall() - LATELY_S
        lately = TaskFilter(apps=(app.name,), names=(name,), since=since, limit=1)
        return bool(self._task_reports.recent(lately, timeout_s=SEARCH_TIMEOUT_S))
