"""Reads the volumes of the task history for a backup, from whichever branches have them."""

from __future__ import annotations

import io
import os
import secrets
from collections.abc import Iterator
from functools import partial
from typing import BinaryIO, Final

from gevent.event import Event as Signalled
from gevent.pool import Group

from cyme.base.formats.backup_format import FILES, PIECE_BYTES, Member
from cyme.base.greenlets.threads import in_thread
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import NotFound
from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.watching.collecting.monitor import TaskMonitor
from cyme.watching.history.copying.sender import VOLUME_PIECE_TIMEOUT_S
from cyme.watching.history.volume_store import TRANSFER_IDLE_S, copy_name
from cyme.watching.history.volumes import in_order

#: A branch has this many seconds to copy a volume on its own disk.
SNAPSHOT_TIMEOUT_S: Final = 120.0

#: Each snapshot takes as much of the disk as its volume. A further one ends the oldest.
SNAPSHOTS_MAX: Final = 3


class VolumeReader(UseCases):
    def __init__(self, context: Context, telemetry: TaskMonitor) -> None:
        super().__init__(context)
        self._telemetry = telemetry
        self._snapshots: dict[str, tuple[BinaryIO, Signalled]] = {}
        self._closers = Group()

    def stop(self, timeout_s: float) -> None:
        self._closers.kill(timeout=timeout_s)

    def members(self, warnings: list[str]) -> Iterator[Member]:
        """Yield each volume once, and add a warning for each branch whose part may be missing."""
        inventories = self._telemetry.copying.inventories.exchange_with(self._peers.present())
        warnings.extend(
            f"Branch {branch} does not answer, so its task history may be missing."
            for branch in self._telemetry.copies.needed()
            if branch not in inventories
        )
        for key in sorted({key for each in inventories.values() for key in each.volumes}):
            kept = {by: it.volumes[key] for by, it in inventories.items() if key in it.volumes}
            branch = in_order(kept)[0]
            handle, size = self._peers.ask(
                branch, self.open_volume_here, key=key, timeout_s=SNAPSHOT_TIMEOUT_S
            )
            yield Member(FILES + copy_name(key), size, self._pieces(branch, handle, size))

    def _pieces(self, branch: BranchId, handle: str, size: int) -> Iterator[bytes]:
        ask = self._peers.ask
        timeout_s = VOLUME_PIECE_TIMEOUT_S
        for at in range(0, size, PIECE_BYTES):
            yield ask(branch, self.volume_piece_here, handle=handle, offset=at, timeout_s=timeout_s)
        ask(branch, self.close_volume_here, handle=handle, timeout_s=timeout_s)

    @remote(writes=True, is_idempotent=True)
    def open_volume_here(self, key: str) -> tuple[str, int]:
        """Make a snapshot of a volume, and return its handle and its size."""
        while len(self._snapshots) >= SNAPSHOTS_MAX:  # those of interrupted backups
            self.close_volume_here(next(iter(self._snapshots)))
        self._telemetry.history.write(whole=True)
        file = self._telemetry.copying.disk.snapshot(key)
        handle = secrets.token_hex(8)
        used = Signalled()
        self._snapshots[handle] = file, used
        self._closers.spawn(self._close_when_idle, handle, file, used)
        return handle, file.seek(0, io.SEEK_END)

    @remote(writes=False)
    def volume_piece_here(self, handle: str, offset: int) -> bytes:
        if handle not in self._snapshots:
            raise NotFound("The backup has paused for too long, or too many run at once.")
        file, used = self._snapshots[handle]
        used.set()
        return in_thread(partial(os.pread, file.fileno(), PIECE_BYTES, offset))

    @remote(writes=False)
    def close_volume_here(self, handle: str) -> None:
        if handle in self._snapshots:
            _, used = self._snapshots.pop(handle)
            used.set()

    def _close_when_idle(self, handle: str, file: BinaryIO, used: Signalled) -> None:
        with file:
            while handle in self._snapshots and used.wait(TRANSFER_IDLE_S):
                used.clear()
            self._snapshots.pop(handle, None)
