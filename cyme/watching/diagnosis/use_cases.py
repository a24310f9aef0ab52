"""The one diagnosis behind ``cyme status``, ``cyme why``, the page's Overview and the alerts.

The event leader of each broker diagnoses its queues, workers and tasks. The branch that is asked
adds the findings about branches and instances. A question about one subject gets a subset of the
same findings. The answer about one task or schedule also says where that is, or how it has ended.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

import gevent

from cyme.base.greenlets.gather import for_all
from cyme.base.text.words import duration, listed
from cyme.controller.applications import Applications
from cyme.controller.earlier_workers import EarlierWorkers
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import NotFound
from cyme.models.records import Schedule
from cyme.models.tasks import TaskState
from cyme.peers.late_branches import late_branches
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.facts.broker import BrokerFactFinder
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from cyme.watching.diagnosis.facts.limits import LimitFactFinder
from cyme.watching.diagnosis.facts.question import Asked
from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.diagnosis.led_brokers import AT_A_TIME, DIAGNOSIS_TIMEOUT_S, LedBrokers
from cyme.watching.diagnosis.rules.cluster import with_cluster
from cyme.watching.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Finding,
    subjects_of,
    together,
)
from cyme.watching.diagnosis.rules.limits import LimitFacts, with_limits
from cyme.watching.diagnosis.rules.scope import Scope
from cyme.watching.diagnosis.rules.task_states import (
    over,
    unlocated,
    with_task_state,
    without_other_tasks,
)
from cyme.watching.limits.use_cases import AppLimits
from cyme.watching.schedules.rules.timetable import Key, key_of
from cyme.watching.schedules.runs import ScheduleRuns, queue_of
from cyme.watching.workers.use_cases import Workers

#: Maximum number of findings in a diagnosis without a subject.
FINDINGS_MAX: Final = 50


_TASK_ID: Final = re.compile(r"[0-9a-fA-F]{8}-?(?:[0-9a-fA-F]{4}-?){3}[0-9a-fA-F]{12}")


class Diagnoses(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        earlier_workers: EarlierWorkers,
        broker_facts: BrokerFactFinder,
        cluster_facts: ClusterFactFinder,
        limit_facts: LimitFactFinder,
        led_brokers: LedBrokers,
        subjects: SubjectFinder,
        limits: AppLimits,
        schedule_runs: ScheduleRuns,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._earlier_workers = earlier_workers
        self._broker_facts = broker_facts
        self._cluster_facts = cluster_facts
        self._limit_facts = limit_facts
        self._led_brokers = led_brokers
        self._subjects = subjects
        self._limits = limits
        self._schedule_runs = schedule_runs
        self._workers = workers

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
        allowance_s = self._broker_facts.allowance_s(self._subjects.places())
        gathering = gevent.spawn(
            self._limit_facts.gather,
            subject,
            None if app is None else [app],
            is_id=is_id,
            timeout_s=DIAGNOSIS_TIMEOUT_S + allowance_s,
        )
        try:
            diagnosis = self._of_subject(subject, app)
            limits, unread = gathering.get()
        finally:
            gathering.kill(block=False)
        return _with_limits(diagnosis, limits, unread)

    def of_app(self, app: str) -> Diagnosis:
        """Return the findings of an app, also in queues that no record of it names.

        The counts of waiting tasks are those of all apps on its brokers.
        """
        self._applications.learn_unknown()
        asked = [each for each in self._subjects.places() if app in each.apps]
        diagnosis = self._with_cluster(lambda: self._ask(asked, DIAGNOSIS_TIMEOUT_S), apps=(app,))
        return _only(diagnosis, lambda each: each.app == app)

    def within(self, app: str, diagnosis: Diagnosis) -> Diagnosis:
        """Keep the findings about an app, its broker and its branches."""
        scope = Scope(
            apps=(app,),
            is_app=True,
            owners={each.name: each.owner for each in self._records.instances_of(app)},
            brokers=(self._find.broker_of(self._find.app(app)).masked_url,),
        )
        return _only(diagnosis, scope.includes)

    def of_schedules(self, schedules: Sequence[Schedule]) -> dict[Key, Finding]:
        """Return the gravest finding about each schedule that has one. No broker is asked."""
        findings = self._cluster_facts.ask_branches()[0] if schedules else []
        named = {(each.cause, each.app, each.name): each for each in findings}
        return {
            key_of(each): named[cause, each.app, name]
            for cause in (Cause.SCHEDULE_FAILING, Cause.SCHEDULE_LATE, Cause.SCHEDULE_NOT_SENT)
            for each in schedules
            for name in (each.name, "")
            if each.is_enabled and (cause, each.app, name) in named
        }

    def _of_subject(self, subject: str, app: str | None) -> Diagnosis:
        deadline = self._deadlines.after(DIAGNOSIS_TIMEOUT_S)
        if not subject and app is None:
            everything = self._with_cluster(
                lambda: self._ask(self._subjects.places(), DIAGNOSIS_TIMEOUT_S)
            )
            return _shortened(everything)
        subject = subject or self._find.app(app or "").name
        if named := self._subjects.named(subject):
            # ``app`` chooses among queues of one name. It is ignored if it has no such queue.
            asked = [each for each in named if app in each.there.queues.get(subject, ())]
            scope = self._subjects.scope(subject, asked or named, app if asked else None)
            return self._with_cluster(lambda: self._of_named(asked or named, scope), scope)
        of_app = self._subjects.schedule(f"{app or ''}/{subject}")
        schedule = of_app or self._subjects.schedule(subject)
        if schedule is not None:
            if not schedule.is_enabled:
                return Diagnosis(state=f"The schedule {schedule.name!r} is paused.")
            queue = queue_of(schedule)
            asked = self._subjects.wherever(frozenset({queue}), schedule.app) if queue else []
            asked = asked or self._subjects.named(schedule.app)  # its routes choose the queue
            scope = self._subjects.scope(queue or schedule.app, asked, schedule.app)
            scope = replace(scope, is_app=False, schedule=schedule.name)
            return self._with_cluster(lambda: self._of_schedule(schedule, asked, deadline), scope)
        if self._records.app(subject) is not None:  # it has neither queues nor instances
            return self._with_cluster(Diagnosis, self._subjects.scope(subject, ()))
        return self._of_tasks(subject, deadline)

    def _with_cluster(
        self,
        ask: Callable[[], Diagnosis],
        scope: Scope | None = None,
        *,
        apps: Collection[str] = (),
    ) -> Diagnosis:
        """Return the brokers' diagnosis plus the cluster's findings within a scope."""
        gathering = gevent.spawn(self._cluster_facts.gather)
        try:
            brokers = ask()
            of_events = (each for each in brokers.findings if each.cause is Cause.EVENTS_MISSING)
            explained = {name for each in of_events for name in each.instances}
            queues = scope.queues if scope else ()
            apps = scope.apps if scope else apps
            is_watched = self._workers.is_watched_app
            is_in_scope = scope is None or not scope.apps or any(map(is_watched, scope.apps))
            if is_in_scope and (unseen := self._workers.blind_spots(explained, queues, apps)):
                brokers = replace(brokers, unknown=(*unseen, *brokers.unknown), is_whole=False)
            whole = with_cluster(brokers, gathering.get())
        finally:
            gathering.kill(block=False)
        return whole if scope is None else scope.part_of(whole, brokers)

    def _of_named(self, asked: Sequence[Asked], scope: Scope) -> Diagnosis:
        """Diagnose some queues. An app also has queues that only its code or a finding names."""
        if not scope.is_app or all(each.is_about_all for each in asked):
            return self._ask(asked, DIAGNOSIS_TIMEOUT_S)
        whole = [replace(each, queues=None) for each in asked]
        asking = gevent.spawn(self._ask, whole, DIAGNOSIS_TIMEOUT_S)
        try:
            diagnosis = self._ask(asked, DIAGNOSIS_TIMEOUT_S)
            everything = asking.get()
        finally:
            asking.kill(block=False)
        known = {(each.cause, subjects_of(each)) for each in diagnosis.findings}
        more = (it for it in everything.findings if (it.cause, subjects_of(it)) not in known)
        return together([diagnosis, Diagnosis(findings=tuple(filter(scope.includes, more)))])

    def _of_tasks(self, subject: str, deadline: float) -> Diagnosis:
        """Return the diagnosis of a task's id or name, or of a queue that only the broker knows."""
        with late_branches() as late:
            tasks = self._subjects.tasks(subject)
        queues = self._subjects.queues_of(subject, tasks)
        is_id = bool(_TASK_ID.fullmatch(subject)) or any(each.uuid == subject for each in tasks)
        if is_id:
            seen = tasks[0] if tasks else None
            diagnosis = self._of_task(subject, seen, queues, deadline)
            lacking = sorted({*late, *(() if seen else self._subjects.absent_branches())})
            if lacking and (seen is None or seen.state != TaskState.SUCCESS):
                diagnosis = _without_records(diagnosis, lacking, is_located=bool(seen or queues))
            return with_task_state(diagnosis, subject)
        left_s = self._deadlines.left_s(deadline)
        if queues or self._subjects.is_task_name(subject):
            return self._ask(self._subjects.wherever(queues), left_s)
        diagnosis = self._ask(self._subjects.wherever(frozenset({subject})), left_s)
        of_queue = _only(diagnosis, lambda each: each.queue == subject)
        if late and not of_queue.findings:
            return _without_records(Diagnosis(), sorted(late), is_located=False)
        if not of_queue.findings:
            raise NotFound.of("queue, task, worker, schedule or app", subject)
        return of_queue

    def _of_task(
        self, uuid: str, seen: TaskSnapshot | None, queues: frozenset[str] | None, deadline: float
    ) -> Diagnosis:
        app = None if seen is None else seen.app
        if seen is not None:
            if state := over(seen, self._clock.wall()):
                if successor := self._subjects.successor_of(seen):
                    return Diagnosis(state=f"{state} An operator has run it again as {successor}.")
                # It waits for nothing any more, but a finding may explain how it ended.
                diagnosis = self._ask(
                    self._subjects.wherever(queues, app), self._deadlines.left_s(deadline)
                )
                naming = _only(diagnosis, lambda each: uuid in each.tasks)
                return replace(naming, state=state, unknown=(), is_whole=True)
            if state := self._on_earlier_worker(seen):
                return Diagnosis(state=state)
        diagnosis = self._ask(
            self._subjects.wherever(queues, app), self._deadlines.left_s(deadline), task=uuid
        )
        if diagnosis.state:  # the event leader has found it, and has chosen its findings
            return diagnosis
        diagnosis = without_other_tasks(diagnosis, uuid, seen.name if seen else "")
        return replace(diagnosis, state=unlocated(seen, self._clock.wall()))

    def _on_earlier_worker(self, task: TaskSnapshot) -> str:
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

    def _of_schedule(
        self, schedule: Schedule, asked: Sequence[Asked], deadline: float
    ) -> Diagnosis:
        """Return why the last run of a schedule is not done. Usually its queue is stuck."""
        name = f"The schedule {schedule.name!r}"
        runs = self._schedule_runs.last([schedule], 1)[schedule.app, schedule.name]
        diagnosis = self._ask(asked, self._deadlines.left_s(deadline))
        if not runs:
            return replace(diagnosis, state=f"{name} has not run yet. {diagnosis.state}".strip())
        [run] = runs
        now = self._clock.wall()
        if run.task is not None and (text := over(run.task, now)):
            return replace(diagnosis, state=f"Its last run is done: {text}")
        ago = duration(now - run.due)
        return replace(
            diagnosis, state=f"Its last run was due {ago} ago. {diagnosis.state}".strip()
        )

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
        names = None if queues is None else frozenset(queues)
        key = self._subjects.scope_of(key)
        with_queues = [
            each for each in self._subjects.questions(names, instances) if each.scope == key
        ]
        # Other apps on the broker may take tasks from these queues, or have similar queues. They
        # add their workers, and are asked about the queues only if no app has them.
        of_others = frozenset[str]() if with_queues and names is not None else names
        covered = [each.broker for each in with_queues]
        others = [
            replace(self._subjects.with_workers(each), queues=of_others)
            for each in self._subjects.places()
            if each.scope == key and each.broker not in covered
        ]
        diagnosis = self._led_brokers.diagnose([*with_queues, *others], task, timeout_s)
        if queues is None:
            diagnosis = replace(_shortened(diagnosis), state=diagnosis.state if task else "")
        return diagnosis

    def _ask(self, asked: Iterable[Asked], timeout_s: float, *, task: str = "") -> Diagnosis:
        by_key: dict[str, list[Asked]] = {}
        for each in asked:
            by_key.setdefault(each.scope, []).append(each)
        timeout_s += self._broker_facts.allowance_s(each[0] for each in by_key.values())

        def ask(key: str) -> Diagnosis:
            alike = by_key[key]
            queues = [each.queues for each in alike if each.queues is not None]
            return self._leaders.ask(
                alike[0].broker,
                self.diagnosis_here,
                key=self._subjects.key_for_leader(alike),
                queues=tuple(sorted(frozenset().union(*queues))) if queues else None,
                instances=tuple({name for each in alike for name in each.instances}),
                task=task,
                timeout_s=timeout_s,
            )

        answers = for_all(by_key, ask, at_once_max=AT_A_TIME, timeout_s=timeout_s)
        gaps = []
        for key, questions in by_key.items():
            if key in answers:
                continue
            url = questions[0].broker.masked_url
            error = answers.errors.get(key)
            why = " (no answer in time)" if error is None else f": {error.detail}"
            gaps.append(f"the state of {url}{why}")
        rest = Diagnosis(unknown=tuple(gaps), is_whole=not gaps)
        received = [answers[key] for key in by_key if key in answers]
        return together([*received, rest])


