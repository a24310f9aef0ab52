"""Performs the plan of ``cyme apply``.

With ``--rolling``, the change of an app is a release that the command waits for, and instances
whose own parameters change restart a few at a time. The first failure ends the plan.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import groupby
from typing import TYPE_CHECKING

from cyme.cli.exits import BadUsage, CommandFailed, Exit, error_text, exit_of
from cyme.cli.releases import ROLLED, roll_out
from cyme.cli.restarts import in_batches
from cyme.cli.rows import infos
from cyme.client import fleet
from cyme.client.errors import ClientError
from cyme.client.fleet import Action, Change, Kind, Plan
from cyme.client.fleet.performing import check_unchanged

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def check_rollout(plan: Plan) -> None:
    """Refuse a plan that resets a parameter of an app, as ``cyme set --rolling`` does."""
    for change in plan.changes:
        if change.kind is not Kind.APP or change.action is not Action.UPDATE:
            continue
        reset = [name for name in ROLLED if change.parameters.get(name, "") is None]
        if reset:
            raise BadUsage(
                f"The file resets {', '.join(sorted(reset))} of the app {change.app}, which "
                "--rolling cannot do. Give it a value in the file, or leave out --rolling."
            )


@dataclass
class Rollout:
    """Performs a plan, which ``check_rollout`` has passed if it is rolling."""

    session: CommandSession
    plan: Plan
    is_rolling: bool
    done: list[Change] = field(default_factory=list)

    def perform(self) -> Exit:
        """Return OK. After a failure, return PARTLY if any change was made, else its code."""
        for (kind, app), group in groupby(self.plan.changes, self._rolled):
            changes = list(group)
            try:
                match kind:
                    case Kind.APP:
                        code = self._app(changes[0])
                    case Kind.INSTANCE:
                        code = self._instances(app, changes)
                    case _:
                        code = self._at_once(changes)
            except (ClientError, CommandFailed) as exc:
                self.session.warn(error_text(exc))
                code = exit_of(exc)
            if code is not Exit.OK:
                return Exit.PARTLY if self.done else code
        return Exit.OK

    def _rolled(self, change: Change) -> tuple[Kind | None, str]:
        """Return the kind and the app of a change that is waited for; nothing for the others."""
        is_restarted = f"{change.app}/{change.name}" in self.plan.restarts
        if (
            self.is_rolling
            and change.action is Action.UPDATE
            and not ROLLED.isdisjoint(change.parameters)
            and (change.kind is Kind.APP or is_restarted)
        ):
            return change.kind, change.app
        return None, ""

    def _app(self, change: Change) -> Exit:
        check_unchanged(change, self.session.patient_client.apps.get(change.app).info)
        roll_out(self.session, change.app, change.parameters)
        self.done.append(change)
        self._report(change, None)
        return Exit.OK

    def _instances(self, app: str, changes: Sequence[Change]) -> Exit:
        rows = infos(self.session.client.apps.of(app).instances.all())
        stopped = {row.name for row in rows if row.state == "stopped"}
        by_name = {change.name: change for change in changes}
        names = [name for name in by_name if name not in stopped]
        code = in_batches(self.session, names, lambda row: self._one(by_name[row.name]))
        others = [change for change in changes if change.name in stopped]
        return self._at_once(others) if code is Exit.OK else code

    def _one(self, change: Change) -> None:
        outcome = fleet.apply(self.session.patient_client, Plan((change,)))
        if outcome.failed:
            raise outcome.failed[0].error
        self.done.append(change)
        self._report(change, None)

    def _at_once(self, changes: Sequence[Change]) -> Exit:
        outcome = fleet.apply(self.session.patient_client, Plan(tuple(changes)), self._report)
        self.done += outcome.done
        for note in outcome.notes:
            self.session.warn(note)
        return Exit.OK if outcome.is_complete else exit_of(outcome.failed[0].error)

    def _report(self, change: Change, error: ClientError | None) -> None:
        if error is None:
            self.session.info(f"done: {change.title}")
        else:
            self.session.warn(f"failed: {change.title}: {error_text(error)}")
