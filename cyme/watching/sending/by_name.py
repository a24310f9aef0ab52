"""Use cases that send tasks by name, in the way that their application would."""

from __future__ import annotations

import difflib
import json
from collections.abc import Mapping, Sequence
from typing import Any
from uuid import uuid4

from cyme.base.greenlets.rate_limit import RateLimit
from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, InvalidRequest
from cyme.models.access import Caller, Role, require
from cyme.models.prepared_tasks import Sending
from cyme.models.records import EPOCH_STAMP, App, Queue, QueueName
from cyme.models.tasks import TaskRequest
from cyme.peers.remote import remote
from cyme.values import replace
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.sending.access import check_may_send
from cyme.watching.workers.use_cases import Workers

#: Maximum number of suggestions for an unknown task name.
PROPOSED_MAX = 3

#: Rate limit for the events of sent tasks: the burst size, and events per second.
RECORDED_AT_ONCE = 50
RECORDED_PER_S = 0.1

#: A task for watched workers goes to Celery's default queue unless the caller names another.
USUAL_QUEUE = "celery"


def undeclared(queue: Queue) -> Queue:
    """Return a watched queue as one that the sender does not create: an exclusive one.

    Cyme does not know its options. On RabbitMQ, a queue that it created with other options would
    keep the workers from starting.
    """
    return replace(queue, options=json.dumps({"exclusive": True}))


def id_of(sending: Sending, task: str) -> str:
    """Return the id of the task that the application sent; raise ``Conflict`` if none."""
    if not sending.id:
        raise Conflict(f"The application did not send {task}: {sending.why.rstrip('.')}.")
    return sending.id


