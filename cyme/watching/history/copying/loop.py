"""Copies the history's volumes in rounds, and a last time when the branch stops."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import Final

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.dormancy import Dormancy
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limited_log import RateLimitedLog
from cyme.base.runtime.timers import timer_s
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.watching.history import volumes
from cyme.watching.history.copying.copies import HistoryCopies
from cyme.watching.history.copying.disk import Disk
from cyme.watching.history.copying.inventories import Inventories, Inventory
from cyme.watching.history.copying.receiver import VolumeReceiver
from cyme.watching.history.copying.sender import VolumeSender
from cyme.watching.history.history import TaskHistory

logger = logging.getLogger(__name__)

COPY_PERIOD_S: Final = timer_s(2.0)


#: A branch that stops has this many seconds to send what no other has.
LAST_COPY_TIMEOUT_S: Final = 20.0


class HistoryCopying:
    def __init__(self, history: TaskHistory, peers: Peers, clock: Clock) -> None:
        self._history = history
        self._peers = peers
        self._clock = clock
        log = RateLimitedLog(logger, clock)
        self.disk = Disk(history, log)
        self.inventories = Inventories(self.disk, peers, clock)
        self._receiver = VolumeReceiver(self.disk, self.inventories)
        self._sender = VolumeSender(self.disk, self.inventories, self._receiver, peers, log)
        self.copies = HistoryCopies(self.disk, self.inventories, peers)
        # The transfer of a large old volume must not delay the latest tasks.
        self._rounds = [
            PeriodicTask(step, period_s=COPY_PERIOD_S, what="copying the history", is_due=True)
            for step in (self.exchange, self.copy_own, self.copy_others)
        ]

    def remote_targets(self) -> list[object]:
        return [self.inventories, self._receiver]

    def start(self) -> None:
        store = self._history.store
        if store is None:
            return
        with self.disk.errors_logged():
            self.disk.run(partial(store.load, self._clock.wall()))
        self.inventories.note_loaded()
        store.keep_log(bool(self.inventories.others()))
        for each in self._rounds:
            each.start()

    def sleep_during(self, dormancy: Dormancy) -> None:
        """After the start, sleep until there is another branch. Old copies must still expire."""
        if self._history.store is not None and not self.disk.store.copies:
            for each in self._rounds:
                dormancy.add(each)

    def stop(self, timeout_s: float) -> None:
        """Write the last tasks, and make sure that a branch which stays has every volume."""
        if not self._rounds[0].is_running:
            return
        for each in self._rounds:
            each.stop(timeout_s)
        with gevent.Timeout(LAST_COPY_TIMEOUT_S, False), self.disk.errors_logged():
            self._history.finish()
            if self.inventories.others() and self._copy_all() and self._history.is_well:
                self.disk.run(self.disk.store.note_all_copied)
                return
        if any(self.inventories.of(it).version for it in self.inventories.others()):
            logger.warning("no other branch has all of this branch's task history")

    def _copy_all(self) -> bool:
        """Copy each volume for which this branch is first, and return whether all succeeded."""
        self.inventories.expire()
        self.exchange()
        self.inventories.forget_silent()
        own_first = sorted(self.disk.store.volumes().values(), key=lambda each: each.depth)
        all_copied = True
        for volume in own_first:
            if self.inventories.is_first(volume) and not self._sender.copy(volume):
                all_copied = False
        return all_copied

    def exchange(self) -> None:
        """Exchange inventories where they may be outdated, and remove spare copies."""
        self.disk.store.keep_log(bool(self.inventories.others()))
        answers = self.inventories.refresh()
        if answers:
            self._remove_spare_copies(answers)

    def _remove_spare_copies(self, answers: Mapping[BranchId, Inventory]) -> None:
        """Only fresh answers count, because a branch may have lost its copy since an older one."""
        store = self.disk.store
        here = self._peers.here
        for key, volume in store.copies.items():
            copies = {by: it.volumes[key] for by, it in answers.items() if key in it.volumes}
            copies[here] = volume
            if volumes.is_spare(here, copies, self._peers.share_machine):
                with self.disk.errors_logged():
                    self.disk.run(partial(store.remove, key))

    def copy_own(self) -> None:
        store = self.disk.store
        if store.own is not None:
            self._sender.copy(store.own)
        if store.copies:
            with self.disk.errors_logged():
                self.disk.run(partial(store.tidy, self._history.expiry.now()))

    def copy_others(self) -> None:
        for key in self.copies.answered():
            if volume := self.disk.store.copies.get(key):
                self._sender.copy(volume)
