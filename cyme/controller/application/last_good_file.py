"""The file that keeps the last good code and the load failures over a restart of the branch.

It is private, because it contains the environment of apps and the URLs of their brokers.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec import Struct, field

from cyme.base.greenlets.threads import in_thread
from cyme.controller.application.first_targets import Noted
from cyme.controller.application.last_good import LastGood, User
from cyme.models.application import ApplicationSource
from cyme.models.records import Targets
from cyme.store.files import replace_file
from cyme.values import replace

logger = logging.getLogger(__name__)


class Failure(Struct, frozen=True):
    """Why some code does not load, and since when, in seconds since 1970."""

    error: str
    since: float


class _Content(Struct, frozen=True):
    good: list[tuple[LastGood, list[User]]] = field(default_factory=list)
    failures: list[tuple[ApplicationSource, Failure]] = field(default_factory=list)
    first_targets: dict[str, tuple[float, Targets]] = field(default_factory=dict)


class LastGoodFile:
    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> tuple[dict[User, LastGood], dict[ApplicationSource, Failure], Noted]:
        """Return what was written last; nothing if the file is missing or damaged."""
        try:
            content = msgspec.json.decode(self._path.read_bytes(), type=_Content)
        except FileNotFoundError:
            content = _Content()
        except (OSError, ValueError, msgspec.DecodeError) as exc:
            logger.warning("%s is unreadable and will be replaced: %s", self._path, exc)
            content = _Content()
        good = {user: each for each, users in content.good for user in users}
        return good, dict(content.failures), content.first_targets

    def write(
        self,
        good: Mapping[User, LastGood],
        failures: Mapping[ApplicationSource, Failure],
        first_targets: Noted,
    ) -> None:
        """Replace the file, or raise ``OSError``."""
        entries = list(good.items())
        failed = list(failures.items())
        in_thread(lambda: self._write(entries, failed, first_targets))

    def _write(
        self,
        good: list[tuple[User, LastGood]],
        failures: list[tuple[ApplicationSource, Failure]],
        first_targets: Noted,
    ) -> None:
        users: dict[LastGood, list[User]] = {}
        for user, each in good:
            users.setdefault(each, []).append(user)
        without_files = [
            (replace(each, application=each.application.without_details()), names)
            for each, names in users.items()
        ]
        self._path.parent.mkdir(mode=0o700, exist_ok=True)
        content = _Content(without_files, failures, dict(first_targets))
        replace_file(self._path, msgspec.json.encode(content).decode())
