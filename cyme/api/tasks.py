"""Tasks: their states and results, and the details from worker events."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Annotated, Any, Literal

import falcon
import msgspec

from cyme.api.history.missing_periods import note_missing_periods
from cyme.api.history.task_fields import (
    hidden_from_viewers,
    with_fields,
    with_filters,
)
from cyme.api.history.task_filters import (
    ArgumentSearchReply,
    ChosenTaskParameters,
    TaskFilterParameters,
    argument_search,
    task_filter,
    wanted_tasks,
)
from cyme.api.history.task_links import links_of
from cyme.api.http.problems import StillWaiting
from cyme.api.inputs import Flag, Since, Texts
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.service.service import Service
from cyme.base.text.masking import masked_text, masked_value
from cyme.errors import InvalidRequest
from cyme.models.access import Clearance, Role
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.peers.late_branches import late_branches
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.fields import Shown
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import (
    LIMIT_MAX,
    TaskFilter,
)
from cyme.watching.listing.merging import TaskList
from cyme.watching.listing.orders import TaskOrder
from cyme.watching.tasks import reach
from cyme.watching.tasks.outcomes import masked_outcome

WAIT_S_MAX = 600.0

_NOT_FOR_VIEWERS = "Viewers do not see the arguments and results of tasks."
_NOT_SENT = (
    "No event says when the task was sent. Set task_send_sent_event = True in the senders to see "
    "the time in the queue."
)


class WaitParameters(msgspec.Struct, kw_only=True):
    """How long to wait for a task."""

    timeout: Annotated[
        float,
        msgspec.Meta(
            ge=0, le=WAIT_S_MAX, description=f"a number of seconds from 0 to {WAIT_S_MAX:g}"
        ),
    ] = 60.0


_Filters = with_filters(ChosenTaskParameters)


class SeenTaskParameters(_Filters, kw_only=True):  # type: ignore[misc, valid-type, call-arg]
    """Filters for a list of tasks, including a ``failure`` from ``GET /cluster/failures/``.

    ``sort`` orders all matching tasks, and a minus reverses it. Only ``-at`` has further pages.
    """

    sort: Literal["-at", "at", "-runtime_s", "runtime_s"] = "-at"


class ArgumentSearchParameters(msgspec.Struct, kw_only=True):
    """The tasks to report on; by default, all."""

    app: Texts | None = None
    queue: Texts | None = None
    name: Texts | None = None
    since: Since | None = None
    until: Since | None = None


class TaskCountReply(msgspec.Struct, frozen=True):
    """A number of tasks. If it is not exact, a limit was reached or a branch did not answer."""

    count: int
    is_exact: bool


class MatchCountReply(TaskCountReply, frozen=True):
    """The tasks that match a filter. ``note`` explains which it cannot find, or is null."""

    note: str | None


class StateCountParameters(TaskFilterParameters, kw_only=True):
    """Filters for tasks. With ``all_open``, ``since`` applies only to the tasks that have ended."""

    all_open: Flag = False


class StateCountReply(TaskCountReply, frozen=True):
    """The tasks in one state. A ``SCHEDULED`` task also counts as pending or as received."""

    state: str


class TaskStateReply(msgspec.Struct, frozen=True):
    """The state of a task."""

    uuid: str
    state: str


class TaskResultReply(msgspec.Struct, frozen=True):
    """The outcome of a task. The result of a queued URL is the response that the worker got.

    ``note`` explains why a finished task has no result.
    """

    uuid: str
    state: str
    result: Any
    traceback: str | msgspec.UnsetType = msgspec.UNSET
    note: str | msgspec.UnsetType = msgspec.UNSET


_Listed = with_fields(Shown.IN_LISTS)


class SeenTaskReply(_Listed):  # type: ignore[misc, valid-type]
    """A task as its events show it. Unreported fields are null.

    ``due_at`` is its ETA, or the time of its retry. Its wait counts from then. ``args``, ``kwargs``
    and ``result`` are texts as Celery writes them, with their secrets masked. Viewers do not see
    them, and others only if the app had ``show_arguments`` when the task ran.

    ``own_state`` is the last state that the task has reported with ``update_state`` or
    ``send_event``. ``progress`` has the fields of that report, under the rule for ``result``.
    ``took_s`` is ``runtime_s``, and for a failure the time between its events.
    ``shadow`` is the name that its sender has given this call, and ``name`` the task's own.
    """

    took_s: float | None


class ProgressReply(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a set of tasks."""

    total: int
    succeeded: int
    failed: int


class WorkflowProgressReply(ProgressReply, frozen=True, kw_only=True):
    """The progress of a workflow or a part of it. ``not_sent`` tasks wait for a failed one."""

    not_sent: int


class ChildReply(msgspec.Struct, frozen=True, kw_only=True):
    """A task that another one sent, or that follows it in a chain."""

    uuid: str
    name: str
    state: str
    app: str


