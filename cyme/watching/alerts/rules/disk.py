"""Decides whether a disk is nearly full."""

from __future__ import annotations

from typing import Final

#: A disk is nearly full if less than this part is free, and also less than these amounts. On a
#: large disk, a small part is still plenty.
FREE_PART: Final = 0.05
FREE_BYTES: Final = 1024**3
FREE_FILES: Final = 10_000


def shortage(*, free_bytes: int, all_bytes: int, free_files: int, all_files: int) -> str:
    """Return what a disk is short of; empty if it has room. A total of 0 means no limit."""
    if free_bytes < min(FREE_BYTES, FREE_PART * all_bytes):
        return f"has {free_bytes // 1024**2} MB of {all_bytes // 1024**2} MB left"
    if free_files < min(FREE_FILES, FREE_PART * all_files):
        return f"has {free_files} of {all_files} inodes left"
    return ""
