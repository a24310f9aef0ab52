"""Chooses the files of a project, with git if it can, and packs them.

The same files give the same archive, whatever their times, owners and order.
"""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from cyme.base.formats import archives
from cyme.client.errors import InvalidRequest
from cyme.client.git_versions import archival_files
from cyme.client.omissions import needed_files
from cyme.client.unix_files import UnixFiles
from cyme.client.workspaces import workspace_root

GIT_S = 120.0

_SECRETS = re.compile(r"\.env(s|rc|\.(?!.*(example|sample|template|dist)$).+)?")
_REPOSITORIES = frozenset({".git", ".hg", ".svn"})
_CACHES = frozenset({
    "__pycache__", "__MACOSX", ".DS_Store", ".mypy_cache", ".nox", ".pytest_cache", ".ruff_cache",
    ".tox",
})  # fmt: skip
_FOREIGN = "node_modules"
_NOT_IGNORED = ("ls-files", "-z", "--cached", "--others", "--exclude-standard")
_UNTRACKED = ("ls-files", "-z", "--others", "--exclude-standard")
_SUBMODULE_MODE = "160000"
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
    needed: tuple[str, ...] = ()  # files that git ignores, and that look needed
    empty_submodules: tuple[str, ...] = ()
    member: str = ""  # the directory of the source, if the root is that of its uv workspace
    unmatched: tuple[str, ...] = ()  # the patterns of ``include`` without a file
    untracked: tuple[str, ...] = ()  # packed files that git does not track, and no pattern names


@contextmanager
def packed(
    source: str | os.PathLike[str],
    without: Collection[Path] = (),
    *,
    include: Collection[str] = (),
    workspace: bool = False,
    may_be_gone: bool = False,
) -> Iterator[Project]:
    """Pack a git checkout, another directory or an archive, or raise ``InvalidRequest``.

    Args:
        include: Paths or glob patterns of files to pack although git ignores them.
        workspace: Pack the whole uv workspace if the source is a member of one.
        may_be_gone: Accept a pattern that matches nothing, and note it in ``unmatched``.
    """
    patterns = [include] if isinstance(include, str) else include
    with tempfile.TemporaryDirectory(prefix="cyme-") as scratch:
        try:
            start = Path(source).resolve()
            project = _pack(
                start,
                Path(scratch).resolve(),
                without,
                patterns,
                workspace=workspace,
                may_be_gone=may_be_gone,
            )
        except archives.BadArchive as exc:
            raise InvalidRequest(str(exc)) from exc
        except OSError as exc:
            name = exc.filename or source
            raise InvalidRequest(f"{name} cannot be packed: {exc.strerror or exc}.") from exc
        yield project


def _pack(
    source: Path,
    scratch: Path,
    without: Collection[Path],
    include: Collection[str],
    *,
    workspace: bool,
    may_be_gone: bool,
) -> Project:
    unix = UnixFiles()
    start = source if source.is_dir() else _unpacked(source, scratch / "project", unix)
    root = workspace_root(start) if workspace else start
    is_checkout = source.is_dir() and _is_checkout(root)
    matches = {pattern: _matches(pattern, start, root) for pattern in include}
    included = {path for paths in matches.values() for path in paths}
    selection = _Selection(root, {each.resolve() for each in without}, included, unix)
    selection.add(root, selection.not_ignored(root) if is_checkout else None)
    shipped = _with_parents({root / name for name in selection.files}) if include else set()
    for pattern, paths in matches.items():
        if shipped.isdisjoint(paths) and (paths or not may_be_gone):
            never = ""
            if paths:
                never = " that Cyme ships; files of variables and environments stay here"
            raise InvalidRequest(f"include: {pattern!r} matches no file in {source}{never}.")
    if not selection.files:
        raise InvalidRequest(f"{source} has no files to ship.")
    archive = scratch / "project.tar"
    commit = _git(root, "rev-parse", "--verify", "--quiet", "HEAD").strip() if is_checkout else ""
    made = archival_files(root, selection.files, _git) if commit else {}
    if include:  # the next deploy asks a branch for them
        made = {archives.INCLUDED: json.dumps([*include]).encode(), **made}
    _write(archive, root, selection.files, made, unix)
    archives.check_size(archive.stat().st_size)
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
        needed=needed_files(root, selection.files, selection.ignored),
        empty_submodules=tuple(selection.empty_submodules),
        member="/".join(start.relative_to(root).parts),
        untracked=selection.untracked(),
        unmatched=tuple(pattern for pattern, paths in matches.items() if not paths),
    )


