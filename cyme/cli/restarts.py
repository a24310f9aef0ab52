"""Restarts instances a few at a time, so that the others keep working."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from cyme.cli import waiting
from cyme.cli.exits import CommandFailed, Exit, error_text, exit_of
from cyme.cli.reading.workers import instance
from cyme.client.errors import ClientError
from cyme.client.replies.workers import InstanceInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def in_batches(
    session: CommandSession, names: Sequence[str], action: Callable[[InstanceInfo], None]
) -> Exit:
    """Restart instances with ``action``. Start a batch when the previous batch's workers run.

    If an instance does not come back, skip the rest. Then return PARTLY, or raise if no batch was
    completed.
    """
    if not names:
        return Exit.OK
    done: list[str] = []
    while len(done) < len(names):
        batch = names[len(done) : len(done) + (session.given.at_a_time or 1)]
        asked: list[str] = []
        try:
            _take(session, batch, action, asked)
        except (ClientError, CommandFailed, KeyboardInterrupt) as exc:
            error = None if isinstance(exc, KeyboardInterrupt) else exc
            if error is not None:
                session.warn(error_text(error))
            session.warn(f"restarted: {', '.join(done) or 'none'}")
            if asked:
                session.warn(f"restart requested, but not running yet: {', '.join(asked)}")
            left = [name for name in names[len(done) :] if name not in asked]
            session.warn(f"not restarted: {', '.join(left) or 'none'}")
            if error is None:
                raise
            if done:
                return Exit.PARTLY
            raise CommandFailed("No instance is known to run again.", exit_of(error)) from exc
        done += batch
    session.info(f"{len(done)} {'instance was' if len(done) == 1 else 'instances were'} restarted.")
    return Exit.OK


def _worker(row: InstanceInfo) -> tuple[object, ...]:
    return row.state, row.since, row.pids


def _take(
    session: CommandSession,
    batch: Sequence[str],
    action: Callable[[InstanceInfo], None],
    asked: list[str],
) -> None:
    """Restart instances and wait for them. Add those that were not refused to ``asked``."""
    before = {}

    def restart(name: str) -> None:
        before[name] = instance(session, name)
        if name not in asked:  # it is already there on a retry
            asked.append(name)
        try:
            action(before[name])
        except ClientError as exc:
            if exc.status is not None:
                asked.remove(name)
            raise

    for name in batch:
        waiting.over_restarts(session, partial(restart, name))
    anew = waiting.runs_anew({name: row.pids for name, row in before.items()})

    def goal(name: str, row: InstanceInfo | None) -> bool:
        if row is not None and row.reason != before[name].reason:
            waiting.check_taken_up(name, row)
        if row is not None and _worker(row) == _worker(before[name]):
            return False  # its branch has not acted yet
        if row is not None and row.state == "backoff":
            raise CommandFailed(
                f"The instance {name} did not come back: {row.reason}. 'cyme logs {name}' "
                "shows its worker's log."
            )
        return anew(name, row)

    waiting.wait_for(session, batch, goal, "running again", before=before.values())
