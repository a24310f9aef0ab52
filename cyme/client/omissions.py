"""Guesses which files a packed project lacks. All names are relative to its root."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePosixPath

#: The search reads this many files of each ignored directory, and this much of each module.
ENTRIES_MAX = 2000
MODULE_BYTES_MAX = 256 * 1024

_POINTER = re.compile(rb"version \S+git-lfs\S+\s+oid sha256:")
_POINTER_BYTES_MAX = 200
#: Locks, and the manifests without which Django renders no template with a static file.
_ALWAYS = re.compile(
    r".*\.mo|(uv|poetry|pdm|Pipfile)\.lock|pylock\.toml|requirements\.txt|\.python-version"
    r"|staticfiles\.json|webpack-stats.*\.json"
)
#: Tools and running programs write these.
_OUTPUT = re.compile(
    r".*(\.(log|pid|sqlite3?|db|rdb|py[co]|bak|orig|sw.|egg-info)|~)|celerybeat.*|\.?coverage.*"
    r"|node_modules|__pypackages__|htmlcov|_build|media|uploads|logs?|te?mp|\.?cache|\.idea"
    r"|\.vscode|\.eggs|\.pixi|\.direnv|site-packages"
)
_TESTS = re.compile(r"(^|/)(tests?|docs?)/")
_IMPORT = re.compile(rb"(?m)^[ \t]*(?:from [\w. ]+ import \([^)]*|(?:from|import) [^#\n]*)")
_STRING = re.compile(rb"""["'/]([\w.-]+)(?=["'])""")


def needed_files(root: Path, files: Sequence[str], ignored: Sequence[str]) -> tuple[str, ...]:
    """Return the files that look needed among the ignored files and directories."""
    paths = [
        root / name
        for name in ignored
        if not (_TESTS.search(name) or any(map(_OUTPUT.fullmatch, name.split("/"))))
    ]
    imported, quoted = _mentioned(root, files if paths else ())

    def is_needed(path: Path) -> bool:
        if path.suffix in {".py", ".so"} or (path.is_dir() and any(path.glob("*.py"))):
            is_in_package = (path.parent / "__init__.py").exists()
            return is_in_package or path.name.partition(".")[0] in imported or path.name in quoted
        is_named = path.name in quoted and "." in path.name and path.is_file()
        is_template = "templates" in path.relative_to(root).parts
        return is_named or is_template or bool(_ALWAYS.fullmatch(path.name))

    # An ignored directory such as build/ has copies of shipped files.
    shipped = {PurePosixPath(name).name for name in files}
    needed: list[Path] = []
    for path in paths:
        with suppress(OSError):  # such as the data of a container, which belongs to another user
            if is_needed(path):
                needed.append(path)
            elif path.is_dir():
                inner = (each for each in islice(_below(path), ENTRIES_MAX) if each.suffix != ".py")
                needed += (each for each in inner if each.name not in shipped and is_needed(each))
    return tuple(sorted(each.relative_to(root).as_posix() for each in needed))


def uncompiled_translations(files: Sequence[str], needed: Sequence[str]) -> list[str]:
    """Return the ``.po`` files whose ``.mo`` is neither shipped nor ignored."""
    present = {*files, *needed}
    sources = (name for name in files if name.endswith(".po") and "/LC_MESSAGES/" in name)
    return [name for name in sources if f"{name[:-2]}mo" not in present and not _TESTS.search(name)]


def lfs_pointers(root: Path, files: Sequence[str]) -> list[str]:
    """Return the files whose content Git LFS has not fetched."""
    attributes = (root / name for name in files if name.endswith(".gitattributes"))
    if not any(b"filter=lfs" in _start(each, MODULE_BYTES_MAX) for each in attributes):
        return []
    return [name for name in files if _POINTER.match(_start(root / name, _POINTER_BYTES_MAX))]


def _mentioned(root: Path, files: Sequence[str]) -> tuple[set[str], set[str]]:
    """Return the names that the modules import, and the file names in their strings."""
    imported: set[bytes] = set()
    quoted: set[bytes] = set()
    for name in files:
        if name.endswith(".py") and not _TESTS.search(name):
            code = _start(root / name, MODULE_BYTES_MAX).removeprefix(b"\xef\xbb\xbf")
            imported.update(re.findall(rb"\w+", b" ".join(_IMPORT.findall(code))))
            quoted.update(_STRING.findall(code))
    # A string may name a module too, as in config_from_object("celeryconfig").
    modules = {each for each in quoted if re.search(b"conf|settings", each)}
    return set(map(os.fsdecode, imported | modules)), set(map(os.fsdecode, quoted))


def _below(directory: Path) -> Iterator[Path]:
    for parent, directories, names in os.walk(directory):
        directories[:] = sorted(each for each in directories if not _OUTPUT.fullmatch(each))
        yield from (Path(parent, each) for each in sorted(names) if not _OUTPUT.fullmatch(each))


def _start(path: Path, size: int) -> bytes:
    if path.is_symlink():
        return b""
    with path.open("rb") as file:
        return file.read(size)
