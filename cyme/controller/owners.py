"""Asks the owners of instances, and keeps the records that other branches return."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

import gevent

from cyme.base.greenlets.background_pool import BackgroundPool
from cyme.base.greenlets.deadlines import Deadlines
from cyme.base.text.words import listed
from cyme.controller.results import Written
from cyme.errors import Conflict, CymeError, NotOwner
from cyme.models.records import BranchId, Instance, Record
from cyme.peers.peers import Peers
from cyme.store.records import RecordStore

logger = logging.getLogger(__name__)

#: Timeout for merging records of other branches, in seconds. After it, gossip delivers them.
MERGE_TIMEOUT_S = 2.0
#: Records that are learned within this many seconds are written in one batch.
LEARNED_WRITE_DELAY_S = 0.1
#: Timeout for a branch to show that it answers, in seconds.
PING_TIMEOUT_S = 1.0

T = TypeVar("T")


class Owners:
    def __init__(
        self, records: RecordStore, peers: Peers, deadlines: Deadlines, background: BackgroundPool
    ) -> None:
        self._records = records
        self._peers = peers
        self._deadlines = deadlines
        self._background = background
        self._is_keeping = False
        peers.listen(self._learn_from)

    def ask(
        self,
        instance: Instance | BranchId,
        call: Callable[..., T],
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        """Ask the owner of an instance, like ``Peers.ask``. Retry once if the owner has changed.

        For an instance that does not exist yet, pass the branch that will own it.
        """
        deadline = self._deadlines.after(timeout_s)
        owner = instance.owner if isinstance(instance, Instance) else instance
        if isinstance(instance, Instance) and not instance.deleted:
            self._peers.check_present(owner, _advice(instance))
        try:
            return self._peers.ask(owner, call, timeout_s=timeout_s, **arguments)
        except NotOwner as exc:
            owner = BranchId(exc.owner)
        return self._peers.ask(owner, call, timeout_s=self._deadlines.left_s(deadline), **arguments)

    def ask_all(
        self,
        instances: Sequence[Instance],
        call: Callable[..., tuple[Instance, ...]],
        /,
        *,
        deadline: float,
        **arguments: object,
    ) -> frozenset[str]:
        """Run a call that takes ``names`` on each other branch that owns some instances.

        All those branches must answer a ping before the first call, so that an unreachable branch
        leaves nothing half-done. Returns the names of their instances.
        """
        by_owner: dict[BranchId, list[str]] = {}
        for instance in instances:
            if instance.owner != self._records.branch_id:
                by_owner.setdefault(instance.owner, []).append(instance.name)
        for owner in by_owner:
            timeout_s = min(self._deadlines.left_s(deadline), PING_TIMEOUT_S)
            self._peers.check_answers(owner, timeout_s=timeout_s)
        for owner, names in by_owner.items():
            left_s = self._deadlines.left_s(deadline)
            self._peers.ask(owner, call, names=tuple(names), timeout_s=left_s, **arguments)
        return frozenset(name for names in by_owner.values() for name in names)

    def check_all_mine(self, instances: Sequence[Instance]) -> None:
        """Raise ``Conflict`` if another branch got an instance during the calls to owners."""
        others = [each.name for each in instances if each.owner != self._records.branch_id]
        if others:
            raise Conflict(
                f"Another branch has just changed these instances: {listed(others)}. Try again."
            )

    def _learn_from(self, result: object) -> None:
        match result:
            case Written(record=record):
                self.learn([record])
            case Instance():
                self.learn([result])
            case Sequence():
                self.learn([each for each in result if isinstance(each, Instance)])

    def learn(self, records: Sequence[Record]) -> None:
        """Publish another branch's durable records at once, and store them in the background.

        A client that wrote through this branch can then read its own write here.
        """
        if records:
            try:
                self._records.learn(records)
                if not self._is_keeping:
                    self._background.run(self._keep_learned)
                    self._is_keeping = True
            except CymeError as exc:
                logger.info(
                    "%d records will be sent by the next sync: %s", len(records), exc.detail
                )

    def _keep_learned(self) -> None:
        gevent.sleep(LEARNED_WRITE_DELAY_S)
        self._is_keeping = False
        self._records.keep_learned()

    def merge(self, records: Iterable[Record | None]) -> None:
        """Merge records of other branches. If that fails, gossip delivers them later."""
        present = [each for each in records if each is not None]
        try:
            self._records.merge(present, MERGE_TIMEOUT_S)
        except CymeError as exc:
            logger.info("%d records will be spread by gossip: %s", len(present), exc.detail)


def _advice(instance: Instance) -> str:
    """Return what a user can do while the owner of an instance is absent."""
    if not instance.pinned:
        return "Start it, or try again when another branch has taken over its instances."
    return (
        f"The instance {instance.name!r} is pinned to it, so no other branch takes it over. Start "
        "that branch or, if its machine is gone for good, move the instance to another one."
    )
