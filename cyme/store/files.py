"""Helpers for files: atomic replacement, locks, permissions and the state directory.

This module needs only the standard library, because the ``cyme`` command imports it at its start.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from cyme.base.runtime.windows import IS_WINDOWS, NO_FOLLOW


def usual_state_dir(environ: Mapping[str, str]) -> Path | None:
    """Return the state directory that a user's branches share; None if the user has no home."""
    base = Path(environ.get("XDG_STATE_HOME", ""))
    if not base.is_absolute():
        try:
            base = Path.home() / ".local" / "state"
        except RuntimeError:
            return None
    return base / "cyme"


def is_writable(directory: Path) -> bool:
    """Return whether a directory can be written, or created."""
    path = directory.absolute()
    nearest = next(each for each in (path, *path.parents) if os.access(each, os.F_OK))
    return os.access(nearest, os.W_OK)


def replace_file(path: Path, content: str | bytes) -> None:
    """Replace the content of a private file, atomically and durably."""
    fresh = path.with_name(f".{path.name}.{os.getpid()}")
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | NO_FOLLOW
    try:
        with os.fdopen(os.open(fresh, flags, 0o600), "wb") as file:
            if not IS_WINDOWS:
                os.fchmod(file.fileno(), 0o600)
                _give_to_owner_of(path.parent, file.fileno())
            file.write(content.encode() if isinstance(content, str) else content)
            file.flush()
            os.fsync(file.fileno())
        fresh.replace(path)
        if not IS_WINDOWS:  # which cannot open a directory
            flush(path.parent)
    except OSError:
        with suppress(OSError):
            fresh.unlink(missing_ok=True)
        raise


def _give_to_owner_of(directory: Path, descriptor: int) -> None:
    """When running as root, give a file to the directory's owner, who must be able to read it."""
    owner = directory.stat()
    if os.geteuid() == 0 != owner.st_uid:
        os.fchown(descriptor, owner.st_uid, owner.st_gid)


def keep_out_of_git(directory: Path) -> None:
    """Have git ignore a directory, so that ``git add -A`` in a project takes none of its secrets.

    The top of a repository is left alone, because git would then ignore all its new files.
    """
    with suppress(OSError):  # a branch also runs on a full disk
        if not any(os.path.lexists(directory / name) for name in (".gitignore", ".git")):
            replace_file(directory / ".gitignore", "# Cyme keeps secrets here.\n*\n")


def is_private(status: os.stat_result) -> bool:
    """Return whether other users have no access to a file.

    If root owns the file, as with Kubernetes secrets, one of this user's groups may read it.
    """
    others = stat.S_IRWXG | stat.S_IRWXO
    if status.st_uid == 0 != os.geteuid() and status.st_gid in {os.getegid(), *os.getgroups()}:
        others &= ~stat.S_IRGRP
    return not status.st_mode & others


def flush(path: Path) -> None:
    """Flush a file, or the entries of a directory, to the disk."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def lock_file(path: Path) -> int:
    """Lock a file, creating it if necessary, and return the descriptor that holds the lock.

    The lock is released however the process ends, and programs that the process starts do not
    inherit it. Raises ``BlockingIOError`` if another process holds the lock.
    """
    import fcntl  # noqa: PLC0415 - Windows lacks it

    flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
    descriptor = os.open(path, flags, 0o600)
    try:
        _give_to_owner_of(path.parent, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
