"""Learns which branch has which volume, and which branches can take a copy."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec
from gevent.event import Event as Signalled

from cyme.base.clock import Clock
from cyme.base.runtime.timers import timer_s
from cyme.errors import (
    StorageUnavailable,
)
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.ranking import RANKED
from cyme.peers.remote import remote
from cyme.watching.history import schema, volumes
from cyme.watching.history.copying.disk import Disk
from cyme.watching.history.volumes import Volume

#: Without a change, inventories are exchanged this often, in seconds.
INVENTORY_PERIOD_S: Final = timer_s(60.0)
INVENTORY_TIMEOUT_S: Final = 2.0

#: A branch that could not take a copy gets none for this many seconds.
REFUSED_PAUSE_S: Final = timer_s(20.0)


class Inventory(msgspec.Struct):
    """The volumes of a branch, and which others it can keep.

    Attributes:
        version: That of its tables; 0 if it keeps no history.
    """

    volumes: dict[str, Volume] = {}
    version: int = 0
    expired_before: float = 0.0


class _Exchange(NamedTuple):
    """The time of an exchange, and the branches and the own volumes that this branch had then."""

    at: float
    others: dict[BranchId, int]
    volumes: set[str]


class Inventories:
    """The inventories that this branch knows.

    Attributes:
        of_others: The latest of each other branch, also of an absent one.
        has_asked: Whether a round of exchanges has ended since the start.
    """

    def __init__(self, disk: Disk, peers: Peers, clock: Clock) -> None:
        self.of_others: dict[BranchId, Inventory] = {}
        self.has_asked = False
        self._disk = disk
        self._peers = peers
        self._clock = clock
        self._exchanges: dict[BranchId, _Exchange] = {}
        self._refused_at: dict[BranchId, float] = {}
        self._loaded = Signalled()

    # --- who has what ---------------------------------------------------------------------------

    def own(self) -> Inventory:
        if not self._disk.has_history:
            return Inventory()
        store = self._disk.store
        return Inventory(store.volumes(), schema.VERSION, store.expired_before(self._clock.wall()))

    def of(self, branch: BranchId) -> Inventory:
        """Return the inventory of another branch; an empty one if it has sent none."""
        return self.of_others.get(branch, Inventory())

    def others(self) -> dict[BranchId, int]:
        """Return the other branches that answer calls, each with the number of its start."""
        infos = (each for each in self._peers.infos() if each.id != self._peers.here)
        return {each.id: each.boot for each in infos if each.state in RANKED}

    def answers(self, branch: str) -> bool:
        info = self._peers.info(branch)
        return info is not None and info.state in RANKED

    def copies_of(self, key: str) -> dict[BranchId, Volume]:
        """Return the state of a volume here, and on each other branch that answers."""
        here = self._peers.here
        everyone = {**self.of_others, here: self.own()}
        copies = {}
        for branch, inventory in everyone.items():
            if key in inventory.volumes and (branch == here or self.answers(branch)):
                copies[branch] = inventory.volumes[key]
        return copies

    def first_of(self, key: str) -> BranchId | None:
        """Return the branch that answers for a volume; None if all that have it are absent."""
        order = volumes.in_order(self.copies_of(key))
        return order[0] if order else None

    def is_first(self, volume: Volume) -> bool:
        here = self._peers.here
        writer = BranchId(volume.writer)
        is_silent = writer != here and writer not in self.of_others
        if volume.is_copy and is_silent and self.answers(writer):
            return False  # it answers from its own file before it has sent an inventory
        return self.first_of(volume.id) == here

    def can_keep(self, branch: BranchId, volume: Volume) -> bool:
        inventory = self.of(branch)
        refused_s = self._clock.monotonic() - self._refused_at.get(branch, float("-inf"))
        return (
            inventory.version >= schema.VERSION
            and volume.written_at > inventory.expired_before + INVENTORY_PERIOD_S
            and refused_s > REFUSED_PAUSE_S
        )

    # --- news from the disk and from transfers --------------------------------------------------

    def note_loaded(self) -> None:
        self._loaded.set()

    def note_sent(self, branch: BranchId, copy: Volume) -> None:
        if branch in self.of_others:
            self.of_others[branch].volumes[copy.id] = copy

    def note_received(self, sender: BranchId, source: Volume) -> None:
        inventory = self.of_others.setdefault(sender, Inventory())
        inventory.volumes[source.id] = source

    def note_refusal(self, branch: BranchId) -> None:
        self._refused_at[branch] = self._clock.monotonic()
        self._exchanges.pop(branch, None)

    # --- exchanges ------------------------------------------------------------------------------

    def expire(self) -> None:
        """Make an exchange with every branch due, and end the pauses after refusals."""
        self._exchanges.clear()
        self._refused_at.clear()

    def forget_silent(self) -> None:
        """Rely on no branch that has not answered since ``expire``. It may have died unnoticed."""
        for branch in self.others().keys() - self._exchanges.keys():
            self.of_others[branch] = Inventory()

    def refresh(self) -> dict[BranchId, Inventory]:
        """Exchange inventories where they may be outdated, and return the answers."""
        self._forget_deleted_branches()
        present = _Exchange(self._clock.monotonic(), self.others(), set(self._disk.store.volumes()))
        due = []
        if present.volumes or self._exchanges:
            due = [branch for branch in present.others if self._is_due(branch, present)]
        answers = self.exchange_with(due) if due else {}
        for branch in answers:
            self._exchanges[branch] = present
        self.has_asked = True
        return answers

    def exchange_with(self, branches: list[BranchId]) -> dict[BranchId, Inventory]:
        """Return the inventories of those branches that answer."""
        answers = self._peers.ask_all(
            branches,
            self.history_inventory_here,
            timeout_s=INVENTORY_TIMEOUT_S,
            by=self._peers.here,
            packed=msgspec.msgpack.encode(self.own()),
        )
        return {branch: self._learn(branch, packed) for branch, packed in answers.items()}

    @remote(writes=False)
    def history_inventory_here(self, by: BranchId, packed: bytes, *, timeout_s: float) -> bytes:
        self._learn(by, packed)
        if self._disk.has_history and not self._loaded.wait(timeout_s):
            raise StorageUnavailable("The branch has not read its task history yet.")
        return msgspec.msgpack.encode(self.own())

    def _learn(self, branch: BranchId, packed: bytes) -> Inventory:
        inventory = msgspec.msgpack.decode(packed, type=Inventory)
        if branch != self._peers.here:
            self.of_others[branch] = inventory
        return inventory

    def _is_due(self, branch: BranchId, present: _Exchange) -> bool:
        last = self._exchanges.get(branch)
        if last is None:
            return True
        has_changed = last.others != present.others or last.volumes != present.volumes
        return has_changed or present.at - last.at > INVENTORY_PERIOD_S

    def _forget_deleted_branches(self) -> None:
        for table in (self.of_others, self._exchanges, self._refused_at):
            for branch in list(table):
                if self._peers.info(branch) is None:
                    del table[branch]
