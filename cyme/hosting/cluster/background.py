"""Runs slow work in a bounded number of greenlets, so that the node never waits for it."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence

import gevent
from gevent.pool import Pool

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.errors import CymeError
from cyme.hosting.cluster.protocol.actions import Remember
from cyme.hosting.cluster.protocol.messages import ITEMS_MAX
from cyme.models.records import Record
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

#: The most batches that may wait for the disk. Sync recovers the records of dropped batches.
BATCHES_MAX = 1_000
MERGE_TIMEOUT_S = 10.0

#: Address changes within this many seconds are saved together.
ADDRESS_SAVE_DELAY_S = 0.1

#: A failed save is retried after this many seconds.
RETRY_S = 5.0


def run_in(pool: Pool, drops: RateLimitedLog, perform: Callable[..., None], *given: object) -> None:
    """Start a call in the background. If the pool is full, drop it; the caller must retry."""
    if pool.full():
        drops.warn("too many concurrent operations", perform.__name__)
    else:
        pool.spawn(_guarded, perform, *given)


def _guarded(perform: Callable[..., None], *arguments: object) -> None:
    try:
        perform(*arguments)
    except Exception:  # top of a greenlet: no caller can handle the error
        logger.exception("%s failed", perform.__name__)


class RecordMerger:
    """Merges records of other branches, a batch at a time.

    ``refused`` is called with the records that were not merged. They may arrive again.
    """

    def __init__(
        self, records: RecordStore, refused: Callable[[Sequence[Record]], None], log: RateLimitedLog
    ) -> None:
        self._records = records
        self._refused = refused
        self._log = log
        self._batches: deque[Sequence[Record]] = deque()
        self._merging = PeriodicTask(
            self._merge_all, period_s=None, what="merging records of other branches"
        )
        self.start = self._merging.start
        self.stop = self._merging.stop

    def take(self, records: Sequence[Record]) -> None:
        if len(self._batches) < BATCHES_MAX:
            self._batches.append(records)
            self._merging.wake()
        else:
            self._refuse(records, "too many are waiting for the disk")

    def _merge_all(self) -> None:
        while self._batches:
            batch = list(self._batches.popleft())
            while self._batches and len(batch) < ITEMS_MAX:
                batch += self._batches.popleft()
            self._merge(batch)

    def _merge(self, batch: Sequence[Record]) -> None:
        try:
            refused = self._records.merge(batch, MERGE_TIMEOUT_S)
        except CymeError as exc:
            self._refuse(batch, exc.detail)
        except Exception:  # top of a greenlet; later batches must still be merged
            logger.exception("merging records of other branches failed")
            self._refused(batch)
        else:
            if refused:
                self._refuse(refused, "they exceed a limit or are invalid")

    def _refuse(self, records: Sequence[Record], why: str) -> None:
        self._log.warn("records of other branches were not merged", why)
        self._refused(records)


class KnownAddresses:
    """Saves the latest addresses of known branches in the background; ``remember`` may block."""

    def __init__(self, remember: Callable[[Remember], None], log: RateLimitedLog) -> None:
        self._remember = remember
        self._log = log
        self._latest: Remember | None = None  # None once it is saved
        self._keeping = PeriodicTask(
            self._keep,
            period_s=lambda: None if self._latest is None else RETRY_S,
            what="saving the addresses of branches",
            gather_s=ADDRESS_SAVE_DELAY_S,
        )

    def start(self) -> None:
        self._keeping.start()

    def stop(self, timeout_s: float) -> None:
        """Stop, and try to save the latest addresses within the timeout."""
        self._keeping.stop(timeout_s)
        with gevent.Timeout(timeout_s, False):
            self._keep()

    def take(self, branches: Remember) -> None:
        self._latest = branches
        self._keeping.wake()

    def _keep(self) -> None:
        branches = self._latest
        if branches is None:
            return
        try:
            self._remember(branches)
        except CymeError as exc:
            self._log.warn("the addresses of branches could not be saved", exc.detail)
            return
        if self._latest is branches:
            self._latest = None
