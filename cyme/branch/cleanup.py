"""Forgets old tombstones, and sets what stays apart from what may go.

Thousands of records that each round of the garbage collector looks at hold the branch up for a
tenth of a second and more.
"""

from __future__ import annotations

import gc
import logging

from cyme.errors import CymeError
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.clock import Clock
from cyme.store.records import HELD_MAX, RecordStore

logger = logging.getLogger(__name__)

PERIOD_S = 600.0

#: So many new records are set apart together, since that takes as long as one such round.
SET_APART_MIN = 1_000


class Cleanup(PeriodicTask):
    """Tidies up every ten minutes."""

    def __init__(self, records: RecordStore, clock: Clock) -> None:
        super().__init__(self.tidy, period_s=PERIOD_S, what="tidying up")
        self._records = records
        self._clock = clock
        self._set_apart = self._count()

    def tidy(self) -> None:
        """Make one round."""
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
