"""Finds the databases and the uploads that a shipped directory would not have."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from pathlib import Path

#: A search looks at this many entries of a directory.
ENTRIES_MAX = 10_000

CURE = (
    "Each release has a new directory, so keep such data outside of the project, and name that "
    "place in the settings or in a variable. If no task needs it, add --allow-empty-data"
)


def has_data(path: Path, is_shipped: Callable[[Path], bool] = lambda _: False) -> bool:
    """Return whether a file has content, or a directory has such a file that is not shipped.

    A file counts even if it is shipped, because its copy gets no later change.
    """
    with suppress(OSError):
        if not path.is_dir():
            return path.stat().st_size > 0
        files = (each for each in islice(path.rglob("*"), ENTRIES_MAX) if each.is_file())
        return any(not is_shipped(each) and has_data(each) for each in files)
    return False
