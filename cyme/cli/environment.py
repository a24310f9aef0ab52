"""The command's environment variables and terminal.

``CYME_DEBUG`` shows tracebacks. ``NO_COLOR`` turns colours off (https://no-color.org). The
variables that choose a branch are in ``cyme.client.logins``.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import IO

_WIDTH_MIN = 20


def variable(name: str) -> str | None:
    """Return a variable, or None if it is empty. Strip it, as values from files have newlines."""
    return os.environ.get(name, "").strip() or None


def whole() -> Mapping[str, str]:
    return os.environ


def wants_tracebacks() -> bool:
    return bool(os.environ.get("CYME_DEBUG"))


def is_terminal(stream: IO[str]) -> bool:
    """Return whether the stream is a terminal."""
    try:
        return stream.isatty()
    except ValueError:  # it is closed
        return False


def takes_colour(stream: IO[str]) -> bool:
    """Return whether output to the stream should be coloured."""
    if os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb":
        return False
    return is_terminal(stream)


def width_of(stream: IO[str]) -> int | None:
    """Return the terminal's width, or None if the stream is not a terminal."""
    if not is_terminal(stream):
        return None
    import shutil  # noqa: PLC0415 - it imports the compression modules

    return max(_WIDTH_MIN, shutil.get_terminal_size().columns)


def may_ask() -> bool:
    """Return whether the command can prompt the user."""
    return is_terminal(sys.stdin) and is_terminal(sys.stderr)
