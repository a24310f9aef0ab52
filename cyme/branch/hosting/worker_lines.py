"""``--log-workers``: copies the logs of this branch's workers to standard output.

Workers still write to their files. So a slow reader of the output delays neither a worker nor the
branch, and the copy catches up later.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import gevent
from gevent.lock import BoundedSemaphore

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.threads import in_thread
from cyme.base.text.masking import masked_text
from cyme.branch.logs import without_secrets
from cyme.errors import InvalidRequest
from cyme.hosting.supervisor.celery_multi.log_rotation import LogLimits, tend
from cyme.hosting.supervisor.celery_multi.logs import WorkerLogFiles
from cyme.models.latest import Latest
from cyme.models.worker_log import LogPosition
from cyme.store.records import RecordStore

LOG_READ_PERIOD_S: Final = 0.5
#: This many present and earlier secrets of each instance are masked.
SECRETS_MAX: Final = 1024

_LOST: Final = "(some lines were rotated away before they were copied)"


class WorkerLines(PeriodicTask):
    """Writes each new line of the logs in a directory, after the name of its instance.

    Args:
        secrets_of: Returns the secret values that an instance has now.
    """

    def __init__(
        self, directory: Path, descriptor: int, secrets_of: Callable[[str], Collection[str]]
    ) -> None:
        super().__init__(self._round, period_s=self._pause_s, what="copying the logs of workers")
        self._directory = directory
        self._descriptor = descriptor
        self._secrets_of = secrets_of
        #: A worker still has its secrets after its instance was changed or deleted.
        self._secrets: dict[str, Latest[str, None]] = {}
        self._files = WorkerLogFiles(directory)
        self._positions: dict[str, LogPosition | None] = {}
        self._copying = BoundedSemaphore(1)
        self._is_behind = False

    def start(self) -> None:
        # An earlier run has written the lines that exist already.
        for name in self._names():
            with suppress(InvalidRequest):
                piece = self._files.begin(name, lines=0, since=None, whole=False)
                self._positions[name] = piece.position
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Copy the last lines, which show how the workers ended."""
        # The lock keeps the stop from interrupting a round in the middle of a line.
        with gevent.Timeout(timeout_s, False), self._copying:
            super().stop(timeout_s)
            for name in self._names():
                with suppress(OSError):
                    tend(self._directory / name, LogLimits(bytes_max=0))
            while self._copy():
                pass
        super().stop(timeout_s)

    def _pause_s(self) -> float:
        return 0.0 if self._is_behind else LOG_READ_PERIOD_S

    def _round(self) -> None:
        self._is_behind = False
        with self._copying:
            self._is_behind = self._copy()

    def _copy(self) -> bool:
        """Copy one piece of each log, so that none starves; return whether more is waiting."""
        self._positions = {name: self._positions.get(name) for name in self._names()}
        self._secrets = {name: self._known_secrets(name) for name in self._positions}
        is_behind = False
        for name in self._positions:
            with suppress(InvalidRequest):  # no instance can have this name, as with lost+found
                is_behind |= self._copy_piece(name)
        return is_behind

    def _known_secrets(self, name: str) -> Latest[str, None]:
        secrets = self._secrets.get(name) or Latest[str, None](SECRETS_MAX)
        for secret in self._secrets_of(name):
            secrets[secret] = None
        return secrets

    def _copy_piece(self, name: str) -> bool:
        position = self._positions[name]
        if not self._files.has_more(name, position):
            return False
        if position is None:
            piece = self._files.begin(name, lines=None, since=None, whole=False)
        else:
            piece = self._files.read(name, position, whole=False)
        self._positions[name] = piece.position
        masked = masked_text(piece.text.decode(), self._secrets[name])
        lines = [*([_LOST] if piece.lost else []), *masked.splitlines()]
        text = "".join(f"{name} | {without_secrets(line)}\n" for line in lines)
        in_thread(partial(_write, self._descriptor, text.encode()))
        return bool(piece.read_bytes and piece.left_bytes)

    def _names(self) -> list[str]:
        try:
            return sorted(each.name for each in self._directory.iterdir())
        except OSError:  # no worker has run yet
            return []


def secrets_in_records(records: RecordStore, name: str) -> Collection[str]:
    """Return the secrets of an instance, also those from before a release in progress."""
    instance = records.instance(name)
    return () if instance is None else records.secrets.of(instance.app)


def _write(descriptor: int, data: bytes) -> None:
    with suppress(OSError):  # the reader is gone, and the files still have the lines
        while data:
            data = data[os.write(descriptor, data) :]
