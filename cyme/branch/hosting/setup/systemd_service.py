"""A branch as a service of systemd, which isolates its apps if it was set up as a new one.

A unit that the user installed is never changed or deleted. A drop-in gives it the settings file.
"""

from __future__ import annotations

import os
import pwd
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from importlib.resources import files
from pathlib import Path
from typing import Any

from dotenv import dotenv_values

from cyme.branch.directory import ID_FILE, SETTINGS_FILE
from cyme.branch.hosting.setup.interfaces import branch_program
from cyme.branch.registry import SERVICE_HOME, SERVICE_STATE_DIR
from cyme.branch.settings import TABLE, load
from cyme.errors import SettingsError, StartupError
from cyme.worker_protocol import linux

USER = "cyme"
UNIT = "cyme-branch.service"
SHUTDOWN_UNIT = "cyme-shutdown.service"
UNITS = Path("/etc/systemd/system")
DROP_IN = UNITS / f"{UNIT}.d" / "init.conf"
ISOLATION = "isolation.conf"

_HEADING = "# 'cyme-branch init' or 'join' wrote this file. Use 'systemctl edit' for changes.\n"
_COMMAND_S = 600.0
#: The users of apps pass through the state directory to their homes.
_OF_ROOT = {"User": "root", "Group": "root", "StateDirectoryMode": "0711"}


def is_available() -> bool:
    """Return whether this process is root's, on a machine that systemd has booted."""
    return os.geteuid() == 0 and linux.has_systemd()


def variables() -> Mapping[str, str]:
    """Return the variables of the service, or those that it gets once it is installed."""
    variables = dict(each.partition("=")[::2] for each in shlex.split(_property("Environment")))
    named = _property("EnvironmentFiles") if _property("FragmentPath") else "/etc/cyme/environment"
    for line in named.splitlines():
        values = dotenv_values(line.partition(" (ignore_errors=")[0], interpolate=False)
        variables |= {name: value for name, value in values.items() if value is not None}
    return variables


