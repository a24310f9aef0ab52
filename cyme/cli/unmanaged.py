"""The workers that Cyme did not start: beside instances in one list, and in warnings."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.base.text.words import does
from cyme.client.errors import ClientError
from cyme.client.replies.workers import UnmanagedWorkerInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.models.running_workers import RunningWorker


def present(session: CommandSession) -> list[UnmanagedWorkerInfo]:
    """Return the unmanaged workers that have not ended."""
    return [row for row in session.client.unmanaged_workers() if row.state != "gone"]


def is_of(app: str, worker: UnmanagedWorkerInfo) -> bool:
    if worker.is_watched and worker.app:
        return worker.app == app
    return app in {worker.announced_app, *worker.apps}


def _worker(row: UnmanagedWorkerInfo) -> RunningWorker:
    from cyme.models.running_workers import RunningWorker  # noqa: PLC0415 - heavy

    additions = tuple(row.additions)
    return RunningWorker(node=row.node, announced_app=row.announced_app, additions=additions)


def warn_of_pause(session: CommandSession, app: str, queue: str) -> bool:
    """Name the workers that neither read a pause nor get it from a watch; return if any exist."""
    from cyme.models.running_workers import reads_pauses  # noqa: PLC0415 - heavy

    nodes = []
    for row in _of_app(session, app):
        is_reached = reads_pauses(app, _worker(row)) or (row.is_watched and is_of(app, row))
        if queue in row.queues and not is_reached:
            nodes.append(row.node)
    if nodes:
        session.warn(
            f"{does(nodes, 'keep')} consuming from {queue}, because the pause reaches only the "
            f"workers of {app}: instances, attached workers and watched ones. 'celery -A APP "
            f"control cancel_consumer {queue} -d {','.join(nodes)}' reaches the others."
        )
    return bool(nodes)


def warn_of_limit(session: CommandSession, app: str, shown: str, what: str = "the limit") -> bool:
    """Name the workers that ignore a limit, unless the branch's warning has ``shown`` them.

    Return whether there are any.
    """
    from cyme.models.limit_warnings import ignoring_limits  # noqa: PLC0415 - heavy

    workers = {row.node: _worker(row) for row in _of_app(session, app)}
    sentences = ignoring_limits(app, workers, what)
    for sentence in sentences:
        nodes, _, reason = sentence.partition(what)
        if not (nodes in shown and reason in shown):
            session.warn(sentence)
    return bool(sentences)


def _of_app(session: CommandSession, app: str) -> list[UnmanagedWorkerInfo]:
    """Return the unmanaged workers that consume from a queue of an app."""
    with suppress(ClientError):  # the change has succeeded anyway
        return [row for row in present(session) if app in row.apps]
    return []
