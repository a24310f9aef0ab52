"""Each branch's part in a release: it loads the new code, runs the gate, and reports.

The driving branch polls. The first call starts the work in the background, and later calls read its
progress. A branch that restarts begins the work again.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf
from uuid import uuid4

import gevent
from gevent.pool import Pool

from cyme.application.known import KnownApplications
from cyme.application.launch import broker_of, direct_queue_of, explicit_spec, pool_of, source_of
from cyme.application.locations import redirected_spec
from cyme.brokers.answers import active_tasks, tasks_begun
from cyme.brokers.monitor import Brokers
from cyme.brokers.task_interfaces import TaskGateway
from cyme.brokers.urls import settled
from cyme.controller.applications import OWN_PYTHON, Applications
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import UseCases
from cyme.controller.workers import WorkerCommands
from cyme.errors import Conflict, CymeError, DeadlineExceeded
from cyme.features.releases.rules.rollout import GATE_WAITS_S, BranchReport, CodeCheck, GateRun
from cyme.features.releases.rules.task_comparison import TaskRun
from cyme.features.sending.use_cases import Tasks
from cyme.models import releases
from cyme.models.application import Application, ApplicationSource
from cyme.models.parameters import check_options
from cyme.models.records import App, Broker, Instance, Release, ReleaseState, WorkerSpec
from cyme.models.releases import CodeLocations
from cyme.models.tasks import TaskRequest, TaskState
from cyme.models.worker_options import suggestion
from cyme.models.workers import WorkerProgress
from cyme.peers.remote import remote
from cyme.reports.tasks import TaskReports
from cyme.supervisor.interfaces import Machine
from cyme.text.masking import masked_text

logger = logging.getLogger(__name__)

#: Timeouts for a broker to answer and for the new code to send the gate, in seconds.
BROKER_S = 10.0
SEND_S = 120.0

#: First and longest pause before a broker or a directory is retried, in seconds. It doubles.
RETRY_S = (5.0, 60.0)

#: Interval between checks of the gate, in seconds. The gate is sent again after ``GATE_AGAIN_S``,
#: because its events are lost if the event leader dies.
GATE_POLL_S = 0.5
GATE_AGAIN_S = 10.0
GATES_MAX = 3

#: A branch reports at most this many of a worker's running tasks.
ACTIVE_MAX = 200

ERROR_CHARS_MAX = 1000
_UNFORESEEN = "internal error in the branch; see its log"


@dataclass(slots=True, kw_only=True)
class _Work:
    """The work of this branch for one release. Times are monotonic seconds."""

    release: tuple[int, float]  # its number and its start
    began_at: float = 0.0
    check: CodeCheck | None = None
    unloadable: ApplicationSource | None = None  # the code that failed the check
    retry_at: float = 0.0
    retry_s: float = RETRY_S[0]
    gate_on: str = ""  # the instance that the gate was sent to
    gate: GateRun = field(default_factory=GateRun)
    starts_took_s: dict[str, float] = field(default_factory=dict)  # complete starts, by instance
    #: When the first worker of each instance with the release answered, and its ``started_at``.
    trials: dict[str, tuple[float, float | None]] = field(default_factory=dict)


class ReleaseChecks(UseCases):
    _applications: Applications
    _task_reports: TaskReports
    _tasks: Tasks
    _workers: WorkerCommands
    _supervisor: Supervision
    _brokers: Brokers
    _gateway: TaskGateway
    _machine: Machine
    _known: KnownApplications

    def __post_init__(self) -> None:
        super().__post_init__()
        self._works: dict[str, _Work] = {}
        self._pool = Pool()  # two greenlets at most for each app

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
    def code_places_here(self, app: str, spec: WorkerSpec) -> CodeLocations:
        """Compare where the workers of an app run from with where ``spec`` would start them."""
        record, machine = self._find.app(app), self._machine
        running = releases.current(record, self._records.release(app)).spec
        links, has_unmoved = set(), False
        for instance in self._instances(record):
            before, after = instance.spec.over(running), instance.spec.over(spec)
            pids = self._supervisor.status(instance.name).pids
            old = machine.place_of_worker(pids[0]) if pids else None
            if old is None:
                continue
            new = machine.place_of(after)
            moved = {
                (target, earlier)
                for is_same, target, earlier in (
                    (before.workdir == after.workdir, new.workdir, old.workdir),
                    (before.python == after.python, new.environment, old.environment),
                )
                if is_same and target and earlier and target != earlier
            }
            links |= moved
            has_unmoved |= not moved
        return CodeLocations(links=tuple(sorted(links)), has_unmoved=has_unmoved and not links)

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
            work = self._works[app.name] = _Work(release=(release.number, release.created_at))
        instances = self._instances(app)
        workers = tuple(self._progress(release, each.name, work) for each in instances)
        for instance, worker in zip(instances, workers, strict=True):
            is_due = _awaits_gate(release, instance.name) and work.gate_on != instance.name
            if is_due and worker.is_current:
                work.gate_on, work.gate = instance.name, GateRun()
                self._pool.spawn(self._run_gate, app, release, instance, work)
            if instance.name == release.hung and worker.blocking_pid is not None:
                self._supervisor.end_earlier_worker(instance.name, worker.blocking_pid)
        return BranchReport(check=self._check(app, release, work), workers=workers, gate=work.gate)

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
        if not releases.is_admitted(release, instance):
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
        is_due = check is None or (bool(check.error) and self._is_worth_retrying(work))
        if is_due and release.state in (ReleaseState.CHECKING, ReleaseState.FAILED):
            work.check, work.began_at = CodeCheck(), now
            self._pool.spawn(self._run_check, app, release, work).join(timeout=0.1)
        if work.check is None or work.check.has_ended:
            return work.check or CodeCheck()
        return CodeCheck(took_s=now - work.began_at)

    def _is_worth_retrying(self, work: _Work) -> bool:
        if work.unloadable is not None:  # the watch on its files retries it
            return not self._known.has_failed(work.unloadable)
        return self._clock.monotonic() >= work.retry_at

    def _run_check(self, app: App, release: Release, work: _Work) -> None:
        error, learning, work.unloadable = "", self._known, None
        for own in {each.spec for each in self._instances(app)}:
            try:
                if releases.affects(release, own):
                    self._try_out(app, release, own)
            except CymeError as exc:
                error = without_secrets(exc.detail, release)
                source = learning.source(own.over(release.after.spec))
                work.unloadable = source if learning.has_failed(source) else None
                break
            except Exception:  # the top of a greenlet; the release must not wait for ever
                logger.exception("checking release %d of %s failed", release.number, app.name)
                error = _UNFORESEEN
        now = self._clock.monotonic()
        work.check = CodeCheck(has_ended=True, error=error, took_s=now - work.began_at)
        work.retry_at, work.retry_s = now + work.retry_s, min(2 * work.retry_s, RETRY_S[1])

    def _try_out(self, app: App, release: Release, own: WorkerSpec) -> None:
        """Check everything about a worker's start that can be checked without starting it."""
        before, after = own.over(release.before.spec), own.over(release.after.spec)
        machine, learning = self._machine, self._known
        tried = redirected_spec(after, release.after.links)
        application = learning.check_for(tried)
        if lacks := machine.lacks(after.python, after.workdir):
            raise Conflict(lacks)
        check_options(after, application)
        if release.gate and application and release.gate not in application.tasks:
            slip = suggestion(release.gate, application.tasks)
            raise Conflict(f"it has no task {release.gate!r} to run as the gate{slip}")
        broker = self._broker_of(app, after, application)
        if broker != self._broker_of(app, before, self._records.application(before)):
            self._brokers.control(broker).poll([], with_limits=False, timeout_s=BROKER_S)

    def _broker_of(self, app: App, spec: WorkerSpec, application: Application | None) -> Broker:
        return broker_of(None, replace(app, spec=spec), self._default_broker, lambda _: application)

    # --- the gate -------------------------------------------------------------------------------

    def _run_gate(self, app: App, release: Release, instance: Instance, work: _Work) -> None:
        new = replace(app, spec=instance.spec.over(release.after.spec))
        try:
            for run in self._gate_runs(new, release, instance):
                # The record may be another driver's version of the same step by now.
                latest = self._records.release(app.name)
                is_wanted = latest is not None and _awaits_gate(latest, instance.name)
                if work is not self._works.get(app.name) or work.gate_on != instance.name:
                    return
                if not is_wanted:
                    work.gate_on = ""  # the instance may become the first again
                    return
                work.gate = replace(run, error=without_secrets(run.error, release))
        except CymeError as exc:
            error = without_secrets(f"it cannot be sent: {exc.detail}", release)
            work.gate = GateRun(has_ended=True, error=error)
        except Exception:  # the top of a greenlet; the release must not wait for ever
            logger.exception("the gate of release %d of %s failed", release.number, app.name)
            work.gate = GateRun(has_ended=True, error=_UNFORESEEN)

    def _gate_runs(self, app: App, release: Release, instance: Instance) -> Iterator[GateRun]:
        """Send the gate to a worker, and yield its progress until it has ended."""
        ids = [self._send_gate(app, release, instance)]
        began_at = sent_at = free_at = self._clock.monotonic()
        while True:
            gevent.sleep(GATE_POLL_S)
            states = dict(self._gate_state(app, each) for each in ids)
            for state, error in states.items():
                if state.is_final:
                    why = "" if state is TaskState.SUCCESS else error or f"it ended as {state}"
                    yield GateRun(has_ended=True, error=why)
                    return
            now, has_begun = self._clock.monotonic(), TaskState.STARTED in states
            tasks = self._workers.running_tasks(instance.name, app.name)
            is_idle = tasks is not None and not tasks.count
            if not (has_begun or is_idle):
                free_at = now
            if (
                (is_idle or not has_begun)
                and now - sent_at >= GATE_AGAIN_S
                and len(ids) < GATES_MAX
            ):
                ids, sent_at = [*ids, self._send_gate(app, release, instance)], now
            yield GateRun(waits_s=now - began_at, runs_s=now - free_at)

    def _send_gate(self, app: App, release: Release, instance: Instance) -> str:
        """Send the gate to one instance. The new code sends it, as the old may lack the task."""
        application = self._records.application(app.spec)
        broker = self._broker_of(app, app.spec, application)
        workdir = self._machine.place_of(app.spec).workdir
        named = app.spec.broker if application and application.broker else settled(broker)
        source = source_of(replace(app.spec, workdir=workdir, broker=named), OWN_PYTHON)
        queue = direct_queue_of(instance)
        request = TaskRequest(
            id=self._gateway.new_id() if source is None else str(uuid4()),
            name=release.gate or "",
            queue=queue.name,
            expires=self._clock.wall() + GATE_WAITS_S,
        )
        if source is not None:
            self._gateway.send_by_application(source, request, timeout_s=SEND_S)
            return request.id
        backend = self._applications.results_of(app)
        self._gateway.send_task(
            request, broker=broker, result_backend=backend, queue=queue, timeout_s=SEND_S
        )
        return request.id

    def _gate_state(self, app: App, task_id: str) -> tuple[TaskState, str]:
        """Return the state and error of a gate, from its events or else from its result."""
        state = TaskState.PENDING
        with suppress(CymeError):
            seen = self._task_reports.find(task_id)
            state = TaskState(seen.state)
            if state.is_final:
                return state, seen.exception or ""
        with suppress(CymeError):
            outcome = self._tasks.outcome(app.name, task_id, timeout_s=BROKER_S)
            if outcome.state.is_final:
                return outcome.state, (outcome.traceback or "").strip().rpartition("\n")[2]
        return state, ""


def _awaits_gate(release: Release, instance: str) -> bool:
    return bool(release.gate) and release.state is ReleaseState.FIRST and release.first == instance


def enabled(app: App, instances: list[Instance]) -> list[Instance]:
    """Return the instances of an app that are enabled."""
    return [each for each in instances if explicit_spec(each, app).is_enabled is not False]


def without_secrets(text: str, release: Release, instances: Iterable[Instance] = ()) -> str:
    """Mask and shorten an application's text for a reason, which every caller can read."""
    for spec in {release.before.spec, release.after.spec, *(each.spec for each in instances)}:
        text = masked_text(text, spec.secrets)
    return text[:ERROR_CHARS_MAX].replace("\0", "").encode(errors="replace").decode()
