"""Workflows: a chain, a group or a chord as one thing."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated

from msgspec import Struct

from cyme.api.inputs import Flag, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.api.task_actions import Rate, TaskRetryReply
from cyme.api.tasks import WorkflowProgressReply
from cyme.features.retrying.use_cases import RATE_DEFAULT
from cyme.features.workflows.rules.drawing import MEMBERS_DEFAULT, MEMBERS_MAX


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
    failed task, and else ``PLANNED``.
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
    progress: WorkflowProgressReply | None


class WorkflowReply(Struct, frozen=True, kw_only=True):
    """A workflow. It is not whole if it has over 50,000 tasks, or if a branch did not answer."""

    uuid: str
    state: str
    began_at: datetime
    ended_at: datetime
    progress: WorkflowProgressReply
    is_whole: bool
    may_continue: bool
    rows: Sequence[WorkflowRowReply]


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
    @operation("Show a workflow", "GET /cluster/workflows/{task}", takes=WorkflowParameters)
    def show(self, req: ApiRequest, task: str) -> WorkflowReply:
        """Show the workflow of a task or a group, as rows for a tree or a time axis."""
        workflow = self._service.workflows.show(task, members=req.given["members"])
        return reply(WorkflowReply, workflow)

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
