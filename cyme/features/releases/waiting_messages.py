"""Finds the messages of an app that have not run yet: in its queues, and at its workers."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from cyme.brokers.interfaces import Inspections
from cyme.brokers.surveys import QueueBrowser
from cyme.controller.use_cases import UseCases
from cyme.errors import CymeError
from cyme.features.cancelling.file import CancelledTasks
from cyme.features.releases.groups import enabled
from cyme.features.releases.rules.rollout import STAYS_UP_S
from cyme.features.releases.rules.signatures import Call, call_in
from cyme.features.releases.rules.waiting_calls import WaitingCall
from cyme.features.tasks.use_cases import TaskReports
from cyme.models.application import Application
from cyme.models.inspection import Holding, WorkerAnswer
from cyme.models.open_tasks import OpenTask
from cyme.models.records import App, Broker
from cyme.monitoring.task_filter import LIMIT_MAX, TaskFilter, only_scheduled

#: Timeouts for reading the queues, for the workers' answers, and for a search, in seconds.
BROWSE_S: Final = 2.0
ANSWER_S: Final = 1.5
SEARCH_TIMEOUT_S: Final = 1.0

#: At most this many workers of a broker are asked. Events show the tasks of the others.
WORKERS_MAX: Final = 100


class WaitingMessages(UseCases):
    _task_reports: TaskReports
    _browser: QueueBrowser
    _inspections: Inspections
    _cancelled: CancelledTasks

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

    def _queued(self, app: App) -> list[OpenTask]:
        instances = self._records.instances_of(app.name)
        queues = {queue for each in instances for queue in self._find.queues_consumed(each)}
        own = (self._find_application(None, app) or Application()).queues
        declared = self._records.queues_of(app.name)
        names = {*queues, *(each.name for each in own), *(each.name for each in declared)}
        found: list[OpenTask] = []
        broker = self._find.broker_of(app)
        with (
            suppress(CymeError),
            self._browser.browse(broker, names, may_take=True, timeout_s=BROWSE_S) as tasks,
        ):
            found.extend(tasks)
        return found

    def _scheduled(self, app: App, tasks: Collection[str]) -> Iterator[tuple[str, WaitingCall]]:
        """Yield the ids and messages that are due after the shortest trial."""
        due_after = self._clock.wall() + STAYS_UP_S
        answers = self._answers(app)
        held = {node: _scheduled_ids(each) for node, each in answers.items()}
        for task in (each for answer in answers.values() for each in answer.tasks):
            if task.name in tasks and (task.eta or 0.0) > due_after:
                yield task.uuid, WaitingCall(task.name, None, is_scheduled=True)
        # Events also show the tasks of silent workers, and those that the broker delays.
        wanted = TaskFilter(apps=(app.name,), names=tuple(sorted(tasks)), limit=LIMIT_MAX)
        wanted = only_scheduled(wanted, due_after)
        for seen in self._task_reports.recent(wanted, timeout_s=SEARCH_TIMEOUT_S):
            ids = held.get(seen.worker)
            if ids is None or seen.uuid in ids:
                call = call_in(seen.args, seen.kwargs)
                yield seen.uuid, WaitingCall(seen.name, call, is_scheduled=True)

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
    return ids if len(ids) >= answer.scheduled else None


def _call_of(task: OpenTask) -> Call | None:
    """Return the number and the names of a message's arguments, which are no secrets."""
    return None if task.unmasked is None else call_in(task.unmasked.args, task.unmasked.kwargs)