def _matches(pattern: str, start: Path, root: Path) -> set[Path]:
    """Return the paths of a pattern. Without a slash it matches at any depth, as for git."""
    if os.path.lexists(start / pattern):
        found = [start / pattern]
    else:
        try:
            found = list(start.glob(pattern.lstrip("/")) if "/" in pattern else root.rglob(pattern))
        except ValueError as exc:
            raise InvalidRequest(f"include: {pattern!r} is not a glob pattern.") from exc
    paths = (Path(os.path.normpath(each)) for each in found)
    return {
        path
        for path in paths
        if root in path.parents and (_FOREIGN in pattern or _FOREIGN not in path.parts)
    }


def _unpacked(archive: Path, target: Path, unix: UnixFiles) -> Path:
    """Return the project in an archive, without a directory such as ``shop-1.2`` around it."""
    unix.note_modes(archives.unpack(archive, target))
    entries = [each for each in target.iterdir() if each.name not in _CACHES]
    if len(entries) == 1 and entries[0].is_dir() and not (entries[0] / "__init__.py").exists():
        return entries[0]
    return target


class _Selection:
    """The files that are shipped, in a fixed order."""

    def __init__(
        self, root: Path, without: Collection[Path], included: set[Path], unix: UnixFiles
    ) -> None:
        self.files: list[str] = []
        self.left_out: list[str] = []
        self.ignored: list[str] = []
        self.empty_submodules: list[str] = []
        self._root = root
        self._without = without
        self._unix = unix
        self._included = included
        self._toward_included = _with_parents(included)
        self._has_tracked = False
        self._untracked: set[Path] = set()
        self._size = 0

    def not_ignored(self, checkout: Path) -> set[Path]:
        """Return the paths that git does not ignore, and note the submodules without files."""
        self._unix.note_checkout(checkout, _git)
        for entry in _git(checkout, "ls-files", "-z", "--stage").split("\0"):
            self._has_tracked |= bool(entry)
            if entry.startswith(_SUBMODULE_MODE):
                path = checkout / entry.partition("\t")[2]
                if not (path / ".git").exists():
                    self.empty_submodules.append(path.relative_to(self._root).as_posix())
        self._untracked |= _listed(checkout, _UNTRACKED)
        return _with_parents(_listed(checkout, _NOT_IGNORED))

    def untracked(self) -> tuple[str, ...]:
        """Return the files that nobody has chosen, neither with ``git add`` nor by a pattern."""
        if not (self._has_tracked and self._untracked):
            return ()  # a checkout in which git tracks nothing is a plain directory
        return tuple(name for name in self.files if self._is_untracked(self._root / name))

    def _is_untracked(self, path: Path) -> bool:
        places = {path, *path.parents}  # git lists a repository inside another as one directory
        return bool(places & self._untracked) and not places & self._included

    def add(self, directory: Path, allowed: Collection[Path] | None) -> None:
        """Add a directory. In a checkout, ``allowed`` has the paths that git does not ignore."""
        for path in sorted(directory.iterdir(), key=str):  # paths of Windows ignore the case
            name = path.relative_to(self._root).as_posix()
            if path.name in _CACHES:
                continue
            if path in self._without or archives.is_environment(name) or is_private(path):
                self.left_out.append(name)
            elif allowed is not None and not (path in allowed or path in self._toward_included):
                self.ignored.append(name)
            elif path.is_symlink() or path.is_file():
                self._add_file(path, name)
            elif path.is_dir() and path in self._included:
                self.add(path, None)
            elif path.is_dir():
                is_own = (allowed is None or path in allowed) and (path / ".git").exists()
                self.add(path, self.not_ignored(path) if is_own else allowed)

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


def is_private(path: Path) -> bool:
    if path.name in _REPOSITORIES or _SECRETS.fullmatch(path.name):
        return True
    return any(os.path.lexists(path / each) for each in _MARKERS)


def _write(
    archive: Path, root: Path, files: list[str], made: dict[str, bytes], unix: UnixFiles
) -> None:
    # Uncompressed, because the versions of zlib compress the same content differently.
    with tarfile.open(archive, "w", format=tarfile.GNU_FORMAT, encoding="utf-8") as tar:
        for name, content in made.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
        for name in (each for each in files if each not in made):
            unix.add_to(tar, root / name, name)


def checkout_files(directory: Path) -> list[str] | None:
    """Return the paths that git does not ignore; None if git cannot tell."""
    try:
        listing = _git(directory, *_NOT_IGNORED) if _is_checkout(directory) else None
    except InvalidRequest:
        return None
    return None if listing is None else [*filter(None, listing.split("\0"))]


def _is_checkout(directory: Path) -> bool:
    """A directory that its repository ignores, such as ``dist``, counts as a plain one."""
    if (directory / ".git").exists():
        return True
    is_below = any((each / ".git").exists() for each in directory.parents)
    return is_below and not _git(directory, "check-ignore", str(directory))


def _listed(checkout: Path, arguments: Sequence[str]) -> set[Path]:
    return {checkout / name for name in _git(checkout, *arguments).split("\0") if name}


def _with_parents(files: set[Path]) -> set[Path]:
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
