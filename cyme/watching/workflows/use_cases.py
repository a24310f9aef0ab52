"""Use cases that show a workflow, and continue it after a failure.

A continue is a retry with a check in front. So the event leader does it, one at a time for each
broker, from the messages that workers keep. ``cyme.inside.programs.sender.chords`` explains why a
chord's callback then runs once.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec import Struct

from cyme.base.text.corrections import Correction
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CannotContinue, Conflict, NotFound
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.models.tasks import KeptDetails
from cyme.peers.remote import remote
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.workflows import WorkflowTask, workflow_task
from cyme.watching.cancelling.file import CancelledTasks
from cyme.watching.retrying.rules import TaskRetry
from cyme.watching.retrying.use_cases import RATE_DEFAULT, TaskRetries
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import SELECTED_MAX
from cyme.watching.workflows.chords import CONTINUE_TIMEOUT_S, WORKFLOW_TIMEOUT_S, Chords
from cyme.watching.workflows.facts import WorkflowFacts
from cyme.watching.workflows.rules import continuing, gaps
from cyme.watching.workflows.rules.drawing import Row, period_of, rows_of
from cyme.watching.workflows.rules.relatives import Relatives, relatives_of
from cyme.watching.workflows.rules.shape import (
    FAILED,
    UNKNOWN,
    Progress,
    Shape,
    progress_of,
    shape_of,
)

#: The details of one task count this many of its relatives, because the page polls them.
RELATIVES_MAX: Final = 1_000

#: The timeout for gathering those, in seconds.
RELATIVES_S: Final = 2.0


class Workflow(Struct, frozen=True, kw_only=True):
    """A workflow as it is drawn. ``ended_at`` is now while one of its tasks is under way."""

    uuid: str
    state: str
    began_at: float
    ended_at: float
    progress: Progress
    is_whole: bool
    may_continue: bool
    rows: Sequence[Row]


class Continued(Struct, frozen=True, kw_only=True):
    """A continue, or its forecast.

    Attributes:
        tasks: The failed tasks that run again.
        following: The tasks that were not sent, and follow those.
        chords: The chords that wait for their tasks again.
        left_out: The failed tasks that cannot run again.
    """

    tasks: int
    following: int
    chords: int
    left_out: int
    retry: TaskRetry


class Workflows(UseCases):
    def __init__(
        self,
        context: Context,
        facts: WorkflowFacts,
        retries: TaskRetries,
        chords: Chords,
        cancelled: CancelledTasks,
        missing_periods: MissingPeriods,
    ) -> None:
        super().__init__(context)
        self._facts = facts
        self._retries = retries
        self._chords = chords
        self._cancelled = cancelled
        self._missing_periods = missing_periods

    def show(self, uuid: str, *, members: int) -> Workflow:
        """Return the workflow of a task or a group, with at most ``members`` of each group."""
        shape, is_whole = self._shape(uuid)
        now = self._clock.wall()
        progress = progress_of(shape.steps.values())
        began_at, ended_at = period_of(shape.steps.values(), now) or (now, now)
        tasks = [
            *(step.task for step in shape.steps.values() if step.task),
            *shape.unlocks.values(),
        ]
        drops = self._missing_periods.drops()
        is_unknown = gaps.may_have_ended(progress.state, tasks, drops)
        return Workflow(
            uuid=uuid,
            state=UNKNOWN if is_unknown else progress.state,
            began_at=began_at,
            ended_at=ended_at,
            progress=progress,
            is_whole=is_whole and not (is_unknown or gaps.may_lack_tasks(tasks, drops)),
            may_continue=continuing.may_continue(shape),
            rows=rows_of(shape, focus=uuid, members=members, now=now),
        )

    def relatives(self, task: TaskSnapshot) -> Relatives:
        gathered = self._facts.gather(task.uuid, limit=RELATIVES_MAX, timeout_s=RELATIVES_S)
        own = gathered.tasks.setdefault(task.uuid, workflow_task(task, task.app, task.instance))
        return relatives_of(own, list(gathered.tasks.values()), is_whole=gathered.is_whole)

    def below(self, roots: Sequence[str], limit: int) -> list[WorkflowTask]:
        """Return about ``limit`` of the tasks that have one of some roots."""
        return self._facts.with_roots(roots, limit=limit, timeout_s=WORKFLOW_TIMEOUT_S)

    def _shape(self, uuid: str) -> tuple[Shape, bool]:
        gathered = self._facts.gather(uuid, limit=SELECTED_MAX, timeout_s=WORKFLOW_TIMEOUT_S)
        if not gathered.tasks:
            why = "Use the id of a group, or of a task that a worker has reported."
            if not gathered.is_whole:
                why = "It may be in the history of a branch that did not answer."
            raise NotFound.of("workflow", uuid, why)
        return shape_of(gathered.tasks.values()), gathered.is_whole

    # --- continuing ------------------------------------------------------------------------------

    def continue_if_awaited(
        self, uuid: str, correction: Correction | None = None, *, caller: Caller, timeout_s: float
    ) -> TaskRetry | None:
        """Continue a workflow whose chord waits only for this task or group; else return None."""
        require(caller, Role.OPERATOR, "run tasks again")
        tasks = self._facts.gather(uuid, limit=SELECTED_MAX, timeout_s=WORKFLOW_TIMEOUT_S).tasks
        shape = shape_of(tasks.values())
        if continuing.is_all_that_failed(shape, uuid):
            with suppress(CannotContinue):  # the task itself may still be able to run again
                return self._ask_leader(
                    uuid, shape, RATE_DEFAULT, caller, timeout_s, correction
                ).retry
        return None

    def continue_(self, uuid: str, *, rate: float, dry_run: bool, caller: Caller) -> Continued:
        """Run the failed tasks of a workflow again, so that the rest follows.

        If they were run again already, this returns that answer, and sends nothing.

        Raises:
            Conflict: It cannot continue, or nothing has failed. Nothing was sent.
        """
        require(caller, Role.OPERATOR, "run tasks again")
        shape, _ = self._shape(uuid)
        rate = 0.0 if dry_run else rate
        try:
            return self._ask_leader(uuid, shape, rate, caller, CONTINUE_TIMEOUT_S)
        except Conflict:
            if (earlier := self._first_answer(uuid, caller)) is None:
                raise
            return earlier

    def _first_answer(self, uuid: str, caller: Caller) -> Continued | None:
        shape, _ = self._shape(uuid)  # another request may have continued it meanwhile
        if continuing.lacks_callback(shape):
            return None  # a plain retry may have sent its tasks, and that continues no chord
        tasks = [step.task for step in shape.steps.values() if step.task]
        failed = {task.uuid for task in tasks if task.state in FAILED}
        app = next(filter(None, (self._records.app(task.app) for task in tasks)), None)
        if app is None:
            return None
        uuids = [task.uuid for task in tasks]
        retry = self._retries.first_answer(self._find.broker_of(app), uuids, failed, caller)
        if retry is None:
            return None
        return Continued(tasks=retry.repeated, following=0, chords=0, left_out=0, retry=retry)

    def _ask_leader(
        self,
        uuid: str,
        shape: Shape,
        rate: float,
        caller: Caller,
        timeout_s: float,
        correction: Correction | None = None,
    ) -> Continued:
        task = continuing.candidates(shape)[0]
        instance = self._records.instance(task.instance)
        broker = self._find.broker_of(instance or self._chords.app_of(task))
        ask = partial(
            self._leaders.ask,
            broker=broker,
            uuid=uuid,
            rate=rate,
            caller=caller,
            timeout_s=timeout_s,
        )
        if correction is None:
            return ask(broker, self.continue_workflow_here)
        return ask(broker, self.continue_corrected_here, correction=correction)

    @remote(writes=True)
    def continue_workflow_here(
        self, broker: Broker, uuid: str, rate: float, *, caller: Caller, timeout_s: float
    ) -> Continued:
        """A plain continue, which a leader of the release before this one can do too."""
        return self.continue_corrected_here(
            broker, uuid, rate, None, caller=caller, timeout_s=timeout_s
        )

    @remote(writes=True, since=(0, 8))
    def continue_corrected_here(
        self,
        broker: Broker,
        uuid: str,
        rate: float,
        correction: Correction | None,
        *,
        caller: Caller,
        timeout_s: float,
    ) -> Continued:
        """Continue a workflow on one broker. A ``rate`` of 0 only checks."""
        deadline = self._deadlines.after(timeout_s)
        shape, _ = self._shape(uuid)
        tasks = continuing.candidates(shape)
        cancelled = {
            task.uuid
            for task in tasks
            if any(each in self._cancelled for each in (task.uuid, task.group, task.outer_group))
        }
        decided: list[continuing.Continuation] = []

        def choose(kept: Mapping[str, KeptDetails]) -> Collection[str]:
            decided.append(plan := continuing.continuation(shape, kept, cancelled))
            if correction is not None and not (uuid in plan.uuids and kept[uuid].shape):
                raise continuing.final(f"the message of its task {uuid} cannot be corrected")
            if plan.chords:
                self._chords.reopen(self._chords.app_of(tasks[0]), plan, not rate, deadline)
            return plan.uuids

        retry = self._retries.retry_chosen(
            broker,
            [task.uuid for task in tasks],
            choose,
            rate=rate,
            correction=correction,
            caller=caller,
            timeout_s=self._deadlines.left_s(deadline),
        )
        [plan] = decided
        return Continued(
            tasks=plan.tasks,
            following=plan.following,
            chords=len(plan.chords),
            left_out=plan.left_out,
            retry=retry,
        )
