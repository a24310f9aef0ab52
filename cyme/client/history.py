"""The methods of the client for what a cluster keeps of its past."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from cyme.client.calls import Calls, value_of
from cyme.client.replies.backups import BackupInfo
from cyme.client.replies.cluster import AuditInfo, MissingPeriodInfo

if TYPE_CHECKING:
    from datetime import datetime
    from pathlib import Path

ENTRIES_IN_A_PAGE_MAX = 500


class HistoryMethods:
    """A part of ``Client``. For ``since`` and ``until``, a number is seconds ago."""

    _calls: Calls

    def missing_periods(
        self,
        *,
        app: str | None = None,
        since: float | datetime | None = None,
        until: float | datetime | None = None,
    ) -> list[MissingPeriodInfo]:
        """Return the periods that the task history lacks, each with its ``reason``."""
        query = {"app": app, "since": since, "until": until}
        reply = self._calls.value("GET", "/cluster/tasks/missing/", query=query)
        return [MissingPeriodInfo(each) for each in reply["missing_periods"]]

    def audit(
        self,
        *,
        kind: str | None = None,
        by: str | None = None,
        q: str | None = None,
        since: float | datetime | None = None,
        until: float | datetime | None = None,
        limit: int = 100,
    ) -> AuditInfo:
        """Return the ``entries`` of the audit record, newest first, and its ``missing_periods``.

        ``kind`` is ``change``, ``refusal``, ``secret-read`` or ``sent-task``, and ``by`` is the
        name of a token. This needs the role admin.
        """
        query = {"kind": kind, "by": by, "q": q, "since": since, "until": until}
        entries: list[Any] = []
        slow: set[str] = set()
        while True:
            query["limit"] = min(limit - len(entries), ENTRIES_IN_A_PAGE_MAX)
            page = value_of(self._calls.page("/cluster/audit/", query, slow))
            self._calls.check_whole(slow)
            entries += page["entries"]
            if page["cursor"] is None or len(entries) >= limit:
                return AuditInfo({"entries": entries, "missing_periods": page["missing_periods"]})
            query["cursor"] = page["cursor"]

    def backup(self, file: str | Path, *, history: bool = True) -> BackupInfo:
        """Save the cluster in a private file; return its ``bytes`` and ``warnings``.

        An earlier file stays until the new one is complete. This needs the role admin, and raises
        ``OSError`` if the file cannot be written.
        """
        from cyme.client.backups import download  # noqa: PLC0415 - few callers need tarfile

        return download(self._calls, file, history=history)