class AttemptReply(msgspec.Struct, frozen=True, kw_only=True):
    """One attempt of a task. What its events did not report is null.

    Its ``state`` stays ``STARTED`` if no end was reported. ``next_cause`` is what has started the
    next attempt: Celery's ``retry``, the ``operator`` ``next_by`` at ``next_at``, a ``redelivery``
    by the broker, or ``unknown``. A gap in ``number`` is attempts that the history has dropped.
    ``release`` is the name that its worker reports, and ``release_number`` that of a deploy.
    ``next_uuid`` is the new id, if the operator has sent the task under one.
    """

    number: int
    state: str
    started_at: datetime | None
    ended_at: datetime | None
    worker: str | None
    release: str | None
    release_number: int | None
    exception: str | None
    traceback: str | None
    next_cause: str | None
    next_by: str | None
    next_at: datetime | None
    next_uuid: str | None


_Detailed = with_fields(Shown.ALONE, SeenTaskReply)


class TaskDetailsReply(_Detailed, frozen=True, kw_only=True):  # type: ignore[misc, valid-type, call-arg]
    """All known details of a task.

    ``siblings`` are the members of its group, or the tasks with the same parent. ``workflow`` are
    all tasks of its workflow. Both cover about 1,000 tasks, unless ``is_workflow_whole``. Viewers
    do not see the traceback. ``arguments_note`` and ``result_note`` explain why the arguments, or
    the result of a success, are not known. ``wait_note`` explains why ``waited_s`` lacks the time
    in the queue.

    ``attempts`` begin with the first. Some may be missing unless ``are_attempts_whole``, because
    the history of a branch could not be read. ``successor`` is the new id of its latest failure.
    ``links`` has the URLs that the parameter ``links`` of its app gives, by name.
    """

    attempts: Sequence[AttemptReply]
    are_attempts_whole: bool
    successor: str | None
    waited_s: float | None
    children: Sequence[ChildReply]
    siblings: ProgressReply | None
    workflow: WorkflowProgressReply
    is_workflow_whole: bool
    arguments_note: str | None
    result_note: str | None
    wait_note: str | None
    links: Mapping[str, str]


class WholeArgumentsReply(msgspec.Struct, frozen=True, kw_only=True):
    """The masked arguments in a kept message. ``note`` explains why they are not whole."""

    args: str
    kwargs: str
    note: str | None


