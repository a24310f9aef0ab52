"""Keeps the limits of each app in a file, from which its workers on this branch read them.

The file also names the tasks that only one code of a release knows.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.errors import InvalidRequest
from cyme.models.records import App, Policy, Record, Release
from cyme.models.releases import AwaitedTasks, awaited_tasks
from cyme.store.records import RecordStore
from cyme.store.shared_files import replace_shared_file
from cyme.watching.limits.rules import KIND, limits_in, workers_file
from cyme.worker_protocol.limits.awaited import awaited_limit

logger = logging.getLogger(__name__)

#: A file that could not be written is tried again after this long, in seconds.
RETRY_S: Final = 5.0


class LimitFiles(PeriodicTask):
    def __init__(self, directory: Path, records: RecordStore) -> None:
        super().__init__(self._write_outdated, period_s=self._pause_s, what="writing limits")
        self._directory = directory
        self._records = records
        self._written: dict[str, str | None] = {}
        self._outdated: set[str] = set()

    def start(self) -> None:
        """Bring all files up to date before any worker starts, and follow the records."""
        self._records.listen(self._on_records)
        self._written = dict.fromkeys(path.stem for path in self._directory.glob("*.json"))
        self._outdated = {*self._written, *(each.name for each in self._records.apps())}
        self._write_outdated()
        super().start()

    def _pause_s(self) -> float | None:
        return RETRY_S if self._outdated else None

    def _on_records(self, records: Sequence[Record], _is_own: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind == KIND:
                self._note(record.app)
            elif isinstance(record, App) and self._is_limited(record.name):
                self._note(record.name)  # a policy may arrive before its app, or outlast it
            elif isinstance(record, Release) and self._is_limited(record.app):
                self._note(record.app)

    def _is_limited(self, app: str) -> bool:
        has_entries = self._records.policies_of(app, KIND) or self._awaited(app) is not None
        return app in self._written or bool(has_entries)

    def _awaited(self, app: str) -> AwaitedTasks | None:
        is_released = self._records.release(app) is not None  # and not a deleted app of that name
        return awaited_tasks(self._records.releases_of(app)) if is_released else None

    def _note(self, app: str) -> None:
        self._outdated.add(app)
        self.wake()

    def _write_outdated(self) -> None:
        apps = self._outdated
        self._outdated = set()
        self._outdated.update([app for app in apps if not self._write(app)])

    def _text(self, app: str) -> str:
        limits = limits_in(self._records.policies_of(app, KIND))
        awaited = self._awaited(app)
        if awaited is None:
            return workers_file(app, limits)
        entry = awaited_limit(app, awaited.names, awaited.reported)
        return workers_file(app, limits, entry._asdict())

    def _write(self, app: str) -> bool:
        if not self._is_limited(app):
            return True

        def write() -> None:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            replace_shared_file(self._directory / f"{app}.json", text)

        try:
            text = self._text(app)
            if text != self._written.get(app):
                in_thread(write)
                self._written[app] = text
        except (OSError, InvalidRequest) as exc:  # a later Cyme may know other rates
            logger.warning("The workers of the app %r keep their earlier limits: %s", app, exc)
            return isinstance(exc, InvalidRequest)
        return True
