"""Writes the file of a backup, which ``cyme.base.formats.backup_format`` describes and reads."""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from isal import isal_zlib

from cyme.base.formats.backup_format import FIRST, FORMAT, LAST, PIECE_BYTES, Member

#: At this level, ISA-L is five times as fast as zlib. A higher one could exceed ``RATIO_MAX``.
_LEVEL: Final = 0
_GZIP: Final = 31  # as zlib's ``wbits``


class Packer:
    """Turns members into the bytes of a backup.

    Args:
        run: Runs the compression of a piece, which a branch does in a native thread.
    """

    def __init__(self, at: float, run: Callable[[Callable[[], bytes]], bytes]) -> None:
        self._at = int(at)
        self._run = run
        self._digest = hashlib.sha256()
        self._gzip = isal_zlib.compressobj(_LEVEL, wbits=_GZIP)
        self._left = 0  # the bytes that the present member still lacks, with its padding

    def first(self, description: Mapping[str, object]) -> Iterator[bytes]:
        return self.add(Member.of(FIRST, json.dumps({"format": FORMAT, **description}).encode()))

    def add(self, member: Member) -> Iterator[bytes]:
        header = tarfile.TarInfo(member.name)
        header.size = member.size
        header.mode = 0o600
        header.mtime = self._at
        self._digest.update(f"{member.name}\0{member.size}\0".encode())
        yield from self._padding()
        yield self._packed(header.tobuf())
        self._left = member.size + -member.size % tarfile.BLOCKSIZE
        for piece in member.pieces:
            self._digest.update(piece)
            self._left -= len(piece)
            yield self._packed(piece)

    def last(self, warnings: Iterable[str], error: str | None = None) -> Iterator[bytes]:
        """End the backup. With an ``error``, which may have cut a member, readers refuse it."""
        end = {"digest": self._digest.hexdigest(), "warnings": list(warnings), "error": error}
        yield from self.add(Member.of(LAST, json.dumps(end).encode()))
        self._left += 2 * tarfile.BLOCKSIZE
        yield from self._padding()
        yield self._gzip.flush()

    def _padding(self) -> Iterator[bytes]:
        while self._left > 0:
            count = min(self._left, PIECE_BYTES)
            self._left -= count
            yield self._packed(bytes(count))

    def _packed(self, piece: bytes) -> bytes:
        def compress() -> bytes:
            return self._gzip.compress(piece) + self._gzip.flush(isal_zlib.Z_SYNC_FLUSH)

        return self._run(compress)
