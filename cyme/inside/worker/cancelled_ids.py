"""The cancelled ids as one worker knows them (``cyme.worker_protocol.cancelled_ids``).

A worker that frees an id knows that at once. The others learn it from the branch, which gets an
event, or from the broker, where an attached worker stores the tombstone itself.
"""

from __future__ import annotations

import logging
import os
import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping

from cyme.inside.worker.stored_rules import StoredRules
from cyme.worker_protocol.cancelled_ids import (
    is_reusable,
    is_tombstone,
    milliseconds,
    tombstone_of,
    tombstone_time,
)

logger = logging.getLogger(__name__)

#: The worker remembers this many ids from commands and own tombstones, in case its branch is away.
SENT_MAX = 50_000


class CancelledIds:
    """The ids in the branch's file or at the broker, and those that a branch has sent."""

    def __init__(self, path: str | None, rules: StoredRules | None = None) -> None:
        self._path = path
        self._rules = rules
        self._version: object = None
        self._stored: Mapping[str, int] = {}
        self._own: OrderedDict[str, int] = OrderedDict()
        self._adding = threading.Lock()

    def __bool__(self) -> bool:
        return bool(self._stored or self._own)

    def include_any(self, ids: Iterable[str]) -> bool:
        return any((at := self._time(it)) and at > self._time(tombstone_of(it)) for it in ids)

    def ever_included(self, ids: Iterable[str]) -> bool:
        """Return whether one of some ids is cancelled, or was until it became free."""
        return any(map(self._time, ids))

    def was_freed(self, task_id: str, within_s: float) -> bool:
        """Return whether an id is free after a cancel within the last seconds."""
        is_recent = self._time(task_id) > milliseconds(time.time() - within_s)
        return is_recent and not self.include_any([task_id])

    def add_sent(self, ids: Iterable[str], times: Mapping[str, int]) -> None:
        """Note the ids of a command. A branch of 0.7 sends no times, and sends tombstones."""
        now = milliseconds(time.time())
        for each in (it for it in ids if not is_tombstone(it)):
            self._add(each, times.get(each, now))

    def free(self, task_id: str) -> dict[str, int]:
        """End the cancel of an id that may be used again; return its tombstone, if it needs one."""
        if not (self.include_any([task_id]) and is_reusable(task_id)):
            return {}
        name = tombstone_of(task_id)
        at = tombstone_time(self._time(task_id))
        self._add(name, at)
        if self._rules is not None:
            self._rules.add_cancelled(name, at)
        return {name: at}

    def unstored_tombstones(self) -> Iterator[tuple[str, int]]:
        """Yield the worker's tombstones that the file of its branch lacks, the latest first."""
        self.refresh()
        with self._adding:
            own = list(self._own.items()) if self._path else []
        for name, at in reversed(own):
            if is_tombstone(name) and at > self._stored.get(name, 0):
                yield name, at

    def refresh(self) -> None:
        """Read the file if it has changed; a fault is logged once, and the last ids stay."""
        if self._rules is not None:
            self._stored = self._rules.cancelled
            return
        # Most branches have cancelled no task, and an exception costs more than the system call.
        if not self._path or (self._version is None and not os.access(self._path, os.F_OK)):
            return
        try:
            file_stat = os.stat(self._path)  # noqa: PTH116 - it runs for every task
        except OSError:
            return
        version = (file_stat.st_ino, file_stat.st_mtime_ns, file_stat.st_size)
        if version == self._version:
            return
        try:
            with open(self._path, encoding="utf-8") as lines:  # noqa: PTH123 - as above
                self._stored = dict(_entries(lines))
        except (OSError, ValueError):
            logger.exception("The file of cancelled tasks cannot be read")
        self._version = version

    def _time(self, name: str) -> int:
        return max(self._stored.get(name, 0), self._own.get(name, 0))

    def _add(self, name: str, at: int) -> None:
        with self._adding:
            self._own[name] = max(at, self._own.get(name, 0))
            self._own.move_to_end(name)
            if len(self._own) > SENT_MAX:
                self._own.popitem(last=False)


def _entries(lines: Iterable[str]) -> Iterator[tuple[str, int]]:
    for line in lines:
        seconds, _, name = line.rstrip("\n").partition(" ")
        try:
            at = milliseconds(float(seconds))
        except (ValueError, OverflowError):
            continue
        if name:
            yield name, at