class SystemdService:
    directory = SERVICE_HOME / "branch"
    state_dir = SERVICE_STATE_DIR

    def __init__(self, *, as_root: bool = False) -> None:
        self._as_root = as_root
        self._is_to_isolate = False
        #: Undoes a set-up that fails. It is None on a machine that was set up earlier.
        self._undo: ExitStack | None = None

    @property
    def is_isolating(self) -> bool:
        """Whether each app has its own user. Only root's files decide that, and no task."""
        return self._is_to_isolate or "cap_setuid" in _property("AmbientCapabilities")

    def isolate(self) -> None:
        """Restart the branch with a user for each app, or else as it was."""
        self._is_to_isolate = True
        try:
            self.start()
        except StartupError:
            self._is_to_isolate = False
            for path in filter(_is_ours, _isolation_files()):
                path.unlink()
            self.start()
            raise

    def prepare(self) -> None:
        self._undo = undo = ExitStack()
        _run("systemctl", "daemon-reload")  # systemd may not know of a unit's latest change
        self._check_earlier_branch()
        user = self._user()
        if self._as_root and user != "root":
            raise SettingsError(
                f"{_property('FragmentPath')} has User={user}. Change that, or leave out --as-root."
            )
        if user == USER and not _account(USER):
            home = ("--home-dir", str(SERVICE_HOME), "--shell", "/usr/sbin/nologin")
            _run("useradd", "--system", "--user-group", *home, USER)
            undo.callback(_run, "userdel", USER)
        try:
            _run_branch(user, "--version")
        except StartupError as exc:
            raise StartupError(
                f"The service's user {user} cannot run Cyme from {sys.prefix}. Install Python and "
                "Cyme where all users can read them, such as in /opt/cyme."
            ) from exc
        account = pwd.getpwnam(user)
        for directory in (SERVICE_HOME, self.directory):
            if not os.path.lexists(directory):
                directory.mkdir(mode=0o700)
                undo.callback(shutil.rmtree, directory, ignore_errors=True)
                os.chown(directory, account.pw_uid, account.pw_gid, follow_symlinks=False)
        if not (self.directory / ID_FILE).exists():  # the workers of an earlier branch go on
            self._is_to_isolate = True
            undo.callback(self._shut_down, user)

    def start(self) -> None:
        undo = self._undo or ExitStack()
        if self._undo is not None:
            self._check_variables()
        if _property("ActiveState") == "active":
            undo.callback(_run, "systemctl", "start", UNIT)
        undo.callback(self._uninstall, disables=_property("UnitFileState") != "enabled")
        self._install()
        _run("systemctl", "daemon-reload")
        _run("systemctl", "enable", UNIT)
        began = int(time.time())
        try:
            _run("systemctl", "restart", UNIT)
        except StartupError as exc:
            raise StartupError(f"The branch did not start. {_last_words(began)}") from exc

    def remove(self) -> None:
        if self._undo is not None:
            self._undo.close()
            return
        _run("systemctl", "stop", UNIT)
        self._shut_down(self._user())  # the embedded broker may still run
        self._uninstall(disables=True)

    def described(self) -> str:
        user = self._user()
        how = f"as the service cyme-branch under the user {user}"
        apps = "Each app runs as a user of its own."
        if not self.is_isolating:
            apps = "Its apps run as that user too, until you run 'cyme-branch isolate'."
        return f"It runs {how}, and starts at boot. {apps}"

    def _shut_down(self, user: str) -> None:
        _run_branch(user, "shutdown", *self._places, is_capable=self.is_isolating)

    def _user(self) -> str:
        if _property("FragmentPath"):
            return _property("User") or "root"
        return "root" if self._as_root else USER

    @property
    def _places(self) -> Sequence[str]:
        return ("--instance-dir", str(self.directory), "--state-dir", str(self.state_dir))

    def _check_earlier_branch(self) -> None:
        """Refuse a branch whose data or options the service would lose."""
        if (SERVICE_HOME / ID_FILE).exists():
            raise SettingsError(
                f"{SERVICE_HOME} is a branch's directory, but the service needs that branch in "
                f"{self.directory}. Move it there, or keep it with -D {SERVICE_HOME}."
            )
        if not _is_by_hand(UNIT) or DROP_IN.exists():
            return
        match = re.search(r"argv\[\]=\S+ (.*?) ; ignore_errors=", _property("ExecStart"))
        if not match or sorted(re.split("[ =]", match[1])) != sorted(self._places):
            raise SettingsError(
                f"ExecStart in {_property('FragmentPath')} has options that would be lost. Leave "
                f"only '{shlex.join(self._places)}' there, and give the others to this command."
            )

    def _check_variables(self) -> None:
        """Refuse a variable of the service that would override the new settings file."""
        file = str(self.directory / SETTINGS_FILE)
        environ = variables()
        written = load({}, {}, file=file, here=Path()).settings
        in_force = load({}, environ, file=file, here=Path()).settings
        for row in TABLE:
            if row.env in environ and getattr(written, row.field) != getattr(in_force, row.field):
                raise SettingsError(
                    f"The service has another value in its variable {row.env}, which would win. "
                    "Remove that variable from /etc/cyme/environment or from the unit."
                )

    def _install(self) -> None:
        start = _command("--config", str(self.directory / SETTINGS_FILE))
        texts = {}
        if _is_by_hand(UNIT):
            texts[DROP_IN] = (
                f"[Unit]\nWants={SHUTDOWN_UNIT}\n\n[Service]\nExecStart=\nExecStart={start}\n"
            )
        else:
            identity = _OF_ROOT if self._user() == "root" else {}
            texts[UNITS / UNIT] = _shipped(UNIT, ExecStart=start, **identity)
        if not _is_by_hand(SHUTDOWN_UNIT):
            stop = _command("shutdown", *self._places)
            texts[UNITS / SHUTDOWN_UNIT] = _shipped(SHUTDOWN_UNIT, ExecStop=stop, User=self._user())
        for path in _isolation_files():
            if _is_ours(path) or (self._is_to_isolate and not path.exists()):
                texts[path] = _shipped(ISOLATION)
        for path, text in texts.items():
            try:
                path.parent.mkdir(exist_ok=True)
                path.write_text(_HEADING + text, encoding="utf-8")
                path.chmod(0o644)
            except OSError as exc:
                raise StartupError(f"{path} cannot be written: {exc.strerror}.") from exc

    def _uninstall(self, *, disables: bool) -> None:
        if _property("FragmentPath"):
            _run("systemctl", "stop", UNIT)
            if disables:
                _run("systemctl", "disable", UNIT)
        drop_ins = (DROP_IN, *_isolation_files())
        for path in filter(_is_ours, (UNITS / UNIT, UNITS / SHUTDOWN_UNIT, *drop_ins)):
            path.unlink()
        for path in drop_ins:
            with suppress(OSError):  # the user may have other drop-ins
                path.parent.rmdir()
        _run("systemctl", "daemon-reload")
        # Without its file, the unit accepts a stop and runs no command.
        for verb, unit in (("stop", SHUTDOWN_UNIT), ("reset-failed", UNIT)):
            with suppress(StartupError):  # systemd may have forgotten the unit already
                _run("systemctl", verb, unit)


