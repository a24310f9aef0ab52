"""The retry of one task, or of one group, by its id."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Protocol

from cyme.base.text.corrections import Correction
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict
from cyme.models.access import Caller, Role, require
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.listing.filters import TaskFilter
from cyme.watching.retrying import rules
from cyme.watching.retrying.facts import RetryFacts
from cyme.watching.retrying.rules import PLAIN, RerunOptions, TaskRetry
from cyme.watching.retrying.use_cases import RATE_DEFAULT, TaskRetries
from cyme.watching.tasks.use_cases import SELECTED_MAX, TaskReports


class WaitingChords(Protocol):
    """What a retry needs of ``watching.workflows``, which itself builds on retries."""

    def continue_if_awaited(
        self, uuid: str, correction: Correction | None, *, caller: Caller, timeout_s: float
    ) -> TaskRetry | None:
        """Continue a workflow whose chord waits only for this task or group; else return None."""


class RetriesById(UseCases):
    def __init__(
        self,
        context: Context,
        retries: TaskRetries,
        facts: RetryFacts,
        chords: WaitingChords,
        task_reports: TaskReports,
        cancelled: CancelledTasks,
    ) -> None:
        super().__init__(context)
        self._retries = retries
        self._facts = facts
        self._chords = chords
        self._task_reports = task_reports
        self._cancelled = cancelled

    def retry(
        self, uuid: str, options: RerunOptions = PLAIN, *, caller: Caller, timeout_s: float
    ) -> Sequence[TaskRetry]:
        """Run a failed task again, or the failed tasks of a group."""
        require(caller, Role.OPERATOR, "run tasks again")
        correction = options.correction
        continued = None
        try:
            # A plain retry would use up the last message that has the chord's callback.
            continued = self._chords.continue_if_awaited(
                uuid, correction, caller=caller, timeout_s=timeout_s
            )
        except Conflict:
            if not options.force:
                raise
        if continued is not None and rules.is_accepted([continued]):
            return [continued]
        seen = self._task_reports.snapshot(uuid)
        if correction is None:  # that gives a cancelled task a new id
            self._check_not_cancelled(uuid, seen)
        members = TaskFilter(group=uuid, limit=SELECTED_MAX)
        if seen is None and self._has_any(members):
            return self._retries.retry_all(
                members,
                rate=RATE_DEFAULT,
                dry_run=False,
                options=options,
                caller=caller,
                timeout_s=timeout_s,
            )
        task_filter = rules.filter_of_task(seen)
        retries = self._retries.ask_leaders(
            task_filter,
            uuid=uuid,
            rate=RATE_DEFAULT,
            options=options,
            caller=caller,
            timeout_s=timeout_s,
        )
        if rules.is_accepted(retries):
            return retries
        raise rules.refusal(uuid, seen, retries, partial(self._facts.why_not_kept, task_filter))

    def _check_not_cancelled(self, uuid: str, seen: TaskSnapshot | None) -> None:
        if uuid in self._cancelled:
            raise Conflict(
                f"The task {uuid!r} was cancelled, and workers discard it. Send it as a new task."
            )
        if seen is not None and seen.group in self._cancelled:
            raise Conflict(f"The group of the task {uuid!r} was cancelled. Send it as a new task.")

    def _has_any(self, task_filter: TaskFilter) -> bool:
        return bool(self._task_reports.recent(replace(task_filter, limit=1)))
