"""``python as_user.py USER GROUP PROGRAM ARGUMENT...`` runs a program as another user.

``posix_spawn`` cannot change the user. This script imports only the standard library.
"""

from __future__ import annotations

import grp
import os
import pwd
import signal
import sys
from collections.abc import Mapping, Sequence
from typing import NoReturn

#: The exit code of a shell that cannot execute a program.
NOT_EXECUTED = 126


def become(user: str, group: str = "") -> None:
    """Take a user and a group, by name or number; raise ``KeyError`` or ``OSError``."""
    uid = pwd.getpwnam(user).pw_uid if user and not user.isdecimal() else int(user or os.geteuid())
    if uid == os.geteuid() and not group:
        return
    entry = pwd.getpwuid(uid)
    gid = (
        grp.getgrnam(group).gr_gid
        if group and not group.isdecimal()
        else int(group or entry.pw_gid)
    )
    if (uid, gid) != (os.geteuid(), os.getegid()):
        os.initgroups(entry.pw_name, gid)
        os.setgid(gid)
        os.setuid(uid)


def execute(command: Sequence[str], env: Mapping[str, str]) -> NoReturn:
    """Replace this process with a program."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvpe(command[0], list(command), env)  # noqa: S606 - an administrator has named it


def _main(user: str, group: str, *command: str) -> None:
    try:
        become(user, group)
        execute(command, os.environ)
    except (KeyError, OSError) as exc:
        sys.stderr.write(f"cyme: {command[0]} cannot run with the app's --uid and --gid: {exc}\n")
        sys.exit(NOT_EXECUTED)


if __name__ == "__main__":
    _main(*sys.argv[1:])
