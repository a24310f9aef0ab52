"""Actions on tasks: send, retry, cancel and limit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated, Any

from msgspec import Meta, Struct

from cyme.api.history.missing_periods import note_missing_periods
from cyme.api.history.task_filters import ChosenTaskParameters, TaskFilterParameters, wanted_tasks
from cyme.api.inputs import (
    Delay,
    Expiry,
    Flag,
    JsonList,
    JsonObject,
    Moment,
    Name,
    Text,
    Texts,
    whole,
)
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.replies import path_of, reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.base.text.corrections import Correction
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.watching.cancelling.use_cases import CANCEL_TIMEOUT_S
from cyme.watching.limits.per_worker import LIMITS, TaskType
from cyme.watching.retrying.corrections import RERUN_TIMEOUT_S
from cyme.watching.retrying.rules import RerunOptions
from cyme.watching.retrying.use_cases import RATE_DEFAULT
from cyme.watching.tasks.use_cases import SELECTED_MAX

Count = Annotated[int, whole(1, SELECTED_MAX)]
Rate = Annotated[
    float, Meta(gt=0, le=10_000, description="a number of tasks a second over 0, up to 10000")
]
Seconds = Annotated[float, Meta(gt=0, le=31_622_400, description="a number of seconds over 0")]


class SendParameters(Struct, kw_only=True):
    """A task to send, and when it is to run."""

    name: Annotated[str, Meta(min_length=1, max_length=255, description="the name of a task")]
    args: JsonList | None = None
    kwargs: JsonObject | None = None
    queue: Text | None = None
    countdown: Delay | None = None
    eta: Moment | None = None
    expires: Expiry | None = None
    priority: Annotated[int, whole(0, 255)] | None = None


class CorrectionParameters(Struct, kw_only=True):
    """``args`` replace all positional arguments, and ``kwargs`` only those that they name.

    ``positions`` replace single positional arguments, as ``{"2": "EUR"}`` does the second. ``drop``
    removes keyword arguments. A mask keeps the value at its place. ``force`` is that of a retry.
    ``dry_run`` sends nothing, and returns the task as Cyme may show it.
    """

    args: JsonList | None = None
    positions: JsonObject | None = None
    kwargs: JsonObject | None = None
    drop: Texts | None = None
    queue: Text | None = None
    force: Flag = False
    dry_run: Flag = False


class RetryParameters(ChosenTaskParameters, kw_only=True):
    """The failed tasks to run again, and how many to send per second.

    ``anew`` also sends the tasks without a kept message, from their recorded arguments. ``force``
    also sends those that an earlier request may have sent before it was cut off, and by its id a
    task whose chord cannot continue now.
    """

    limit: Count = SELECTED_MAX
    rate: Rate = RATE_DEFAULT
    anew: Flag = False
    force: Flag = False
    dry_run: Flag = False


class RetryByIdParameters(Struct, kw_only=True):
    """The same options as in a retry by filter."""

    anew: Flag = False
    force: Flag = False


class CancelParameters(Struct, kw_only=True):
    """Whether to end the task if it is running, and its app if several may use its id."""

    app: Name | None = None
    terminate: Flag = False


class CancelAllParameters(TaskFilterParameters, kw_only=True):
    """Which tasks are cancelled. A dry run's ``selection`` narrows them to those it counted."""

    limit: Count = SELECTED_MAX
    terminate: Flag = False
    dry_run: Flag = False
    selection: Text | None = None


class LimitParameters(Struct, kw_only=True):
    """Celery's limits of a task. Null removes a limit."""

    rate_limit: Text | None = None
    time_limit: Seconds | None = None
    soft_time_limit: Seconds | None = None


class TaskSentReply(Struct, frozen=True):
    """A task that was sent."""

    uuid: str


class RerunReply(Struct, frozen=True, kw_only=True):
    """Who has run a failure again, when, and under which id."""

    successor: str
    by: str
    at: datetime


class CorrectionReply(Struct, frozen=True, kw_only=True):
    """A corrected task. ``uuid`` is the id under which it runs, or null after a dry run.

    Only a dry run has ``args`` and ``kwargs``, unless Cyme has not recorded them. A mask stands for
    each argument that is masked, known only in part, or no JSON. With ``is_kept``, the task comes
    from its kept message, and its workflow goes on. With ``is_in_chord``, the callback of its chord
    needs a continue. With ``is_repeated``, an earlier request has sent it, as ``rerun`` says.
    """

    uuid: str | None
    app: str
    name: str
    args: Sequence[Any] | None
    kwargs: Mapping[str, Any] | None
    queue: str | None
    is_kept: bool
    is_in_chord: bool
    is_repeated: bool
    rerun: RerunReply | None


class ChosenTaskReply(Struct, frozen=True, kw_only=True):
    """A task that an action takes, with the beginning of its masked arguments."""

    uuid: str
    name: str
    args: str | None
    kwargs: str | None


