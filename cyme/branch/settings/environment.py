"""The process's own environment: the only module that touches ``os.environ``."""

from __future__ import annotations

import json
import os
import pwd
from collections.abc import Mapping
from pathlib import Path

from cyme.branch.settings.sources import (
    ALERT_SECRET_ENV,
    CONFIG_ENV,
    DEFAULT_DIRECTORY_ENV,
    JOIN_TOKEN_ENV,
    LOADED_APPLICATION_ENV,
    Flags,
    Loaded,
    load,
)
from cyme.branch.settings.table import TABLE, Settings
from cyme.errors import SettingsError
from cyme.store.files import usual_state_dir
from cyme.store.watch_directories import DefaultDirectory

_MICROSECOND_S = 1e-6


def read_settings(flags: Flags, file: str | None) -> Loaded:
    """Load the settings from flags, this process's environment and the settings file."""
    return load(flags, os.environ, file=file, here=Path())


def forget_secrets() -> None:
    """Remove the variables that may contain a password, so that no worker inherits them."""
    for each in TABLE:
        if each.kind.is_secret:
            os.environ.pop(each.env, None)
    take_join_token()


def take_alert_secret() -> bytes | None:
    """Remove the secret that signs alerts from the environment, and return it or None."""
    secret = os.environ.pop(ALERT_SECRET_ENV, "").strip()
    return secret.encode() if secret else None


def take_join_token() -> str | None:
    """Remove the join token from the environment, and return it or None."""
    return os.environ.pop(JOIN_TOKEN_ENV, "").strip() or None


def take_loaded_application() -> tuple[int, int] | None:
    """Return the pid and the socket of the program in which ``cyme flower`` has the application."""
    pid, _, descriptor = os.environ.pop(LOADED_APPLICATION_ENV, "").partition(":")
    return (int(pid), int(descriptor)) if pid.isdecimal() and descriptor.isdecimal() else None


def take_default_directory() -> DefaultDirectory | None:
    """Return the directory that ``cyme watch`` or ``cyme flower`` has named by default."""
    try:
        return DefaultDirectory(**json.loads(os.environ.pop(DEFAULT_DIRECTORY_ENV, "")))
    except (TypeError, ValueError):
        return None


def environment_without_settings() -> Mapping[str, str]:
    """Return the environment for a branch whose settings are all in a file."""
    names = {CONFIG_ENV, *(each.env for each in TABLE)}
    return {name: value for name, value in os.environ.items() if name not in names}


def proxy_variables() -> Mapping[str, str]:
    """Return ``HTTPS_PROXY`` and the variables that go with it."""
    return {name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")}


def worker_environment() -> Mapping[str, str]:
    """Return the environment that workers inherit from this process."""
    return dict(os.environ)


def shared_dir(settings: Settings) -> Path:
    """Return the absolute path of the directory that the branches of one user share."""
    if settings.state_dir is not None:
        return settings.state_dir.absolute()
    if (usual := usual_state_dir(os.environ)) is None:
        raise SettingsError(
            "This user has no home directory. Use --state-dir to name a directory that the "
            "branches of this machine can share."
        )
    return usual


def take_home_of(uid: int) -> None:
    """Set HOME and the other per-user variables for the user that the process has become."""
    for name in ("STATE_HOME", "CACHE_HOME", "CONFIG_HOME", "DATA_HOME", "RUNTIME_DIR"):
        os.environ.pop(f"XDG_{name}", None)
    try:
        account = pwd.getpwuid(uid)
    except KeyError:
        for name in ("HOME", "USER", "LOGNAME"):
            os.environ.pop(name, None)
        return
    os.environ.update(HOME=account.pw_dir, USER=account.pw_name, LOGNAME=account.pw_name)


def take_notify_socket() -> tuple[str, float | None]:
    """Return the service manager's address and watchdog period, and unset their variables.

    A worker that inherited them could send notifications in the branch's name. If they are not set,
    the address is empty and the period is None (sd_notify(3), sd_watchdog_enabled(3)).
    """
    address = os.environ.pop("NOTIFY_SOCKET", "")
    period = os.environ.pop("WATCHDOG_USEC", "")
    pid = os.environ.pop("WATCHDOG_PID", str(os.getpid()))
    if not period.isdigit() or pid != str(os.getpid()):
        return address, None
    return address, int(period) * _MICROSECOND_S
