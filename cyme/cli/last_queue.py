"""Warns if an instance loses its last queue, because it then takes those of its application."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.base.text.words import does, listed
from cyme.cli.rows import infos
from cyme.client.errors import ClientError
from cyme.client.replies.workers import InstanceInfo, WorkerInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def warn_of_deletion(session: CommandSession, app: str, queues: Collection[str]) -> None:
    """Warn before some queues of an app are deleted by force."""
    with suppress(ClientError):  # the deletion reports an error of the branch
        warn(session, infos(session.client.apps.of(app).instances.all()), queues)


def warn_of_cancel(session: CommandSession, instance: str, queues: Collection[str] | None) -> None:
    """Warn before an instance stops consuming from some of its queues, or from all (None)."""
    with suppress(ClientError):  # as above
        warn(session, [session.client.instances.get(instance).info], queues)


def application_of(row: WorkerInfo) -> str | None:
    """Return what names the application of an app or an instance; None for Cyme's own."""
    return row.celery_app or row.worker_command


def warn(
    session: CommandSession, rows: Iterable[InstanceInfo], lost: Collection[str] | None = None
) -> None:
    """Warn of the instances of one app that lose some queues, or all (None), and keep none."""
    left = [
        row
        for row in rows
        if application_of(row) and row.queues and (lost is None or {*row.queues} <= {*lost})
    ]
    if not left:
        return
    names = [row.name for row in left]
    usual = ""
    with suppress(ClientError):
        app = session.client.apps.get(left[0].app).info
        if all(application_of(row) == application_of(app) for row in left):
            usual = listed(session.client.apps.of(app.name).application().consumed)
    session.warn(
        f"Without a queue of {'its' if len(names) == 1 else 'their'} own, {does(names, 'consume')} "
        f"from the queues of the application{f': {usual}' if usual else ''}. 'cyme stop "
        f"{' '.join(names)}' prevents that."
    )
