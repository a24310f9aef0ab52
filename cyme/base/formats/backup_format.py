"""The file of a backup, which a branch writes, and the client and a restore check.

It is a tar archive, compressed with gzip. Its first member describes it, and its last member has
the SHA-256 of all others. So a file that was cut or changed anywhere is recognized.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import tarfile
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, Final, cast

from cyme.base.formats.archives import ARCHIVE_BYTES_MAX, MIB, LimitedStream, TooMuch

FORMAT: Final = 1

FIRST: Final = "cyme-backup.json"
LAST: Final = "end.json"

#: The members with the settings, and with the records and the audit record in numbered parts.
SETTINGS: Final = "settings.json"
RECORDS: Final = "records/"
AUDIT: Final = "audit/"
#: The members below this are files of a branch's directory.
FILES: Final = "files/"

PIECE_BYTES: Final = 256 * 1024

#: A backup may unpack to this many times its size, and to some more bytes. A branch shrinks even
#: zeros less, so no backup of Cyme exceeds that, however large its history is.
RATIO_MAX: Final = 250
SPARE_BYTES: Final = 64 * MIB
#: The limit of a member, unless it is a volume of the history or shipped code.
PART_BYTES_MAX: Final = 128 * MIB
_HISTORY: Final = f"{FILES}history/"
_CODE: Final = f"{FILES}bundles/"

_DESCRIPTION_BYTES_MAX: Final = 1024 * 1024


class BadBackup(ValueError):
    """A file cannot be restored. The message completes a sentence about the file."""


@dataclass(frozen=True, slots=True)
class Member:
    name: str
    size: int
    pieces: Iterable[bytes]

    @classmethod
    def of(cls, name: str, content: bytes) -> Member:
        return cls(name, len(content), [content])


def read_backup(path: Path, take: Callable[[Member], None] = lambda _: None) -> dict[str, Any]:
    """Check a whole backup, and return its description with its ``digest`` and ``warnings``.

    ``take`` receives the members before the check has ended. Raises ``BadBackup`` or ``OSError``.
    """
    description: dict[str, Any] = {}
    end: dict[str, Any] = {}
    digest = hashlib.sha256()

    def pieces_of(content: IO[bytes]) -> Iterator[bytes]:
        while piece := content.read(PIECE_BYTES):
            digest.update(piece)
            yield piece

    try:
        with _opened(path) as (file, archive):
            for header in archive:
                content = archive.extractfile(header) if header.isfile() else None
                # The description comes first, and only once.
                is_misplaced = header.name == FIRST if description else header.name != FIRST
                if content is None or end or is_misplaced:
                    raise tarfile.ReadError
                _check_size(header, file)
                if header.name == LAST:
                    end = _object_in(content.read(_DESCRIPTION_BYTES_MAX))
                    continue
                digest.update(f"{header.name}\0{header.size}\0".encode())
                pieces = pieces_of(content)
                if header.name == FIRST:
                    description = _description_in(next(pieces, b""))
                else:
                    take(Member(header.name, header.size, pieces))
                for _ in pieces:
                    pass
            while file.read(PIECE_BYTES):  # gzip checks its own sum at its end
                pass
    except (tarfile.TarError, gzip.BadGzipFile, zlib.error, EOFError) as exc:
        what = "is damaged or cut off" if description else "is damaged, or is no backup of Cyme"
        raise BadBackup(what) from exc
    return {**description, **_checked_end(end, digest.hexdigest())}


@contextmanager
def _opened(path: Path) -> Iterator[tuple[LimitedStream, tarfile.TarFile]]:
    bytes_max = SPARE_BYTES + RATIO_MAX * path.stat().st_size
    with gzip.open(path) as unpacked:
        file: Any = LimitedStream(cast(IO[bytes], unpacked), bytes_max)
        try:
            with tarfile.open(fileobj=file, mode="r:") as archive:
                yield file, archive
        except TooMuch as exc:
            raise BadBackup(str(exc)) from exc


def _check_size(header: tarfile.TarInfo, file: LimitedStream) -> None:
    """Refuse a member before its content is read."""
    if header.issparse():  # its holes would count towards no limit
        raise tarfile.ReadError
    file.check(header.offset_data + header.size)
    bytes_max = ARCHIVE_BYTES_MAX if header.name.startswith(_CODE) else PART_BYTES_MAX
    if header.size > bytes_max and not header.name.startswith(_HISTORY):
        raise BadBackup(
            f"has the part {header.name[:100]!r}, which unpacks to more than the limit of "
            f"{bytes_max // MIB} MiB"
        )


def _checked_end(end: Mapping[str, Any], digest: str) -> dict[str, Any]:
    if end.get("error"):
        raise BadBackup(f"is incomplete: {str(end['error']).rstrip('.')}")
    if end.get("digest") != digest:
        raise BadBackup("is damaged or cut off")
    return {"digest": digest, "warnings": end.get("warnings", [])}


def _description_in(content: bytes) -> dict[str, Any]:
    description = _object_in(content)
    if description.get("format") != FORMAT:
        raise BadBackup(f"needs Cyme {description.get('version')} or later")
    return description


def _object_in(content: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(content))
    except (ValueError, TypeError, RecursionError) as exc:
        raise tarfile.ReadError from exc
