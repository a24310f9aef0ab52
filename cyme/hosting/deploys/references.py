"""Finds what still refers to the tasks, arguments and queues that the code of a release changes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from cyme.base.text.words import listed
from cyme.brokers.keys import shares_queues
from cyme.controller.application.locations import has_own_code
from cyme.controller.use_cases import Context, UseCases
from cyme.models.records import App, Release
from cyme.store.scaling import group_scalings_of
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.releases.rules import changes, waiting_calls
from cyme.watching.releases.rules.fleet import CodeCheck
from cyme.watching.releases.waiting_messages import SEARCH_TIMEOUT_S, WaitingMessages
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers

#: Tasks of this period show that something still sends them, in seconds.
LATELY_S = 3600.0

#: Tasks of this period show that they would arrive during a trial too, in seconds.
JUST_NOW_S = 10.0

#: The timeout for a survey of unmanaged workers, in seconds.
SURVEY_TIMEOUT_S = 3.0

#: At most this many lost tasks are looked up in the history, and as many get a warning.
TASKS_MAX = 20


class Review(NamedTuple):
    """What the code of a release changes. An ``objection`` fails the release."""

    warnings: tuple[str, ...]
    doubts: tuple[str, ...]
    objection: str


class References(UseCases):
    def __init__(
        self,
        context: Context,
        limits: AppLimits,
        task_reports: TaskReports,
        waiting_messages: WaitingMessages,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._limits = limits
        self._task_reports = task_reports
        self._waiting_messages = waiting_messages
        self._workers = workers

    def review(self, app: App, release: Release, checks: Collection[CodeCheck]) -> Review:
        every = [each.changes for each in checks]
        consumers = self._consumers(app)
        # Unmanaged workers may take the stranded tasks. A survey takes time, so it comes last.
        if changes.stranded(every, consumers):
            unmanaged = self._workers.unsupervised(timeout_s=SURVEY_TIMEOUT_S)
            their_queues = {queue for each in unmanaged for queue in each.queues}
            consumers = replace(consumers, named=consumers.named | their_queues)
        warnings = (*changes.sentences(every, consumers), *self._of_lost(app, checks))
        narrowed = {it.task: it for each in every for it in each.narrowed}
        tasks = narrowed if changes.is_reviewed(release) else {}
        waiting = self._waiting_messages.calls(app, tasks)
        of_messages = tuple(waiting_calls.doubts(tasks.values(), waiting))
        doubts = (*changes.doubts(release, every), *of_messages)
        objection = next((each.lost_data for each in checks if each.lost_data), "")
        objection = objection or changes.objection(release, every, consumers)
        objection = objection or waiting_calls.objection(tasks.values(), waiting)
        objection = objection or self._against_rename(app, release, checks)
        if release.is_strict and doubts and not objection:
            objection = f"{doubts[0]}. That is a doubt, and the release is strict"
        sentences = (f"{each[0].upper()}{each[1:]}." for each in of_messages[:TASKS_MAX])
        return Review((*warnings, *sentences), doubts, objection)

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

    def _against_rename(self, app: App, release: Release, checks: Collection[CodeCheck]) -> str:
        """Object to a trial that must fail, if its rollback would leave tasks without a worker."""
        if not changes.is_reviewed(release) or not any(each.added_tasks for each in checks):
            return ""
        removed = sorted({name for each in checks for name in each.removed_tasks})
        for name in removed[:TASKS_MAX]:
            if self._is_being_sent(app, release, name):
                return (
                    f"the new code lacks {name}, which is still being sent and would fail as "
                    "NotRegistered. Keep that name for one release"
                )
        return ""

    def _is_being_sent(self, app: App, release: Release, name: str) -> bool:
        since = self._clock.wall() - JUST_NOW_S
        for each in self._seen(app, name, since):
            arrived_at = each.sent_at or each.received_at or 0.0
            # A sender other than a task may have got its new code just before the deploy.
            if arrived_at >= since and (each.parent or arrived_at >= release.created_at):
                return True
        return False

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
        waiting = Counter(each.task for each in self._waiting_messages.calls(app, set(tasks)))
        users: dict[str, list[str]] = {name: [] for name in tasks}
        for name in tasks:
            if count := waiting[name]:
                users[name].append(f"{count} waiting {'message' if count == 1 else 'messages'}")
        without_messages = [name for name in tasks if not users[name]]
        for name in without_messages[:TASKS_MAX]:
            if self._seen(app, name, self._clock.wall() - LATELY_S):
                users[name].append("messages of the last hour")
        for schedule in self._records.schedules_of(app.name):
            if schedule.task in users:
                users[schedule.task].append(f"the schedule {schedule.name}")
        for limit in self._limits.in_effect(app.name):
            if limit.task in users:
                users[limit.task].append("a limit")
        return users

    def _seen(self, app: App, name: str, since: float) -> Sequence[TaskSnapshot]:
        lately = TaskFilter(apps=(app.name,), names=(name,), since=since)
        return self._task_reports.recent(lately, timeout_s=SEARCH_TIMEOUT_S)