def _only(diagnosis: Diagnosis, concerns: Callable[[Finding], bool]) -> Diagnosis:
    return replace(diagnosis, findings=tuple(filter(concerns, diagnosis.findings)))


def _without_records(
    diagnosis: Diagnosis, branches: Sequence[str], *, is_located: bool
) -> Diagnosis:
    """Return the diagnosis of a task that some branches may know more about."""
    gap = f"what the task history of {listed(branches)} has of it (no answer in time)"
    state = diagnosis.state if is_located else ""
    return replace(diagnosis, state=state, unknown=(gap, *diagnosis.unknown), is_whole=False)


def _with_limits(
    diagnosis: Diagnosis, limits: Sequence[LimitFacts], unread_apps: Sequence[str]
) -> Diagnosis:
    gaps = (f"the tasks that wait for the limits of {each}" for each in unread_apps)
    missing = Diagnosis(unknown=tuple(gaps), is_whole=not unread_apps)
    merged = with_limits(together([diagnosis, missing]), limits)
    # Merging sorts by cause, which would put the fault of a machine behind its effects again. So
    # the earlier findings fill their places in their earlier order.
    in_earlier_order = (each for each in diagnosis.findings if each in merged.findings)
    findings = []
    for finding in merged.findings:
        is_earlier = finding in diagnosis.findings
        findings.append(next(in_earlier_order, finding) if is_earlier else finding)
    return replace(merged, findings=tuple(findings))


def _shortened(diagnosis: Diagnosis) -> Diagnosis:
    """Return the diagnosis of everything without the details that would bury its findings."""
    left_out = len(diagnosis.findings) - FINDINGS_MAX
    gap = () if left_out <= 0 else (f"{left_out} more findings: ask about a queue or an app",)
    return replace(
        diagnosis,
        findings=diagnosis.findings[:FINDINGS_MAX],
        ruled_out=(),
        unknown=(*diagnosis.unknown[:FINDINGS_MAX], *gap),
    )
