"""The newest Celery that Cyme was tested with, and the warning about a newer one."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from cyme.base.text.words import does

#: It covers the later patch releases of that version. A test compares it with the lock.
NEWEST_TESTED: Final = (5, 7)

VERSION_CHARS_MAX: Final = 32
_VERSION: Final = re.compile(r"(\d{1,9})\.(\d{1,9})[\w.+-]*", re.ASCII)


def release_of(version: str) -> tuple[int, int] | None:
    """Return ``(5, 4)`` for ``5.4.0``; None for a text that is no version."""
    match = _VERSION.fullmatch(version)
    return None if match is None else (int(match[1]), int(match[2]))


def untested(versions: Iterable[tuple[str, str]]) -> list[str]:
    """Return a warning for each newer version.

    Args:
        versions: The name of each worker with its version. An empty name is the app's interpreter.
    """
    workers: dict[str, list[str]] = {}
    for name, version in versions:
        if (release_of(version) or NEWEST_TESTED) > NEWEST_TESTED:
            workers.setdefault(version, []).extend([name] if name else [])
    return [_warning(version, sorted(names)) for version, names in sorted(workers.items())]


def _warning(version: str, names: list[str]) -> str:
    major, minor = NEWEST_TESTED
    return (
        f"{does(names or ['The application'], 'run')} with Celery {version}, and Cyme was tested "
        f"only up to Celery {major}.{minor}. Upgrade Cyme, or try that version on one worker first."
    )