class TaskSending(UseCases):
    def __init__(
        self,
        context: Context,
        applications: Applications,
        telemetry: TaskMonitor,
        gateway: TaskGateway,
        workers: Workers,
    ) -> None:
        super().__init__(context)
        self._applications = applications
        self._telemetry = telemetry
        self._gateway = gateway
        self._workers = workers
        self._recorded = RateLimit(RECORDED_AT_ONCE, RECORDED_PER_S)
        self._unrecorded = 0

    def send(
        self,
        app: str,
        name: str,
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
        *,
        queue: str | None = None,
        countdown_s: float | None = None,
        eta: float | None = None,
        expires_s: float | None = None,
        expires: float | None = None,
        priority: int | None = None,
        task_id: str | None = None,
        is_unchecked: bool = False,
        caller: Caller,
        timeout_s: float,
    ) -> str:
        """Send a task and return its id.

        The application's settings for the task apply: its route, serializer, priority and limits.
        ``queue`` is required for an app without an application of its own. ``eta`` and ``expires``
        are Unix times. With ``is_unchecked``, the task and its queue need not be known, as in
        Celery's ``send_task``.

        Raises:
            Conflict: The application sent nothing, for example because the task waits already.
        """
        require(caller, Role.OPERATOR, "send tasks")
        check_may_send(caller, name)
        if countdown_s is not None and eta is not None:
            raise InvalidRequest.of(
                "eta", "cannot be combined with countdown; send only one of them"
            )
        record = self._find.app(app)
        deadline = self._deadlines.after(timeout_s)
        self._applications.insist_on(record, timeout_s)
        now = self._clock.wall()
        source = self._applications.source_of(record)
        is_watched = self._workers.is_watched_app(app)
        has_usual_queue = is_unchecked or (is_watched and self._records.queue(app, USUAL_QUEUE))
        if source is None and queue is None and has_usual_queue:
            queue = USUAL_QUEUE
        request = TaskRequest(
            id=task_id or self.new_id(app, timeout_s=timeout_s),
            name=name,
            arguments=json.dumps([list(args), dict(kwargs or {})]),
            queue=queue,
            eta=eta if countdown_s is None else now + countdown_s,
            expires=expires if expires_s is None else now + expires_s,
            priority=priority,
            is_unchecked=is_unchecked,
        )
        if source is None:
            self._embedded.check_reached(record)
            self._send_plainly(record, request, timeout_s)
        else:
            if not is_unchecked:
                self._check_name(record, name, timeout_s)
            if queue is not None and not is_unchecked:
                self._find.destination(app, queue)  # or a typo would create a queue
            left_s = self._deadlines.left_s(deadline)
            sent_as = self._applications.at(
                record, self.apply_task_here, request=request, timeout_s=left_s
            )
            request = replace(request, id=sent_as)
        self._record(app, request, caller)
        return request.id

    def new_id(self, app: str, *, timeout_s: float) -> str:
        """Return an id for a task of an app. That may load its application."""
        record = self._find.app(app)
        self._applications.insist_on(record, timeout_s)
        has_application = self._applications.source_of(record) is not None
        # An id that a branch generates identifies the result as one that Cyme keeps.
        return str(uuid4()) if has_application else self._gateway.new_id()

    @remote(writes=True)
    def apply_task_here(self, app: App, request: TaskRequest, *, timeout_s: float) -> str:
        source = self._applications.sender_of(app, timeout_s)
        sending = self._gateway.send_by_application(source, request, timeout_s=timeout_s)
        return id_of(sending, request.name)

    def _record(self, app: str, request: TaskRequest, caller: Caller) -> None:
        """Record who sent a task, with a rate limit so that bulk senders cannot fill the log."""
        if not self._recorded.take(self._clock.monotonic()):
            self._unrecorded += 1
            return
        others = self._unrecorded
        self._unrecorded = 0
        action = f"task {request.name}{f' and {others} others' if others else ''} sent"
        self._writes.record("tasks.sent", caller, action, app=app, uuid=request.id)

    def _send_plainly(self, app: App, request: TaskRequest, timeout_s: float) -> None:
        queue = self._plain_destination(app, request)
        broker = self._find.broker_of(app)
        self._gateway.send_task(
            request,
            broker=broker,
            result_backend=self._applications.results_of(app),
            queue=queue,
            timeout_s=timeout_s,
        )
        self._telemetry.note_sent(
            broker, uuid=request.id, name=request.name, app=app.name, queue=queue.name, url=""
        )

    def _plain_destination(self, app: App, request: TaskRequest) -> Queue:
        if request.is_unchecked and request.queue is not None:
            return undeclared(Queue(app=app.name, name=QueueName(request.queue), stamp=EPOCH_STAMP))
        queue = self._find.destination(app.name, request.queue)
        if not self._workers.is_watched_app(app.name):
            return queue
        task_names = self._workers.watched_tasks(self._find.broker_of(app), app.name)
        _check_among(sorted(task_names), request.name, "no watched worker has the")
        return undeclared(queue)

    def _check_name(self, app: App, name: str, timeout_s: float) -> None:
        """Check that an application has a task. Reload changed code before refusing a name."""
        task_names = self._names(app)
        if task_names and name not in task_names:
            self._applications.insist_on(app, timeout_s, is_to_be_current=True)
            task_names = self._names(app)
        _check_among(task_names, name, f"the application of {app.name!r} has no")

    def _names(self, app: App) -> Sequence[str]:
        application = self._find_application(None, app)
        return () if application is None else application.tasks


def _check_among(task_names: Sequence[str], name: str, lack: str) -> None:
    """Refuse a task that workers would discard. Any name passes if no task is known."""
    if task_names and name not in task_names:
        near = difflib.get_close_matches(name, task_names, PROPOSED_MAX, 0.5)
        last = name.rpartition(".")[2]
        near += [each for each in task_names if each.endswith(f".{last}") and each not in near]
        proposed = f"; did you mean {' or '.join(near[:PROPOSED_MAX])}?" if near else ""
        raise InvalidRequest.of("name", f"{lack} task {name!r}{proposed}")
