"""Removes surplus tombstones, trims the heap, and freezes long-lived objects for the collector.

A collection that visits thousands of records blocks the branch for a tenth of a second or more.
"""

from __future__ import annotations

import gc
import logging

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.branch.daemon import release_free_memory
from cyme.errors import CymeError
from cyme.store.records import HELD_MAX, RecordStore

logger = logging.getLogger(__name__)

CLEANUP_PERIOD_S = 600.0
TRIM_PERIOD_S = 30.0

#: Freeze only after this many new records, because freezing needs a full collection first.
SET_APART_MIN = 1_000


class HeapTrimming(PeriodicTask):
    """Returns freed memory to the system. The C library would keep that of each large reply."""

    def __init__(self) -> None:
        super().__init__(release_free_memory, period_s=TRIM_PERIOD_S, what="trimming the heap")


class Cleanup(PeriodicTask):
    """Runs the cleanup every ten minutes."""

    def __init__(self, records: RecordStore, clock: Clock) -> None:
        super().__init__(self.tidy, period_s=CLEANUP_PERIOD_S, what="tidying up")
        self._records = records
        self._clock = clock
        self._set_apart = self._count()

    def tidy(self) -> None:
        """Run the cleanup once."""
        try:
            forgotten = self._records.prune(self._clock.wall())
        except CymeError as exc:
            logger.warning("the cleanup was postponed: %s", exc)
        else:
            if forgotten:
                logger.info("removed %d old tombstones", forgotten)
        if self._count() >= self._set_apart + SET_APART_MIN:
            gc.collect()
            gc.freeze()
            self._set_apart = self._count()

    def _count(self) -> int:
        return sum(self._records.count(kind, deleted=False) for kind in HELD_MAX)
