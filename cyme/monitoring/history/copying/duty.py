"""Keeps each volume of the history on two branches. ``volumes`` has the rules and the argument.

A branch that has volumes exchanges *inventories* with all others when the branches or its volumes
change. All data is pushed, because a branch that stops can still call but no longer answers.
"""

from __future__ import annotations

import io
import logging
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import BinaryIO, Final, TypeVar

import gevent
import msgspec
from gevent.event import Event as Signalled

from cyme.errors import (
    Conflict,
    CymeError,
    NotFound,
    NotSupported,
    OwnerUnreachable,
    StorageUnavailable,
)
from cyme.greenlets.dormancy import Dormancy
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.greenlets.rate_limited_log import RateLimitedLog
from cyme.greenlets.threads import in_thread
from cyme.models.clock import Clock
from cyme.models.records import BranchId
from cyme.monitoring.history import schema, volume_file, volumes
from cyme.monitoring.history.history import TaskHistory
from cyme.monitoring.history.volume_store import Shelf
from cyme.monitoring.history.volumes import Volume
from cyme.monitoring.missing_periods import Reason, Span
from cyme.peers.peers import Peers
from cyme.peers.ranking import RANKED
from cyme.peers.remote import remote
from cyme.runtime.timers import timer_s

logger = logging.getLogger(__name__)

COPY_PERIOD_S: Final = timer_s(2.0)
#: Without a change, inventories are exchanged this often, in seconds.
INVENTORY_PERIOD_S: Final = timer_s(60.0)
INVENTORY_TIMEOUT_S: Final = 2.0
#: A volume may reach this many seconds further than its last inventory shows.
INVENTORY_AGE_S_MAX: Final = 120.0

#: A branch that could not take a copy gets none for this many seconds.
REFUSED_PAUSE_S: Final = timer_s(20.0)

#: A branch that stops has this many seconds to send what no other has.
LAST_COPY_TIMEOUT_S: Final = 20.0

PIECE_BYTES: Final = 256 * 1024
VOLUME_PIECE_TIMEOUT_S: Final = 15.0

T = TypeVar("T")


class Inventory(msgspec.Struct):
    """The volumes of a branch, and which others it can keep.

    Attributes:
        version: That of its tables; 0 if it keeps no history.
    """

    volumes: dict[str, Volume] = {}
    version: int = 0
    expired_before: float = 0.0