def _isolation_files() -> list[Path]:
    return [UNITS / f"{unit}.d" / ISOLATION for unit in (UNIT, SHUTDOWN_UNIT)]


def _shipped(unit: str, **changed: str) -> str:
    """Return a unit of this package, with other values for some keys."""
    lines = (files("cyme") / "data" / unit).read_text(encoding="utf-8").splitlines()
    return "".join(
        f"{key}={changed[key]}\n" if (key := line.partition("=")[0]) in changed else f"{line}\n"
        for line in lines
    )


def _command(*arguments: str) -> str:
    return shlex.join([*branch_program(), *arguments]).replace("%", "%%")


def _property(name: str, unit: str = UNIT) -> str:
    return _run("systemctl", "show", "--value", f"--property={name}", unit).strip()


def _is_ours(path: Path) -> bool:
    return path.is_file() and path.read_bytes().startswith(_HEADING.encode())


def _is_by_hand(unit: str) -> bool:
    path = _property("FragmentPath", unit)
    return bool(path) and not _is_ours(Path(path))


def _account(user: str) -> pwd.struct_passwd | None:
    try:
        return pwd.getpwnam(user)
    except KeyError:
        return None


def _last_words(since: int) -> str:
    """Return the error with which the service's branch ended, or where to look for it."""
    with suppress(StartupError):
        _run("journalctl", "--sync")
        log = _run("journalctl", "--output=cat", f"--since=@{since}", f"--unit={UNIT}")
        if errors := re.findall(r"(?m)^cyme-branch: (?!warning: )(.*)", log):
            return str(errors[-1])
    return "'journalctl -u cyme-branch' shows why."


def _run_branch(user: str, *arguments: str, is_capable: bool = False) -> None:
    """Run ``cyme-branch`` as the service does: as its user, and without root's variables."""
    if (account := _account(user)) is None:
        raise StartupError(f"The service's user {user} does not exist.")
    if is_capable and account.pw_uid:
        wanted = ",".join(f"+{it.lower()}" for it in re.findall(r"CAP_(\w+)", _shipped(ISOLATION)))
        ids = f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--init-groups"
        capabilities = f"--inh-caps={wanted}", f"--ambient-caps={wanted}"
        _run("setpriv", *ids, *capabilities, *branch_program(), *arguments, env={})
        return
    groups = os.getgrouplist(account.pw_name, account.pw_gid)
    identity = {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": groups}
    _run(*branch_program(), *arguments, env={}, **identity)


def _run(*command: str, **options: Any) -> str:
    try:
        done = subprocess.run(  # noqa: S603 - fixed programs of the system
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_COMMAND_S,
            cwd="/",
            check=False,
            **options,
        )
    except (OSError, subprocess.TimeoutExpired) as exc:
        raise StartupError(f"'{shlex.join(command)}' failed: {exc}") from exc
    if done.returncode:
        raise StartupError(f"'{shlex.join(command)}' failed: {done.stderr.strip()}")
    return str(done.stdout)
