"""Chooses the second branch of a volume, and sends it what it lacks."""

from __future__ import annotations

import io
import secrets
from contextlib import suppress
from functools import partial
from typing import BinaryIO, Final

import msgspec

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.errors import (
    Conflict,
    CymeError,
    OwnerUnreachable,
)
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.watching.history import volumes
from cyme.watching.history.copying.disk import Disk
from cyme.watching.history.copying.inventories import Inventories
from cyme.watching.history.copying.receiver import VolumeReceiver
from cyme.watching.history.volumes import Volume

PIECE_BYTES: Final = 256 * 1024

VOLUME_PIECE_TIMEOUT_S: Final = 15.0


class VolumeSender:
    def __init__(
        self,
        disk: Disk,
        inventories: Inventories,
        receiver: VolumeReceiver,
        peers: Peers,
        log: RateLimitedLog,
    ) -> None:
        self._disk = disk
        self._inventories = inventories
        self._receiver = receiver  # its methods name the remote calls
        self._peers = peers
        self._log = log

    def copy(self, volume: Volume) -> bool:
        """Bring a second branch up to date, and return whether that has succeeded."""
        peers = self._peers
        copies = self._inventories.copies_of(volume.id)
        candidates = [*volumes.in_order(copies), *peers.ranking(volume.id)]
        for branch in volumes.second_keepers(peers.here, candidates, peers.share_machine):
            theirs = copies.get(branch)
            if theirs is not None and theirs.mark == volume.mark:
                return True
            if not self._inventories.can_keep(branch, volume):
                continue
            try:
                kept = self._update(branch, volume, theirs)
            except CymeError as exc:
                self._inventories.note_refusal(branch)
                if self._inventories.answers(branch):
                    self._log.warn(f"cannot copy the task history to branch {branch}", exc.detail)
            else:
                self._inventories.note_sent(branch, kept)
                return True
        return False

    def _update(self, branch: BranchId, volume: Volume, theirs: Volume | None) -> Volume:
        """Send the batches that a branch lacks, or else the whole file."""
        if kept := self._send_batches(branch, volume, theirs):
            return kept
        # Old news of the copy must not cost a whole transfer, or replace a later state.
        inventory = self._inventories.exchange_with([branch]).get(branch)
        if inventory is None:
            raise OwnerUnreachable(f"Branch {branch!r} does not answer.")
        theirs = inventory.volumes.get(volume.id)
        if theirs is not None and (
            theirs.mark == volume.mark or not self._inventories.is_first(volume)
        ):
            return theirs
        if kept := self._send_batches(branch, volume, theirs):
            return kept
        with self._disk.snapshot(volume.id) as file:
            return self._send(branch, volume, file, is_whole=True)

    def _send_batches(
        self, branch: BranchId, volume: Volume, theirs: Volume | None
    ) -> Volume | None:
        if theirs is None or volume.is_copy:
            return None
        if batches := self._disk.run(partial(self._disk.store.batches_after, theirs.mark)):
            with suppress(Conflict):
                return self._send(branch, volume, io.BytesIO(batches), is_whole=False)
        return None

    def _send(self, branch: BranchId, volume: Volume, file: BinaryIO, *, is_whole: bool) -> Volume:
        transfer = secrets.token_hex(8)
        size = file.seek(0, io.SEEK_END)
        ask = partial(self._peers.ask, branch, transfer=transfer, timeout_s=VOLUME_PIECE_TIMEOUT_S)
        file.seek(0)
        for offset in range(0, size, PIECE_BYTES):
            read = partial(file.read, PIECE_BYTES)
            piece = in_thread(read) if is_whole else read()
            ask(self._receiver.receive_history_here, offset=offset, piece=piece, size=size)
        packed = self._peers.ask(
            branch,
            self._receiver.keep_history_here,
            transfer=transfer,
            by=self._peers.here,
            source=msgspec.msgpack.encode(volume),
            is_whole=is_whole,
            timeout_s=VOLUME_PIECE_TIMEOUT_S,
        )
        return msgspec.msgpack.decode(packed, type=Volume)
