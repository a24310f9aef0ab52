"""``python as_user.py USER GROUP PROGRAM ARGUMENT...`` runs a program as another user.

``posix_spawn`` cannot change the user. This script needs no installed package.
"""

from __future__ import annotations

import grp
import os
import pwd
import shlex
import signal
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[2]))

from cyme.worker_protocol import linux, other_user, user_files

#: The exit code of a shell that cannot execute a program.
NOT_EXECUTED = 126


def ids_of(user: str, group: str) -> tuple[int, int]:
    """Return the ids of a user and a group, given by name or number; raise ``KeyError``."""
    uid = pwd.getpwnam(user).pw_uid if user and not user.isdecimal() else int(user or os.geteuid())
    if group:
        return uid, int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
    return uid, os.getegid() if uid == os.geteuid() else pwd.getpwuid(uid).pw_gid


def is_capable() -> bool:
    """Return whether this process is not root's, and has the capabilities to change users."""
    return bool(os.geteuid() and linux.capable_user(linux.SELF))


def may_change_user() -> bool:
    return os.geteuid() == 0 or is_capable()


def wrapped(command: Sequence[str], user: str, group: str) -> list[str]:
    """Return a command line that runs a command as a user, or else as this one."""
    return [sys.executable, "-IS", __file__, user, group, *command]


def become(user: str, group: str = "") -> None:
    """Take a user and a group, by name or number; raise ``KeyError`` or ``OSError``.

    Only root has a capability afterwards.
    """
    uid, gid = ids_of(user, group)
    had_capabilities = linux.capable_user(linux.SELF) is not None
    if (uid, gid) != (os.geteuid(), os.getegid()):
        os.initgroups(pwd.getpwuid(uid).pw_name, gid)
        os.setgid(gid)
        os.setuid(uid)
    if had_capabilities and uid:
        linux.drop_capabilities()


def execute(command: Sequence[str], env: Mapping[str, str]) -> NoReturn:
    """Replace this process with a program."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvpe(command[0], list(command), env)  # noqa: S606 - an administrator has named it


def _enter_home(user: str, group: str, program: str) -> None:
    """Become the user of a home, and take the variables that were kept from the branch's user."""
    env = os.environ
    prefix = other_user.LATER_PREFIX
    home = Path(env[other_user.HOME_VARIABLE])
    uid, _ = ids_of(user, group)
    account = pwd.getpwuid(uid)
    env.update(USER=account.pw_name, LOGNAME=account.pw_name)
    later = {name.removeprefix(prefix): env.pop(name) for name in env if name.startswith(prefix)}
    if other_user.MARKER in env:
        for descriptor in user_files.open_files(uid):
            os.set_inheritable(descriptor, True)
    _hand_over_pipes(uid)
    workdir = Path.cwd()
    if workdir.is_relative_to(str(home.parent).removesuffix(other_user.HOMES_SUFFIX)):
        workdir = home  # the app names none, and the branch's directory is private
    become(user, group)
    _check_access(account.pw_name, workdir, program)
    os.chdir(workdir)  # the branch may have followed a link to where the user may not go
    env["PWD"] = str(workdir)
    env["HOME"] = account.pw_dir if os.access(account.pw_dir, os.W_OK) else str(home)
    for name in [each for each in env if each.startswith("XDG_")]:  # those of the branch's user
        del env[name]
    env.update(later)


def _hand_over_pipes(uid: int) -> None:
    """Only the owner of a pipe can open it again, as ``/dev/stdout``."""
    for descriptor in (1, 2):
        with suppress(OSError):
            if str(Path(linux.proc_path(linux.SELF, f"fd/{descriptor}")).readlink())[:5] == "pipe:":
                os.fchown(descriptor, uid, -1)


def _check_access(user: str, workdir: Path, program: str) -> None:
    """End with the cure, if this process cannot use its directory or its program."""
    needed = {workdir: os.R_OK | os.X_OK}
    if os.sep in program:
        needed[Path(os.path.realpath(program))] = os.X_OK
    for path, mode in needed.items():
        if not os.access(path, mode):
            sys.stderr.write(f"cyme: {_cure(user, path)}\n")
            sys.exit(NOT_EXECUTED)


def _cure(user: str, path: Path) -> str:
    """Say how to open a path to the user of this process."""
    closed = [str(each) for each in reversed(path.parents) if not os.access(each, os.X_OK)]
    steps = [["setfacl", "-m", f"u:{user}:x", *closed]] if closed else []
    steps.append(["setfacl", "-R", "-m", f"u:{user}:rX", str(path)])
    return (
        f"the app's user {user} cannot read {path}. Ship the code with 'cyme deploy --from', "
        f"or run as root: {' && '.join(map(shlex.join, steps))}"
    )


def _main(user: str, group: str, *command: str) -> None:
    try:
        if os.environ.get(other_user.HOME_VARIABLE):
            _enter_home(user, group, command[0])
        else:
            become(user, group)
        execute(command, os.environ)
    except (KeyError, OSError) as exc:
        sys.stderr.write(f"cyme: {command[0]} cannot run as the app's user {user}: {exc}\n")
        sys.exit(NOT_EXECUTED)


if __name__ == "__main__":
    _main(*sys.argv[1:])
