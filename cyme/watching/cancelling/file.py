"""The ids of cancelled tasks, in a file that workers read before they accept a task.

``cyme.inside.worker.cancelled_tasks`` defines the format of the file. Laws:

* An id is in the file before it is visible in memory.
* An id that may be used again, and its tombstone, keep their latest time
  (``cyme.worker_protocol.cancelled_ids``).
* At most ``COUNT_MAX`` ids are kept. The oldest are dropped first.
* After ``add`` or ``expire``, no id in memory or in the file is older than
  ``CANCELLED_RETENTION_S``.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Mapping
from hashlib import blake2b
from pathlib import Path
from typing import Final

from gevent.lock import BoundedSemaphore

from cyme.base.clock import Clock, ExpiryClock
from cyme.base.greenlets.threads import in_thread
from cyme.errors import StorageUnavailable
from cyme.store.shared_files import replace_shared_file
from cyme.worker_protocol.cancelled_ids import (
    entry_for,
    is_in_force,
    is_reusable,
    is_scope_entry,
    is_tombstone,
)
from cyme.worker_protocol.stored_rules.documents import milliseconds

logger = logging.getLogger(__name__)

COUNT_MAX: Final = 50_000
CANCELLED_RETENTION_S: Final = 30 * 24 * 3600.0
#: An id from further in the future would push out all later cancels. In seconds.
CANCEL_AHEAD_S_MAX: Final = 24 * 3600.0

#: A cancelled task may stay in a queue this long, so forgetting its id earlier gives a warning.
RECENT_S: Final = 24 * 3600.0

_DIGEST_BYTES: Final = 8
_NUMBER: Final = re.compile(r"[0-9]+(\.[0-9]+)?")


class CancelledTasks:
    """The cancellation times of tasks, by id; only in memory if there is no path."""

    def __init__(self, path: Path | None, clock: Clock) -> None:
        self._path = path
        self._clock = clock
        self._expiry = ExpiryClock(clock, CANCELLED_RETENTION_S)
        self._moments: Mapping[str, float] = {}
        self._digest = 0
        self._file_has_more = False  # whether ``load`` left out ids that are still in the file
        self._writing = BoundedSemaphore(1)

    def __contains__(self, task_id: object) -> bool:
        return isinstance(task_id, str) and self.covers(task_id, app="")

    def has_entry(self, task_id: str) -> bool:
        """Return whether an id may be cancelled. ``covers`` tells for which apps it is."""
        return task_id in self._moments

    def covers(self, task_id: str, app: str) -> bool:
        """Return whether an id is cancelled for an app's instances, or else for other workers."""
        if task_id not in self._moments or is_tombstone(task_id) or is_scope_entry(task_id):
            return False
        return is_in_force(entry_for(app, task_id, self._moment), self._moment)

    def next_moment(self) -> float:
        """Return the time for a new cancel, which follows all tombstones even on a slow clock."""
        ends = (milliseconds(at) + 1 for name, at in self._moments.items() if is_tombstone(name))
        return max(milliseconds(self._clock.wall()), max(ends, default=0)) / 1000

    def load(self) -> None:
        """Read the file. Ids that cannot be read are recovered from other branches."""
        if self._path is None:
            return
        try:
            lines = self._path.read_text("utf-8", "replace").splitlines()
        except FileNotFoundError:  # none was cancelled yet
            return
        except OSError as exc:
            logger.warning("cannot read the list of cancelled tasks: %s", exc)
            return
        moments = {}
        for line in lines:
            at, _, task_id = line.partition(" ")
            if task_id and _NUMBER.fullmatch(at):
                moments[task_id] = float(at)
        self._know(self._kept(moments))
        self._file_has_more = len(moments) > len(self._moments)

    def expire(self) -> None:
        """Drop the ids that are older than ``CANCELLED_RETENTION_S``. Raises like ``add``."""
        oldest = self._expiry.now() - CANCELLED_RETENTION_S
        has_expired = any(at < oldest for at in self._moments.values())
        if self._file_has_more or has_expired:
            self.add({})

    def add(self, moments: Mapping[str, float], *, renews: bool = False) -> list[str]:
        """Add the cancellation times of tasks; return the ids that were new and are kept.

        With ``renews``, a known id gets the new time, so that it expires later.

        Raises ``StorageUnavailable``, and changes nothing, if the file cannot be written.
        """
        with self._writing:
            new = {each: at for each, at in moments.items() if self._is_new(each, at)}
            renewed = {each: at for each, at in moments.items() if renews and not is_reusable(each)}
            kept = self._kept({**self._moments, **renewed, **new})
            is_file_stale = kept != self._moments or self._file_has_more
            if is_file_stale and self._path is not None:
                path = self._path
                try:
                    in_thread(lambda: replace_shared_file(path, _lines(kept)))
                except OSError as exc:
                    raise StorageUnavailable(
                        f"The list of cancelled tasks cannot be written to {path}: {exc}."
                    ) from exc
            self._know(kept)
            self._file_has_more = False
        return [each for each in new if each in kept]

    @property
    def count(self) -> int:
        return len(self._moments)

    @property
    def moments(self) -> Mapping[str, float]:
        """The time of each cancel, by id. A later change leaves this mapping as it is."""
        return self._moments

    def times_of_reusable(self, ids: Iterable[str]) -> dict[str, int]:
        """Return the time of each cancel that a worker may end, as workers count it."""
        known = (each for each in ids if each in self._moments and is_reusable(each))
        return {each: milliseconds(self._moments[each]) for each in known}

    def has_since(self, moment: float) -> bool:
        """Return whether a task was cancelled at a moment or later."""
        return any(at >= moment for at in self._moments.values())

    @property
    def digest(self) -> str:
        """A digest of the ids, equal on all branches that know the same ids."""
        return f"{self._digest:x}"

    def page(self, after: tuple[float, str], count: int) -> list[tuple[float, str]]:
        """Return up to ``count`` pairs of time and id that come after ``after``, in order."""
        later = ((at, task_id) for task_id, at in self._moments.items() if (at, task_id) > after)
        return sorted(later)[:count]

    def _moment(self, name: str) -> float:
        return self._moments.get(name, 0.0)

    def _is_new(self, task_id: str, at: float) -> bool:
        known = self._moments.get(task_id)
        return known is None or (milliseconds(at) > milliseconds(known) and is_reusable(task_id))

    def _kept(self, moments: Mapping[str, float]) -> Mapping[str, float]:
        oldest = self._expiry.now() - CANCELLED_RETENTION_S
        by_age = sorted(moments.items(), key=lambda each: each[1])
        return {task_id: at for task_id, at in by_age[-COUNT_MAX:] if at >= oldest}

    def _know(self, moments: Mapping[str, float]) -> None:
        # The digest is the XOR of all ids' hashes, so one operation adds an id or removes it.
        for task_id, at in moments.items() ^ self._moments.items():
            entry = f"{task_id} {milliseconds(at)}" if is_reusable(task_id) else task_id
            hashed = blake2b(entry.encode(), digest_size=_DIGEST_BYTES).digest()
            self._digest ^= int.from_bytes(hashed)
        self._moments = moments


def _lines(moments: Mapping[str, float]) -> str:
    return "".join(f"{moment:.3f} {task_id}\n" for task_id, moment in moments.items())
