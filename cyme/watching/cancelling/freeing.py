"""Shares the tombstones that workers report, so that their ids are free on all workers.

A worker repeats a tombstone until its own branch has stored it, and branches fetch what they have
missed. So a round that fails only delays the end of a cancel.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from itertools import islice
from typing import Final

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import CymeError
from cyme.models.access import Caller, Role, require
from cyme.models.records import Broker
from cyme.models.task_events import WorkerEvent
from cyme.peers.remote import remote
from cyme.watching.cancelling.file import CANCEL_AHEAD_S_MAX, COUNT_MAX, CancelledTasks
from cyme.watching.cancelling.use_cases import IDS_A_CALL, SHARE_TIMEOUT_S

logger = logging.getLogger(__name__)

#: Each round writes the whole file on every branch, so it waits this many seconds for more.
FREEING_GATHER_S: Final = 0.05

_CALLER: Final = Caller(Role.OPERATOR, "a worker")


class IdFreeing(UseCases):
    def __init__(
        self,
        context: Context,
        cancelled: CancelledTasks,
        store_at: Callable[[Broker], object],  # for attached workers
    ) -> None:
        super().__init__(context)
        self._cancelled = cancelled
        self._store_at = store_at
        self._reported: dict[str, float] = {}
        self._brokers: set[Broker] = set()
        self._rounds = PeriodicTask(
            self.step, period_s=None, what="freeing cancelled ids", gather_s=FREEING_GATHER_S
        )

    def start(self) -> None:
        self._rounds.start()

    def stop(self, timeout_s: float) -> None:
        self._rounds.stop(timeout_s)

    def note(self, broker: Broker, event: WorkerEvent) -> None:
        for name, at in event.tombstones:
            is_later = self._reported.get(name, 0.0) < at < self._clock.wall() + CANCEL_AHEAD_S_MAX
            if is_later and len(self._reported) < COUNT_MAX:
                self._reported[name] = at
                self._brokers.add(broker)
                self._rounds.wake()

    def step(self) -> None:
        reported = self._reported
        brokers = self._brokers
        self._reported = {}
        self._brokers = set()
        try:
            self._cancelled.add(reported)
        except CymeError as exc:
            logger.warning("cannot free the ids of discarded tasks: %s", exc.detail)
        entries = iter(reported.items())
        while some := tuple(islice(entries, IDS_A_CALL)):
            self._peers.ask_all(
                self._peers.others(),
                self.keep_tombstones_here,
                tombstones=some,
                caller=_CALLER,
                timeout_s=SHARE_TIMEOUT_S,
            )
        for broker in brokers:
            self._store_at(broker)

    @remote(writes=True, since=(0, 8))
    def keep_tombstones_here(
        self, tombstones: tuple[tuple[str, float], ...], *, caller: Caller
    ) -> None:
        require(caller, Role.OPERATOR, "cancel tasks")
        self._cancelled.add(dict(tombstones))
