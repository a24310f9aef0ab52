"""Unpacks the archive of a project, which may be a tar file with any compression, or a zip file.

Laws:

* Nothing is written outside the target. Paths stay inside it, and links are created after all
  files, so no write passes through one.
* A member that exceeds a limit is refused before its content is read.
* Nothing unpacks to more than a limit, whatever size a header claims.

A branch runs this file as a program, so that a large archive takes none of its memory. It therefore
imports only the standard library.
"""

from __future__ import annotations

import bz2
import copy
import hashlib
import lzma
import os
import stat
import sys
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePath, PurePosixPath
from typing import IO, Any, Self

MIB = 1024 * 1024
ARCHIVE_BYTES_MAX = 512 * MIB
UNPACKED_BYTES_MAX = 1024 * MIB
FILES_MAX = 50_000
#: The limit of one header of a tar file, and the room for all of them beside the files.
HEADER_BYTES_MAX = 16 * MIB
HEADERS_BYTES_MAX = 256 * MIB

#: A digest is this many hexadecimal digits of a SHA-256.
DIGEST_DIGITS = 16
#: The first file of an archive that was packed with ``include``. It has the patterns, as JSON.
INCLUDED = ".cyme-include"

#: Describes the commit of an archive, for the build tools that take a version from git.
GIT_ARCHIVAL = ".git_archival.txt"

_LINK_BYTES_MAX = 4096
#: zipfile unpacks so many bytes of LZMA at once, which may give 7,000 times as many.
_PIECE_BYTES = 16 * 1024
#: zipfile raises RuntimeError for an encrypted member, and a broken hard link is a KeyError.
_DAMAGE = (
    *(tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError),
    *(EOFError, KeyError, RuntimeError, ValueError),
)


class BadArchive(Exception):
    """An archive is damaged, too large, or leads out of its directory."""


class TooMuch(Exception):
    """An unpacked stream exceeds a limit. The message completes a sentence about its file."""


class LimitedStream:
    """The unpacked bytes of a tar file. tarfile reads a header whole, whatever size it claims."""

    def __init__(self, stream: IO[bytes], bytes_max: int) -> None:
        self._stream = stream
        self._bytes_max = bytes_max
        self.tell = stream.tell
        self.seekable = stream.seekable
        self.close = stream.close

    def read(self, size: int) -> bytes:
        if not 0 <= size <= HEADER_BYTES_MAX:
            raise TooMuch(f"has a header beyond the limit of {HEADER_BYTES_MAX // MIB} MiB")
        data = self._stream.read(size)
        self.check(self.tell())
        return data

    def seek(self, position: int) -> int:
        self.check(position)
        return self._stream.seek(position)

    def check(self, size: int) -> None:
        if size > self._bytes_max:
            raise TooMuch(f"unpacks to more than the limit of {self._bytes_max // MIB:,} MiB")


class _LimitedTar(tarfile.TarFile):
    @classmethod
    def taropen(cls, name: Any, mode: Any = "r", fileobj: Any = None, **options: Any) -> Self:
        """Open the unpacked stream, which ``open`` passes for a compressed file."""
        stream: Any = fileobj and LimitedStream(fileobj, UNPACKED_BYTES_MAX + HEADERS_BYTES_MAX)
        return super().taropen(name, mode, stream, **options)


@dataclass(frozen=True, slots=True)
class _Member:
    name: str
    size: int = 0
    mode: int = 0
    link: str | None = None
    content: Callable[[], IO[bytes] | None] | None = None  # None for a directory or a link


def digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:DIGEST_DIGITS]


def check_size(size: int) -> None:
    if size > ARCHIVE_BYTES_MAX:
        raise BadArchive(f"The archive is larger than the limit of {ARCHIVE_BYTES_MAX // MIB} MiB.")


def check_count(files: int) -> None:
    if files > FILES_MAX:
        raise BadArchive(f"The project has more than the limit of {FILES_MAX:,} files.")


def is_inside(link: Path, root: Path) -> bool:
    """Return whether a symbolic link stays in a directory, wherever that directory is moved."""
    target = link.readlink()
    lexical = Path(os.path.normpath(link.parent.relative_to(root) / target))
    if target.anchor or ".." in lexical.parts:
        return False
    return Path(os.path.realpath(link)).is_relative_to(root.resolve())


def is_environment(name: str) -> bool:
    """Return whether a path is in the place of the environment that a branch builds."""
    return PurePosixPath(name).parts[:1] == (".venv",)


