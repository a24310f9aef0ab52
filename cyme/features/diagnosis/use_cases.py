"""The one diagnosis behind ``cyme status``, ``cyme why``, the page's Overview and the alerts.

The event leader of each broker diagnoses its queues, workers and tasks. The branch that is asked
adds the findings about branches and instances. A question about one subject gets a subset of the
same findings.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final

import gevent

from cyme.brokers.keys import Access, broker_key, queues_at
from cyme.controller.applications import Applications
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.use_cases import UseCases
from cyme.errors import NotFound
from cyme.features.diagnosis.facts.broker import BrokerFactFinder
from cyme.features.diagnosis.facts.cluster import ClusterFactFinder
from cyme.features.diagnosis.facts.limits import LimitFactFinder
from cyme.features.diagnosis.facts.progress import ProgressFactFinder
from cyme.features.diagnosis.facts.question import Asked, joined
from cyme.features.diagnosis.rules.cluster import with_cluster
from cyme.features.diagnosis.rules.compatibility import as_received, for_any_release
from cyme.features.diagnosis.rules.diagnose import diagnose, over
from cyme.features.diagnosis.rules.findings import Diagnosis, Finding, together
from cyme.features.diagnosis.rules.limits import with_limits
from cyme.features.diagnosis.rules.open_findings import OpenFindings
from cyme.features.diagnosis.rules.watched import watched_queues
from cyme.features.limits.use_cases import AppLimits
from cyme.features.schedules.runs import ScheduleRuns, queue_of
from cyme.greenlets.gather import for_all
from cyme.models.names import direct_queue
from cyme.models.records import Broker, Instance, Schedule
from cyme.models.tasks import TaskState
from cyme.monitoring.queue_plan import BrokerQueues
from cyme.monitoring.queues import QueueMonitor, brokers_and_queues
from cyme.monitoring.task_filter import TaskFilter
from cyme.monitoring.vitals import TaskSighting
from cyme.peers.remote import remote
from cyme.reports.running_tasks import RunningTasks
from cyme.reports.tasks import TaskReports
from cyme.reports.unmanaged_workers import UnmanagedWorkers
from cyme.reports.vitals import Vitals
from cyme.text.words import duration

#: Timeout for a whole diagnosis, in seconds.
TIMEOUT_S: Final = 3.0

#: Parts of that timeout: for branches to report a task's events, and for workers to list their
#: tasks.
TASKS_S: Final = 0.8
HOLDERS_S: Final = 0.8

#: Number of brokers that are diagnosed concurrently.
AT_A_TIME: Final = 16

#: Maximum number of findings in a diagnosis without a subject.
FINDINGS_MAX: Final = 50

#: Maximum number of recent tasks of one name whose queues are checked.
_NAMED_MAX: Final = 20

_TASK_ID: Final = re.compile(r"[0-9a-fA-F]{8}-?(?:[0-9a-fA-F]{4}-?){3}[0-9a-fA-F]{12}")

_LATE: Final = Diagnosis(unknown=("the state of a broker (it took too long)",), is_whole=False)


class Diagnoses(UseCases):
    _applications: Applications
    _earlier_workers: EarlierWorkers
    _broker_facts: BrokerFactFinder
    _cluster_facts: ClusterFactFinder
    _limit_facts: LimitFactFinder
    _progress_facts: ProgressFactFinder
    _limits: AppLimits
    _running_tasks: RunningTasks
    _schedule_runs: ScheduleRuns
    _task_reports: TaskReports
    _unmanaged_workers: UnmanagedWorkers
    _vitals: Vitals
    _watching: QueueMonitor

    def __post_init__(self) -> None:
        super().__post_init__()
        self._open: dict[object, OpenFindings] = {}  # of the brokers that this branch leads
        self._named_queues: set[str] = set()

    def why(self, subject: str = "", app: str | None = None) -> Diagnosis:
        """Return why a subject is stuck, if it is; without a subject, diagnose everything.

        The subject is the name of a queue, instance, app, schedule or task, or a task id. ``app``
        chooses among queues or schedules of the same name. Without a subject, the app is the
        subject.
        """
        self._applications.learn_unknown()  # they declare queues, and name brokers
        if not self._limits.limited_apps():
            return self._of_subject(subject, app)
        is_id = bool(_TASK_ID.fullmatch(subject))
        gathering = gevent.spawn(
            self._limit_facts.gather,
            subject,
            None if app is None else [app],
            is_id=is_id,
            timeout_s=TIMEOUT_S,
        )
        try:
            found = self._of_subject(subject, app)
            limits, unread = gathering.get()
        finally:
            gathering.kill(block=False)
        gaps = (f"the tasks that wait for the limits of {each}" for each in unread)
        missing = Diagnosis(unknown=tuple(gaps), is_whole=not unread)
        whole = with_limits(together([found, missing]), limits)
        # Merging sorts by cause, which would put the fault of a machine behind its effects again.
        earlier = (each for each in found.findings if each in whole.findings)
        findings = (next(earlier, it) if it in found.findings else it for it in whole.findings)
        return replace(whole, findings=tuple(findings))

    def of_app(self, app: str) -> Diagnosis:
        """Return the findings of an app, also in queues that no record of it names.

        The counts of waiting tasks are those of all apps on its brokers.
        """
        self._applications.learn_unknown()
        asked = [each for each in self._asked(None) if app in each.apps]
        found = self._with_cluster(lambda: self._ask(asked, TIMEOUT_S))
        return replace(found, findings=tuple(each for each in found.findings if each.app == app))

    def _of_subject(self, subject: str, app: str | None) -> Diagnosis:
        deadline = self._deadlines.after(TIMEOUT_S)
        if not subject and app is None:
            return _shortened(self._with_cluster(lambda: self._ask(self._asked(None), TIMEOUT_S)))
        subject = subject or self._find.app(app or "").name
        if named := self._named(subject):
            asked = [each for each in named if app in each.there.queues.get(subject, ())]
            concerns = self._concerns(subject, app if asked else None)
            return self._with_cluster(lambda: self._ask(asked or named, TIMEOUT_S), concerns)
        if (
            schedule := self._schedule(f"{app or ''}/{subject}") or self._schedule(subject)
        ) is not None:
            return self._with_cluster(
                lambda: self._of_schedule(schedule, deadline),
                lambda each: each.app == schedule.app and each.name == schedule.name,
            )
        if self._records.app(subject) is not None:  # it has neither queues nor instances
            return self._with_cluster(Diagnosis, self._concerns(subject))
        return self._of_tasks(subject, deadline)

    def _with_cluster(
        self, ask: Callable[[], Diagnosis], concerns: Callable[[Finding], bool] | None = None
    ) -> Diagnosis:
        """Return the brokers' diagnosis plus the cluster's findings that pass ``concerns``."""
        gathering = gevent.spawn(self._cluster_facts.gather)
        try:
            brokers = ask()
            if unseen := self._unmanaged_workers.blind_spots():
                brokers = replace(brokers, unknown=(*unseen, *brokers.unknown), is_whole=False)
            whole = with_cluster(brokers, gathering.get())
        finally:
            gathering.kill(block=False)
        if concerns is None:
            return whole
        wanted = (each for each in whole.findings if each in brokers.findings or concerns(each))
        return replace(brokers, findings=tuple(wanted))

    def _concerns(self, subject: str, app: str | None = None) -> Callable[[Finding], bool]:
        """Return a predicate for the cluster's findings about a queue, instance or app."""
        instances = {
            each.name: each.app
            for each in self._records.instances()
            if subject in {each.name, each.app, *self._queues_with(each)}
        }

        def concerns(finding: Finding) -> bool:
            if app is not None and finding.app != app:
                return False
            if subject in {finding.app, finding.queue}:
                return True
            if finding.instances:
                return not instances.keys().isdisjoint(finding.instances)
            return not (finding.queue or finding.name) and finding.app in instances.values()

        return concerns

    def _of_tasks(self, subject: str, deadline: float) -> Diagnosis:
        """Return the diagnosis of a task's id or name, or of a queue that only the broker knows."""
        tasks = self._tasks(subject)
        is_one = bool(_TASK_ID.fullmatch(subject)) or any(each.uuid == subject for each in tasks)
        queues = self._queues_of(subject, tasks)
        app = tasks[0].app if is_one and tasks else None
        left_s = self._deadlines.left_s(deadline)
        if is_one and tasks and (state := over(tasks[0], self._clock.wall())):
            found = self._ask(self._wherever(queues, app), left_s)
            about = tuple(each for each in found.findings if subject in each.tasks)
            return replace(found, findings=about, state=state)
        if is_one and tasks and (state := self._on_earlier_worker(tasks[0])):
            return Diagnosis(state=state)
        left_s = self._deadlines.left_s(deadline)
        if queues or is_one or self._is_task_name(subject):
            return self._ask(self._wherever(queues, app), left_s, task=subject if is_one else "")
        found = self._ask(self._wherever(frozenset({subject})), left_s)
        about = tuple(each for each in found.findings if each.queue == subject)
        if not about:
            raise NotFound.of("queue, task, schedule, instance or app", subject)
        return replace(found, findings=about)

    def _on_earlier_worker(self, task: TaskSighting) -> str:
        """Return a sentence if a task runs on a worker that a restart has replaced; else empty."""
        if task.state != TaskState.STARTED or task.instance is None:
            return ""
        for worker in self._earlier_workers.list(instance=task.instance):
            if any(each.uuid == task.uuid for each in worker.tasks):
                return (
                    f"{task.name} still runs on an earlier worker of {worker.instance}, process "
                    f"{worker.pid}. 'cyme delete earlier-workers {worker.instance}' ends both."
                )
        return ""

    def _of_schedule(self, schedule: Schedule, deadline: float) -> Diagnosis:
        """Return why the last run of a schedule is not done. Usually its queue is stuck."""
        name = f"The schedule {schedule.name!r}"
        if not schedule.is_enabled:
            return Diagnosis(state=f"{name} is paused.")
        queues = frozenset({queue_of(schedule)} - {""})
        runs = self._schedule_runs.last([schedule], 1)[schedule.app, schedule.name]
        found = self._ask(self._wherever(queues, schedule.app), self._deadlines.left_s(deadline))
        if not runs:
            return replace(found, state=f"{name} has not run yet. {found.state}".strip())
        [run], now = runs, self._clock.wall()
        if run.task is not None and (text := over(run.task, now)):
            return replace(found, state=f"Its last run is done: {text}")
        ago = duration(now - run.due)
        return replace(found, state=f"Its last run was due {ago} ago. {found.state}".strip())

    @remote(writes=False)
    def diagnosis_here(
        self,
        key: str,
        queues: tuple[str, ...] | None,
        instances: tuple[str, ...] = (),
        task: str = "",
        *,
        timeout_s: float,
    ) -> Diagnosis:
        """Diagnose queues of a broker whose event leader is this branch.

        ``queues`` is None for all queues. ``instances`` and ``task``, a task id, name the subject
        of the question.
        """
        wanted = None if queues is None else frozenset(queues)
        key = self._namespace_of(key)
        known = [each for each in self._asked(wanted, instances) if each.scope == key]
        # Other apps on the broker may take tasks from these queues, or have similar queues.
        others = [
            replace(each, queues=frozenset() if known and wanted is not None else wanted)
            for each in self._asked(None)
            if each.scope == key and not any(each.broker == other.broker for other in known)
        ]
        found = self._diagnose([*known, *others], task, timeout_s)
        if queues is None:
            found = replace(_shortened(found), state=found.state if task else "")
        return for_any_release(found)

    def diagnose_led(self, *, is_thorough: bool) -> None:
        """Update the open findings of the brokers whose events this branch reads."""
        led = [each for each in self._asked(None) if self._leaders.is_here(each.broker)]
        for place in self._open.keys() - {each.place for each in led}:
            del self._open[place]
        self._diagnose([replace(each, is_thorough=is_thorough) for each in led], "", TIMEOUT_S)

    def open_findings(self) -> list[Finding]:
        """Return the open findings of those brokers, without a new diagnosis."""
        return [finding for each in self._open.values() for finding in each.all()]

    def _diagnose(self, asked: Iterable[Asked], task: str, timeout_s: float) -> Diagnosis:
        """Diagnose on this branch; apps that share queues are diagnosed together."""
        alike: dict[object, list[Asked]] = {}
        for each in asked:
            alike.setdefault(each.place, []).append(each)
        every = map(joined, alike.values())
        questions = {each.place: each for each in every if each.queues != frozenset()}

        def ask(place: object) -> Diagnosis:
            question = questions[place]
            facts = self._broker_facts.gather(question, timeout_s=timeout_s)
            facts = replace(self._progress_facts.added(question, facts), task=task)
            if task:  # its diagnosis leaves out what does not concern the task
                return diagnose(facts)
            return self._open_of(question).after(diagnose(facts), facts, question.queues)

        def late(question: Asked) -> Diagnosis:
            kept = self._open_of(question).unchecked(question.queues, self._clock.wall())
            return replace(_LATE, findings=() if task else kept)

        answers = for_all(questions, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s)
        self._watch_named_queues()
        return together(answers.get(place) or late(each) for place, each in questions.items())

    def _watch_named_queues(self) -> None:
        """Have the queues of open findings watched, so that the lists of queues have them."""
        named: dict[Access, dict[str, tuple[str, ...]]] = {}
        if any(each.queue for each in self.open_findings()):
            questions = self._asked(None)
            listed = {(each.scope, name) for each in questions for name in each.there.queues}
            for asked in questions:
                queues = named[broker_key(asked.broker), asked.broker.options] = {}
                for each in self._open.get(asked.place, OpenFindings()).all():
                    # A queue gets one row, also if several apps share its broker.
                    apps = sorted(app for app in asked.apps if each.app in {app, ""})
                    if each.queue and apps and (asked.scope, each.queue) not in listed:
                        listed.add((asked.scope, each.queue))
                        queues[each.queue] = (apps[0],)
        self._watching.watch_also(named)
        names = {name for queues in named.values() for name in queues}
        if names - self._named_queues:
            self._vitals.expire()
        self._named_queues = names

    def _open_of(self, question: Asked) -> OpenFindings:
        """Return a broker's open findings. A branch that stands in for its leader keeps none."""
        if not self._leaders.is_here(question.broker):
            return OpenFindings()
        return self._open.setdefault(question.place, OpenFindings())

    def _ask(self, asked: Iterable[Asked], timeout_s: float, *, task: str = "") -> Diagnosis:
        by_key: dict[str, list[Asked]] = {}
        for each in asked:
            by_key.setdefault(each.scope, []).append(each)

        def ask(key: str) -> Diagnosis:
            alike = by_key[key]
            queues = [each.queues for each in alike if each.queues is not None]
            return self._leaders.ask(
                alike[0].broker,
                self.diagnosis_here,
                key=key,
                queues=tuple(sorted(frozenset().union(*queues))) if queues else None,
                instances=tuple({name for each in alike for name in each.instances}),
                task=task,
                timeout_s=timeout_s,
            )

        answers = for_all(by_key, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s)
        gaps = []
        for key in (each for each in by_key if each not in answers):
            url, error = by_key[key][0].broker.masked_url, answers.errors.get(key)
            why = " (no answer in time)" if error is None else f": {error.detail}"
            gaps.append(f"the state of {url}{why}")
        rest = Diagnosis(unknown=tuple(gaps), is_whole=not gaps)
        return together([*(as_received(answers[key]) for key in by_key if key in answers), rest])

    # --- resolving the subject ------------------------------------------------------------------

    def _named(self, subject: str) -> list[Asked]:
        """Return the brokers and queues that the name of a queue, instance or app refers to."""
        if found := self._asked(frozenset({subject}), (subject,)):
            return found
        if (instance := self._records.instance(subject)) is not None:
            found = self._asked(frozenset(self._queues_with(instance)), (subject,))
            return [each for each in found if each.may_concern(instance.app)]
        if "@" in subject:  # the node name of a worker that Cyme did not start
            workers = (each for each in self._unmanaged_workers.list() if each.node == subject)
            if queues := frozenset(name for each in workers for name in each.queues):
                return self._wherever(queues)
            # A watched worker may have ended, or have no queue left.
            for question in self._asked(None, (subject,)):
                if subject in question.watched:
                    return [replace(question, queues=question.watched[subject] or None)]
        if self._records.app(subject) is None:
            return []
        names: set[str] = {queue.name for queue in self._records.queues_of(subject)}
        for each in self._records.instances_of(subject):
            names |= self._queues_with(each)
        return [each for each in self._asked(frozenset(names)) if each.may_concern(subject)]

    def _queues_with(self, instance: Instance) -> set[str]:
        return {*self._find.queues_consumed(instance), direct_queue(instance.name)}

    def _tasks(self, subject: str) -> list[TaskSighting]:
        wanted = TaskFilter(text=subject, limit=_NAMED_MAX)
        seen = self._task_reports.recent(wanted, timeout_s=TASKS_S)
        return [each for each in seen if subject in {each.uuid, each.name}]

    def _is_task_name(self, subject: str) -> bool:
        applications = (self._find_application(None, app) for app in self._records.apps())
        return any(each is not None and subject in each.tasks for each in applications)

    def _queues_of(self, subject: str, tasks: Iterable[TaskSighting]) -> frozenset[str] | None:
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
                names |= self._queues_with(instance)
        return frozenset(names) or None

    def _schedule(self, subject: str) -> Schedule | None:
        """Return the schedule that is named ``name`` or ``app/name``."""
        app, _, name = subject.rpartition("/")
        apps = [app] if app else [each.name for each in self._records.apps()]
        found = (self._records.schedule(each, name) for each in apps)
        return next((each for each in found if each is not None), None)

    def _wherever(self, queues: frozenset[str] | None, app: str | None = None) -> list[Asked]:
        """Return the brokers that know some of the queues, and all brokers for unknown queues."""
        found = [each for each in self._asked(queues) if each.may_concern(app)]
        unknown = (queues or frozenset()).difference(*(each.queues or () for each in found))
        others = (each for each in self._asked(None) if unknown and each.may_concern(app))
        return [*found, *(replace(each, queues=unknown) for each in others)]

    def _asked(self, queues: frozenset[str] | None, instances: tuple[str, ...] = ()) -> list[Asked]:
        """Return the brokers that know some of the queues; all for None."""
        brokers, there = brokers_and_queues(
            self._records, self._default_broker, self._find_application
        )
        found = []
        for access, known in there.items():
            names = known.queues.keys() | {direct_queue(name) for name in known.consumers}
            if queues is None or not queues.isdisjoint(names):
                unconsumed = set(known.queues).difference(*known.consumers.values())
                watched = self._watched_on(brokers[access])
                asked = Asked(
                    key=self._namespace_of(access[0]),
                    broker=brokers[access],
                    there=known,
                    queues=None if queues is None else queues & names,
                    instances=tuple(
                        it for it in instances if it in known.consumers or it in watched
                    ),
                    watched=watched,
                    consumed_at={
                        queue: self._consumers_elsewhere(queue, access, there, brokers)
                        for queue in (known.queues if queues is None else queues)
                        if queue in unconsumed
                    },
                )
                found.append(asked)
        return found

    def _watched_on(self, broker: Broker) -> dict[str, frozenset[str]]:
        return {it.node: watched_queues(it) for it in self._unmanaged_workers.watched_pasts(broker)}

    def _consumers_elsewhere(
        self,
        queue: str,
        here: Access,
        there: Mapping[Access, BrokerQueues],
        brokers: Mapping[Access, Broker],
    ) -> tuple[str, ...]:
        """Return the workers of the queue's apps that consume from it on another broker."""
        apps, namespace_of = there[here].queues[queue], self._namespace_of
        instances = (
            (brokers[access].masked_url, self._records.instance(name))
            for access, known in there.items()
            for name, consumed in known.consumers.items()
            if queue in consumed
            and queues_at(access, namespace_of) != queues_at(here, namespace_of)
        )
        return tuple(
            f"{instance.name} on {url}"
            for url, instance in instances
            if instance is not None and instance.app in apps
        )


def _shortened(found: Diagnosis) -> Diagnosis:
    """Return the diagnosis of everything without the details that would bury its findings."""
    left_out = len(found.findings) - FINDINGS_MAX
    gap = () if left_out <= 0 else (f"{left_out} more findings: ask about a queue or an app",)
    return replace(
        found,
        findings=found.findings[:FINDINGS_MAX],
        ruled_out=(),
        unknown=(*found.unknown[:FINDINGS_MAX], *gap),
    )
