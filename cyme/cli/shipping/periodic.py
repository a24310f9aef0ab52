"""Offers and takes over the periodic tasks of an app after its deploy."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from cyme.base.text.words import counted, listed
from cyme.cli import environment
from cyme.cli.exits import Exit
from cyme.client.errors import ClientError
from cyme.client.replies.apps import TakenOverInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: Celery adds this entry by itself.
CLEANUP = "celery.backend_cleanup"


def offer(session: CommandSession, app: str) -> bool:
    """Return whether the user wants Cyme to send the periodic tasks."""
    try:
        entries = session.client.apps.of(app).schedules.take_over(dry_run=True)
    except ClientError as exc:
        session.warn(f"Cyme cannot read the periodic tasks: {exc.detail}")
        return False
    _warn_of_unsent(session, [each for each in entries if each.done == "refused"])
    if not (names := _sent(entries)):
        return False
    session.info(f"The application has periodic tasks: {listed(names)}.")
    question = "Send them from now on? Stop Celery's beat first, if one runs"
    if environment.may_ask() and click.confirm(question, err=True):
        return True
    session.info(f"'cyme take-over {app}' sends them in place of Celery's beat.")
    return False


def take_over(session: CommandSession, app: str) -> int:
    entries = session.client.apps.of(app).schedules.take_over()
    session.info(f"Cyme sends {counted(len(_sent(entries)), 'periodic task')}.")
    _warn_of_unsent(session, entries)
    is_whole = all(each.done != "refused" for each in entries)
    return Exit.OK if is_whole else Exit.PARTLY


def _warn_of_unsent(session: CommandSession, entries: Sequence[TakenOverInfo]) -> None:
    for each in entries:
        if each.done == "refused":
            session.warn(f"{each.entry} is not sent: {each.why}")
        elif each.done == "stops":
            session.warn(f"{each.entry} runs only in beat.")


def _sent(entries: Sequence[TakenOverInfo]) -> list[str]:
    sent = (each.entry for each in entries if each.done not in {"refused", "stops"})
    return [name for name in sent if name != CLEANUP]
