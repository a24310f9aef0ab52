"""The outcome of a task with its secrets masked, and the same without masks on purpose."""

from __future__ import annotations

import msgspec

from cyme.api.http.problems import StillWaiting
from cyme.api.operations import CALL_TIMEOUT_S, ApiRequest, Resource, operation
from cyme.api.tasks import (
    TaskResultReply,
    WaitParameters,
    result_reply,
    shown_outcome,
    with_task_masks,
)
from cyme.models.access import Role


class MaskedResultReply(TaskResultReply, frozen=True, kw_only=True):
    """The outcome of a task without its secrets. With ``is_masked``, the caller can reveal more."""

    is_masked: bool


class OutcomesResource(Resource):
    @operation(
        "Wait for a task and show its masked result",
        "GET /{app}/query/{task}/masked",
        role=Role.SUPPORT,
        takes=WaitParameters,
    )
    def wait_masked(self, req: ApiRequest, app: str, task: str) -> MaskedResultReply:
        wait_s = req.given["timeout"]
        outcome = self._service.tasks.wait(app, task, wait_s=wait_s)
        if not outcome.state.is_final:
            raise StillWaiting(task, outcome.state, wait_s)
        shown = with_task_masks(self._service, app, task, outcome)
        fields = msgspec.structs.asdict(result_reply(task, shown))
        return MaskedResultReply(
            **fields, is_masked=shown != outcome and req.caller.role >= Role.OPERATOR
        )

    @operation("Reveal the result of a task", "POST /{app}/query/{task}/reveal", role=Role.OPERATOR)
    def reveal(self, req: ApiRequest, app: str, task: str) -> TaskResultReply:
        """Show the result backend's value without the masks of tasks. The audit records that."""
        outcome = self._service.tasks.outcome(app, task, timeout_s=CALL_TIMEOUT_S)
        return result_reply(task, shown_outcome(req, self._service, app, task, outcome))