class TasksResource(Resource):
    @operation("Show the state of a task", "GET /{app}/query/{task}/state")
    def show_state(self, req: ApiRequest, app: str, task: str) -> TaskStateReply:
        """Show the state of a task; an unknown one is PENDING."""
        outcome = self._service.tasks.outcome(app, task, timeout_s=CALL_TIMEOUT_S)
        return TaskStateReply(task, outcome.state)

    @operation("Show the result of a task", "GET /{app}/query/{task}/result", role=Role.SUPPORT)
    def show_result(self, req: ApiRequest, app: str, task: str) -> TaskResultReply:
        outcome = self._service.tasks.outcome(app, task, timeout_s=CALL_TIMEOUT_S)
        return result_reply(task, shown_outcome(req, self._service, app, task, outcome))

    @operation(
        "Wait for a task and show its result",
        "GET /{app}/query/{task}/wait",
        role=Role.SUPPORT,
        takes=WaitParameters,
    )
    def wait(self, req: ApiRequest, app: str, task: str) -> TaskResultReply:
        wait_s = req.given["timeout"]
        outcome = self._service.tasks.wait(app, task, wait_s=wait_s)
        if not outcome.state.is_final:
            raise StillWaiting(task, outcome.state, wait_s)
        return result_reply(task, shown_outcome(req, self._service, app, task, outcome))

    @operation("List recent tasks", "GET /cluster/tasks", takes=SeenTaskParameters)
    def list_seen(self, req: ApiRequest) -> Sequence[SeenTaskReply]:
        """List the tasks that workers reported, the newest first; ``Link`` has the next page."""
        selection = wanted_tasks(req, self._service)
        with late_branches() as late:
            page = self._page(selection, req.given["sort"])
        if page.cursor is not None:
            query = falcon.to_query_str({**req.params, "cursor": page.cursor})
            req.resp.append_link(f"/cluster/tasks/{query}", "next")
        if late or not page.tasks or self._service.task_reports.absent_branches():
            note_missing_periods(req, self._service, selection, without=late)
        hidden = {} if req.caller.sees_values else hidden_from_viewers(SeenTaskReply)
        return [reply(SeenTaskReply, each, **hidden) for each in page.tasks]

    def _page(self, selection: TaskFilter, sort: str) -> TaskList:
        if sort == "-at":
            return self._service.task_reports.page(selection)
        order = TaskOrder(
            by_runtime=sort.endswith("runtime_s"),
            is_descending=sort.startswith("-"),
            now=self._service.events.now(),
        )
        return TaskList(tasks=tuple(self._service.task_sorting.first(selection, order)))

    @operation("Count the recorded tasks", "GET /cluster/tasks/count", takes=TaskFilterParameters)
    def count_seen(self, req: ApiRequest) -> MatchCountReply:
        wanted = wanted_tasks(req, self._service)
        reports = self._service.task_reports
        note = reports.note_on_unknown_queues(wanted)
        return reply(MatchCountReply, reports.count(wanted), note=note or None)

    @operation(
        "Count the recorded tasks in each state",
        "GET /cluster/tasks/states",
        takes=StateCountParameters,
    )
    def count_states(self, req: ApiRequest) -> Sequence[StateCountReply]:
        wanted = wanted_tasks(req, self._service)
        if wanted.states:
            raise InvalidRequest.of("state", "cannot be chosen, because every state is counted")
        counts = self._service.task_reports.count_states(wanted, all_open=req.given["all_open"])
        return [reply(StateCountReply, each, state=state) for state, each in counts.items()]

    @operation(
        "Show which arguments a search covers",
        "GET /cluster/tasks/arguments",
        takes=ArgumentSearchParameters,
    )
    def show_argument_search(self, req: ApiRequest) -> ArgumentSearchReply:
        search = argument_search(req, self._service)
        if not search.may_search:
            return search
        wanted = task_filter({**req.given, "limit": LIMIT_MAX}, self._service.events.now())
        queues = self._service.vitals.cluster().queues
        return msgspec.structs.replace(
            search,
            cut_note=reach.note_on_gaps(self._service.task_reports.with_gaps(wanted)),
            waiting_note=reach.note_on_waiting(wanted, queues),
        )

    @operation("Show a recent task", "GET /cluster/tasks/{task}")
    def show_seen(self, req: ApiRequest, task: str) -> TaskDetailsReply:
        seen = self._service.task_reports.find(task)
        relatives = self._service.workflows.relatives(seen)
        hidden = {} if req.caller.sees_values else hidden_from_viewers(TaskDetailsReply)
        attempts, are_whole = self._service.task_reports.attempts(seen)
        return reply(
            TaskDetailsReply,
            seen,
            attempts=_attempts(attempts, shows_tracebacks=req.caller.sees_values),
            are_attempts_whole=are_whole,
            successor=self._service.task_reports.successor_of(seen),
            waited_s=seen.waited_s,
            wait_note=_NOT_SENT if seen.sent_at is None and seen.due_at is None else None,
            children=[reply(ChildReply, each._asdict()) for each in relatives.children],
            siblings=relatives.siblings,
            workflow=relatives.workflow,
            is_workflow_whole=relatives.is_whole,
            links=links_of(self._service, seen, [each.started_at for each in attempts]),
            **self._notes_on_values(req, seen),
            **hidden,
        )

    def _notes_on_values(self, req: ApiRequest, seen: TaskSnapshot) -> dict[str, str | None]:
        is_viewer = not req.caller.sees_values
        why = _NOT_FOR_VIEWERS if is_viewer else self._service.task_reports.why_without_values(seen)
        lacks_arguments = is_viewer or not (seen.args or seen.kwargs)
        lacks_result = seen.state == TaskState.SUCCESS and (is_viewer or not seen.result)
        return {
            "arguments_note": why if lacks_arguments else None,
            "result_note": why if lacks_result else None,
        }

    @operation(
        "Show the whole arguments of a failed task",
        "GET /cluster/tasks/{task}/arguments",
        role=Role.SUPPORT,
    )
    def show_arguments(self, req: ApiRequest, task: str) -> WholeArgumentsReply:
        """Read the arguments from the message that the task's worker has kept at the broker."""
        return reply(WholeArgumentsReply, self._service.kept_arguments.read(task, **req.call))


def _attempts(attempts: Sequence[Attempt], *, shows_tracebacks: bool) -> list[AttemptReply]:
    replies = []
    number = 1
    for each in attempts:
        traceback = each.traceback if shows_tracebacks else None
        replies.append(reply(AttemptReply, each, number=number, traceback=traceback))
        number += 1 + each.left_out
    return replies


def with_task_masks(service: Service, app: str, task: str, outcome: TaskOutcome) -> TaskOutcome:
    """Return an outcome with the masks that the task's stored values have."""
    seen = service.task_reports.snapshot(task)
    mask = service.telemetry.values.mask_of(app, seen.instance if seen else None)
    return masked_outcome(outcome, seen, mask)


def shown_outcome(
    req: ApiRequest, service: Service, app: str, task: str, outcome: TaskOutcome
) -> TaskOutcome:
    """Return an outcome; in an error, the app's secrets are masked as in its workers' logs."""
    if req.caller.role < Role.OPERATOR:
        outcome = with_task_masks(service, app, task, outcome)
    if req.caller.clearance is Clearance.ALL or outcome.state is TaskState.SUCCESS:
        return outcome
    secrets = service.find.secrets_of(app)
    return replace(
        outcome,
        result=masked_value(outcome.result, secrets),
        traceback=outcome.traceback and masked_text(outcome.traceback, secrets),
    )


def result_reply(task: str, outcome: TaskOutcome) -> TaskResultReply:
    return TaskResultReply(
        task,
        outcome.state,
        outcome.result,
        msgspec.UNSET if outcome.traceback is None else outcome.traceback,
        outcome.note or msgspec.UNSET,
    )
