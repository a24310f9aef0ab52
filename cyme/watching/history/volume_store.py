"""The volumes on one branch's disk: its own, and its copies of others. They share one size limit.

The history's writing thread calls the methods, one at a time. It replaces ``own``, ``copies`` and
the log instead of changing them, so greenlets may read those at any time.

The *log* has the latest batches of the own volume, each with the mark that it follows. It is in
memory, and spares a copy that is a little behind the transfer of the whole file.
"""

from __future__ import annotations

import logging
import re
import secrets
import sqlite3
import time
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from cyme.store.files import flush
from cyme.watching.history import schema, volume_file
from cyme.watching.history.bounds import SWEEP_S
from cyme.watching.history.schema import PARTIAL
from cyme.watching.history.volume_file import Batch
from cyme.watching.history.volumes import Mark, Volume
from cyme.watching.history.writer import HistoryWriter, check_room
from cyme.watching.performance.spans import kept_since

logger = logging.getLogger(__name__)

#: The directory of the copies, beside the branch's own file.
COPIES_DIR: Final = "history"

#: Exists while a stopped branch has no task that the others lack, so that its files may be removed.
ALL_COPIED_FILE: Final = f"{COPIES_DIR}/all-copied"

#: The most bytes of batches that wait for a copy. One that is further behind gets the whole file.
LOG_BYTES_MAX: Final = 16 * 1024 * 1024

#: One round of upkeep begins no further step after this many seconds.
UPKEEP_S: Final = 0.3

#: A transfer is given up after this many seconds without a piece.
TRANSFER_IDLE_S: Final = 120.0

_ID: Final = re.compile(r"[0-9a-f]{16}")


def copy_name(volume: str) -> str:
    """Return the path of a copy within a branch's directory."""
    if not _ID.fullmatch(volume):
        raise ValueError("that is not the id of a volume")
    return f"{COPIES_DIR}/{volume}.sqlite"


