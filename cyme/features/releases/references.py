"""Finds what still refers to the tasks and arguments that the code of a release has lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress

from cyme.brokers.surveys import QueueBrowser
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.limits.use_cases import AppLimits
from cyme.features.releases.rules.fleet import CodeCheck
from cyme.models.application import Application
from cyme.models.records import (
    App,
)
from cyme.monitoring.task_filter import TaskFilter
from cyme.reports.tasks import TaskReports
from cyme.text.words import listed

#: Tasks of this period show that something still sends them, in seconds.
LATELY_S = 3600.0

#: Timeouts for a search of the tasks, and for reading the queues, in seconds.
SEARCH_S = 1.0
BROWSE_S = 2.0

#: At most this many lost tasks are looked up in the history, and as many get a warning.
TASKS_MAX = 20


class References(UseCases):
    _limits: AppLimits
    _task_reports: TaskReports
    _browser: QueueBrowser

    def warnings(self, app: App, checks: Iterable[CodeCheck]) -> tuple[str, ...]:
        """Return a sentence for each lost task or argument that is still in use."""
        checks = list(checks)
        lost = sorted({name for each in checks for name in each.lost_tasks})
        waiting = self._waiting(app) if lost else Counter[str]()
        users: dict[str, list[str]] = {name: [] for name in lost}
        for name in lost:
            if count := waiting[name]:
                users[name].append(f"{count} waiting {'message' if count == 1 else 'messages'}")
        for name in [name for name in lost if not users[name]][:TASKS_MAX]:
            if self._is_sent(app, name):
                users[name].append("messages of the last hour")
        for schedule in self._records.schedules_of(app.name):
            users.get(schedule.task, []).append(f"the schedule {schedule.name}")
        for limit in self._limits.all(app.name):
            users.get(limit.task, []).append("a limit")
        of_tasks = [
            f"The new code has no task {name}, which is still named by {listed(some)}."
            for name, some in users.items()
            if some
        ]
        of_limits = [
            f"In the new code, {task} has no argument {per}, so all its tasks share one limit."
            for task, per in sorted({pair for each in checks for pair in each.lost_arguments})
        ]
        return (*of_tasks[:TASKS_MAX], *of_limits[:TASKS_MAX])

    def _waiting(self, app: App) -> Counter[str]:
        """Count the messages in the queues of an app by their tasks, as far as time allows."""
        instances = self._records.instances_of(app.name)
        queues = {queue for each in instances for queue in self._find.queues_consumed(each)}
        own = (self._records.application(None, app) or Application()).queues
        declared = self._records.queues_of(app.name)
        names = {*queues, *(each.name for each in own), *(each.name for each in declared)}
        found: dict[str, str] = {}
        broker = self._find.broker_of(app)
        with (
            suppress(CymeError),
            self._browser.browse(broker, names, may_take=True, timeout_s=BROWSE_S) as tasks,
        ):
            found.update((task.uuid, task.name) for task in tasks)
        return Counter(found.values())

    def _is_sent(self, app: App, name: str) -> bool:
        since = self._clock.wall() - LATELY_S
        wanted = TaskFilter(apps=(app.name,), names=(name,), since=since, limit=1)
        return bool(self._task_reports.recent(wanted, timeout_s=SEARCH_S))