class HistoryCopies:
    def __init__(self, history: TaskHistory, peers: Peers, clock: Clock) -> None:
        self._history = history
        self._peers = peers
        self._clock = clock
        self._inventories: dict[BranchId, Inventory] = {}  # also the last of absent branches
        self._exchanged: dict[BranchId, tuple[object, float]] = {}  # in which situation, and when
        self._refused_at: dict[BranchId, float] = {}
        self._loaded = Signalled()
        self._has_asked = False
        self._log = RateLimitedLog(logger, clock)
        # The transfer of a large old volume must not delay the latest tasks.
        self._rounds = [
            PeriodicTask(step, period_s=COPY_PERIOD_S, what="copying the history", is_due=True)
            for step in (self.exchange, self.copy_own, self.copy_others)
        ]

    def start(self) -> None:
        if (shelf := self._history.shelf) is None:
            return
        with self._logged():
            self._on_disk(partial(shelf.load, self._clock.wall()))
        self._loaded.set()
        shelf.keep_log(bool(self._others()))
        for each in self._rounds:
            each.start()

    def sleep_during(self, dormancy: Dormancy) -> None:
        """After the start, sleep until there is another branch. Old copies must still expire."""
        if self._history.shelf is not None and not self._shelf.copies:
            for each in self._rounds:
                dormancy.add(each)

    def stop(self, timeout_s: float) -> None:
        """Write the last tasks, and make sure that a branch which stays has every volume."""
        if not self._rounds[0].is_running:
            return
        for each in self._rounds:
            each.stop(timeout_s)
        with gevent.Timeout(LAST_COPY_TIMEOUT_S, False), self._logged():
            self._history.finish()
            if self._others() and self._copy_all() and self._history.is_well:
                self._on_disk(self._shelf.note_all_copied)
                return
        if any(self._inventories.get(it, Inventory()).version for it in self._others()):
            logger.warning("no other branch has all of this branch's task history")

    def _copy_all(self) -> bool:
        self._exchanged.clear()
        self._refused_at.clear()
        self.exchange()
        for branch in self._others().keys() - self._exchanged.keys():
            self._inventories[branch] = Inventory()  # it may have died unnoticed
        own_first = sorted(self._shelf.volumes().values(), key=lambda each: each.depth)
        return not [each for each in own_first if self._is_first(each) and not self._copy(each)]

    # --- who has what ---------------------------------------------------------------------------

    def answered(self) -> list[str]:
        """Return the copies from which this branch answers questions."""
        if not self._shelf.copies or (not self._has_asked and self._others()):
            return []
        latest_first = sorted(self._shelf.copies.values(), key=lambda each: -each.written_at)
        return [each.id for each in latest_first if self._is_first(each)]

    def away(self, answering: Mapping[BranchId, object]) -> list[Span]:
        """Return the times of the volumes whose first branch is not among some that answer."""
        known = {key: it for each in self._inventories.values() for key, it in each.volumes.items()}
        return [
            Span(volume.began_at, volume.written_at + INVENTORY_AGE_S_MAX, Reason.BRANCH_AWAY)
            for key, volume in known.items()
            if not any(each in answering for each in volumes.in_order(self._copies(key))[:1])
        ]

    def needed(self) -> list[BranchId]:
        """Return the branches without which an answer is not whole.

        Nobody waits for a branch that is gone, or for an absent one whose volumes others have.
        """

        def is_replaced(branch: BranchId) -> bool:
            inventory = self._inventories.get(branch, Inventory())
            is_away = branch != self._peers.here and not self._answers(branch)
            return is_away and inventory.version > 0 and all(map(self._copies, inventory.volumes))

        return [each.id for each in self._peers.counted() if not is_replaced(each.id)]

    def uncopied(self) -> dict[str, bool]:
        """Return the volumes that only this branch has, and whether another can take each."""
        return {
            key: any(self._can_keep(each, volume) for each in self._others())
            for key, volume in self._inventory().volumes.items()
            if len(self._copies(key)) == 1
        }

    def has_several_volumes(self) -> bool:
        inventories = (self._inventory(), *self._inventories.values())
        return len({key for each in inventories for key in each.volumes}) > 1

    def exchange(self) -> None:
        """Exchange inventories where they may be outdated, and remove spare copies."""
        shelf = self._shelf
        now = self._clock.monotonic()
        others = self._others()
        shelf.keep_log(bool(others))
        for table in (self._inventories, self._exchanged, self._refused_at):
            for branch in [each for each in table if self._peers.info(each) is None]:
                del table[branch]
        situation = others, set(shelf.volumes())
        due = [
            branch
            for branch in (others if shelf.volumes() or self._exchanged else ())
            for before, at in [self._exchanged.get(branch, (None, now))]
            if before != situation or now - at > INVENTORY_PERIOD_S
        ]
        answers = self.inventories(due) if due else {}
        self._exchanged |= dict.fromkeys(answers, (situation, now))
        self._has_asked = True
        for key, volume in shelf.copies.items() if answers else ():
            copies = {each: it.volumes[key] for each, it in answers.items() if key in it.volumes}
            here = self._peers.here
            if volumes.is_spare(here, {**copies, here: volume}, self._peers.share_machine):
                with self._logged():
                    self._on_disk(partial(shelf.remove, key))

    def inventories(self, branches: list[BranchId]) -> dict[BranchId, Inventory]:
        """Return the inventories of those branches that answer."""
        answers = self._peers.ask_all(
            branches,
            self.history_inventory_here,
            lambda *_, **__: msgspec.msgpack.encode(Inventory()),
            timeout_s=INVENTORY_TIMEOUT_S,
            by=self._peers.here,
            packed=msgspec.msgpack.encode(self._inventory()),
        )
        return {branch: self._learn(branch, packed) for branch, packed in answers.items()}

    @remote(writes=False)
    def history_inventory_here(self, by: BranchId, packed: bytes, *, timeout_s: float) -> bytes:
        self._learn(by, packed)
        if self._history.shelf is not None and not self._loaded.wait(timeout_s):
            raise StorageUnavailable("The branch has not read its task history yet.")
        return msgspec.msgpack.encode(self._inventory())

    def _learn(self, branch: BranchId, packed: bytes) -> Inventory:
        inventory = msgspec.msgpack.decode(packed, type=Inventory)
        if branch != self._peers.here:
            self._inventories[branch] = inventory
        return inventory

    def _inventory(self) -> Inventory:
        if (shelf := self._history.shelf) is None:
            return Inventory()
        return Inventory(shelf.volumes(), schema.VERSION, shelf.expired_before(self._clock.wall()))

    def _others(self) -> dict[BranchId, int]:
        """Return the other branches that answer calls, each with the number of its start."""
        infos = (each for each in self._peers.infos() if each.id != self._peers.here)
        return {each.id: each.boot for each in infos if each.state in RANKED}

    def _answers(self, branch: str) -> bool:
        info = self._peers.info(branch)
        return info is not None and info.state in RANKED

    def _copies(self, key: str) -> dict[BranchId, Volume]:
        everyone = {**self._inventories, self._peers.here: self._inventory()}
        return {
            branch: each.volumes[key]
            for branch, each in everyone.items()
            if key in each.volumes and (branch == self._peers.here or self._answers(branch))
        }

    def _is_first(self, volume: Volume) -> bool:
        here = self._peers.here
        writer = BranchId(volume.writer)
        is_silent = writer != here and writer not in self._inventories
        if volume.depth and is_silent and self._answers(writer):
            return False  # it answers from its own file before it has sent an inventory
        return volumes.in_order(self._copies(volume.id))[:1] == [here]

    # --- sending --------------------------------------------------------------------------------

    def copy_own(self) -> None:
        shelf = self._shelf
        if shelf.own is not None:
            self._copy(shelf.own)
        if shelf.copies:
            with self._logged():
                self._on_disk(partial(shelf.tidy, self._clock.wall()))

    def copy_others(self) -> None:
        for key in self.answered():
            if volume := self._shelf.copies.get(key):
                self._copy(volume)

    def _copy(self, volume: Volume) -> bool:
        """Bring a second branch up to date, and return whether that has succeeded."""
        peers = self._peers
        copies = self._copies(volume.id)
        candidates = [*volumes.in_order(copies), *peers.ranking(volume.id)]
        for branch in volumes.second_keepers(peers.here, candidates, peers.share_machine):
            theirs = copies.get(branch)
            if theirs is not None and theirs.mark == volume.mark:
                return True
            if not self._can_keep(branch, volume):
                continue
            try:
                kept = self._update(branch, volume, theirs)
            except CymeError as exc:
                self._refused_at[branch] = self._clock.monotonic()
                self._exchanged.pop(branch, None)
                if self._answers(branch):
                    self._log.warn(f"cannot copy the task history to branch {branch}", exc.detail)
            else:
                self._inventories.get(branch, Inventory()).volumes[volume.id] = kept
                return True
        return False

    def _can_keep(self, branch: BranchId, volume: Volume) -> bool:
        inventory = self._inventories.get(branch, Inventory())
        refused_s = self._clock.monotonic() - self._refused_at.get(branch, float("-inf"))
        return (
            inventory.version >= schema.VERSION
            and volume.written_at > inventory.expired_before + INVENTORY_PERIOD_S
            and refused_s > REFUSED_PAUSE_S
        )

    def _update(self, branch: BranchId, volume: Volume, theirs: Volume | None) -> Volume:
        """Send the batches that a branch lacks, or else the whole file."""
        if kept := self._send_batches(branch, volume, theirs):
            return kept
        # Old news of the copy must not cost a whole transfer, or replace a later state.
        inventory = self.inventories([branch]).get(branch)
        if inventory is None:
            raise OwnerUnreachable(f"Branch {branch!r} does not answer.")
        theirs = inventory.volumes.get(volume.id)
        if theirs is not None and (theirs.mark == volume.mark or not self._is_first(volume)):
            return theirs
        if kept := self._send_batches(branch, volume, theirs):
            return kept
        with self.snapshot(volume.id) as file:
            return self._send(branch, volume, file, is_whole=True)

    def _send_batches(
        self, branch: BranchId, volume: Volume, theirs: Volume | None
    ) -> Volume | None:
        if theirs is None or volume.depth:
            return None
        if batches := self._on_disk(partial(self._shelf.batches_after, theirs.mark)):
            with suppress(Conflict):
                return self._send(branch, volume, io.BytesIO(batches), is_whole=False)
        return None

    def snapshot(self, key: str) -> BinaryIO:
        """Return the present state of a volume as a file, which the caller closes."""
        shelf = self._shelf
        if key not in shelf.volumes():
            raise NotFound("This branch no longer has that part of the task history. Try again.")
        with _as_cyme_error():
            return in_thread(partial(volume_file.snapshot, shelf.path_of(key), shelf.directory))

    def _send(self, branch: BranchId, volume: Volume, file: BinaryIO, *, is_whole: bool) -> Volume:
        transfer = secrets.token_hex(8)
        size = file.seek(0, io.SEEK_END)
        ask = partial(self._peers.ask, branch, transfer=transfer, timeout_s=VOLUME_PIECE_TIMEOUT_S)
        file.seek(0)
        for offset in range(0, size, PIECE_BYTES):
            read = partial(file.read, PIECE_BYTES)
            piece = in_thread(read) if is_whole else read()
            ask(self.receive_history_here, offset=offset, piece=piece, size=size)
        packed = self._peers.ask(
            branch,
            self.keep_history_here,
            transfer=transfer,
            by=self._peers.here,
            source=msgspec.msgpack.encode(volume),
            is_whole=is_whole,
            timeout_s=VOLUME_PIECE_TIMEOUT_S,
        )
        return msgspec.msgpack.decode(packed, type=Volume)

    # --- receiving ------------------------------------------------------------------------------

    @remote(writes=False)
    def receive_history_here(self, transfer: str, offset: int, piece: bytes, size: int) -> None:
        self._on_disk(partial(self._shelf.receive, transfer, offset, piece, size))

    @remote(writes=True)
    def keep_history_here(
        self, transfer: str, by: BranchId, source: bytes, is_whole: bool
    ) -> bytes:
        """Use a received file or received batches, and return the state of the copy."""
        shelf = self._shelf
        volume = msgspec.msgpack.decode(source, type=Volume)
        # Without this, the branch would take itself for the only one that has the volume.
        self._inventories.setdefault(by, Inventory()).volumes[volume.id] = volume
        keep = shelf.install if is_whole else shelf.apply
        return msgspec.msgpack.encode(self._on_disk(partial(keep, volume.id, transfer)))

    # --- the disk -------------------------------------------------------------------------------

    @property
    def _shelf(self) -> Shelf:
        if self._history.shelf is None:
            raise NotSupported("This branch keeps no task history.")
        return self._history.shelf

    def _on_disk(self, work: Callable[[], T]) -> T:
        with _as_cyme_error():
            return self._history.in_writer(work)

    @contextmanager
    def _logged(self) -> Iterator[None]:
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
