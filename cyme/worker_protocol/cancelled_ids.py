"""Decides from the stored times whether an id is cancelled. Times are milliseconds since 1970.

Nobody sends a random UUID twice, so its cancel lasts. An application may use any other id again.
The worker that discards the message of such an id therefore adds a *tombstone* for its cancel.

A tombstone is stored and shared as a cancelled id is, also by releases that do not know it, and the
later time of each entry wins. Its time is just after that of its cancel, so no worker's clock
matters. A further cancel of the id has a later time than the tombstone.

Several apps may use the same id. So its cancel may have a *scope*: one more entry for each app that
it covers, and one that marks the cancel as scoped. An instance then reads only its app's entry,
which has a tombstone of its own. A worker without an app reads the entry of the id.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from hashlib import blake2b

_TOMBSTONE = "cyme.discarded."
_SCOPE = "cyme.scope."
_DIGEST_BYTES = 12
_TOMBSTONE_NAME = re.compile(rf"{re.escape(_TOMBSTONE)}[0-9a-f]{{{2 * _DIGEST_BYTES}}}")

#: Versions 3 and 5 are digests of a name. A digest without hyphens may look like any version.
_RANDOM_UUID = re.compile(
    r"[0-9a-f]{8}-[0-9a-f]{4}-[478][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", re.IGNORECASE
)


def is_reusable(task_id: str) -> bool:
    return _RANDOM_UUID.fullmatch(task_id) is None


def tombstone_of(task_id: str) -> str:
    """Return the name of an id's tombstone. An id may have all the length that a name may have."""
    return _TOMBSTONE + _digest(task_id)


def is_tombstone(name: str) -> bool:
    return _TOMBSTONE_NAME.fullmatch(name) is not None


def tombstone_time(cancelled_at: int) -> int:
    return cancelled_at + 1


def scope_entries(task_id: str, apps: Iterable[str]) -> list[str]:
    """Return the names of the entries that confine the cancel of an id to some apps."""
    return [_entry_in(app, task_id) for app in ("", *apps)]


def is_scope_entry(name: str) -> bool:
    return name.startswith(_SCOPE)


def entry_for(app: str, task_id: str, time_of: Callable[[str], float]) -> str:
    """Return the name of the entry that decides whether an id is cancelled for an app."""
    at = time_of(task_id)
    is_scoped = app and at and time_of(_entry_in("", task_id)) >= at
    return _entry_in(app, task_id) if is_scoped else task_id


def is_in_force(name: str, time_of: Callable[[str], float]) -> bool:
    """Return whether an entry is stored, and no tombstone has ended it."""
    at = time_of(name)
    return bool(at) and at > time_of(tombstone_of(name))


def _entry_in(app: str, task_id: str) -> str:
    return _SCOPE + _digest(f"{app} {task_id}")


def _digest(text: str) -> str:
    return blake2b(text.encode(errors="replace"), digest_size=_DIGEST_BYTES).hexdigest()
