"""The users of apps, on a machine that *isolates* its apps.

Such a machine runs all code of the app ``shop`` as the user ``cyme-shop``, unless the app has
``--uid``. The branch creates that account at its first use, and never deletes it. No record names
it, so other machines run the same app in their own way.

A bare number would not do as a user: Celery takes a group without a name for root's, and ssh
refuses a user without one.
"""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
from functools import cache
from hashlib import sha256
from pathlib import Path

from gevent.lock import BoundedSemaphore

from cyme.errors import WorkerStartFailed
from cyme.interpreter import as_user
from cyme.interpreter.children import output_file, spawn
from cyme.worker_protocol import linux

#: Neither people nor packages get these ids, and a container with 65,536 ids has them. systemd
#: takes its dynamic users from there, and skips those that exist.
FIRST_ID = 61184
LAST_ID = 63999

CREATION_S = 120.0

_PLAIN_APP = re.compile(r"[a-z0-9_-]{1,27}")  # an account's name has up to 32 characters
_ACCOUNT = re.compile(r"cyme[-_][a-z0-9_-]{1,27}")
_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"

_creating = BoundedSemaphore()


@cache
def is_isolating() -> bool:
    """Return whether this branch isolates its apps: its service has ``isolation.conf``."""
    return linux.capable_user(linux.SELF) is not None


def name_of(app: str) -> str:
    """Return the user of an app. No two apps have the same."""
    if _PLAIN_APP.fullmatch(app):
        return f"cyme-{app}"
    letters = re.sub(r"[^a-z0-9]", "", app.lower())
    return f"cyme_{letters[:10]}_{sha256(app.encode()).hexdigest()[:16]}"


def create_if_missing(user: str, home: Path) -> None:
    """Create the account of an app, or raise ``WorkerStartFailed``. Any other name is left."""
    if not _ACCOUNT.fullmatch(user) or _exists(user):
        return
    limits = {"UID_MIN": FIRST_ID, "UID_MAX": LAST_ID, "GID_MIN": FIRST_ID, "GID_MAX": LAST_ID}
    command = [
        *("useradd", "--system", "--user-group", "--shell=/usr/sbin/nologin", f"--home-dir={home}"),
        *(f"--key=SYS_{name}={number}" for name, number in limits.items()),
        user,
    ]
    with _creating:
        output = "" if _exists(user) else _run_as_root(command)
    if not _exists(user):
        raise WorkerStartFailed(
            f"the app's user cannot be created ({output}). Run as root: {shlex.join(command)}"
        )


def _exists(user: str) -> bool:
    try:
        return bool(pwd.getpwnam(user))
    except KeyError:
        return False


def _run_as_root(command: list[str]) -> str:
    """Return the output of a command. systemd runs it, as the service cannot write to ``/etc``."""
    if linux.has_systemd() and shutil.which("systemd-run", path=_PATH):
        command = ["systemd-run", "--quiet", "--collect", "--service-type=oneshot", *command]
    with output_file() as output:
        fd = output.fileno()
        words = as_user.wrapped(command, "0", "0")
        child = spawn(words, env={"PATH": _PATH}, cwd="/", output_fd=fd, error_fd=fd)
        try:
            child.ended.wait(CREATION_S)
        finally:
            child.abandon()
        return " ".join(os.pread(fd, 500, 0).decode(errors="replace").split()) or "no answer"
