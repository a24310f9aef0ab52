"""The archives and locks that a branch has, each in a file that is named by its digest.

A file has that name only when its content has the digest. Until then it is a partial file, which an
upload or a transfer continues where it was cut.
"""

from __future__ import annotations

import hashlib
import re
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from gevent.lock import RLock

from cyme.base.formats.archives import DIGEST_DIGITS, digest_of
from cyme.base.greenlets.threads import in_thread
from cyme.errors import Conflict, InvalidRequest
from cyme.hosting.shipping.disk import check_room
from cyme.models.requests.bundles import PIECE_BYTES
from cyme.store.files import flush, replace_file

#: An upload stays for this many seconds, even if no release names it.
UPLOAD_KEPT_S = 3600.0

_DIGEST = re.compile(rf"[0-9a-f]{{{DIGEST_DIGITS}}}")
_PARTIAL = ".partial"


class Blobs:
    """All methods may raise ``OSError``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._writing = RLock()
        self._reserved_until: dict[str, float] = {}

    def path(self, digest: str) -> Path:
        if not _DIGEST.fullmatch(digest):
            raise InvalidRequest.of("archive", "must be the SHA-256 of an archive, in hexadecimal")
        return self._directory / digest

    def size(self, digest: str) -> int | None:
        """Return the size of a complete blob; None if this branch lacks it."""
        return _size(self.path(digest))

    def received(self, digest: str) -> int:
        return self.size(digest) or _size(self.path(digest).with_suffix(_PARTIAL)) or 0

    def read(self, digest: str, offset: int) -> bytes:
        def read_piece() -> bytes:
            with self.path(digest).open("rb") as file:
                file.seek(offset)
                return file.read(PIECE_BYTES)

        return in_thread(read_piece)

    def append(self, digest: str, offset: int, piece: bytes, size: int) -> None:
        """Add a piece to a blob of ``size`` bytes. A repeated piece does no harm.

        Raises:
            Conflict: The piece would leave a gap.
            InvalidRequest: The whole content has another digest, and is discarded.
        """
        with self._writing:
            if self.size(digest) is not None:
                return
            if offset > (received := self.received(digest)):
                raise Conflict(f"This branch has {received} bytes of the archive; continue there.")
            in_thread(lambda: self._append(digest, offset, piece, size))

    def _append(self, digest: str, offset: int, piece: bytes, size: int) -> None:
        partial = self.path(digest).with_suffix(_PARTIAL)
        self._directory.mkdir(parents=True, exist_ok=True)
        try:
            check_room(self._directory, size - offset)
            partial.touch(0o600)
            with partial.open("r+b") as file:
                file.seek(offset)
                file.write(piece)
        except OSError:
            partial.unlink(missing_ok=True)
            raise
        if offset + len(piece) < size:
            return
        if digest_of(partial) != digest:
            partial.unlink()
            raise InvalidRequest(f"The content does not have the digest {digest}. Send it again.")
        flush(partial)
        partial.rename(self.path(digest))

    def add(self, content: bytes) -> str:
        """Store a small blob, and return its digest."""
        digest = hashlib.sha256(content).hexdigest()[:DIGEST_DIGITS]
        self.reserve(digest)
        with self._writing:
            in_thread(lambda: replace_file(self.path(digest), content))
        return digest

    def discard_if_damaged(self, digest: str) -> None:
        path = self.path(digest)
        if path.exists() and in_thread(lambda: digest_of(path)) != digest:
            path.unlink(missing_ok=True)

    def reserve(self, digest: str) -> None:
        """Keep a blob for the release that its caller is about to start."""
        self._reserved_until[digest] = time.monotonic() + UPLOAD_KEPT_S

    def keep_only(self, digests: Collection[str]) -> None:
        now = time.monotonic()
        self._reserved_until = {
            digest: until
            for digest, until in self._reserved_until.items()
            if until > now and digest not in digests
        }
        with self._writing:
            for path in list(self._directory.glob("*")):
                if path.stem in digests or path.stem in self._reserved_until:
                    continue
                if path.suffix != _PARTIAL or time.time() - path.stat().st_mtime > UPLOAD_KEPT_S:
                    in_thread(path.unlink)


def _size(path: Path) -> int | None:
    with suppress(FileNotFoundError):
        return path.stat().st_size
    return None
