"""Writes files for the branch into a folder of the local channel, within a bound."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from itertools import count
from pathlib import Path

from kombu.utils.json import dumps

from cyme.worker_protocol.local_channel import DROPPED, EVENTS, VARIABLE

#: The events that wait for a branch, in all workers of an app on this machine.
EVENT_FILES_MAX = 30_000
EVENT_BYTES_MAX = 128 * 1024 * 1024

#: A folder is measured after this part of its bound was written, because that reads all its files.
_MEASURED_PART = 0.02


class Spool:
    """A folder from which the oldest files are dropped. Several workers may write into it."""

    def __init__(self, folder: str, *, files_max: int, bytes_max: int) -> None:
        self._path = Path(os.environ[VARIABLE], folder)
        self._files_max = files_max
        self._bytes_max = bytes_max
        self._numbers = count()
        self._unmeasured = 1.0

    def add(self, data: bytes, *, prefix: str = "", suffix: str = "") -> None:
        """Write a file, which the branch sees whole or not at all. Raises ``OSError``."""
        name = f"{prefix}{time.time_ns()}.{os.getpid()}.{next(self._numbers)}-{suffix}"
        new = self._path / f".{name}"
        try:
            new.write_bytes(data)
            new.rename(self._path / name)
        except OSError:
            new.unlink(missing_ok=True)
            raise
        self._unmeasured += max(1 / self._files_max, len(data) / self._bytes_max)

    def trim(self) -> int:
        """Drop the oldest files that exceed the bound, and return their number."""
        if self._unmeasured < _MEASURED_PART:
            return 0
        self._unmeasured = 0.0
        paths = (each for each in self._path.iterdir() if not each.name.startswith((".", DROPPED)))
        size = dropped = 0
        for number, path in enumerate(sorted(paths, reverse=True), 1):
            with suppress(FileNotFoundError):  # the branch has taken it
                size += path.stat().st_size
                if number > self._files_max or size > self._bytes_max:
                    path.unlink()
                    dropped += 1
        return dropped


class EventSpool:
    """The folder of events, in which the branch also learns how many files were dropped."""

    def __init__(self) -> None:
        self._spool = Spool(EVENTS, files_max=EVENT_FILES_MAX, bytes_max=EVENT_BYTES_MAX)

    def write(self, events: object) -> None:
        """Write an event, or a list of them. Raises ``OSError``."""
        self._spool.add(dumps(events, default=repr).encode())
        if dropped := self._spool.trim():
            self._spool.add(str(dropped).encode(), prefix=DROPPED)
