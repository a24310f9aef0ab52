"""A correction is a retry by id that changes some arguments.

The kept message is its source, so the other arguments and the rest of the workflow stay as they
are. Without one, the task is sent anew from its recorded arguments.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec import Struct

from cyme.base.text.calls import keywords_in, positional_in
from cyme.base.text.corrections import Correction
from cyme.base.text.urls import MASK
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, DeadlineExceeded
from cyme.models.access import Caller, Role, require
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.retrying import rules
from cyme.watching.retrying.arguments import KeptArguments
from cyme.watching.retrying.by_id import RetriesById
from cyme.watching.retrying.recorded import RecordedCalls
from cyme.watching.retrying.rules import Call, Rerun, RerunOptions
from cyme.watching.sending.access import check_may_send
from cyme.watching.tasks.use_cases import TaskReports

#: The timeout of a request that may have to load the application, in seconds.
RERUN_TIMEOUT_S: Final = 90.0


class Corrected(Struct, frozen=True, kw_only=True):
    """The answer to a correction. With ``is_repeated``, an earlier request has sent it."""

    task: TaskSnapshot
    rerun: Rerun
    is_repeated: bool
    is_kept: bool  # whether this request has sent it from its kept message
    is_in_chord: bool  # whether the callback of a chord will not run all the same


class Corrections(UseCases):
    def __init__(
        self,
        context: Context,
        by_id: RetriesById,
        kept_arguments: KeptArguments,
        recorded: RecordedCalls,
        task_reports: TaskReports,
    ) -> None:
        super().__init__(context)
        self._by_id = by_id
        self._kept_arguments = kept_arguments
        self._recorded = recorded
        self._task_reports = task_reports

    def call_of(self, uuid: str, *, caller: Caller, timeout_s: float) -> tuple[Call, bool]:
        """Return what may be shown of a failed task's call, and whether its message is the source.

        Raises:
            Conflict: The task has not failed, or Cyme does not know what it was.
        """
        require(caller, Role.OPERATOR, "send tasks")
        call = self._recorded.as_recorded(self._task_reports.find(uuid))
        kept = None
        with suppress(Conflict):
            kept = self._kept_arguments.read(uuid, caller=caller, timeout_s=timeout_s)
        if kept is None or kept.shape is None:
            return call, False
        args = positional_in(kept.args)
        if args is None or len(args) != kept.shape.count:
            args = [MASK] * kept.shape.count
        shown = keywords_in(kept.kwargs) or {}
        kwargs = {name: shown.get(name, MASK) for name in kept.shape.names}
        return replace(call, args=args, kwargs=kwargs), True

    def correct(
        self, correction: Correction, *, force: bool = False, caller: Caller, timeout_s: float
    ) -> Corrected:
        """Run a failed task again with other arguments.

        Raises:
            Conflict: It has not failed, or was run again already in another way.
            InvalidRequest: The correction does not fit it, or lacks an argument that is not known.
        """
        require(caller, Role.OPERATOR, "send tasks")
        task = self._task_reports.find(correction.uuid)
        if not (task.app and task.name) or task.url:
            raise Conflict(f"The history lacks the app, the name or the request of {task.uuid!r}.")
        check_may_send(caller, task.name)
        if correction.queue is not None:
            self._find.destination(task.app, correction.queue)  # or a typo would create a queue
        options = RerunOptions(anew=True, force=force, correction=correction)
        retries = self._by_id.retry(task.uuid, options, caller=caller, timeout_s=timeout_s)
        answer = next((each for each in retries if each.rerun is not None), None)
        if answer is None or answer.rerun is None:
            raise DeadlineExceeded("The task is still being sent. Repeat this to get the answer.")
        rules.check_same_correction(task.uuid, answer.rerun, correction)
        return Corrected(
            task=task,
            rerun=answer.rerun,
            is_repeated=not answer.sent,
            is_kept=bool(answer.kept),
            is_in_chord=bool(answer.in_chord),
        )
