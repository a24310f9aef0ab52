"""Names the directory of a watch, and chooses among the directories that earlier starts have left.

A name comes from the command line, and is also the name of the watch's cluster. Replicas without a
disk must agree on it, so it is the same in all releases. Several command lines may mean the same
workers, though. So a start looks for a directory by the *identity* of what it watches.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from hashlib import sha256
from itertools import count
from typing import Final

from msgspec import Struct

from cyme.models.broker import PLAIN
from cyme.models.names import WATCHED_APP
from cyme.values import asdict

#: An identity keeps the names of this many tasks.
TASKS_MAX: Final = 200

_LOOPBACK: Final = re.compile(r"(?<=://)(?:127\.0\.0\.1|::1|)(?=:\d+/)")
#: Celery finds the same application with and without these endings.
_USUAL_ENDING: Final = re.compile(r"(?:\.celery)?(?:[.:](?:app|celery))?\Z")


class DefaultDirectory(Struct, frozen=True, kw_only=True):
    """The directory that the command has named, because the user has named none.

    Attributes:
        port: The port or the socket of ``cyme flower``, which tells two Flowers apart; else empty.
        has_default_app: Whether the app's name is only the default of the shell.
    """

    path: str
    port: str = ""
    has_default_app: bool = False

    def as_variables(self) -> dict[str, str]:
        """Return the variables that hand it to the watch."""
        return {"CYME_INSTANCE_DIR": self.path, "CYME_DEFAULT_DIRECTORY": json.dumps(asdict(self))}


class WatchIdentity(Struct, frozen=True, kw_only=True):
    """What a watch watches. It has no secret.

    Attributes:
        broker: The key of the broker.
        application: The name of the application; empty if only a URL was ever given.
        tasks: Some tasks of that application.
        is_by_url: Whether the latest start had no application.
    """

    app: str = WATCHED_APP
    broker: str
    key_prefix: str = ""
    control_exchange: str = PLAIN.control_exchange
    event_exchange: str = PLAIN.event_exchange
    port: str = ""
    application: str = ""
    workdir: str = ""
    tasks: tuple[str, ...] = ()
    is_by_url: bool = True


class WatchDirectory(Struct, frozen=True):
    """An existing directory. ``started_at`` is its latest start, in seconds since 1970."""

    name: str
    identity: WatchIdentity
    started_at: float


def watch_name(
    broker: str | None,
    app: str | None,
    *,
    application: str = "",
    workdir: str = "",
    options: Mapping[str, str | None] | None = None,
) -> str:
    """Return the name for a command line of ``cyme watch``. ``broker`` is the key of its URL."""
    words = [broker] if broker else []
    words += [application, workdir] if application else []
    given = sorted((name, value) for name, value in (options or {}).items() if value is not None)
    words += [f"CYME_WATCH_{name.upper()}={value}" for name, value in given]
    words += [app] if app and app != WATCHED_APP else []
    return _name("watch", " ".join(words))


def flower_name(masked_url: str, application: str, port: str) -> str:
    """Return the name for a command line of ``cyme flower``."""
    return _name("flower", repr([masked_url, application, port]))


def _name(command: str, text: str) -> str:
    return f"{command}-{sha256(text.encode()).hexdigest()[:8]}"


def free_name(own: str, wanted: WatchIdentity, taken: Collection[str]) -> str:
    """Return the name of a new directory: ``own``, unless other workers have that one."""
    if own not in taken:
        return own
    command = own.partition("-")[0]
    names = (_name(command, repr((own, _scope(wanted), number))) for number in count())
    return next(name for name in names if name not in taken)


def fitting(
    directories: Iterable[WatchDirectory], wanted: WatchIdentity, own: str
) -> Sequence[WatchDirectory]:
    """Return the directories that have the history of the same workers, the best one first.

    Args:
        own: The name for the present command line.
    """

    def rank(directory: WatchDirectory) -> tuple[bool, bool, float, bool]:
        known = directory.identity
        is_own = directory.name == own
        # Two watches that have run side by side each keep their directory.
        is_alike = bool(known.application) if wanted.application else is_own
        return _has_broker(known, wanted), is_alike, directory.started_at, is_own

    fits = (each for each in directories if _fits(each, wanted, own))
    return sorted(fits, key=rank, reverse=True)


def _fits(directory: WatchDirectory, wanted: WatchIdentity, own: str) -> bool:
    known = directory.identity
    if _scope(known) != _scope(wanted):
        return False
    if not (known.application and wanted.application):
        return _has_broker(known, wanted)
    if known.workdir == wanted.workdir and directory.name == own:
        return True  # the application may have moved to another broker
    return _has_broker(known, wanted) and _is_same_application(known, wanted)


def _scope(identity: WatchIdentity) -> tuple[str, ...]:
    exchanges = identity.control_exchange, identity.event_exchange
    return identity.app, identity.key_prefix, *exchanges, identity.port


def _has_broker(known: WatchIdentity, wanted: WatchIdentity) -> bool:
    return _broker_of(known) == _broker_of(wanted)


def _broker_of(identity: WatchIdentity) -> str:
    return _LOOPBACK.sub("localhost", identity.broker).removeprefix("py")


def workers_of(identity: WatchIdentity) -> str:
    """Return the broker and the key prefix. A store belongs to the workers that have them."""
    return f"{_broker_of(identity)} {identity.key_prefix}".strip()


def _is_same_application(known: WatchIdentity, wanted: WatchIdentity) -> bool:
    if _short_name(known.application) != _short_name(wanted.application):
        return False
    # Many projects call their application "app" or "config".
    are_unrelated = known.tasks and wanted.tasks and set(known.tasks).isdisjoint(wanted.tasks)
    return known.workdir == wanted.workdir or not are_unrelated


def _short_name(application: str) -> str:
    """Return a name without the directories of a command, which move with the code."""
    words = (word.rpartition("/")[2] for word in application.split())
    return _USUAL_ENDING.sub("", " ".join(words), count=1)
