"""Use cases of tasks: queue a URL, and read its outcome."""

from __future__ import annotations

import logging
import time
from collections.abc import Collection
from typing import Final

import gevent

from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.application.launch_variables import RPC_BACKEND
from cyme.controller.applications import Applications
from cyme.controller.statuses import OWNER_REPLY_TIMEOUT_S
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError, InvalidRequest, NotSupported
from cyme.models.access import Caller, Role, require
from cyme.models.records import App, BranchId
from cyme.models.task_events import QUEUED_URL_TASK, exception_class, shown_url
from cyme.models.task_ids import branch_hint, origin_hint
from cyme.models.tasks import SendOptions, TaskOutcome, TaskState, WebhookRequest
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.attempts.heard import WHY_LOST
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.sending.access import check_may_send
from cyme.watching.tasks.use_cases import TaskReports

#: Maximum length of a task id, in characters.
TASK_ID_CHARS_MAX = 255

logger = logging.getLogger(__name__)

#: A wait for a result also checks the task's events at this interval, in seconds.
WAIT_PART_S: Final = 10.0

#: Pause between two checks for the end of a task, in seconds.
TASK_END_POLL_S: Final = 0.25

#: Timeout for an application to load, in seconds.
LOAD_TIMEOUT_S: Final = 60.0

#: A worker stores a result before it sends the event, but the event may arrive this many seconds
#: before the result.
KEPT_AFTER_S: Final = 5.0


