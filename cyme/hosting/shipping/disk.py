"""Keeps shipping from filling the disk that the branch and its workers also write to."""

from __future__ import annotations

import errno
import shutil
from pathlib import Path

from cyme.base.text.sizes import rounded_size
from cyme.interpreter.homes import as_owner

#: This much stays free, or this part of a small disk.
RESERVE_BYTES = 256 * 1024 * 1024
RESERVE_PART = 0.05


def has_room(directory: Path, size: int = 0) -> bool:
    """Return whether the disk has room for some bytes beside its reserve."""
    usage = shutil.disk_usage(directory)
    return usage.free - size >= min(RESERVE_BYTES, RESERVE_PART * usage.total)


def check_room(directory: Path, size: int = 0) -> None:
    if not has_room(directory, size):
        left = rounded_size(shutil.disk_usage(directory).free)
        raise OSError(errno.ENOSPC, f"the disk is too full, with {left} of space left")


def remove(directory: Path, home: Path | None = None) -> None:
    as_owner(home, lambda: shutil.rmtree(directory, ignore_errors=True))
