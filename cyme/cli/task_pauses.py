"""The pause of one task, for ``cyme pause task``, ``cyme resume task`` and the lists of limits."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

from cyme.base.text.words import did_you_mean
from cyme.cli import unmanaged
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.rows import infos
from cyme.client.replies.apps import LimitInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

_TYPE = "task"


def task_in(session: CommandSession, words: Sequence[str], only: str | None) -> str | None:
    """Return the task in ``task NAME`` or ``task/NAME``; None if the words name something else."""
    match words:
        case [word] if word.startswith(f"{_TYPE}/"):
            return word.removeprefix(f"{_TYPE}/")
        case [first, name] if first == _TYPE and (only or not _is_queue(session, name)):
            return name
    if only is not None:
        raise BadUsage("--only applies to a task. Use: task NAME --only tenant=acme.")
    return None


def _is_queue(session: CommandSession, name: str) -> bool:
    """Return whether an app is named ``task`` and has that queue, as in ``pause APP QUEUE``."""
    apps = session.client.apps
    return _TYPE in apps.all_names() and name in apps.of(_TYPE).queues


def pause(session: CommandSession, task: str, only: str | None) -> Exit:
    app = session.need_app()
    limit = session.client.apps.of(app).limits.pause(task, only=only)
    again = f"cyme resume task {shlex.quote(task)} -a {app}"
    session.info(f"{task} is {pause_text(limit)}: '{again}' lets it run again.")
    if limit.warning:
        session.warn(limit.warning)
    is_partial = unmanaged.warn_of_limit(session, app, limit.warning or "", "the pause")
    return Exit.PARTLY if is_partial else Exit.OK


def resume(session: CommandSession, task: str, only: str | None) -> None:
    limits = session.client.apps.of(session.need_app()).limits
    paused = [each.name for each in infos(limits.all()) if pause_text(each)]
    limit = limits.resume(task, only=only)
    if task not in paused:  # after a typo, the task that was meant stays paused
        session.info(f"{task} was not paused.{did_you_mean(task, paused)}")
        return
    within = "" if limit.is_deleted else ", within its limit"
    if still := pause_text(limit):
        session.info(f"The pause for {only} has ended. {task} is still {still}.")
    else:
        session.info(f"{task} runs again{within}.")


def pause_text(limit: LimitInfo) -> str:
    """Return a pause in words, such as ``paused for tenant=acme``; empty if there is none."""
    if limit.is_paused:
        return "paused"
    return f"paused for {', '.join(limit.paused_for)}" if limit.paused_for else ""
