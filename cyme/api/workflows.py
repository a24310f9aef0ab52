"""Workflows: a chain, a group or a chord as one thing."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated

from msgspec import Struct

from cyme.api.history.task_filters import Cursor, task_filter, with_arguments
from cyme.api.inputs import Flag, Since, Text, Texts, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.scopes.queue_apps import QueueApps
from cyme.api.task_actions import Rate, TaskRetryReply
from cyme.api.tasks import WorkflowProgressReply
from cyme.values import replace
from cyme.watching.retrying.use_cases import RATE_DEFAULT
from cyme.watching.workflows.listing import LIMIT_DEFAULT, LIMIT_MAX
from cyme.watching.workflows.rules.drawing import MEMBERS_DEFAULT, MEMBERS_MAX
from cyme.watching.workflows.rules.listing import state_named

#: So many rows of a reply have the arguments of their tasks.
WITH_ARGUMENTS_MAX = 100


class WorkflowListParameters(Struct, kw_only=True):
    """Filters for workflows. ``state`` is ``running``, ``failed`` or ``done``.

    One task of the workflow must match all other filters; in a failed workflow, a failed task.
    ``q`` searches the arguments too, unless the caller is a viewer.
    """

    state: Text | None = None
    app: Texts | None = None
    queue: Texts | None = None
    name: Texts | None = None
    since: Since | None = None
    until: Since | None = None
    q: Text | None = None
    cursor: Cursor | None = None
    limit: Annotated[int, whole(1, LIMIT_MAX)] = LIMIT_DEFAULT


class WorkflowParameters(Struct, kw_only=True):
    """How many members of each group to list. One row sums up the others."""

    members: Annotated[int, whole(1, MEMBERS_MAX)] = MEMBERS_DEFAULT


class ContinueParameters(Struct, kw_only=True):
    """How many tasks to send per second, or whether only to check."""

    rate: Rate = RATE_DEFAULT
    dry_run: Flag = False


class SpanReply(Struct, frozen=True, kw_only=True):
    """A ``wait``, a ``run``, or an earlier ``try`` that failed or asked for a retry."""

    kind: str
    began_at: datetime
    ended_at: datetime


class WorkflowRowReply(Struct, frozen=True, kw_only=True):
    """A ``task``, a ``group``, or the ``more`` tasks that are not listed.

    A row belongs to the last row with a smaller ``depth``. With ``follows``, it waits for the last
    row of its own depth. A step that no worker has reported is ``NOT_SENT`` if it waits for a
    failed task, and else ``PLANNED``. Operators get the recorded ``args`` and ``kwargs`` of the
    first 100 tasks. Without ``has_whole_wait``, no event has told when the task was sent, so its
    first wait may lack the time in the queue.
    """

    kind: str
    depth: int
    follows: bool
    uuid: str | None
    name: str
    app: str | None
    state: str
    retries: int
    exception: str | None
    spans: Sequence[SpanReply]
    has_whole_wait: bool
    progress: WorkflowProgressReply | None
    args: str | None
    kwargs: str | None


class WorkflowReply(Struct, frozen=True, kw_only=True):
    """A workflow. Its state is ``UNKNOWN`` if the events of its open steps may have been dropped.

    It is not whole if it has over 50,000 tasks, if a branch did not answer, or after such a drop.
    """

    uuid: str
    state: str
    began_at: datetime
    ended_at: datetime
    progress: WorkflowProgressReply
    is_whole: bool
    may_continue: bool
    rows: Sequence[WorkflowRowReply]


class ListedWorkflowReply(Struct, frozen=True, kw_only=True):
    """A workflow in a list. ``uuid`` is the id of its first task or group.

    ``names`` are the first five of its tasks. ``progress`` is not exact if it has over 200 tasks,
    or if a branch did not answer. Operators get the recorded ``args`` and ``kwargs`` of its first
    task, unless it begins with a group.
    """

    uuid: str
    names: Sequence[str]
    app: str | None
    state: str
    began_at: datetime
    ended_at: datetime | None
    progress: WorkflowProgressReply
    exception: str | None
    is_exact: bool
    args: str | None
    kwargs: str | None


class WorkflowListReply(Struct, frozen=True, kw_only=True):
    """A page of workflows, back to ``searched_to``; ``cursor`` leads to the next, or is null.

    A page may be short or empty although older workflows match. A workflow whose tasks span several
    pages is on each of them.
    """

    workflows: Sequence[ListedWorkflowReply]
    cursor: str | None
    searched_to: datetime | None
    missing_branches: Sequence[str]


class ContinuedReply(Struct, frozen=True, kw_only=True):
    """A continue, or with ``dry_run`` its forecast.

    ``tasks`` run again, ``following`` come after them, and ``chords`` wait for them again.
    ``left_out`` failed tasks cannot run again. ``retry`` is the progress of the sending.
    """

    tasks: int
    following: int
    chords: int
    left_out: int
    retry: TaskRetryReply


class WorkflowsResource(Resource):
    @operation("List workflows", "GET /cluster/workflows", takes=WorkflowListParameters)
    def list_workflows(self, req: ApiRequest) -> WorkflowListReply:
        """List the chains, groups and chords, by their latest matching task, the newest first."""
        word = req.given.get("state")
        selection = task_filter({**req.given, "state": None}, self._service.events.now())
        apps = QueueApps(self._service, req).of_tasks(selection.apps, selection.queues)
        selection = with_arguments(replace(selection, apps=apps), req, self._service)
        page = self._service.workflow_lists.page(selection, state_named(word) if word else None)
        # JavaScript would round a number of this size.
        cursor = None if page.cursor is None else str(page.cursor)
        arguments = self._arguments(req, [each.uuid for each in page.workflows])
        listed = [reply(ListedWorkflowReply, it, **arguments[it.uuid]) for it in page.workflows]
        return reply(WorkflowListReply, page, workflows=listed, cursor=cursor)

    @operation("Show a workflow", "GET /cluster/workflows/{task}", takes=WorkflowParameters)
    def show(self, req: ApiRequest, task: str) -> WorkflowReply:
        """Show the workflow of a task or a group, as rows for a tree or a time axis."""
        workflow = self._service.workflows.show(task, members=req.given["members"])
        arguments = self._arguments(req, [each.uuid for each in workflow.rows])
        rows = [reply(WorkflowRowReply, each, **arguments[each.uuid]) for each in workflow.rows]
        return reply(WorkflowReply, workflow, rows=rows)

    def _arguments(
        self, req: ApiRequest, uuids: Sequence[str | None]
    ) -> dict[str | None, dict[str, str | None]]:
        """Return the fields ``args`` and ``kwargs`` for each id."""
        fields: dict[str | None, dict[str, str | None]]
        fields = {uuid: {"args": None, "kwargs": None} for uuid in uuids}
        reports = self._service.task_reports
        if not (req.caller.sees_values and reports.keeps_arguments()):
            return fields
        tasks = reports.snapshots(list(filter(None, uuids))[:WITH_ARGUMENTS_MAX])
        own = (each for each in tasks.values() if req.caller.app in {None, "", each.app})
        return fields | {each.uuid: {"args": each.args, "kwargs": each.kwargs} for each in own}

    @operation(
        "Continue a workflow",
        "POST /cluster/workflows/{task}/continue",
        takes=ContinueParameters,
        statuses=(200, 202),
    )
    def continue_(self, req: ApiRequest, task: str) -> ContinuedReply:
        """Run the failed tasks again, so that the rest follows; 409 means that nothing was sent."""
        dry_run = req.given["dry_run"]
        continued = self._service.workflows.continue_(
            task, rate=req.given["rate"], dry_run=dry_run, caller=req.caller
        )
        req.resp.status = 200 if dry_run else 202
        return reply(ContinuedReply, continued)
