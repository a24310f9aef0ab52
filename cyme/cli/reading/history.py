"""Reads the audit record, and the periods that an answer from the past lacks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyme.cli.exits import BadUsage
from cyme.cli.reading.row_filter import RowFilter
from cyme.client.replies.cluster import AuditEntryInfo, MissingPeriodInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

_ENTRIES = 100


def read_audit(
    session: CommandSession, row_filter: RowFilter
) -> tuple[list[AuditEntryInfo], list[MissingPeriodInfo]]:
    """Return the entries, and the missing periods."""
    if row_filter.names or session.given.app:
        raise BadUsage("Choose entries with --by, --kind, or --search and the name of an object.")
    record = session.client.audit(
        kind=row_filter.kind,
        by=row_filter.by,
        q=row_filter.text,
        since=row_filter.since,
        until=row_filter.until,
        limit=row_filter.limit or _ENTRIES,
    )
    return list(record.entries), list(record.missing_periods)


def read_missing_periods(session: CommandSession, row_filter: RowFilter) -> list[MissingPeriodInfo]:
    """Return the periods that the task history lacks."""
    return session.patient_client.missing_periods(
        app=session.app, since=row_filter.since, until=row_filter.until
    )
