"""Tells the readers of the history which copies count, and which branches they need."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.watching.history.copying.disk import Disk
from cyme.watching.history.copying.inventories import Inventories
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.history.volumes import Volume

#: A volume may reach this many seconds further than its last inventory shows.
INVENTORY_AGE_S_MAX: Final = 120.0


class HistoryCopies:
    def __init__(self, disk: Disk, inventories: Inventories, peers: Peers) -> None:
        self._disk = disk
        self._inventories = inventories
        self._peers = peers

    def answered(self) -> list[str]:
        """Return the copies from which this branch answers questions."""
        copies = self._disk.store.copies
        if not copies:
            return []
        if not self._inventories.has_asked and self._inventories.others():
            return []  # another branch may be the first
        latest_first = sorted(copies.values(), key=lambda each: -each.written_at)
        return [each.id for each in latest_first if self._inventories.is_first(each)]

    def away(self, answering: Mapping[BranchId, object]) -> list[Span]:
        """Return the times of the volumes whose first branch is not among some that answer."""
        known: dict[str, Volume] = {}
        for inventory in self._inventories.of_others.values():
            known.update(inventory.volumes)
        spans = []
        for key, volume in known.items():
            if self._inventories.first_of(key) not in answering:
                until = volume.written_at + INVENTORY_AGE_S_MAX
                spans.append(Span(volume.began_at, until, Reason.BRANCH_AWAY))
        return spans

    def needed(self) -> list[BranchId]:
        """Return the branches without which an answer is not whole.

        Nobody waits for a branch that is gone, or for an absent one whose volumes others have.
        """
        return [each.id for each in self._peers.counted() if not self._is_replaced(each.id)]

    def _is_replaced(self, branch: BranchId) -> bool:
        if branch == self._peers.here or self._inventories.answers(branch):
            return False
        inventory = self._inventories.of(branch)
        if inventory.version <= 0:
            return False
        return all(self._inventories.copies_of(key) for key in inventory.volumes)

    def uncopied(self) -> dict[str, bool]:
        """Return the volumes that only this branch has, and whether another can take each."""
        inventories = self._inventories
        uncopied = {}
        for key, volume in inventories.own().volumes.items():
            if len(inventories.copies_of(key)) == 1:
                others = inventories.others()
                uncopied[key] = any(inventories.can_keep(branch, volume) for branch in others)
        return uncopied

    def has_several_volumes(self) -> bool:
        keys = set(self._inventories.own().volumes)
        for inventory in self._inventories.of_others.values():
            keys.update(inventory.volumes)
        return len(keys) > 1
