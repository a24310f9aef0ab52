"""Resolves ``workdir=.`` and ``python=.venv/bin/python``; a branch takes absolute paths only."""

from __future__ import annotations

import os
import shutil
import socket
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cyme.base.runtime.windows import IS_WINDOWS
from cyme.cli import environment
from cyme.cli.exits import BadUsage
from cyme.client.addresses import LOOPBACK, address_of

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def with_absolute_paths(session: CommandSession, members: Mapping[str, Any]) -> dict[str, Any]:
    """Return parameters with their paths as the user's shell means them.

    Symbolic links stay: a deploy moves them, and they lead out of a virtual environment.
    """
    parameters = dict(members)
    for name in ("workdir", "python"):
        path = parameters.get(name)
        if not isinstance(path, str) or path.startswith("/"):
            continue
        if IS_WINDOWS or not _is_branch_here(session):
            raise BadUsage(
                f"{name} must be an absolute path, because the branch is on another machine."
            )
        if name == "python" and "/" not in path:
            path = shutil.which(path)
            if path is None:
                raise BadUsage(
                    f"There is no {parameters[name]!r} on PATH; give the interpreter's path."
                )
        parameters[name] = _absolute(path)
    return parameters


def _is_branch_here(session: CommandSession) -> bool:
    if session.given.local:
        return True
    here = {*LOOPBACK, socket.gethostname().lower()}
    return address_of(session.chosen.need_urls()[0]).host.lower() in here


def _absolute(path: str) -> str:
    try:
        return os.path.normpath(_current_directory() / Path(path).expanduser())
    except (OSError, RuntimeError) as exc:  # the directory is deleted, or the user is unknown
        raise BadUsage(f"{path} cannot be resolved; give an absolute path.") from exc


def _current_directory() -> Path:
    """Return the directory as ``pwd`` prints it, which may be through a link."""
    named = Path(environment.variable("PWD") or ".")
    with suppress(OSError):
        if named.is_absolute() and named.samefile("."):
            return named
    return Path.cwd()
