"""Each branch's part in a release: it loads the new code, runs the gate, and reports.

The driving branch polls. The first call starts the work in the background, and later calls read its
progress. A branch that restarts begins the work again.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from math import inf

from gevent.pool import Pool

from cyme.application.known import KnownApplications
from cyme.application.launch import pool_of
from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.monitor import Brokers
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import UseCases
from cyme.errors import Conflict, DeadlineExceeded
from cyme.features.releases.code_check import CodeChecker, without_secrets
from cyme.features.releases.gate import Gate
from cyme.features.releases.groups import enabled
from cyme.features.releases.rules.changes import Changes
from cyme.features.releases.rules.fleet import BranchReport, CodeCheck, GateRun
from cyme.features.releases.rules.task_comparison import (
    TaskRun,
)
from cyme.models import releases
from cyme.models.application import Application, ApplicationSource
from cyme.models.records import (
    App,
    Instance,
    Release,
    ReleaseState,
    WorkerSpec,
)
from cyme.models.tasks import TaskState
from cyme.models.workers import FinishingTask, WorkerProgress
from cyme.monitoring.task_filter import TaskFilter
from cyme.monitoring.vitals import TaskSighting
from cyme.peers.remote import remote
from cyme.reports.tasks import TaskReports
from cyme.timers import timer_s

logger = logging.getLogger(__name__)

#: First and longest pause before a broker or a directory is retried, in seconds. It doubles.
RETRY_S = (5.0, 60.0)

#: A branch reports at most this many of a worker's running tasks.
ACTIVE_MAX = 200

#: A release names the task that it has waited for this long. It looks for that task for at most
#: ``SEARCH_S``. Both in seconds.
WAITS_S = timer_s(10.0)
SEARCH_S = 0.5

#: The check of a dry run may take this part of its timeout.
CHECK_PART = 0.9

_UNFORESEEN = "internal error in the branch; see its log"


@dataclass(slots=True, kw_only=True)
class _Work:
    """The work of this branch for one release. Times are monotonic seconds."""

    release: tuple[int, float]  # its number and its start
    earlier_took_s: float = 0.0  # the latest load of the application before the release
    began_at: float = 0.0
    check: CodeCheck | None = None
    checked: frozenset[WorkerSpec] = frozenset()  # the own settings of the instances in that check
    unloadable: ApplicationSource | None = None  # the code that failed the check
    retry_at: float = 0.0
    retry_s: float = RETRY_S[0]
    gate_on: str = ""  # the instance that the gate was sent to
    gate: GateRun = field(default_factory=GateRun)
    starts_took_s: dict[str, float] = field(default_factory=dict)  # complete starts, by instance
    overflows_s: dict[str, float] = field(default_factory=dict)  # ``earlier_overflow_s``
    #: When the first worker of each instance with the release answered, and its ``started_at``.
    trials: dict[str, tuple[float, float | None]] = field(default_factory=dict)


class ReleaseChecks(UseCases):
    _code_checker: CodeChecker
    _gate: Gate
    _task_reports: TaskReports
    _supervisor: Supervision
    _brokers: Brokers
    _known: KnownApplications

    def __post_init__(self) -> None:
        super().__post_init__()
        self._works: dict[str, _Work] = {}
        self._pool = Pool()  # two greenlets for each app, and one for each dry run

    def stop(self, timeout_s: float) -> None:
        self._pool.kill(timeout=timeout_s)

    def _instances(self, app: App) -> list[Instance]:
        here = self._records.branch_id
        return [
            each
            for each in enabled(app, self._records.instances_of(app.name))
            if each.owner == here
        ]

    @remote(writes=False)
    def release_report_here(self, app: App, release: Release) -> BranchReport:
        """Report this branch's progress with the driving branch's version of a release.

        Raises:
            Conflict: This branch knows a later step, so its report would describe that step.
        """
        self._owners.merge([app, release])
        if self._records.release(app.name) != release:
            raise Conflict(f"Release {release.number} has advanced or was replaced.")
        work = self._works.get(app.name)
        if work is None or work.release != (release.number, release.created_at):
            work = self._works[app.name] = _Work(
                release=(release.number, release.created_at),
                earlier_took_s=(self._find_application(None, app) or Application()).load_took_s,
            )
        instances = self._instances(app)
        back_s = self._broker_back_s(release, instances)
        workers = tuple(
            _since(back_s, self._progress(release, each.name, work)) for each in instances
        )
        for instance, worker in zip(instances, workers, strict=True):
            is_due = _awaits_gate(release, instance.name) and work.gate_on != instance.name
            if is_due and worker.is_current:
                work.gate_on, work.gate = instance.name, GateRun()
                self._pool.spawn(self._run_gate, app, release, instance, work)
            if instance.name == release.hung and worker.blocking_pid is not None:
                self._supervisor.end_earlier_worker(instance.name, worker.blocking_pid)
        check = replace(self._check(app, release, work), earlier_took_s=work.earlier_took_s)
        is_checking = release.state is ReleaseState.CHECKING
        return BranchReport(
            check=check if is_checking else replace(check, packages=(), changes=Changes()),
            workers=workers,
            gate=work.gate,
            knows_groups=True,
            broker_back_s=back_s,
            finishing=self._finishing(app),
            waits_for=next(
                filter(None, (self._waits_for(release, each, work) for each in workers)), ""
            ),
        )

    def _broker_back_s(self, release: Release, instances: Iterable[Instance]) -> float | None:
        age_s, found = self._clock.wall() - release.created_at, []
        for broker in {
            self._find.broker_of(each)
            for each in instances
            if releases.is_admitted(release, each.name)
        }:
            back_s = (
                0.0 if self._brokers.view_of(broker).up is False else self._brokers.back_s(broker)
            )
            if back_s is not None and back_s < age_s:
                found.append(back_s)
        return min(found, default=None)

    def _finishing(self, app: App) -> tuple[TaskRun, ...]:
        now = self._clock.wall()
        return tuple(
            TaskRun(
                name=task.name,
                instance=worker.instance,
                has_ended=False,
                runtime_s=max(0.0, now - at),
            )
            for worker in self._supervisor.earlier_workers()
            for task in worker.tasks
            if worker.app == app.name and (at := task.began_at) is not None
        )[:ACTIVE_MAX]

    def _waits_for(self, release: Release, worker: WorkerProgress, work: _Work) -> str:
        """Return which task keeps a worker from its restart or its gate, and how to end that."""
        name, gate = worker.instance, work.gate
        is_stopping = worker.stopping_s >= WAITS_S and releases.is_paced(release, name)
        is_busy = (
            _awaits_gate(release, name)
            and not gate.has_ended
            and gate.waits_s - gate.runs_s >= WAITS_S
        )
        if not (is_stopping or is_busy):
            return ""
        task: FinishingTask | TaskSighting | None = worker.stopping_for if is_stopping else None
        if task is None:
            running = TaskFilter(
                instances=(name,), states=(TaskState.STARTED,), until=self._clock.wall() - WAITS_S
            )
            task = next(reversed(self._task_reports.recent(running, timeout_s=SEARCH_S)), None)
        what = f"the task {task.name} ({task.uuid})" if task else "its tasks"
        if is_stopping:
            return f"{name} waits for {what}; 'cyme restart {name} --stop-timeout 0' ends that"
        command = f"'cyme cancel {task.uuid} --terminate' ends that" if task else ""
        return f"the gate on {name} waits for {what}; {command}" if task else ""

    def _progress(self, release: Release, instance: str, work: _Work) -> WorkerProgress:
        """Return the progress of an instance, counted from its first worker with the release.

        A worker may be replaced without a failure, as for ``max_memory``. Its successor continues
        the trial, which would otherwise never end.
        """
        worker = self._supervisor.progress(instance)
        # A start that hangs until it is given up must not lengthen the time limit of the next.
        took_s = work.starts_took_s.setdefault(instance, worker.start_took_s)
        if worker.is_current:
            took_s = work.starts_took_s[instance] = worker.start_took_s
        worker = replace(worker, start_took_s=took_s)
        is_admitted = releases.is_admitted(release, instance)
        if worker.overflow and not is_admitted:
            work.overflows_s[instance] = worker.overflow[0]
        # An earlier release with the same settings may have left its overflow.
        is_ours = is_admitted and worker.overflow and worker.overflow[1] >= release.created_at
        worker = replace(
            worker,
            overflow=worker.overflow if is_ours else None,
            earlier_overflow_s=work.overflows_s.get(instance),
        )
        if not is_admitted:
            work.trials.pop(instance, None)
            return worker
        if worker.is_current:
            began = self._clock.monotonic() - worker.up_s, worker.started_at
            work.trials.setdefault(instance, began)
        if instance not in work.trials:
            return worker
        up_since, started_at = work.trials[instance]
        up_s = self._clock.monotonic() - up_since if worker.is_current else 0.0
        return replace(worker, up_s=up_s, started_at=started_at or worker.started_at)

    def forget(self, app: str) -> None:
        self._works.pop(app, None)

    @remote(writes=False)
    def active_tasks_here(self, instance: str, *, timeout_s: float) -> tuple[TaskRun, ...] | None:
        """Ask a worker which tasks it runs; return None if it does not answer."""
        record = self._find.owned(instance)
        control = self._brokers.control(self._find.broker_of(record))
        active = active_tasks(control, [record.node], timeout_s=timeout_s / 2).get(record.node)
        if active is None:
            return None
        now = self._clock.wall()
        return tuple(
            TaskRun(
                name=each.name, instance=instance, has_ended=False, runtime_s=max(0.0, now - at)
            )
            for each in active
            if (at := each.began_at) is not None
        )[:ACTIVE_MAX]

    @remote(writes=False)
    def tasks_hang_here(self, instance: str, task: str, *, timeout_s: float) -> bool | None:
        """Return whether a worker runs tasks of a name and has ended none; None if silent."""
        record = self._find.owned(instance)
        control, each_s = self._brokers.control(self._find.broker_of(record)), timeout_s / 3
        try:
            stats = control.stats(record.node, timeout_s=each_s)
        except DeadlineExceeded:
            # Silence is the only sign that some pools give while a task runs.
            return None if pool_of(self._find.effective(record)).answers_when_busy else True
        counted_at = self._clock.wall()
        active = active_tasks(control, [record.node], timeout_s=each_s).get(record.node)
        if active is None:
            return None
        running = sum(each.name == task and (each.began_at or inf) <= counted_at for each in active)
        return 0 < tasks_begun(stats).get(task, 0) <= running

    # --- loading the new code -------------------------------------------------------------------

    def _check(self, app: App, release: Release, work: _Work) -> CodeCheck:
        now, check = self._clock.monotonic(), work.check
        specs = self._code_checker.specs(app, release)
        is_due = check is None or (bool(check.error) and self._is_worth_retrying(work))
        is_due |= check is not None and check.has_ended and not specs <= work.checked
        if is_due and release.state in (ReleaseState.CHECKING, ReleaseState.FAILED):
            work.check, work.checked, work.began_at = CodeCheck(), specs, now
            self._pool.spawn(self._run_check, app, release, work).join(timeout=0.1)
        if work.check is None or work.check.has_ended:
            return work.check or CodeCheck()
        return CodeCheck(took_s=now - work.began_at)

    def _is_worth_retrying(self, work: _Work) -> bool:
        if work.unloadable is not None:  # the watch on its files retries it
            return not self._known.has_failed(work.unloadable)
        return self._clock.monotonic() >= work.retry_at

    def _run_check(self, app: App, release: Release, work: _Work) -> None:
        try:
            check, work.unloadable = self._code_checker.check(app, release)
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("checking release %d of %s failed", release.number, app.name)
            check, work.unloadable = CodeCheck(has_ended=True, error=_UNFORESEEN), None
        now = self._clock.monotonic()
        work.check = replace(check, took_s=now - work.began_at)
        work.retry_at, work.retry_s = now + work.retry_s, min(2 * work.retry_s, RETRY_S[1])

    @remote(writes=False)
    def check_code_here(self, app: App, release: Release, *, timeout_s: float) -> CodeCheck:
        """Check a release that has not begun. After a timeout, the code goes on loading."""
        checking = self._pool.spawn(self._code_checker.check, app, release)
        checking.join(timeout=timeout_s * CHECK_PART)
        check: CodeCheck = checking.value[0] if checking.successful() else CodeCheck()
        return check

    # --- the gate -------------------------------------------------------------------------------

    def _run_gate(self, app: App, release: Release, instance: Instance, work: _Work) -> None:
        try:
            for run in self._gate.runs(app, release, instance):
                # The record may be another driver's version of the same step by now.
                latest = self._records.release(app.name)
                is_wanted = latest is not None and _awaits_gate(latest, instance.name)
                if work is not self._works.get(app.name) or work.gate_on != instance.name:
                    return
                if not is_wanted:
                    work.gate_on = ""  # the instance may become the first again
                    return
                work.gate = replace(run, error=without_secrets(run.error, release))
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("the gate of release %d of %s failed", release.number, app.name)
            work.gate = GateRun(has_ended=True, error=_UNFORESEEN)


def _since(back_s: float | None, worker: WorkerProgress) -> WorkerProgress:
    """Return a progress that counts from the return of the broker, as nothing was seen before."""
    if back_s is None:
        return worker
    return replace(worker, up_s=min(worker.up_s, back_s), silent_s=min(worker.silent_s, back_s))


def _awaits_gate(release: Release, instance: str) -> bool:
    return bool(release.gate) and release.state is ReleaseState.FIRST and release.first == instance
