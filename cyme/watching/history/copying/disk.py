"""Uses the ``VolumeStore`` from a greenlet, and converts its errors to Cyme's."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import BinaryIO, TypeVar

import msgspec

from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.greenlets.threads import in_thread
from cyme.errors import (
    Conflict,
    CymeError,
    NotFound,
    NotSupported,
    StorageUnavailable,
)
from cyme.watching.history import volume_file
from cyme.watching.history.history import TaskHistory
from cyme.watching.history.volume_store import VolumeStore

T = TypeVar("T")


class Disk:
    def __init__(self, history: TaskHistory, log: RateLimitedLog) -> None:
        self._history = history
        self._log = log

    @property
    def has_history(self) -> bool:
        return self._history.store is not None

    @property
    def store(self) -> VolumeStore:
        if self._history.store is None:
            raise NotSupported("This branch keeps no task history.")
        return self._history.store

    def run(self, work: Callable[[], T]) -> T:
        with _as_cyme_error():
            return self._history.in_writer(work)

    def snapshot(self, key: str) -> BinaryIO:
        """Return the present state of a volume as a file, which the caller closes."""
        store = self.store
        if key not in store.volumes():
            raise NotFound("This branch no longer has that part of the task history. Try again.")
        with _as_cyme_error():
            return in_thread(partial(volume_file.snapshot, store.path_of(key), store.directory))

    @contextmanager
    def errors_logged(self) -> Iterator[None]:
        try:
            yield
        except CymeError as exc:
            self._log.warn("cannot keep the copies of the task history", exc.detail)


@contextmanager
def _as_cyme_error() -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as exc:
        raise StorageUnavailable(f"The task history cannot be copied: {exc}.") from exc
    except (ValueError, msgspec.DecodeError) as exc:
        raise Conflict(f"The task history cannot be copied: {exc}.") from exc
