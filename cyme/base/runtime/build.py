"""Identifies this build of Cyme: its version, and its commit if that is known."""

from __future__ import annotations

import functools
import re
import subprocess
from pathlib import Path

from cyme.version import __version__

_PACKAGE = Path(__file__).resolve().parents[2]

#: setup.py writes this file into the distributions that it builds from a checkout.
COMMIT_FILE = "data/commit"

_GIT_TIMEOUT_S = 5.0


@functools.cache
def build_version() -> str:
    """Return the version with the commit as its local part (PEP 440), such as 0.2.0+g1a2b3c4d."""
    return _with_commit(__version__)


def installed_version() -> str:
    """Return the same for the files that are installed now; empty if there are none."""
    try:
        text = (_PACKAGE / "version.py").read_text(encoding="ascii")
    except (OSError, ValueError):
        return ""
    found = re.search(r'__version__ = "(.+)"', text)
    return _with_commit(found[1]) if found else ""


def _with_commit(version: str) -> str:
    commit_id = commit(_PACKAGE)
    return f"{version}+g{commit_id}" if commit_id else version


def commit(package: Path) -> str:
    """Return the commit of the package in a directory, or an empty string."""
    # Only Cyme's own checkout counts: an environment often lies in that of an application.
    if not ((package.parent / ".git").exists() and (package.parent / "bin/cyme-branch").exists()):
        try:
            return (package / COMMIT_FILE).read_text(encoding="ascii").strip()
        except (OSError, ValueError):
            return ""
    try:
        return subprocess.run(
            ["git", "rev-parse", "--short=8", "HEAD"],  # noqa: S607 - the user's own git
            cwd=package,
            capture_output=True,
            text=True,
            timeout=_GIT_TIMEOUT_S,
            check=True,
        ).stdout.strip()
    except (OSError, subprocess.SubprocessError):
        return ""