class TaskRetryReply(Struct, frozen=True, kw_only=True):
    """The progress of a retry on one broker. ``not_kept`` is known only at its end.

    ``tasks`` are the first 50 that a dry run would send. Viewers do not see them. ``recorded`` of
    the tasks without a kept message can be sent ``anew``. Beside the ``matched`` ones, it leaves
    out the ``expected`` errors, and the ``repeated`` failures that were run again already. A retry
    by id names its ``rerun``, or the earlier one. With ``is_partial``, more tasks may match.
    """

    id: str
    branch: str
    broker: str
    by: str
    dry_run: bool
    rate: float
    state: str
    reason: str
    began_at: datetime
    ended_at: datetime | None
    matched: int
    kept: int
    sent: int
    succeeded: int
    refused: int
    unsure: int
    not_kept: int | None
    in_chord: int
    cancelled: int
    gave_way: int
    tasks: Sequence[ChosenTaskReply]
    repeated: int
    expected: int
    recorded: int
    anew: bool
    rerun: RerunReply | None
    is_partial: bool


class RetriedReply(Struct, frozen=True):
    """A task or a group that is retried, and the progress on each broker."""

    uuid: str
    retries: Sequence[TaskRetryReply]


class CancelledReply(Struct, frozen=True, kw_only=True):
    """The result of a cancel, or with ``dry_run`` its forecast.

    ``count`` tasks will not run, or were ended: ``terminated`` of them. ``running`` tasks go on,
    and ``missed`` ones ran while the cancel was on its way. ``unread`` messages in RabbitMQ were
    not counted, and are cancelled if they match. At most ``out_of_reach`` more tasks may match and
    run. ``unreached`` are brokers that did not answer. ``warnings`` explain all of that.
    ``selection`` names the tasks that the dry run of a search has counted. ``tasks`` are the
    first 50 that it takes.

    Only a cancel by id has an ``outcome``. The task will not run after ``waiting``, ``discarded``,
    ``terminated`` and ``already-cancelled``. It had started with ``running`` and ``ended``, and may
    still run with ``uncertain``. With ``not-found`` and ``not-searched``, the id is only
    remembered. With ``group``, the counts have the outcome.
    """

    outcome: str | None
    count: int
    terminated: int
    running: int
    missed: int
    unread: int
    out_of_reach: int
    unreached: Sequence[str]
    is_complete: bool
    warnings: Sequence[str]
    selection: str | None
    tasks: Sequence[ChosenTaskReply]


class TaskTypeReply(Struct, frozen=True, kw_only=True):
    """A task of an application, and its limits in the ``workers`` that reported it.

    ``differing`` names the limits that are not the same in all of them.
    """

    name: str
    rate_limit: str | None
    time_limit: float | None
    soft_time_limit: float | None
    workers: int
    differing: Sequence[str]
    note: str


