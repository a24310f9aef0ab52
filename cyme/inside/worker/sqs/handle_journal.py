"""Writes a worker's journal of receipt handles (``cyme.worker_protocol.handles``).

A journal that lacks a change could make the branch release a message that another worker has. So
after a failed write the journal is empty, until it can be written whole again.
"""

from __future__ import annotations

import _thread
import fcntl
import logging
import os
import time
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from cyme.inside.worker.native_threads import native
from cyme.worker_protocol.handles import Handle, Journal, boot_id, line_of, lock_of

logger = logging.getLogger(__name__)

#: The journal is written anew when it has this many lines more than four for each message.
SPARE_LINES = 1_000


class HandleJournal:
    """Any thread may call it. No method but ``open`` raises."""

    def __init__(self, folder: Path, hostname: str) -> None:
        self._path = folder / f"{time.time_ns()}.{os.getpid()}"
        self._hostname = hostname
        self._handles: dict[int, Handle] = {}
        self._polls: dict[str, float] = {}
        self._writing = native(_thread, "RLock")()  # a signal handler may settle a message
        self._file: int | None = None
        self._lines = 0
        self._is_synced = True
        self._fault: OSError | None = None

    def open(self) -> None:
        """Take the lock, which is never given up. Call this before the pool starts."""
        self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        fcntl.flock(os.open(lock_of(self._path), os.O_RDWR | os.O_CREAT, 0o600), fcntl.LOCK_EX)
        self._rewrite()

    def add(self, handle: Handle) -> None:
        with self._writing:
            self._handles[handle.number] = handle
            self._append(line_of(**asdict(handle)))

    def change(self, handle: Handle, **values: object) -> None:
        with self._writing:
            vars(handle).update(values)
            if handle.number in self._handles:
                self._append(line_of(number=handle.number, **values))

    def remove(self, handle: Handle) -> None:
        with self._writing:
            if self._handles.pop(handle.number, None):
                self._append(line_of(number=handle.number))

    def note_poll(self, queue: str, wait_s: float | None) -> None:
        """Record that a poll begins, or with None that SQS has answered it."""
        with self._writing:
            before = self._polls.pop(queue, 0.0)
            if wait_s is not None:
                self._polls[queue] = max(before, time.time() + wait_s)
            was_synced = self._is_synced
            self._append(line_of(polls=self._polls))
            self._is_synced = was_synced  # no poll outlasts a reboot

    def log_fault(self) -> None:
        """Log a failed write. The native thread that may have met it must not log."""
        fault = self._fault
        self._fault = None
        if fault is not None:
            logger.warning("This worker cannot record its messages: %s", fault)

    def tend(self) -> None:
        """Keep the journal short, and make it outlast a power cut. One thread calls this."""
        with suppress(OSError):
            with self._writing:
                if self._file is None or self._lines > 4 * len(self._handles) + SPARE_LINES:
                    self._rewrite()
                file = self._file
                was_synced = self._is_synced
                self._is_synced = True
            if file is not None and not was_synced:
                os.fsync(file)

    def _append(self, line: bytes) -> None:
        if self._file is None:
            return
        try:
            _write(self._file, line)
        except OSError as exc:
            self._fault = exc
            file = self._file
            self._file = None
            with suppress(OSError):
                os.ftruncate(file, 0)
            os.close(file)
        self._lines = self._lines + 1
        self._is_synced = False

    def _rewrite(self) -> None:
        handles = list(self._handles.values())
        new = self._path.with_name(f".{self._path.name}.new")
        file = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        try:
            _write(file, Journal(self._hostname, boot_id(), handles, self._polls).as_bytes())
            new.replace(self._path)
        except OSError:
            os.close(file)
            raise
        if self._file is not None:
            os.close(self._file)
        self._file = file
        self._lines = len(handles)
        self._is_synced = False


def _write(file: int, data: bytes) -> None:
    while data:
        data = data[os.write(file, data) :]
