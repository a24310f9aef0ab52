"""The workers that Cyme did not start: beside instances in one list, and in warnings."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli.rows import as_rows
from cyme.cli.text.tables import Row
from cyme.client.errors import ClientError, NotFound, NotSupported
from cyme.models.names import WATCHED_APP
from cyme.text.words import does
from cyme.worker_protocol.additions import RULES_ADDITION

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
    if nodes := [row["node"] for row in _of_app(session, app) if queue in row["queues"]]:
        session.warn(
            f"{does(nodes, 'keep')} consuming from {queue}, because a pause reaches only workers "
            f"that Cyme started. 'celery -A APP control cancel_consumer {queue} -d "
            f"{','.join(nodes)}' reaches the others."
        )


def warn_of_limit(session: Session, app: str) -> None:
    nodes_by_reason: dict[str, list[str]] = {}
    for row in _of_app(session, app):
        if reason := _why_unlimited(row, app):
            nodes_by_reason.setdefault(reason, []).append(row["node"])
    for reason, nodes in nodes_by_reason.items():
        session.warn(f"{does(nodes, 'ignore')} the limit, because {reason}")


def _why_unlimited(row: Row, app: str) -> str:
    """Return why a worker ignores the limits of an app; empty if it applies them."""
    lacking = {"limits", RULES_ADDITION}.difference(row.get("additions", ()))
    if "limits" in lacking:
        return (
            "it needs Cyme's addition for limits. 'import cyme_worker.attach' gives that to a "
            "worker, and 'cyme adopt' replaces a worker with an instance."
        )
    if lacking:
        return "the addition that reads it at the broker does not work. See the worker's log."
    if (row["announced_app"] or WATCHED_APP) != app:
        return f"CYME_APP is {row['announced_app'] or 'not set'} there. Set it to {app}."
    return ""


def _of_app(session: Session, app: str) -> list[Row]:
    """Return the unmanaged workers that consume from a queue of an app."""
    with suppress(ClientError):  # the change has succeeded anyway
        return [row for row in present(session) if app in row["apps"]]
    return []