class VolumeStore:
    """Methods raise ``sqlite3.Error``, ``OSError`` or ``ValueError``."""

    def __init__(self, writer: HistoryWriter, branch: str) -> None:
        self.directory = writer.path.with_name(COPIES_DIR)
        self.own: Volume | None = None
        self.copies: Mapping[str, Volume] = {}
        self._writer = writer
        self._branch = branch
        self._life = secrets.token_hex(4)
        self._writers: dict[str, HistoryWriter] = {}
        self._expired_at: dict[str, float] = {}
        self._log: list[tuple[Mark | None, bytes]] = []
        self._is_logging = False
        self._damaged: set[Path] = set()

    def volumes(self) -> dict[str, Volume]:
        own = self.own
        volumes = dict(self.copies)
        if own is not None:
            volumes[own.id] = own
        return volumes

    def path_of(self, volume: str) -> Path:
        is_own = self.own is not None and self.own.id == volume
        return self._writer.path if is_own else self.directory.parent / copy_name(volume)

    def load(self, now: float) -> None:
        """Find the volumes of an earlier start, or of a restore."""
        (self.directory.parent / ALL_COPIED_FILE).unlink(missing_ok=True)
        for pattern in (f"*{PARTIAL}*", f"*{schema.ASIDE}"):
            for path in self.directory.glob(pattern):
                path.unlink()
        for path in self.directory.glob("*.sqlite"):
            try:
                self._open(path.stem)
            except (sqlite3.Error, ValueError) as exc:
                logger.warning("the copy %s of the task history cannot be used: %s", path, exc)
        if self._writer.path.exists():
            with closing(schema.connect(self._writer.path)) as db:
                self.own = volume_file.label_in(db)
            if self.own is None:
                self.write(Batch(now=now))

    def note_all_copied(self) -> None:
        self.directory.mkdir(mode=0o700, exist_ok=True)
        (self.directory.parent / ALL_COPIED_FILE).touch(0o600)

    def close(self) -> None:
        for writer in (self._writer, *self._writers.values()):
            writer.close()

    # --- the branch's own volume ----------------------------------------------------------------

    def write(self, batch: Batch) -> None:
        own = volume_file.write_original(self._writer, batch, self._branch, self._life)
        is_same_volume = own is not None and self.own is not None and own.id == self.own.id
        log = self._log if is_same_volume else []
        if self._is_logging and own:
            log = [*log, (batch.after, batch.packed())]
        log_bytes = sum(len(packed) for _, packed in log)
        self._log = log if log_bytes <= LOG_BYTES_MAX else []
        self.own = own

    def keep_log(self, is_wanted: bool) -> None:
        """Decide whether batches are kept for a copy. A branch that is alone saves that work."""
        self._is_logging = is_wanted

    def batches_after(self, mark: Mark) -> bytes | None:
        """Return the batches that a copy lacks, and forget earlier ones; None if some are gone."""
        marks = [after for after, _ in self._log]
        if self.own is None or mark not in marks:
            return None
        self._log = self._log[marks.index(mark) :]
        if mark.serial + len(self._log) != self.own.mark.serial:
            return None
        return msgspec.msgpack.encode([packed for _, packed in self._log])

    # --- copies ---------------------------------------------------------------------------------

    def receive(self, transfer: str, offset: int, piece: bytes, size: int) -> None:
        """Store a piece of a file, or of some batches."""
        partial = self._partial(transfer)
        self.directory.mkdir(mode=0o700, exist_ok=True)
        check_room(self.directory, size - offset)
        partial.touch(0o600)
        if offset > partial.stat().st_size:
            raise ValueError("an earlier piece is missing")
        with partial.open("r+b") as file:
            file.seek(offset)
            file.write(piece)

    def install(self, volume: str, transfer: str) -> Volume:
        """Make a received file the copy of a volume."""
        partial = self._partial(transfer)
        if self.path_of(volume) == self._writer.path:
            raise ValueError("this branch writes that volume")
        with closing(sqlite3.connect(partial)) as db:
            label = volume_file.label_in(db)
        if label is None or label.id != volume:
            raise ValueError("the file is another volume")
        flush(partial)
        self._close(volume)
        partial.replace(self.path_of(volume))
        flush(self.directory)
        return self._open(volume)

    def apply(self, volume: str, transfer: str) -> Volume:
        """Apply received batches to the copy of a volume."""
        partial = self._partial(transfer)
        content = partial.read_bytes()
        partial.unlink()
        if volume not in self.copies:
            raise ValueError("this branch has no copy")
        for packed in msgspec.msgpack.decode(content, type=list[bytes]):
            label = volume_file.write_copy(self._writers[volume], Batch.unpacked(packed))
            self.copies = {**self.copies, volume: label}
        return self.copies[volume]

    def note_damaged(self, path: Path) -> None:
        """Have the upkeep remove a copy, so that its other keeper sends it again. Never waits."""
        self._damaged.add(path)

    def remove(self, volume: str) -> None:
        self.copies = {key: each for key, each in self.copies.items() if key != volume}
        self._close(volume)
        self.path_of(volume).unlink(missing_ok=True)

    def _partial(self, transfer: str) -> Path:
        return (self.directory.parent / copy_name(transfer)).with_suffix(PARTIAL)

    def _open(self, volume: str) -> Volume:
        path = self.path_of(volume)
        own = self._writer
        with closing(schema.connect(path)) as db:
            label = volume_file.label_in(db)
        if label is None:
            self.remove(volume)
            raise ValueError("it is damaged")
        self._writers[volume] = HistoryWriter(path, kept_s=own.kept_s, bytes_max=own.bytes_max)
        self.copies = {**self.copies, volume: label}
        return label

    def _close(self, volume: str) -> None:
        self._expired_at.pop(volume, None)
        self._damaged.discard(self.path_of(volume))
        if writer := self._writers.pop(volume, None):
            writer.close()
        for end in ("-wal", "-shm"):  # SQLite would apply them to the next file of this name
            Path(f"{self.path_of(volume)}{end}").unlink(missing_ok=True)

    # --- bounds ---------------------------------------------------------------------------------

    def expired_before(self, now: float) -> float:
        """Return the time before which neither tasks nor their figures are kept."""
        return min(now - self._writer.kept_s, kept_since(now))

    def tidy(self, now: float) -> None:
        """Remove some of what is too old, and the oldest tasks of all volumes beyond the size."""
        deadline = time.monotonic() + UPKEEP_S
        for path in self.directory.glob(f"*{PARTIAL}"):
            if time.time() - path.stat().st_mtime > TRANSFER_IDLE_S:
                path.unlink()
        for key, volume in self.copies.items():
            writer = self._writers[key]
            is_lost = writer.path in self._damaged or not writer.path.exists()
            if is_lost or volume.written_at < self.expired_before(now):
                self.remove(key)
            elif now - self._expired_at.get(key, 0.0) > SWEEP_S and time.monotonic() < deadline:
                if writer.expire(now):
                    self._expired_at[key] = now
                writer.close()  # most copies never change again, and a connection takes memory
        if self.copies:
            self._make_room(time.monotonic() + UPKEEP_S)

    def _make_room(self, deadline: float) -> None:
        writers = [each for each in (self._writer, *self._writers.values()) if each.path.exists()]
        bytes_max = self._writer.bytes_max
        while True:
            excess = sum(each.size() for each in writers) - bytes_max
            if excess <= 0:
                return
            oldest_at = _oldest_times(writers)
            if not oldest_at:
                return
            oldest = min(oldest_at, key=lambda writer: oldest_at[writer])
            oldest.shrink(excess, bytes_max // len(oldest_at))
            if time.monotonic() > deadline:
                return


def _oldest_times(writers: list[HistoryWriter]) -> dict[HistoryWriter, float]:
    """Return the time of the oldest data in each file that has any."""
    times = {}
    for writer in writers:
        at = writer.oldest_at()
        if at is not None:
            times[writer] = at
    return times
