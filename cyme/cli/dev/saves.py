"""Notices the saved files of a project.

``cyme-branch --autoreload`` watches only the files that a successful load has read. That misses new
modules, modules that a task imports as it runs, and all files while the first load fails.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from cyme.base.text.words import first_few

#: A look ends after this many directory entries, so that a huge directory blocks nothing.
ENTRIES_MAX: Final = 100_000
DEPTH_MAX: Final = 20

#: The least pause between two looks, in seconds.
FILE_SCAN_PAUSE_S: Final = 0.2
#: In a large project, the pause is this many times as long as a look.
PAUSE_FACTOR: Final = 10.0

_NAMED_MAX: Final = 3
_FOREIGN: Final = frozenset({"__pycache__", "node_modules", "site-packages"})
_OF_ENVIRONMENTS: Final = frozenset({"pyvenv.cfg", "conda-meta"})


def _is_source(name: str) -> bool:
    return _is_dotenv(name) if name.startswith(".") else name.endswith(".py")


def files_in(
    directory: Path, depth_max: int = DEPTH_MAX, is_wanted: Callable[[str], object] = _is_source
) -> Iterator[str]:
    """Yield some files of a project, those at its top first: by default, modules and ``.env``."""
    unread = deque([(str(directory), 0)])
    left = ENTRIES_MAX
    while unread and left > 0:
        path, depth = unread.popleft()
        with suppress(OSError), os.scandir(path) as listing:
            entries = list(listing)
            left -= len(entries)
            if depth and any(each.name in _OF_ENVIRONMENTS for each in entries):
                continue
            for entry in entries:
                name = entry.name
                is_hidden = entry.name.startswith(".")
                if entry.is_dir(follow_symlinks=False):
                    if not is_hidden and name not in _FOREIGN and depth < depth_max:
                        unread.append((entry.path, depth + 1))
                elif is_wanted(name):
                    yield entry.path


def _is_dotenv(name: str) -> bool:
    return name == ".env" or (name.startswith(".env.") and not name.endswith((".swp", "~")))


class Saves:
    """Compares the files of a project with those at the previous look."""

    def __init__(self, directory: Path, others: Sequence[Path] = ()) -> None:
        self._directory = directory
        self._others = others
        self._seen: dict[str, tuple[int, int]] | None = None
        self._look_at = 0.0

    def look(self) -> str:
        """Return the files that changed, in words; empty if none did, or no look is due."""
        began = time.monotonic()
        if began < self._look_at:
            return ""
        now = {}
        for path in (*files_in(self._directory), *map(str, self._others)):
            with suppress(OSError):
                status = os.stat(path)  # noqa: PTH116 - thousands of them
                now[path] = status.st_mtime_ns, status.st_size
        before = now if self._seen is None else self._seen
        self._seen = now
        self._look_at = began + max(FILE_SCAN_PAUSE_S, PAUSE_FACTOR * (time.monotonic() - began))
        changed = sorted({path for path, _ in before.items() ^ now.items()})
        names = [os.path.relpath(path, self._directory) for path in changed]
        return first_few(names, _NAMED_MAX) if names else ""
