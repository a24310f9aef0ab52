"""Looks after Cyme's data at the brokers that this branch leads, also while no task fails."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from math import inf
from typing import Final

from gevent.pool import Group

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask, aligned
from cyme.brokers.interfaces import QueueProbe
from cyme.errors import CymeError
from cyme.models.task_events import FAILED, TaskEvent
from cyme.watching.queues.monitor import QueuePollers

logger = logging.getLogger(__name__)

TICK_S: Final = 1.0
#: While no check is due, the branch looks this often for a new broker, in seconds.
IDLE_TICK_S: Final = 5.0
CHECK_TIMEOUT_S: Final = 5.0
#: The pause after a check that has failed, in seconds.
CHECK_RETRY_S: Final = 12.0
#: A copy may arrive after the event of its failure. So each tick checks for this many seconds.
AFTER_FAILURE_S: Final = 2.0


class BrokerBudgets(PeriodicTask):
    """Checks each broker in a greenlet of its own, over the connection that polls its queues."""

    def __init__(self, pollers: QueuePollers, clock: Clock) -> None:
        super().__init__(
            self.check_due, period_s=self._pause_s, what="checking the budgets at brokers"
        )
        self._pollers = pollers
        self._clock = clock
        self._due_at: dict[QueueProbe, float] = {}
        self._under_way: set[QueueProbe] = set()
        self._checks = Group()
        self._failed_at = -inf

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._checks.kill(timeout=timeout_s)

    def note(self, _task: object, events: Sequence[TaskEvent]) -> None:
        if events[-1].kind is FAILED:
            if not self._do_tasks_fail():
                self.wake()
            self._failed_at = self._clock.monotonic()

    def _do_tasks_fail(self) -> bool:
        return self._clock.monotonic() - self._failed_at < AFTER_FAILURE_S

    def _pause_s(self) -> float | None:
        if self._under_way or self._do_tasks_fail():
            return aligned(TICK_S)
        left_s = min(self._due_at.values(), default=inf) - self._clock.monotonic()
        return aligned(min(max(TICK_S, left_s), IDLE_TICK_S))

    def check_due(self) -> None:
        now = self._clock.monotonic()
        probes = (each.probe for each in self._pollers.by_access.values())
        self._due_at = {probe: self._due_at.get(probe, now) for probe in probes}
        do_tasks_fail = self._do_tasks_fail()
        for probe, due_at in self._due_at.items():
            if do_tasks_fail:
                probe.note_failure()
            if probe not in self._under_way and (do_tasks_fail or due_at < now + TICK_S / 2):
                self._under_way.add(probe)
                self._checks.spawn(self._check, probe)

    def _check(self, probe: QueueProbe) -> None:
        try:
            pause_s = probe.make_room(timeout_s=CHECK_TIMEOUT_S)
        except CymeError as exc:  # the polls of queues report a broker that is away
            logger.debug("cannot check the budget at a broker: %s", exc.detail)
            pause_s = CHECK_RETRY_S
        finally:
            self._under_way.discard(probe)
        self._due_at[probe] = self._clock.monotonic() + pause_s
