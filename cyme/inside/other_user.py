"""Applies ``--uid`` in a worker, and leads Celery to the files that the new user can write.

A worker with a home has its user already (``cyme.interpreter.homes``). Any other worker
changes it after the import of the application, as under plain Celery.

This module imports the standard library, Celery and ``worker_protocol``, and runs on Python 3.8.
"""

# ruff: noqa: PLC0415 - little may be imported before a pool has patched the standard library

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import (
    FILES_VARIABLE,
    MARKER,
    NEEDS_ROOT,
    OWN_FILES,
)
from cyme.worker_protocol.user_files import open_files


def has_branch() -> bool:
    """Return whether a branch has started this worker, and reads its files."""
    return MARKER in os.environ


def own_file(name: str) -> Path:
    """Return the path of a file that this worker writes for its branch."""
    return Path(os.environ.get(FILES_VARIABLE) or os.environ[MARKER], name)


def branch_file(name: str) -> Path:
    """Return the path of a file that the branch writes into the directory of the instance."""
    own = os.environ.get(FILES_VARIABLE)
    return (Path(own).parent if own else Path(os.environ[MARKER])) / name


def change_user(options: dict[str, Any]) -> dict[str, Any]:
    """Apply ``--uid`` and ``--gid``, and return the options of the worker for the time after.

    Raises:
        click.ClickException: The worker cannot run as that user.
    """
    from celery.platforms import parse_gid, parse_uid
    from click import ClickException

    if FILES_VARIABLE in os.environ:
        return {**options, **_options_of_user()}
    user = options.get("uid")
    group = options.get("gid")
    if MARKER not in os.environ or not (user or group):
        return options
    try:
        uid = parse_uid(user) if user else os.geteuid()
        gid = parse_gid(group) if group else None
        if os.geteuid() == 0:
            if uid == 0:
                return options
            _become(uid, gid)
            return {**options, **_options_of_user()}
    except KeyError as exc:
        raise ClickException(f"--uid or --gid is not known here: {exc.args[0]}") from None
    if uid != os.geteuid() or gid not in (None, os.getegid()):
        raise ClickException(NEEDS_ROOT)
    return {**options, "uid": None, "gid": None}


def _become(uid: int, gid: int | None) -> None:
    from celery.platforms import maybe_drop_privileges
    from click import ClickException

    open_files(uid)
    is_in_workdir = not Path(os.environ[MARKER]).samefile(".")
    maybe_drop_privileges(uid=uid, gid=gid)
    for needed in (os.__file__, __file__, *([str(Path.cwd())] if is_in_workdir else [])):
        if not os.access(needed, os.R_OK):
            raise ClickException(f"--uid: the user {uid} may not read {needed}")
    linux.show_own_files()


def _options_of_user() -> dict[str, Any]:
    import dbm.dumb

    own = Path(os.environ[FILES_VARIABLE])
    _remove_unlinked(own)
    if not any(own.glob("worker.state*")):
        # Python 3.13 would choose SQLite, which resolves the path and then may not follow it.
        dbm.dumb.open(str(own / "worker.state"), "c").close()
    return {
        "uid": None,
        "gid": None,
        "logfile": str(own.parent / "worker.log"),
        "pidfile": str(own / "worker.pid"),
        "statedb": str(own / "worker.state"),
    }


def _remove_unlinked(own: Path) -> None:
    """Remove the files of ended workers, of which the branch has removed only the links."""
    lists = own.glob("finishing-*.json")
    ended = [each for each in lists if not (own.parent / each.name).is_symlink()]
    for each in (*ended, *(own / name for name in OWN_FILES)):
        each.unlink(missing_ok=True)
