"""Finds the instance, the app and the branch of a worker."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeVar

from cyme.base.clock import Clock
from cyme.models.names import node_of
from cyme.models.records.tombstones import is_old
from cyme.store.records import RecordStore
from cyme.watching.ledger.watched_apps import WatchedApps
from cyme.watching.listing.filters import WorkerLocation

T = TypeVar("T")

#: The name of a branch in the node name of a task's sender. The second is no valid name of an
#: instance, and is used if an instance has the first.
_SENDER: Final = "cyme"
_OTHER_SENDER: Final = "cyme:branch"

#: A cache has the answers for this many workers, for at most this many seconds.
CACHED_WORKERS_MAX: Final = 4_096
CACHED_S: Final = 10.0


class WorkerLocations:
    """Each event asks about its worker several times, so the answers are cached."""

    def __init__(self, records: RecordStore, watched_apps: WatchedApps, clock: Clock) -> None:
        self._records = records
        self._watched_apps = watched_apps
        self._clock = clock
        #: Returns the location of a worker, by its id or else its node name.
        self.locate = self.cached(self._locate)

    def cached(self, ask: Callable[[str], T]) -> Callable[[str], T]:
        """Cache the answers about workers until the records or the watched apps change."""

        @lru_cache(CACHED_WORKERS_MAX)
        def answer_in(_changes: int, _period: float, worker: str) -> T:
            return ask(worker)

        def answer(worker: str) -> T:
            period = self._clock.wall() // CACHED_S  # a tombstone grows old without a change
            return answer_in(self._records.changes + self._watched_apps.changes, period, worker)

        return answer

    def sender_on(self, branch: str) -> str:
        """Return the node name under which a branch sends tasks."""
        is_free = self._records.instance_or_tombstone(_SENDER) is None
        return f"{_SENDER if is_free else _OTHER_SENDER}@{branch}"

    def _locate(self, worker: str) -> WorkerLocation:
        name, _, branch = node_of(worker).partition("@")
        instance = self._records.instance_or_tombstone(name)
        if instance is None or is_old(instance, self._clock.wall()):
            if name in {_SENDER, _OTHER_SENDER}:
                return WorkerLocation(branch=branch)
            return WorkerLocation(app=self._watched_apps.of_worker(worker))
        return WorkerLocation(instance=instance.name, app=instance.app, branch=branch)
