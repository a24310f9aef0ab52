"""The workers that Cyme did not start: beside instances in one list, and in warnings."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli.rows import as_rows
from cyme.cli.text.tables import Row
from cyme.client.errors import ClientError, NotFound, NotSupported
from cyme.text.words import does

if TYPE_CHECKING:
    from cyme.cli.session import Session


def present(session: Session) -> list[Row]:
    """Return the unmanaged workers that have not ended; none if the branch cannot list them."""
    try:
        rows = as_rows(session.client.unmanaged_workers())
    except (NotFound, NotSupported):
        return []
    return [row for row in rows if row["state"] != "gone"]


def warn_of_pause(session: Session, app: str, queue: str) -> None:
    if nodes := _nodes(session, app, queue):
        session.warn(
            f"{does(nodes, 'keep')} consuming from {queue}, because a pause reaches only workers "
            f"that Cyme started. 'celery -A APP control cancel_consumer {queue} -d "
            f"{','.join(nodes)}' reaches the others."
        )


def warn_of_limit(session: Session, app: str) -> None:
    if nodes := _nodes(session, app):
        session.warn(
            f"{does(nodes, 'ignore')} the limit, because it applies only to workers that Cyme "
            "started. 'cyme adopt' replaces a worker with an instance."
        )


def _nodes(session: Session, app: str, queue: str | None = None) -> list[str]:
    """Return the unmanaged workers that consume from a queue of an app, or from any."""
    with suppress(ClientError):  # the change has succeeded anyway
        rows = (row for row in present(session) if app in row["apps"])
        return [row["node"] for row in rows if queue in {None, *row["queues"]}]
    return []
