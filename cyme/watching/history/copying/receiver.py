"""Receives a volume or its latest batches in pieces, and then updates the copy here."""

from __future__ import annotations

from functools import partial

import msgspec

from cyme.models.records import BranchId
from cyme.peers.remote import remote
from cyme.watching.history.copying.disk import Disk
from cyme.watching.history.copying.inventories import Inventories
from cyme.watching.history.volumes import Volume


class VolumeReceiver:
    def __init__(self, disk: Disk, inventories: Inventories) -> None:
        self._disk = disk
        self._inventories = inventories

    @remote(writes=False)
    def receive_history_here(self, transfer: str, offset: int, piece: bytes, size: int) -> None:
        self._disk.run(partial(self._disk.store.receive, transfer, offset, piece, size))

    @remote(writes=True)
    def keep_history_here(
        self, transfer: str, by: BranchId, source: bytes, is_whole: bool
    ) -> bytes:
        """Use a received file or received batches, and return the state of the copy."""
        store = self._disk.store
        volume = msgspec.msgpack.decode(source, type=Volume)
        # Without this, the branch would take itself for the only one that has the volume.
        self._inventories.note_received(by, volume)
        keep = store.install if is_whole else store.apply
        copy = self._disk.run(partial(keep, volume.id, transfer))
        return msgspec.msgpack.encode(copy)
