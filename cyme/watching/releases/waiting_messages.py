"""Finds the messages of an app that have not run yet: in its queues, and at its workers."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from typing import Final

from cyme.brokers.interfaces import Inspections
from cyme.brokers.surveys import QueueBrowser, WorkerSurveys
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.application import Application
from cyme.models.inspection import Holding, WorkerAnswer
from cyme.models.open_tasks import OpenTask
from cyme.models.records import App, Broker
from cyme.models.releases.outlines import Call, HeldCall
from cyme.models.running_workers import RunningWorker
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.listing.filters import LIMIT_MAX, TaskFilter, only_scheduled
from cyme.watching.releases.groups import enabled
from cyme.watching.releases.rules.outlines import may_describe
from cyme.watching.releases.rules.rollout import STAYS_UP_S
from cyme.watching.releases.rules.signatures import call_in
from cyme.watching.releases.rules.waiting_calls import Waiting, WaitingCall
from cyme.watching.tasks.use_cases import TaskReports

#: Timeouts for reading the queues, for the workers' answers, and for a search, in seconds.
BROWSE_S: Final = 2.0
ANSWER_S: Final = 1.5
SEARCH_TIMEOUT_S: Final = 1.0

#: At most this many workers of a broker are asked. Events show the tasks of the others.
WORKERS_MAX: Final = 100


class WaitingMessages(UseCases):
    def __init__(
        self,
        context: Context,
        task_reports: TaskReports,
        browser: QueueBrowser,
        inspections: Inspections,
        cancelled: CancelledTasks,
        surveys: WorkerSurveys,
    ) -> None:
        super().__init__(context)
        self._task_reports = task_reports
        self._browser = browser
        self._inspections = inspections
        self._cancelled = cancelled
        self._surveys = surveys

    def calls(self, app: App, tasks: Collection[str]) -> list[WaitingCall]:
        """Return the messages of some tasks, as far as time allows."""
        if not tasks:
            return []
        by_id = {
            each.uuid: WaitingCall(each.name, _call_of(each), is_scheduled=False)
            for each in self._queued(app)
            if each.name in tasks
        }
        for uuid, scheduled in self._scheduled(app, tasks):
            call = scheduled.call or by_id.get(uuid, scheduled).call
            by_id[uuid] = scheduled._replace(call=call)
        return [each for uuid, each in by_id.items() if uuid not in self._cancelled]

    def of_group(
        self,
        app: App,
        broker: Broker,
        tasks: Set[str],
        queues: Collection[str],
        workers: Sequence[RunningWorker],
    ) -> Waiting:
        """Return the same for the queues and the workers of a group of attached workers."""
        reported = self._reported(app, tasks, self._clock.wall())
        held = self._held(broker, tasks, workers)
        queued, is_whole = self._browsed(broker, queues)
        silent = {each.node for each in workers if each.id not in held}
        answering = {each.node for each in workers} - silent
        # A later source replaces an earlier one, because it knows the arguments better.
        by_id = {
            each.uuid: WaitingCall(each.name, call_in(each.args, each.kwargs), is_scheduled=True)
            for each in reported
            if each.worker in silent or (each.queue in queues and each.worker not in answering)
        }
        for task in queued:
            if task.name in tasks and task.queue in queues:
                by_id[task.uuid] = WaitingCall(task.name, _call_of(task), is_scheduled=False)
        for message in (each for calls in held.values() for each in calls):
            by_id[message.uuid] = WaitingCall(message.task, message.call, is_scheduled=True)
        return Waiting([it for uuid, it in by_id.items() if uuid not in self._cancelled], is_whole)

    def _held(
        self, broker: Broker, tasks: Set[str], workers: Sequence[RunningWorker]
    ) -> Mapping[str, Sequence[HeldCall]]:
        if nodes := [it.node for it in workers if may_describe(it)]:
            with suppress(CymeError):
                return self._surveys.held_calls(broker, nodes, tasks, timeout_s=ANSWER_S)
        return {}

    def _queued(self, app: App) -> list[OpenTask]:
        instances = self._records.instances_of(app.name)
        queues = {queue for each in instances for queue in self._find.queues_consumed(each)}
        own = (self._find_application(None, app) or Application()).queues
        declared = self._records.queues_of(app.name)
        names = {*queues, *(each.name for each in own), *(each.name for each in declared)}
        found, _ = self._browsed(self._find.broker_of(app), names)
        return found

    def _browsed(self, broker: Broker, names: Collection[str]) -> tuple[list[OpenTask], bool]:
        """Return the tasks in some queues, and whether those are all."""
        found: list[OpenTask] = []
        with (
            suppress(CymeError),
            self._browser.browse(broker, names, may_take=True, timeout_s=BROWSE_S) as tasks,
        ):
            found.extend(tasks)
            return found, not tasks.unread
        return found, False

    def _scheduled(self, app: App, tasks: Collection[str]) -> Iterator[tuple[str, WaitingCall]]:
        """Yield the ids and messages that are due after the shortest trial."""
        due_after = self._clock.wall() + STAYS_UP_S
        answers = self._answers(app)
        held = {node: _scheduled_ids(each) for node, each in answers.items()}
        for task in (each for answer in answers.values() for each in answer.tasks):
            if task.name in tasks and (task.eta or 0.0) > due_after:
                yield task.uuid, WaitingCall(task.name, None, is_scheduled=True)
        # Events also show the tasks of silent workers, and those that the broker delays.
        for seen in self._reported(app, tasks, due_after):
            ids = held.get(seen.worker)
            if ids is None or seen.uuid in ids:
                call = call_in(seen.args, seen.kwargs)
                yield seen.uuid, WaitingCall(seen.name, call, is_scheduled=True)

    def _reported(
        self, app: App, tasks: Collection[str], due_after: float
    ) -> Sequence[TaskSnapshot]:
        wanted = TaskFilter(apps=(app.name,), names=tuple(sorted(tasks)), limit=LIMIT_MAX)
        wanted = only_scheduled(wanted, due_after)
        return self._task_reports.recent(wanted, timeout_s=SEARCH_TIMEOUT_S)

    def _answers(self, app: App) -> dict[str, WorkerAnswer]:
        nodes: dict[Broker, list[str]] = {}
        for each in enabled(app, self._records.instances_of(app.name)):
            nodes.setdefault(self._find.broker_of(each), []).append(each.node)
        answers: dict[str, WorkerAnswer] = {}
        for broker, asked in nodes.items():
            with suppress(CymeError):
                found = self._inspections.inspect(broker, asked[:WORKERS_MAX], timeout_s=ANSWER_S)
                answers.update(found.workers)
        return answers


def _scheduled_ids(answer: WorkerAnswer) -> set[str] | None:
    """Return the tasks that wait in a worker for their ETA; None if it has not listed them all."""
    ids = {each.uuid for each in answer.tasks if each.holding is Holding.SCHEDULED}
    is_whole = Holding.SCHEDULED not in answer.missing and len(ids) >= answer.scheduled
    return ids if is_whole else None


def _call_of(task: OpenTask) -> Call | None:
    """Return the number and the names of a message's arguments, which are no secrets."""
    return None if task.unmasked is None else call_in(task.unmasked.args, task.unmasked.kwargs)
