"""A branch as a service of systemd, under an ordinary user."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping
from importlib.resources import files
from pathlib import Path

from dotenv import dotenv_values

from cyme.branch.directory import SETTINGS_FILE
from cyme.branch.registry import SERVICE_HOME, SERVICE_STATE_DIR
from cyme.branch.setup.interfaces import branch_program
from cyme.errors import StartupError

USER = "cyme"
UNIT = "cyme-branch.service"
UNIT_FILE = Path("/etc/systemd/system") / UNIT
ENVIRONMENT_FILE = Path("/etc/cyme/environment")

_COMMAND_S = 300.0


def is_available() -> bool:
    """Return whether this process is root's, on a machine that systemd has booted."""
    return os.geteuid() == 0 and Path("/run/systemd/system").is_dir()


def variables() -> Mapping[str, str]:
    """Return the variables of a service that was installed by hand."""
    found = dotenv_values(ENVIRONMENT_FILE, interpolate=False)
    return {name: value for name, value in found.items() if value is not None}


class SystemdService:
    directory = SERVICE_HOME / "branch"
    state_dir = SERVICE_STATE_DIR

    def prepare(self) -> None:
        try:
            pwd.getpwnam(USER)
        except KeyError:
            home = ("--home-dir", str(SERVICE_HOME), "--shell", "/usr/sbin/nologin")
            _run("useradd", "--system", "--user-group", *home, USER)
        account = pwd.getpwnam(USER)
        try:
            _run("runuser", "-u", USER, "--", *branch_program(), "--version")
        except StartupError as exc:
            raise StartupError(
                f"The service's user {USER} cannot run Cyme from {sys.prefix}. Install Python and "
                "Cyme where all users can read them, such as in /opt/cyme."
            ) from exc
        for directory in (SERVICE_HOME, self.directory):
            directory.mkdir(mode=0o700, exist_ok=True)
            os.chown(directory, account.pw_uid, account.pw_gid, follow_symlinks=False)

    def start(self) -> None:
        command = shlex.join([*branch_program(), "--config", str(self.directory / SETTINGS_FILE)])
        shipped = (files("cyme") / "data" / UNIT).read_text()
        UNIT_FILE.write_text(
            re.sub(r"(?m)^ExecStart=.*", lambda _: f"ExecStart={command}", shipped)
        )
        _run("systemctl", "daemon-reload")
        _run("systemctl", "enable", UNIT)
        _run("systemctl", "restart", UNIT)

    def remove(self) -> None:
        if UNIT_FILE.exists():
            _run("systemctl", "disable", "--now", UNIT)
            UNIT_FILE.unlink()
            _run("systemctl", "daemon-reload")

    def described(self) -> str:
        return f"It runs as the service cyme-branch under the user {USER}, and starts at boot."


def _run(*command: str) -> None:
    try:
        done = subprocess.run(  # noqa: S603 - fixed programs of the system
            command, capture_output=True, text=True, timeout=_COMMAND_S, cwd="/", check=False
        )
    except (OSError, subprocess.TimeoutExpired) as exc:
        raise StartupError(f"'{shlex.join(command)}' failed: {exc}") from exc
    if done.returncode:
        raise StartupError(f"'{shlex.join(command)}' failed: {done.stderr.strip()}")
