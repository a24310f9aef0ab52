"""Decides from the stored times whether an id is cancelled. Times are milliseconds since 1970.

Nobody sends a random UUID twice, so its cancel lasts. An application may use any other id again.
The worker that discards the message of such an id therefore adds a *tombstone* for its cancel.

A tombstone is stored and shared as a cancelled id is, also by releases that do not know it, and the
later time of each entry wins. Its time is just after that of its cancel, so no worker's clock
matters. A further cancel of the id has a later time than the tombstone.
"""

from __future__ import annotations

import re
from hashlib import blake2b

_TOMBSTONE = "cyme.discarded."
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
    digest = blake2b(task_id.encode(errors="replace"), digest_size=_DIGEST_BYTES)
    return _TOMBSTONE + digest.hexdigest()


def is_tombstone(name: str) -> bool:
    return _TOMBSTONE_NAME.fullmatch(name) is not None


def tombstone_time(cancelled_at: int) -> int:
    return cancelled_at + 1
