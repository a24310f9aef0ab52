"""Runs the gate of a release on its first worker.

A gate shows nothing about the release if the broker was down meanwhile, so it is then repeated. The
same goes for a gate without an outcome whose events may have been dropped.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from uuid import uuid4

import gevent

from cyme.brokers.monitors import Brokers
from cyme.brokers.task_interfaces import TaskGateway
from cyme.brokers.urls import settled
from cyme.controller.application.interfaces import Machine
from cyme.controller.application.locations import (
    with_targets,
)
from cyme.controller.application.sources import source_of
from cyme.controller.application.specs import direct_queue_of
from cyme.controller.applications import OWN_PYTHON, Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.controller.workers import WorkerCommands
from cyme.errors import CymeError
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.models.names import node_name
from cyme.models.records import (
    App,
    Instance,
    Release,
)
from cyme.models.tasks import TaskOutcome, TaskRequest, TaskState
from cyme.values import replace
from cyme.watching.history.missing_periods import Span
from cyme.watching.releases.rules.faults import GATE_WAITS_S
from cyme.watching.releases.rules.fleet import GateRun
from cyme.watching.sending.use_cases import Tasks
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports
from cyme.worker_protocol.local_channel import RUN_COMMAND

#: Timeouts for a result backend to answer and for the new code to send the gate, in seconds.
RESULT_S = 10.0
SEND_TIMEOUT_S = 120.0

#: Interval between checks of the gate, in seconds. The gate is sent again after ``RESEND_S``,
#: because its events are lost if the event leader dies.
GATE_POLL_S = 0.5
RESEND_S = 10.0
GATES_MAX = 3

#: A gate is repeated once no event has been dropped for ``RESEND_S``. Cyme gives up when the
#: drops have lasted this many seconds.
BLIND_S_MAX = 300.0

#: A failure counts after this many checks, by which the branch has noticed a broker that is down.
CONFIRMING_POLLS = 4


class ReleaseGate(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        code_checker: CodeChecker,
        task_reports: TaskReports,
        tasks: Tasks,
        workers: WorkerCommands,
        brokers: Brokers,
        gateway: TaskGateway,
        machine: Machine,
        missing_periods: MissingPeriods,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._code_checker = code_checker
        self._task_reports = task_reports
        self._tasks = tasks
        self._workers = workers
        self._brokers = brokers
        self._gateway = gateway
        self._machine = machine
        self._missing_periods = missing_periods

    def runs(self, app: App, release: Release, instance: Instance) -> Iterator[GateRun]:
        """Send the gate to a worker, and yield its progress until it has ended."""
        spec = self._code_checker.new_spec(release, instance.spec)
        app = replace(app, spec=with_targets(spec, self._machine.targets_of(spec)))
        broker = self._find.broker_of(instance)
        began_at = self._clock.monotonic()
        while True:
            view = self._brokers.view_of(broker)
            attempt = () if view.up is False else self._attempt(app, release, instance)
            for run in attempt:
                if run.error:
                    for _ in range(CONFIRMING_POLLS):
                        gevent.sleep(GATE_POLL_S)
                if self._brokers.view_of(broker).since != view.since:
                    break  # the broker was down meanwhile, so this attempt shows nothing
                yield replace(run, waits_s=self._clock.monotonic() - began_at)
                if run.has_ended:
                    return
            yield GateRun(waits_s=self._clock.monotonic() - began_at)
            gevent.sleep(GATE_POLL_S)

    def _attempt(self, app: App, release: Release, instance: Instance) -> Iterator[GateRun]:
        try:
            yield from self._follow(app, release, instance)
        except CymeError as exc:
            yield GateRun(has_ended=True, error=f"it cannot be sent: {exc.detail}")

    def _follow(self, app: App, release: Release, instance: Instance) -> Iterator[GateRun]:
        since = self._clock.wall()
        drop: Span | None = None
        ids = [self._send(app, release, instance)]
        sent_at = free_at = self._clock.monotonic()
        while True:
            gevent.sleep(GATE_POLL_S)
            states = dict(self._state(app, each) for each in ids)
            for state, error in states.items():
                if state.is_final:
                    why = "" if state is TaskState.SUCCESS else error or f"it ended as {state}"
                    yield GateRun(has_ended=True, error=why)
                    return
            now = self._clock.monotonic()
            if drop := self._last_drop(app, since) or drop:
                if drop.until - max(since, drop.since) > BLIND_S_MAX:
                    yield GateRun(has_ended=True, error=_unseen(drop))
                    return
                if self._clock.wall() - drop.until >= RESEND_S:
                    return
                yield GateRun()
                continue
            has_begun = TaskState.STARTED in states
            tasks = self._workers.running_tasks(instance.name, app.name)
            is_idle = tasks is not None and not tasks.count
            if not (has_begun or is_idle):
                free_at = now  # other tasks keep it waiting, which is not its own run time
            may_be_lost = is_idle or not has_begun
            is_overdue = now - sent_at >= RESEND_S
            if may_be_lost and is_overdue and len(ids) < GATES_MAX:
                ids.append(self._send(app, release, instance))
                sent_at = now
            yield GateRun(runs_s=now - free_at)

    def _last_drop(self, app: App, since: float) -> Span | None:
        drops = self._missing_periods.recent_drops(app.name, since=since)
        return max(drops, key=lambda each: each.until, default=None)

    def _send(self, app: App, release: Release, instance: Instance) -> str:
        """Send the gate to one instance. The new code sends it, as the old may lack the task."""
        application = self._find_application(instance, self._records.released_app(instance))
        broker = self._find.broker_of(instance)
        url = app.spec.broker if application and application.broker else settled(broker)
        source = source_of(replace(app.spec, broker=url), OWN_PYTHON)
        queue = direct_queue_of(instance)
        request = TaskRequest(
            id=self._gateway.new_id() if source is None else str(uuid4()),
            name=release.gate or "",
            queue=queue.name,
            expires=self._clock.wall() + GATE_WAITS_S,
        )
        if broker.kind.needs_local_channel:  # where the worker may lack its direct queue
            run = {"name": request.name, "uuid": request.id, "queue": queue.name}
            node = node_name(instance.name, instance.owner)
            self._brokers.control(broker).ask([node], RUN_COMMAND, run, timeout_s=SEND_TIMEOUT_S)
            return request.id
        if source is not None:
            self._gateway.send_by_application(source, request, timeout_s=SEND_TIMEOUT_S)
            return request.id
        backend = self._applications.results_of(app)
        self._gateway.send_task(
            request, broker=broker, result_backend=backend, queue=queue, timeout_s=SEND_TIMEOUT_S
        )
        return request.id

    def _state(self, app: App, task_id: str) -> tuple[TaskState, str]:
        """Return the state and error of a gate, from its events or else from its result."""
        state = TaskState.PENDING
        with suppress(CymeError):
            seen = self._task_reports.find(task_id)
            state = TaskState(seen.state)
            if state is TaskState.UNKNOWN:  # its result may tell, or else another gate
                state = TaskState.STARTED
            if state.is_final:
                return state, seen.exception or ""
        with suppress(CymeError):
            outcome = self._tasks.outcome(app.name, task_id, timeout_s=RESULT_S)
            if outcome.state.is_final:
                return outcome.state, _error_of(outcome)
        return state, ""


def _unseen(drop: Span) -> str:
    return (
        f"Cyme cannot tell how it ended, because its record lacks tasks {drop.period}. With a "
        "result backend, a gate needs no events"
    )


def _error_of(outcome: TaskOutcome) -> str:
    """Return the exception of a failed task. A traceback from events does not end with it."""
    if outcome.state is not TaskState.FAILURE or not isinstance(outcome.result, Mapping):
        return (outcome.traceback or "").strip().rpartition("\n")[2]
    kind = str(outcome.result.get("exc_type") or "")
    message = str(outcome.result.get("exc_message") or "")
    if message.startswith(kind):
        return message
    return f"{kind}: {message}" if message else kind