def unpack(archive: Path, target: Path) -> dict[Path, int]:
    """Unpack into a new directory, or raise ``BadArchive`` or ``OSError``.

    Return the modes in the archive, because a disk of Windows does not keep them.
    """
    check_size(archive.stat().st_size)
    target.mkdir()
    target = target.resolve()
    links: dict[Path, str] = {}
    modes: dict[Path, int] = {}
    size = 0
    try:
        for count, member in enumerate(_members(archive), 1):
            check_count(count)
            size += member.size
            if size > UNPACKED_BYTES_MAX:
                limit = UNPACKED_BYTES_MAX // MIB
                raise BadArchive(f"The archive unpacks to more than the limit of {limit} MiB.")
            path = _path_of(member, target)
            if is_environment(member.name):
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            if member.link is None:
                _write(member, path)
                modes[path] = member.mode & 0o777
            else:
                links[path] = member.link
        _link(links, target)
    except (FileExistsError, IsADirectoryError, NotADirectoryError) as exc:
        name = os.path.relpath(exc.filename2 or exc.filename, target)
        raise BadArchive(f"The archive has two different things at {name!r}.") from exc
    except TooMuch as exc:
        raise BadArchive(f"The archive {exc}.") from exc
    except _DAMAGE as exc:
        raise BadArchive(f"The archive is damaged: {exc}.") from exc
    return modes


def _path_of(member: _Member, target: Path) -> Path:
    name = PurePath(member.name)  # on Windows, a drive or a backslash can lead out too
    if name.anchor or ".." in name.parts:
        raise BadArchive(f"The path {member.name!r} leads out of the archive.")
    return target / name


def _write(member: _Member, path: Path) -> None:
    content = member.content() if member.content else None
    if content is None:
        path.mkdir(exist_ok=True)
        return
    with content, path.open("wb") as file:
        while piece := content.read(_PIECE_BYTES):
            if file.tell() + len(piece) > member.size:
                raise BadArchive(f"{member.name!r} unpacks to more than the archive states.")
            file.write(piece)
    path.chmod(0o755 if member.mode & stat.S_IXUSR else 0o644)


def _link(links: dict[Path, str], target: Path) -> None:
    # All parents exist as directories by now, so no link can take the place of one.
    for path, to in links.items():
        path.symlink_to(to)
    for path in links:
        if not is_inside(path, target):
            name = str(path.relative_to(target))
            raise BadArchive(f"The link {name!r} leads out of the archive.")


def _members(archive: Path) -> Iterator[_Member]:
    # This comes first, because a tar file that ends with a wheel also passes for a zip file.
    if (tar := _opened_tar(archive)) is not None:
        with tar:
            earlier: dict[str, tarfile.TarInfo] = {}
            for info in tar:
                yield _of_tar(tar, info, earlier)
                earlier[info.name] = info
    elif zipfile.is_zipfile(archive):
        with zipfile.ZipFile(archive) as zipped:
            check_count(len(zipped.infolist()))
            yield from (_of_zip(zipped, each) for each in zipped.infolist())
    else:
        raise BadArchive("The archive is neither a tar file nor a zip file.")


def _opened_tar(archive: Path) -> tarfile.TarFile | None:
    try:
        return _LimitedTar.open(archive)
    except tarfile.TarError:
        return None


def _of_tar(
    tar: tarfile.TarFile, info: tarfile.TarInfo, earlier: dict[str, tarfile.TarInfo]
) -> _Member:
    if info.isdir():
        return _Member(info.name)
    if info.issym():
        return _Member(info.name, link=info.linkname)
    # ``getmember`` would read all further headers, however many they are.
    original = earlier[info.linkname] if info.islnk() else info
    if not original.isfile() or original.size < 0:
        raise BadArchive(f"{info.name!r} is neither a file, a directory nor a link.")
    return _Member(info.name, original.size, info.mode, content=partial(tar.extractfile, original))


def _of_zip(zipped: zipfile.ZipFile, info: zipfile.ZipInfo) -> _Member:
    name = info.filename.replace("\\", "/")  # as Windows PowerShell writes it
    mode = info.external_attr >> 16
    if name.endswith("/"):
        return _Member(name)
    if stat.S_ISLNK(mode):
        with _content_of(zipped, info) as link:
            return _Member(name, link=os.fsdecode(link.read(_LINK_BYTES_MAX)))
    return _Member(name, info.file_size, mode, content=partial(_content_of, zipped, info))


def _content_of(zipped: zipfile.ZipFile, info: zipfile.ZipInfo) -> IO[bytes]:
    if info.compress_type != zipfile.ZIP_BZIP2:
        return zipped.open(info)
    # zipfile would unpack a few kilobytes of bzip2 to gigabytes at once. bzip2 has its own sums.
    packed = copy.copy(info)
    packed.compress_type = zipfile.ZIP_STORED
    packed.file_size = info.compress_size
    del packed.CRC
    return bz2.BZ2File(zipped.open(packed))


def main(archive: str, target: str) -> None:
    import resource  # noqa: PLC0415 - the client also runs on systems without it

    # tarfile keeps all headers in memory.
    resource.setrlimit(resource.RLIMIT_DATA, (512 * MIB, 512 * MIB))
    try:
        unpack(Path(archive), Path(target))
    except (BadArchive, OSError) as exc:
        sys.exit(str(exc))


if __name__ == "__main__":
    main(*sys.argv[1:])
