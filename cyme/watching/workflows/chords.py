"""Makes failed chords wait for the members that are about to run again."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from cyme.brokers.task_interfaces import TaskGateway
from cyme.controller.applications import Applications
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.records import App
from cyme.models.tasks import KeptChord, KeptDetails
from cyme.peers.remote import remote
from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.tasks.use_cases import SELECTED_MAX
from cyme.watching.workflows.facts import WorkflowFacts
from cyme.watching.workflows.rules import continuing
from cyme.watching.workflows.rules.shape import shape_of

#: The timeouts for gathering a workflow, and for a continue, in seconds. A database needs a query
#: for each result of a chord.
WORKFLOW_TIMEOUT_S: Final = 10.0
CONTINUE_TIMEOUT_S: Final = 90.0


class Chords(UseCases):
    def __init__(
        self,
        context: Context,
        facts: WorkflowFacts,
        applications: Applications,
        gateway: TaskGateway,
    ) -> None:
        super().__init__(context)
        self._facts = facts
        self._applications = applications
        self._gateway = gateway

    def reopen_for(self, kept: Mapping[str, KeptDetails], *, is_dry_run: bool) -> set[str]:
        """Reopen the chords that wait only for some kept tasks, and return their tasks' ids."""
        deadline = self._deadlines.after(CONTINUE_TIMEOUT_S)
        members = {uuid for uuid, details in kept.items() if details.chords}
        awaited: set[str] = set()
        while members and self._deadlines.left_s(deadline):
            uuid = members.pop()
            tasks = self._facts.gather(uuid, limit=SELECTED_MAX, timeout_s=WORKFLOW_TIMEOUT_S).tasks
            members.difference_update(tasks)
            with suppress(CymeError):  # the retry reports the members of such a chord
                shape = shape_of(tasks.values())
                app = self.app_of(continuing.candidates(shape)[0])
                plan = continuing.continuation(
                    shape, {it: kept[it] for it in tasks if it in kept}, ()
                )
                self.reopen(app, plan, is_dry_run, deadline)
                awaited.update(plan.uuids)
        return awaited

    def app_of(self, task: WorkflowTask) -> App:
        if (app := self._records.app(task.app)) is None:
            raise continuing.final(f"its task {task.uuid} belongs to no app that Cyme knows")
        return app

    def reopen(
        self, app: App, plan: continuing.Continuation, is_dry_run: bool, deadline: float
    ) -> None:
        if self._applications.source_of(app) is None:
            raise continuing.without_application(app.name)
        self._applications.at(
            app,
            self.reopen_chords_here,
            chords=tuple(plan.chords),
            again=tuple(plan.again),
            is_dry_run=is_dry_run,
            timeout_s=self._deadlines.left_s(deadline),
        )

    @remote(writes=True)
    def reopen_chords_here(
        self,
        app: App,
        chords: tuple[KeptChord, ...],
        again: tuple[str, ...],
        is_dry_run: bool,
        *,
        timeout_s: float,
    ) -> None:
        source = self._applications.sender_of(app, timeout_s)
        refusal = self._gateway.reopen_chords(
            source, chords, again, is_dry_run=is_dry_run, timeout_s=timeout_s
        )
        if refusal is not None:
            raise continuing.refusal(refusal.group, refusal.why, may_pass=refusal.may_pass)