class TaskActionsResource(Resource):
    @operation("List the tasks of an application", "GET /{app}/tasks")
    def list_types(self, req: ApiRequest, app: str) -> Sequence[TaskTypeReply]:
        """List the tasks of an app's application, with the limits that its workers report."""
        tasks = self._service.task_limits.list(app, timeout_s=CALL_TIMEOUT_S)
        return [_task_type(task) for task in tasks]

    @operation("Send a task", "POST /{app}/tasks", takes=SendParameters, statuses=(202,))
    def send(self, req: ApiRequest, app: str) -> TaskSentReply:
        given = req.given
        if queue := given.get("queue"):
            app = QueueApps(self._service, req).of_declaration(app, queue)
        expires = given.get("expires")
        uuid = self._service.task_sending.send(
            app,
            given["name"],
            given.get("args") or (),
            given.get("kwargs") or {},
            queue=given.get("queue"),
            countdown_s=given.get("countdown"),
            eta=_seconds(given.get("eta")),
            expires_s=None if isinstance(expires, datetime) else expires,
            expires=_seconds(expires),
            priority=given.get("priority"),
            **req.call,
        )
        req.resp.set_header("Location", path_of(app, "query", uuid, "state"))
        return TaskSentReply(uuid)

    @operation("Change the limits of a task", "PUT /{app}/tasks/{name}", takes=LimitParameters)
    def limit(self, req: ApiRequest, app: str, name: str) -> TaskTypeReply:
        """Change the limits of a task in the running workers, until each of them restarts."""
        changes = {limit: req.given[limit] for limit in LIMITS if limit in req.given}
        if not changes:
            raise InvalidRequest(f"Name a limit to change: {', '.join(LIMITS)}.")
        task = self._service.task_limits.change(app, name, changes, **req.call)
        note = "It lasts until a worker restarts. Set it in the application to make it permanent."
        if task.silent:
            note += f" Workers that did not confirm it, and may keep the old limits: {task.silent}."
        return _task_type(task, note)

    @operation("Show the progress of retries of failed tasks", "GET /cluster/tasks/retry")
    def list_retries(self, req: ApiRequest) -> Sequence[TaskRetryReply]:
        """List the latest retries of all branches, the newest first."""
        retries = self._service.task_retries.retries()
        hidden = {} if req.caller.role >= Role.SUPPORT else {"tasks": ()}
        own = (each for each in retries if each.is_for(req.caller))
        return [reply(TaskRetryReply, each, **hidden) for each in own]

    @operation(
        "Run failed tasks again",
        "POST /cluster/tasks/retry",
        takes=RetryParameters,
        statuses=(202,),
    )
    def retry_all(self, req: ApiRequest) -> Sequence[TaskRetryReply]:
        """Run all matching failed tasks again, or count them with ``dry_run``."""
        wanted = wanted_tasks(req, self._service)
        note_missing_periods(req, self._service, wanted)
        retries = self._service.task_retries.retry_all(
            wanted,
            rate=req.given["rate"],
            dry_run=req.given["dry_run"],
            options=_options(req),
            **req.call,
        )
        return [reply(TaskRetryReply, each) for each in retries]

    @operation("Stop a retry that is under way", "DELETE /cluster/tasks/retry")
    def stop_retries(self, req: ApiRequest) -> Sequence[TaskRetryReply]:
        """Stop all running retries. Unsent tasks stay at the broker."""
        stopped = self._service.task_retries.stop_all(**req.call)
        return [reply(TaskRetryReply, each) for each in stopped]

    @operation(
        "Run a failed task again",
        "POST /cluster/tasks/{task}/retry",
        takes=RetryByIdParameters,
        statuses=(202,),
    )
    def retry(self, req: ApiRequest, task: str) -> RetriedReply:
        """Run a failed task again, or the failed tasks of the group with that id."""
        retries = self._service.retries_by_id.retry(
            task, _options(req), caller=req.caller, timeout_s=RERUN_TIMEOUT_S
        )
        return RetriedReply(task, [reply(TaskRetryReply, each) for each in retries])

    @operation(
        "Send a failed task with corrected arguments",
        "POST /cluster/tasks/{task}/correct",
        takes=CorrectionParameters,
        statuses=(200, 202),
    )
    def correct(self, req: ApiRequest, task: str) -> CorrectionReply:
        """Run a failed task again, and change only the arguments that the request names."""
        corrections = self._service.corrections
        if req.given["dry_run"]:
            call, is_kept = corrections.call_of(task, **req.call)
            req.resp.status = 200
            unsent = {"uuid": None, "rerun": None, "is_repeated": False, "is_in_chord": False}
            return reply(CorrectionReply, call, is_kept=is_kept, **unsent)
        names = ("args", "positions", "kwargs", "drop", "queue")
        correction = Correction.of(task, **{name: req.given.get(name) for name in names})
        corrected = corrections.correct(
            correction, force=req.given["force"], caller=req.caller, timeout_s=RERUN_TIMEOUT_S
        )
        req.resp.status = 202
        return reply(
            CorrectionReply,
            corrected,
            uuid=corrected.rerun.successor,
            app=corrected.task.app,
            name=corrected.task.name,
            queue=correction.queue or corrected.task.queue,
            args=None,  # a reply must not repeat the secrets that the caller has entered
            kwargs=None,
        )

    @operation(
        "Cancel tasks", "POST /cluster/tasks/cancel", takes=CancelAllParameters, statuses=(200, 202)
    )
    def cancel_all(self, req: ApiRequest) -> CancelledReply:
        """Cancel all unfinished tasks that match, or count them with ``dry_run``."""
        cancelled = self._service.task_cancelling.cancel_all(
            wanted_tasks(req, self._service),
            terminate=req.given["terminate"],
            dry_run=req.given["dry_run"],
            selection=req.given.get("selection"),
            caller=req.caller,
            timeout_s=CANCEL_TIMEOUT_S,
        )
        req.resp.status = 200 if req.given["dry_run"] else 202
        return reply(CancelledReply, cancelled)

    @operation(
        "Cancel a task",
        "POST /cluster/tasks/{task}/cancel",
        takes=CancelParameters,
        statuses=(202,),
    )
    def cancel(self, req: ApiRequest, task: str) -> CancelledReply:
        """Cancel a task, or the tasks of a group; with ``terminate`` running ones are ended."""
        cancelled = self._service.task_cancelling.cancel(
            task,
            app=req.given.get("app"),
            terminate=req.given["terminate"],
            caller=req.caller,
            timeout_s=CANCEL_TIMEOUT_S,
        )
        return reply(CancelledReply, cancelled)


def _options(req: ApiRequest) -> RerunOptions:
    return RerunOptions(anew=req.given["anew"], force=req.given["force"])


def _task_type(task: TaskType, note: str = "") -> TaskTypeReply:
    return reply(TaskTypeReply, task, **{**dict.fromkeys(LIMITS), **task.limits}, note=note)


def _seconds(given: object) -> float | None:
    return given.timestamp() if isinstance(given, datetime) else None
