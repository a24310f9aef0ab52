"""``python as_user.py USER GROUP PROGRAM ARGUMENT...`` runs a program as another user.

``posix_spawn`` cannot change the user. This script needs no installed package.
"""

from __future__ import annotations

import grp
import os
import pwd
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NoReturn

if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[2]))

from cyme.worker_protocol import other_user, user_files

#: The exit code of a shell that cannot execute a program.
NOT_EXECUTED = 126


def ids_of(user: str, group: str) -> tuple[int, int]:
    """Return the ids of a user and a group, given by name or number; raise ``KeyError``."""
    uid = pwd.getpwnam(user).pw_uid if user and not user.isdecimal() else int(user or os.geteuid())
    if group:
        return uid, int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
    return uid, os.getegid() if uid == os.geteuid() else pwd.getpwuid(uid).pw_gid


def become(user: str, group: str = "") -> None:
    """Take a user and a group, by name or number; raise ``KeyError`` or ``OSError``."""
    uid, gid = ids_of(user, group)
    if (uid, gid) != (os.geteuid(), os.getegid()):
        os.initgroups(pwd.getpwuid(uid).pw_name, gid)
        os.setgid(gid)
        os.setuid(uid)


def execute(command: Sequence[str], env: Mapping[str, str]) -> NoReturn:
    """Replace this process with a program."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvpe(command[0], list(command), env)  # noqa: S606 - an administrator has named it


def _enter_home(user: str, group: str) -> None:
    """Become the user of a home, and take the variables that were kept from root."""
    env = os.environ
    prefix = other_user.LATER_PREFIX
    uid, _ = ids_of(user, group)
    account = pwd.getpwuid(uid)
    env.update(USER=account.pw_name, LOGNAME=account.pw_name)
    later = {name.removeprefix(prefix): env.pop(name) for name in env if name.startswith(prefix)}
    if other_user.MARKER in env:
        for descriptor in user_files.open_files(uid):
            os.set_inheritable(descriptor, True)
    become(user, group)
    os.chdir(Path.cwd())  # root may have followed a link to where the user may not go
    has_own_home = os.access(account.pw_dir, os.W_OK)
    env["HOME"] = account.pw_dir if has_own_home else env[other_user.HOME_VARIABLE]
    for name in [each for each in env if each.startswith("XDG_")]:  # these directories are root's
        del env[name]
    env.update(later)


def _main(user: str, group: str, *command: str) -> None:
    try:
        if other_user.HOME_VARIABLE in os.environ:
            _enter_home(user, group)
        else:
            become(user, group)
        execute(command, os.environ)
    except (KeyError, OSError) as exc:
        sys.stderr.write(f"cyme: {command[0]} cannot run with the app's --uid and --gid: {exc}\n")
        sys.exit(NOT_EXECUTED)


if __name__ == "__main__":
    _main(*sys.argv[1:])
