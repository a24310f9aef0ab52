"""Writes the journal to the disk, so that it survives a restart.

No caller waits for these writes, and nothing depends on them. If the file cannot be written, the
branch continues, and later writes the events that are still buffered.
"""

from __future__ import annotations

import logging
import os
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path

import gevent
import msgspec

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.errors import CymeError, StorageUnavailable
from cyme.store.journal.event import Event
from cyme.store.journal.log import Journal

logger = logging.getLogger(__name__)

LOG_FILE = "events.jsonl"

#: The size at which the file is rotated, and the number of rotated files that are kept.
FILE_BYTES_MAX = 1 << 20
KEPT_MAX = 4

_encode = msgspec.json.Encoder(enc_hook=str).encode
_decode = msgspec.json.Decoder(Event).decode

#: The most events that wait to be written. Beyond that, the oldest are never written.
WAITING_MAX = 10_000

#: The most events in one write.
BATCH_MAX = 1_000

#: Events within this many seconds are written together.
EVENT_WRITE_DELAY_S = 0.2

#: A failed write is retried after this many seconds.
RETRY_S = 5.0


class EventWriter(PeriodicTask):
    """Persists the journal of a branch across restarts."""

    def __init__(self, journal: Journal, log: FileEventLog, clock: Clock) -> None:
        super().__init__(
            self._write_all,
            period_s=None,
            what="writing the event log",
            gather_s=EVENT_WRITE_DELAY_S,
        )
        self._journal = journal
        self._log = log
        self._rate_limited = RateLimitedLog(logger, clock)
        self._waiting: deque[Event] = deque(maxlen=WAITING_MAX)
        self._leave: Callable[[], None] | None = None

    def start(self) -> None:
        """Give the journal the events of earlier lives, and write those of this one."""
        self._journal.restore(self._log.load())
        self._leave = self._journal.subscribe(self._take)
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Stop, and write the waiting events within the timeout."""
        if self._leave is None:
            return
        self._leave()
        self._leave = None
        super().stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            while self._waiting and self._write():
                pass

    def _take(self, event: Event) -> None:
        self._waiting.append(event)
        self.wake()

    def _write_all(self) -> None:
        while self._waiting:
            if not self._write():
                gevent.sleep(RETRY_S)

    def _write(self) -> bool:
        """Write one batch of waiting events; return whether that succeeded."""
        batch = list(islice(self._waiting, BATCH_MAX))
        try:
            self._log.append(batch)
        except CymeError as exc:
            self._rate_limited.warn("cannot write the event log", exc.detail)
            return False
        last = batch[-1].seq
        while self._waiting and self._waiting[0].seq <= last:
            self._waiting.popleft()
        return True


class FileEventLog:
    """The events of one branch, in files of its directory. Calls must not overlap.

    Each line is a JSON object, and rotation bounds the size. A kill or a full disk can truncate one
    line, which the reader skips. Lines are not synced to the disk, so a power cut may lose the last
    ones.
    """

    def __init__(self, directory: Path) -> None:
        self._path = directory / LOG_FILE
        self._is_torn = True  # an earlier life may have left a partial line

    def load(self) -> list[Event]:
        """Return the stored events, the oldest first; skip those that cannot be read."""
        events, faults = in_thread(self._read_all)
        for fault in faults:
            logger.warning("earlier events are left out: %s", fault)
        return events

    def append(self, events: Sequence[Event]) -> None:
        """Append events to the file.

        Raises:
            StorageUnavailable: The write failed. Some of the events may have been written.
        """
        lines = b"".join(_encode(event) + b"\n" for event in events)
        if len(lines) >= FILE_BYTES_MAX and (half := len(events) // 2):
            self.append(events[:half])
            self.append(events[half:])
            return
        try:
            in_thread(lambda: self._append(lines))
        except OSError as exc:
            self._is_torn = True
            raise StorageUnavailable.of(
                exc,
                f"{self._path} cannot be written: {exc.strerror}. Free disk space, or give the "
                "branch a writable directory. Until then, events are kept in memory.",
            ) from exc

    # --- in a native thread ---------------------------------------------------------------------

    def _read_all(self) -> tuple[list[Event], list[OSError]]:
        events: list[Event] = []
        faults: list[OSError] = []
        for number in reversed(range(KEPT_MAX + 1)):
            try:
                with self._kept(number).open("rb") as source:
                    lines = source.read(2 * FILE_BYTES_MAX).split(b"\n")
            except FileNotFoundError:
                continue
            except OSError as exc:
                faults.append(exc)
                continue
            for line in lines:
                with suppress(msgspec.DecodeError, UnicodeDecodeError):  # a truncated line
                    events.append(_decode(line))
        return events, faults

    def _append(self, lines: bytes) -> None:
        if self._size() + len(lines) > FILE_BYTES_MAX:
            self._rotate()
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        file = os.open(self._path, flags, 0o600)
        try:
            # End a possibly truncated line first, so that it does not corrupt the next one.
            left = memoryview(b"\n" + lines if self._is_torn else lines)
            while left:
                left = left[os.write(file, left) :]
        finally:
            os.close(file)
        self._is_torn = False

    def _size(self) -> int:
        try:
            return self._path.stat().st_size
        except FileNotFoundError:
            return 0

    def _rotate(self) -> None:
        for number in reversed(range(KEPT_MAX)):
            if self._kept(number).exists():
                self._kept(number).replace(self._kept(number + 1))

    def _kept(self, number: int) -> Path:
        return self._path.with_name(f"{LOG_FILE}.{number}") if number else self._path
