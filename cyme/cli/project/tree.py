"""The files of a project, and the texts of those that may concern its workers."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cyme.cli.dev.saves import files_in
from cyme.cli.importing.services import FILE_BYTES_MAX, text_of
from cyme.client.packing import checkout_files

_HEAD_BYTES: Final = 4096
_WORDS: Final = (b"celery", b"broker", b"worker_main")
_UTF_16_MARKS: Final = (b"\xff\xfe", b"\xfe\xff")

#: These may start a worker without the word "celery", and count even if git ignores them.
_ALWAYS_READ: Final = re.compile(r"Procfile(\.dev)?|(docker-)?compose\.ya?ml")
_NEVER_READ: Final = re.compile(
    r"""
      (^ | /) (node_modules | site-packages) /
    | \. ( png | jpe?g | gif | svg | ico | webp | pdf | woff2? | ttf  # media
         | zip | gz | pyc | [mp]o | pot                               # archives, translations
         | [cm]?js | [jt]sx | ts | vue | map | s?css | less | html?   # the front end
         | xml | csv | sql | lock | log | ipynb | geojson             # data
         ) $
    """,
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class Tree:
    """Names are relative to ``root``. ``texts`` has the files that may concern the workers."""

    root: Path
    names: Sequence[str] = field(repr=False)
    texts: Mapping[str, str] = field(repr=False)

    def name_of(self, path: Path) -> str:
        return Path(os.path.relpath(path, self.root)).as_posix()

    def upwards(self, directory: Path) -> list[Path]:
        """Return a directory and those above it, as far as they belong to the project."""
        above = (each for each in directory.parents if each.is_relative_to(self.root))
        return [directory, *above]


def search(root: Path, names: Iterable[str] | None = None) -> Tree:
    """Search some files; by default all that git does not ignore, or all of a plain directory."""
    at_top = filter(_ALWAYS_READ.fullmatch, os.listdir(root))  # noqa: PTH208 - only the names
    every = sorted({*(_files_of(root) if names is None else names), *at_top})
    kept = [each for each in every if not _NEVER_READ.search(each)]
    texts = {each: text_of(root / each) for each in kept if _is_relevant(f"{root}/{each}")}
    return Tree(root, kept, texts)


def _files_of(root: Path) -> Iterator[str]:
    names = checkout_files(root)
    submodules = re.findall(r"(?m)^\s*path *= *(.+)$", text_of(root / ".gitmodules"))
    yield from names or ()
    for directory in [""] if names is None else submodules:
        for path in files_in(root / directory, is_wanted=bool):
            yield Path(path).relative_to(root).as_posix()


def _is_relevant(path: str) -> bool:
    """Look at the bytes, because most files of a large project need no decoding."""
    if _ALWAYS_READ.fullmatch(path.rpartition("/")[2]):
        return True
    with suppress(OSError):
        status = os.stat(path)  # noqa: PTH116 - thousands of them
        if not stat.S_ISREG(status.st_mode) or status.st_size > FILE_BYTES_MAX:
            return False
        with open(path, "rb", buffering=0) as file:  # noqa: PTH123 - as above
            head = file.read(_HEAD_BYTES)
            if b"\0" in head and not head.startswith(_UTF_16_MARKS):
                return False
            content = (head + file.read()).replace(b"\0", b"").lower()
            may_call_script = path.endswith((".yml", ".yaml")) and b"worker" in content
            may_send = path.endswith(".py") and b"queue=" in content
            return any(each in content for each in _WORDS) or may_call_script or may_send
    return False
