"""Packs a project. The same files give the same archive, whatever their times, owners and order."""

from __future__ import annotations

import os
import re
import stat
import subprocess
import tarfile
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cyme import archives
from cyme.client.errors import InvalidRequest

GIT_S = 120.0

_SECRETS = re.compile(r"\.env(s|rc|\.(?!.*(example|sample|template|dist)$).+)?")
_REPOSITORIES = frozenset({".git", ".hg", ".svn"})
_CACHES = frozenset({
    "__pycache__", "__MACOSX", ".DS_Store", ".mypy_cache", ".nox", ".pytest_cache", ".ruff_cache",
    ".tox",
})  # fmt: skip
#: A directory with one of these is an environment, or has the secrets of a branch.
_MARKERS = ("pyvenv.cfg", "conda-meta", "branch.id")


@dataclass(frozen=True, slots=True, kw_only=True)
class Project:
    """A packed project. Its paths exist only within ``packed``."""

    root: Path
    archive: Path
    digest: str
    size: int
    files: tuple[str, ...]
    left_out: tuple[str, ...]  # environments, repositories and secrets
    is_checkout: bool
    commit: str | None
    has_changes: bool


@contextmanager
def packed(source: str | os.PathLike[str], without: Collection[Path] = ()) -> Iterator[Project]:
    """Pack a git checkout, another directory or an archive, or raise ``InvalidRequest``."""
    with tempfile.TemporaryDirectory(prefix="cyme-") as scratch:
        try:
            project = _pack(Path(source).resolve(), Path(scratch).resolve(), without)
        except archives.BadArchive as exc:
            raise InvalidRequest(str(exc)) from exc
        except OSError as exc:
            name = exc.filename or source
            raise InvalidRequest(f"{name} cannot be packed: {exc.strerror or exc}.") from exc
        yield project


def _pack(source: Path, scratch: Path, without: Collection[Path]) -> Project:
    is_checkout = source.is_dir() and _is_checkout(source)
    root = source if source.is_dir() else _unpacked(source, scratch / "project")
    selection = _Selection(root, {each.resolve() for each in without})
    selection.add(root, _not_ignored(root) if is_checkout else None)
    if not selection.files:
        raise InvalidRequest(f"{source} has no files to ship.")
    archive = scratch / "project.tar"
    _write(archive, root, selection.files)
    archives.check_size(archive.stat().st_size)
    commit = _git(root, "rev-parse", "--verify", "--quiet", "HEAD").strip() if is_checkout else ""
    return Project(
        root=root,
        archive=archive,
        digest=archives.digest_of(archive),
        size=archive.stat().st_size,
        files=tuple(selection.files),
        left_out=tuple(selection.left_out),
        is_checkout=is_checkout,
        commit=commit or None,
        has_changes=bool(commit and _git(root, "status", "--porcelain", "-unormal", ".")),
    )


def _unpacked(archive: Path, target: Path) -> Path:
    """Return the project in an archive, without a directory such as ``shop-1.2`` around it."""
    archives.unpack(archive, target)
    entries = [each for each in target.iterdir() if each.name not in _CACHES]
    if len(entries) == 1 and entries[0].is_dir() and not (entries[0] / "__init__.py").exists():
        return entries[0]
    return target


class _Selection:
    """The files that are shipped, in a fixed order."""

    def __init__(self, root: Path, without: Collection[Path]) -> None:
        self.files: list[str] = []
        self.left_out: list[str] = []
        self._root, self._without = root, without
        self._size = 0

    def add(self, directory: Path, allowed: Collection[Path] | None) -> None:
        """Add a directory. In a checkout, ``allowed`` has the paths that git does not ignore."""
        for path in sorted(directory.iterdir()):
            name = path.relative_to(self._root).as_posix()
            if path.name in _CACHES:
                continue
            if path in self._without or archives.is_environment(name) or _is_private(path):
                self.left_out.append(name)
            elif allowed is not None and path not in allowed:
                continue
            elif path.is_symlink() or path.is_file():
                self._add_file(path, name)
            elif path.is_dir():
                self.add(path, _not_ignored(path) if (path / ".git").exists() else allowed)

    def _add_file(self, path: Path, name: str) -> None:
        if path.is_symlink() and not archives.is_inside(path, self._root):
            raise InvalidRequest(
                f"The link {name} leads out of the project, or has an absolute path. Replace it, "
                "or have git ignore it."
            )
        self.files.append(name)
        self._size += path.lstat().st_size
        archives.check_count(len(self.files))
        archives.check_size(self._size)


def _is_private(path: Path) -> bool:
    if path.name in _REPOSITORIES or _SECRETS.fullmatch(path.name):
        return True
    return any(os.path.lexists(path / each) for each in _MARKERS)


def _write(archive: Path, root: Path, files: list[str]) -> None:
    # Uncompressed, because the versions of zlib compress the same content differently.
    with tarfile.open(archive, "w", format=tarfile.GNU_FORMAT, encoding="utf-8") as tar:
        for name in files:
            path, member = root / name, tarfile.TarInfo(name)
            if path.is_symlink():
                member.type, member.linkname = tarfile.SYMTYPE, path.readlink().as_posix()
                tar.addfile(member)
                continue
            status = path.stat()
            member.size = status.st_size
            member.mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
            with path.open("rb") as file:
                tar.addfile(member, file)


def _is_checkout(directory: Path) -> bool:
    """A directory that its repository ignores, such as ``dist``, counts as a plain one."""
    if (directory / ".git").exists():
        return True
    is_below = any((each / ".git").exists() for each in directory.parents)
    return is_below and not _git(directory, "check-ignore", str(directory))


def _not_ignored(directory: Path) -> set[Path]:
    listing = _git(directory, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    files = {directory / name for name in listing.split("\0") if name}
    return files.union(*(each.parents for each in files))


def _git(directory: Path, *arguments: str) -> str:
    """Return the output of git. Without git, ignored secrets would be shipped, so that fails."""
    command = ["git", "-C", str(directory), *arguments]
    try:
        done = subprocess.run(command, capture_output=True, timeout=GIT_S, check=False)  # noqa: S603
    except (OSError, subprocess.TimeoutExpired) as exc:
        raise InvalidRequest(f"{directory} is a checkout, but git does not run: {exc}") from exc
    if done.returncode not in {0, 1}:  # 1 answers a question with no
        raise InvalidRequest(f"git cannot read {directory}: {os.fsdecode(done.stderr).strip()}")
    return os.fsdecode(done.stdout)
