"""Finds what the subject of a diagnosis names, and the brokers and queues to ask about it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from cyme.brokers.keys import Access, broker_key, queues_at, shares_queues
from cyme.controller.leaders.queue_plan import BrokerQueues
from cyme.controller.use_cases import Context, UseCases
from cyme.models.names import direct_queue
from cyme.models.records import App, BranchId, Broker, Instance, Schedule
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.rules.scope import Scope
from cyme.watching.diagnosis.rules.watched import queues_by_node
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.running_tasks.use_cases import RunningTasks
from cyme.watching.tasks.use_cases import TaskReports
from cyme.watching.workers.use_cases import Workers

#: Timeouts for branches to report a task's events, and for workers to list their tasks, in seconds.
TASKS_TIMEOUT_S: Final = 0.8
HOLDERS_S: Final = 0.8

#: Maximum number of recent tasks of one name whose queues are checked.
_NAMED_MAX: Final = 20

#: The key for the embedded broker of the asked branch, whose port only that machine knows.
_ITS_EMBEDDED: Final = "embedded"


class SubjectFinder(UseCases):
    def __init__(
        self,
        context: Context,
        running_tasks: RunningTasks,
        task_reports: TaskReports,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._running_tasks = running_tasks
        self._task_reports = task_reports
        self._workers = workers

    # --- what a subject names -------------------------------------------------------------------

    def named(self, subject: str) -> list[Asked]:
        """Return the brokers and queues that the name of a queue, instance or app refers to."""
        if of_queue := self.questions(frozenset({subject}), (subject,)):
            return of_queue
        if (instance := self._records.instance(subject)) is not None:
            questions = self.questions(frozenset(self.queues_with(instance)), (subject,))
            return self._on_brokers_of(instance.app, questions)
        if "@" in subject and (of_node := self._of_node(subject)) is not None:
            return of_node
        if self._records.app(subject) is not None:
            return self._of_app(subject)
        return []

    def _of_node(self, node: str) -> list[Asked] | None:
        """Return the questions about a worker that Cyme did not start; None if there is none."""
        workers = [each for each in self._workers.unsupervised() if each.node == node]
        if queues := frozenset(name for each in workers for name in each.queues):
            return self.wherever(queues, workers[0].app if len(workers) == 1 else None)
        # A watched worker may have ended, or have no queue left.
        for question in self.questions(None, (node,)):
            if node in question.watched:
                return [replace(question, queues=question.watched[node] or None)]
        return None

    def _of_app(self, app: str) -> list[Asked]:
        queues: set[str] = {queue.name for queue in self._records.queues_of(app)}
        for instance in self._records.instances_of(app):
            queues |= self.queues_with(instance)
        return self._on_brokers_of(app, self.questions(frozenset(queues)))

    def _on_brokers_of(self, app: str | None, questions: list[Asked]) -> list[Asked]:
        """Keep the questions about an app's brokers. Queues elsewhere may have equal names."""
        record = self._records.app(app or "")
        if record is None:
            return [each for each in questions if each.may_concern(app)]
        users: list[App | Instance] = [record, *self._records.instances_of(record.name)]
        brokers = set(map(self._find.broker_of, users))

        def is_used(question: Asked) -> bool:
            if record.name in question.apps:
                return True
            return any(shares_queues(question.broker, it, self._namespace_of) for it in brokers)

        return [each for each in questions if each.may_concern(app) and is_used(each)]

    def scope(self, subject: str, asked: Sequence[Asked], app: str | None = None) -> Scope:
        """Return what the work of a queue, an instance or an app depends on."""
        workers = [
            each
            for each in self._records.instances()
            if app in {None, each.app} and subject in {each.name, each.app, *self.queues_with(each)}
        ]
        is_app = self._records.app(subject) is not None
        apps = {name for each in asked for name in each.there.queues.get(subject, ())}
        return Scope(
            apps={app or subject} if app or is_app else apps | {each.app for each in workers},
            is_app=is_app,
            queues={name for each in asked for name in each.queues or ()},
            owners={each.name: each.owner for each in workers},
            brokers={each.broker.masked_url for each in asked},
        )

    def queues_with(self, instance: Instance) -> set[str]:
        return {*self._find.queues_consumed(instance), direct_queue(instance.name)}

    def absent_branches(self) -> list[BranchId]:
        """Return the branches that may know a task, and that ``tasks`` cannot ask."""
        return self._task_reports.absent_branches()

    def tasks(self, subject: str) -> list[TaskSnapshot]:
        by_text = TaskFilter(text=subject, limit=_NAMED_MAX)
        seen = self._task_reports.recent(by_text, timeout_s=TASKS_TIMEOUT_S)
        return [each for each in seen if subject in {each.uuid, each.name}]

    def successor_of(self, task: TaskSnapshot) -> str | None:
        return self._task_reports.successor_of(task)

    def is_task_name(self, subject: str) -> bool:
        applications = (self._find_application(None, app) for app in self._records.apps())
        return any(each is not None and subject in each.tasks for each in applications)

    def queues_of(self, subject: str, tasks: Iterable[TaskSnapshot]) -> frozenset[str] | None:
        """Return the queues of tasks; None if neither events nor workers report any."""
        names = {each.queue for each in tasks if each.queue}
        holders = {each.instance for each in tasks if each.instance and not each.queue}
        if not names and not holders:
            for worker in self._running_tasks.running(timeout_s=HOLDERS_S):
                held = [each for each in worker.tasks if subject in {each.uuid, each.name}]
                names |= {each.queue for each in held if each.queue}
                holders |= {worker.instance for each in held if not each.queue}
        for holder in holders:
            if (instance := self._records.instance(holder)) is not None:
                names |= self.queues_with(instance)
        return frozenset(names) or None

    def schedule(self, subject: str) -> Schedule | None:
        """Return the schedule that is named ``name`` or ``app/name``."""
        app, _, name = subject.rpartition("/")
        apps = [app] if app else [each.name for each in self._records.apps()]
        schedules = (self._records.schedule(each, name) for each in apps)
        return next((each for each in schedules if each is not None), None)

    # --- the questions for the brokers ----------------------------------------------------------

    def wherever(self, queues: frozenset[str] | None, app: str | None = None) -> list[Asked]:
        """Return the brokers that know some of the queues, and all brokers for unknown queues."""
        questions = self._on_brokers_of(app, self.questions(queues))
        placed = {name for each in questions for name in each.queues or ()}
        unknown = (queues or frozenset()) - placed
        if unknown:
            everywhere = self._on_brokers_of(app, self.questions(None))
            questions += [replace(each, queues=unknown) for each in everywhere]
        return questions

    def questions(
        self, queues: frozenset[str] | None, instances: tuple[str, ...] = ()
    ) -> list[Asked]:
        """Return a question for each broker that knows some of the queues; for all with None."""
        return [self.with_workers(each, instances) for each in self.places(queues)]

    def places(self, queues: frozenset[str] | None = None) -> list[Asked]:
        """Return the same questions without the watched workers, which may be thousands."""
        brokers, queues_by_access = self._find.brokers_and_queues()
        questions = []
        for access, there in queues_by_access.items():
            names = there.queues.keys() | {direct_queue(name) for name in there.consumers}
            if queues is not None and queues.isdisjoint(names):
                continue
            unconsumed = set(there.queues).difference(*there.consumers.values())
            consumed_at = {
                queue: self._consumers_elsewhere(queue, access, queues_by_access, brokers)
                for queue in (there.queues if queues is None else queues)
                if queue in unconsumed
            }
            question = Asked(
                key=self._namespace_of(access[0]),
                broker=brokers[access],
                there=there,
                queues=None if queues is None else queues & names,
                consumed_at=consumed_at,
            )
            questions.append(question)
        return questions

    def with_workers(self, asked: Asked, instances: tuple[str, ...] = ()) -> Asked:
        """Complete one of the ``places``. ``instances`` are those that the question names."""
        watched = queues_by_node(self._workers.watched_lately(asked.broker))
        named = [each for each in instances if each in asked.there.consumers or each in watched]
        return replace(asked, instances=tuple(named), watched=watched)

    def key_for_leader(self, alike: Sequence[Asked]) -> str:
        """Return how a call to their event leader names the broker of some questions."""
        of_default = (each for each in alike if each.broker.url == self._default_broker.url)
        apps = (app for each in of_default for app in each.apps)
        is_reached = all(self._embedded.reaches(self._peers.here, app) for app in apps)
        return alike[0].scope if is_reached else _ITS_EMBEDDED

    def scope_of(self, key: str) -> str:
        """Return the ``scope`` of the questions that such a call means."""
        return self._namespace_of(broker_key(self._default_broker) if key == _ITS_EMBEDDED else key)

    def _consumers_elsewhere(
        self,
        queue: str,
        here: Access,
        queues_by_access: Mapping[Access, BrokerQueues],
        brokers: Mapping[Access, Broker],
    ) -> tuple[str, ...]:
        """Return the workers of the queue's apps that consume from it on another broker."""
        apps = queues_by_access[here].queues[queue]
        consumers = []
        for access, there in queues_by_access.items():
            names = [name for name, consumed in there.consumers.items() if queue in consumed]
            if not names:
                continue
            if queues_at(access, self._namespace_of) == queues_at(here, self._namespace_of):
                continue
            instances = filter(None, map(self._records.instance, names))
            url = brokers[access].masked_url
            consumers += [f"{each.name} on {url}" for each in instances if each.app in apps]
        return tuple(consumers)
