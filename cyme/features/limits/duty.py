"""Keeps the limits of each app in a file, from which its workers on this branch read them."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import gevent

from cyme.errors import InvalidRequest
from cyme.features.limits.rules import KIND, limits_in, workers_file
from cyme.greenlets.threads import in_thread
from cyme.models.records import App, Policy, Record
from cyme.store.files import replace_file
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

#: A file that could not be written is tried again after this long, in seconds.
RETRY_S: Final = 5.0


class LimitFiles:
    """A ``Part``. It has a greenlet only while a file is out of date."""

    def __init__(self, directory: Path, records: RecordStore) -> None:
        self._directory = directory
        self._records = records
        self._written: dict[str, str | None] = {}
        self._outdated: set[str] = set()
        self._writer: gevent.Greenlet[..., None] | None = None

    def start(self) -> None:
        """Bring all files up to date before any worker starts, and follow the records."""
        self._records.listen(self._on_records)
        self._written = dict.fromkeys(path.stem for path in self._directory.glob("*.json"))
        for app in {*self._written, *(each.name for each in self._records.apps())}:
            if not self._write(app):
                self._note(app)

    def stop(self, timeout_s: float) -> None:
        if self._writer is not None:
            self._writer.join(min(timeout_s, 1.0))
            self._writer.kill()

    def _on_records(self, records: Sequence[Record], _is_own: bool) -> None:
        for record in records:
            if isinstance(record, Policy) and record.kind == KIND:
                self._note(record.app)
            elif isinstance(record, App) and self._is_limited(record.name):
                self._note(record.name)  # a policy may arrive before its app, or outlast it

    def _is_limited(self, app: str) -> bool:
        return app in self._written or bool(self._records.policies_of(app, KIND))

    def _note(self, app: str) -> None:
        self._outdated.add(app)
        if self._writer is None or self._writer.dead:
            self._writer = gevent.spawn(self._write_outdated)

    def _write_outdated(self) -> None:
        while self._outdated:
            app = self._outdated.pop()
            if not self._write(app):
                self._outdated.add(app)
                gevent.sleep(RETRY_S)

    def _write(self, app: str) -> bool:
        if not self._is_limited(app):
            return True

        def write() -> None:
            self._directory.mkdir(mode=0o700, exist_ok=True)
            replace_file(self._directory / f"{app}.json", text)

        try:
            text = workers_file(app, limits_in(self._records.policies_of(app, KIND)))
            if text != self._written.get(app):
                in_thread(write)
                self._written[app] = text
        except (OSError, InvalidRequest) as exc:  # a later Cyme may know other rates
            logger.warning("The workers of the app %r keep their earlier limits: %s", app, exc)
            return isinstance(exc, InvalidRequest)
        return True
