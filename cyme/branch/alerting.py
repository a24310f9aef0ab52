"""Converts the alert settings of a branch into the values that its parts need."""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Callable
from pathlib import Path

from cyme.base.text.decoding import without_bom
from cyme.branch.settings import Settings, proxy_variables, take_alert_secret
from cyme.errors import SettingsError
from cyme.store.files import is_private
from cyme.watching.alerts.facts import Thresholds
from cyme.watching.alerts.ping import Ping
from cyme.watching.alerts.rules.disk import shortage
from cyme.watching.deliveries.http_sender import HttpSender
from cyme.watching.deliveries.proxies import proxy_for

logger = logging.getLogger(__name__)

SECRET_BYTES_MIN = 16
_FILE_BYTES_MAX = 4_096


def alert_secret(settings: Settings) -> bytes | None:
    """Return the secret that alerts are signed with, from its file or else from the environment."""
    given = take_alert_secret()
    path = settings.alert_secret_file
    secret = given if path is None else _read(path.absolute())
    if secret is not None and len(secret) < SECRET_BYTES_MIN:
        raise SettingsError(
            f"The secret that signs alerts has fewer than {SECRET_BYTES_MIN} characters. Generate "
            "a longer one: openssl rand -hex 32"
        )
    return secret


def sender_of(url: str, *, secret: bytes | None) -> HttpSender:
    """Return the sender of alerts to a URL."""
    if secret is None:
        logger.info(
            "alerts are sent without a signature; if your own receiver checks one, set "
            "--alert-secret-file or CYME_ALERT_SECRET"
        )
    return HttpSender(url, secret=secret, proxy=proxy_for(url, proxy_variables()))


def ping_of(url: str, obstacle: Callable[[], str]) -> Ping:
    """Return the loop that pings a URL. Every service for such pings accepts a GET."""
    proxy = proxy_for(url, proxy_variables())
    return Ping(HttpSender(url, secret=None, proxy=proxy, method="GET"), obstacle)


def thresholds_of(settings: Settings) -> Thresholds:
    """Return the limits on the depth of queues."""
    given = dict(settings.alert_depths)
    default = given.pop(None, Thresholds().depth)
    return Thresholds(default, {queue: most for queue, most in given.items() if queue is not None})


def disk_shortage(directory: Path) -> str:
    """Describe the disk with a branch's database and logs; empty unless it is nearly full."""
    try:
        disk = os.statvfs(directory)
    except OSError:
        return ""  # the database reports a directory that is gone
    short = shortage(
        free_bytes=disk.f_bavail * disk.f_frsize,
        all_bytes=disk.f_blocks * disk.f_frsize,
        free_files=disk.f_favail,
        all_files=disk.f_files,
    )
    return short and f"the disk of {directory} {short}"


def _read(path: Path) -> bytes:
    try:
        # O_NONBLOCK, because opening a pipe without a writer would block.
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        with os.fdopen(descriptor, "rb") as file:
            status = os.fstat(descriptor)
            content = file.read(_FILE_BYTES_MAX)
    except OSError as exc:
        raise SettingsError(
            f"--alert-secret-file: {path} cannot be read ({exc.strerror}). Name a file that this "
            "user can read, and nobody else."
        ) from exc
    if not stat.S_ISREG(status.st_mode) or not is_private(status):
        raise SettingsError(
            f"--alert-secret-file: {path} is not a file, or others can read it. Make it private: "
            f"chmod 600 {path}"
        )
    return without_bom(content).strip()