class Tasks(UseCases):
    """Queues URLs and reads outcomes. This needs only an app's broker and queue declarations."""

    def __init__(
        self,
        context: Context,
        applications: Applications,
        task_reports: TaskReports,
        telemetry: TaskMonitor,
        gateway: TaskGateway,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._task_reports = task_reports
        self._telemetry = telemetry
        self._gateway = gateway

    def send_url(
        self,
        app: str,
        queue: str,
        request: WebhookRequest,
        options: SendOptions,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> str:
        """Queue an HTTP request for whichever worker consumes from the queue.

        ``queue`` may be ``dq.<instance>`` for one instance of the app. Returns the task's id.
        """
        require(caller, Role.OPERATOR, "queue URLs")
        check_may_send(caller, QUEUED_URL_TASK)
        record = self._find.app(app)
        self._applications.insist_on(record, timeout_s)
        self._embedded.check_reached(record)
        declaration = self._find.destination(app, queue)
        task_id = self._gateway.new_id()
        self._gateway.send(
            task_id,
            broker=self._find.broker_of(record),
            result_backend=self._applications.results_of(record),
            queue=declaration,
            request=request,
            options=options,
            timeout_s=timeout_s,
        )
        self._telemetry.note_sent(
            self._find.broker_of(record),
            uuid=task_id,
            name=QUEUED_URL_TASK,
            app=app,
            queue=declaration.name,
            url=shown_url(request.url),
        )
        return task_id

    def outcome(self, app: str, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return the current outcome of a task. An unknown task is pending."""
        record = self._asked(app, task_id)
        return self._now(record, task_id, self._known(record, task_id, timeout_s=timeout_s))

    def stored_outcome(self, app: str, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return the outcome that the result backend has, whatever the task's events show."""
        return self._known(self._asked(app, task_id), task_id, timeout_s=timeout_s)

    def abort(self, app: str, task_id: str, *, caller: Caller, timeout_s: float) -> None:
        """Ask an ``AbortableTask`` to end. The application must be on this branch."""
        require(caller, Role.OPERATOR, "abort tasks")
        record = self._asked(app, task_id)
        at = self._applications.source_of(record) or self._applications.results_of(record)
        if at is None:
            raise NotSupported(f"The app {app!r} has no result backend to store an abort in.")
        self._gateway.abort(task_id, at, timeout_s=timeout_s)

    def _known(
        self,
        app: App,
        task_id: str,
        *,
        wait_s: float = 0.0,
        timeout_s: float = OWNER_REPLY_TIMEOUT_S,
    ) -> TaskOutcome:
        """Read a task's outcome from its result backend, waiting up to ``wait_s`` for it."""
        # The result of a queued URL is in the backend that Cyme chose, not the application's.
        if origin_hint(task_id) is None and self._applications.source_of(app) is not None:
            return self._applications.at(
                app,
                self.application_outcome_here,
                task_id=task_id,
                wait_s=wait_s,
                timeout_s=wait_s + timeout_s,
            )
        self._applications.insist_on(app, timeout_s)
        holder = self._results_at(app, task_id)
        if wait_s > 0:
            return self._peers.ask(
                holder,
                self.wait_for_task_here,
                app=app,
                task_id=task_id,
                wait_s=wait_s,
                timeout_s=wait_s + timeout_s,
            )
        return self._peers.ask(
            holder, self.outcome_here, app=app, task_id=task_id, timeout_s=timeout_s
        )

    def _now(self, app: App, task_id: str, stored: TaskOutcome) -> TaskOutcome:
        """Correct a stored outcome with the task's events.

        A worker that died stores no state, and an application may keep no results. The stored
        result of a task that is being retried belongs to the earlier run.
        """
        if stored.state is TaskState.SUCCESS:
            return stored
        try:
            seen = self._task_reports.find(task_id)
        except CymeError:
            return stored
        state = TaskState(seen.state)
        if stored.state.is_final:
            runs_again = seen.resent_at is not None and not state.is_final
            return TaskOutcome(state=state) if runs_again else stored
        # A task with an unknown outcome may have replaced itself, and then still gets its result.
        says_nothing = state in {TaskState.PENDING, TaskState.UNKNOWN}
        if says_nothing or stored.state not in (TaskState.PENDING, TaskState.STARTED):
            return stored
        if state is TaskState.LOST:
            return TaskOutcome(state=state, note=WHY_LOST)
        return self._ended(app, stored, seen) if state.is_final else replace(stored, state=state)

    def _ended(self, app: App, stored: TaskOutcome, seen: TaskSnapshot) -> TaskOutcome:
        """Return the outcome of a finished task whose result was not found."""
        if not stored.note and self._clock.wall() - seen.at < KEPT_AFTER_S:
            return stored  # its result is on its way
        again = self._known(app, seen.uuid)
        if again.state.is_final:
            return again
        state = TaskState(seen.state)
        failure = {"exc_type": exception_class(seen.exception or ""), "exc_message": seen.exception}
        missing = "its result was not stored, or has expired"
        if not (self._applications.source_of(app) or self._records.instances_of(app.name)):
            missing = "Cyme lacks the application, which knows where results are stored"
        return TaskOutcome(
            state=state,
            result=failure if state is TaskState.FAILURE else None,
            traceback=seen.traceback,
            note=stored.note or missing,
        )

    @remote(writes=False)
    def outcome_here(self, app: App, task_id: str, *, timeout_s: float) -> TaskOutcome:
        """Return the current outcome of a task whose result backend this branch can reach.

        ``app`` is the calling branch's record.
        """
        return self._gateway.outcome(
            task_id,
            broker=self._find.broker_of(app),
            result_backend=self._applications.results_of(app),
            timeout_s=timeout_s,
        )

    def wait(self, app: str, task_id: str, *, wait_s: float) -> TaskOutcome:
        """Return a task's outcome once it is final, or the current one after ``wait_s``."""
        record = self._asked(app, task_id)
        deadline = time.monotonic() + wait_s
        while True:
            left_s = max(0.0, deadline - time.monotonic())
            outcome = self._known(record, task_id, wait_s=min(left_s, WAIT_PART_S))
            outcome = self._now(record, task_id, outcome)
            left_s = deadline - time.monotonic()
            if outcome.state.is_final or left_s <= 0:
                return outcome
            # An application that keeps no results answers at once, so poll the task's events.
            gevent.sleep(min(left_s, TASK_END_POLL_S))

    @remote(writes=False)
    def wait_for_task_here(
        self, app: App, task_id: str, *, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        """Like ``outcome_here``, but wait up to ``wait_s`` for the task to finish."""
        return self._gateway.wait(
            task_id,
            broker=self._find.broker_of(app),
            result_backend=self._applications.results_of(app),
            timeout_s=min(wait_s, timeout_s),
        )

    @remote(writes=False)
    def application_outcome_here(
        self, app: App, task_id: str, *, wait_s: float, timeout_s: float
    ) -> TaskOutcome:
        """Return what the result backend of a user's application knows of a task."""
        source = self._applications.source_of(app)
        if source is None:
            raise NotSupported(f"The app {app.name!r} has no application to read results from.")
        return self._gateway.application_outcome(
            task_id, source=source, wait_s=min(wait_s, timeout_s), timeout_s=timeout_s
        )

    def late(self, app: str, names: frozenset[str]) -> Collection[str] | None:
        """Return which tasks of an app are acknowledged late; None if that cannot be found out."""
        record = self._records.app(app)
        if record is None or self._applications.source_of(record) is None:
            return ()
        try:
            return self._applications.at(
                record, self.late_tasks_here, names=tuple(sorted(names)), timeout_s=LOAD_TIMEOUT_S
            )
        except CymeError as exc:
            logger.info("cannot find out whether tasks of %s are acknowledged late: %s", app, exc)
            return None

    @remote(writes=False)
    def late_tasks_here(self, app: App, names: tuple[str, ...]) -> tuple[str, ...]:
        """Return which tasks of a user's application are acknowledged only when they are done."""
        source = self._applications.source_of(app)
        return () if source is None else tuple(sorted(self._gateway.late_tasks(source, names)))

    def _results_at(self, app: App, task_id: str) -> BranchId:
        """Return the branch to ask for the result of a task.

        Without a result backend, only the branch that sent the task receives its result. The task
        id identifies that branch. If it identifies no known branch, this branch is asked.
        """
        here = self._records.branch_id
        backend = self._applications.results_of(app)
        if backend is not None and not backend.startswith(RPC_BACKEND):
            return here
        hint = origin_hint(task_id)
        branches = (here, *self._members.ids())  # this one first: clients usually ask the sender
        return next((each for each in branches if branch_hint(each) == hint), here)

    def _asked(self, app: str, task_id: str) -> App:
        if not 1 <= len(task_id) <= TASK_ID_CHARS_MAX or not task_id.isprintable():
            raise InvalidRequest.of(
                "uuid",
                f"must be 1 to {TASK_ID_CHARS_MAX} characters, as returned when the task was "
                "queued",
            )
        return self._find.app(app)
