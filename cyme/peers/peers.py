"""Routes a use case to the branch that must perform it: the owner of its object.

A question about a broker goes to that broker's event leader.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TypeVar, cast

import gevent

from cyme.controller.results import Written
from cyme.errors import (
    Conflict,
    CymeError,
    DeadlineExceeded,
    NotOwner,
    NotSupported,
    OwnerUnreachable,
)
from cyme.greenlets.background_pool import BackgroundPool
from cyme.greenlets.deadlines import Deadlines
from cyme.greenlets.gather import for_all
from cyme.models.branches import ABSENT, BranchState
from cyme.models.cluster import Members
from cyme.models.records import BranchId, Broker, Instance, Record
from cyme.store.records import RecordStore
from cyme.text.words import names_told

logger = logging.getLogger(__name__)

#: Timeout for merging records of other branches, in seconds. After it, gossip delivers them.
MERGE_TIMEOUT_S = 2.0
#: Records that are learned within this many seconds are written in one batch.
GATHER_S = 0.1

#: The ``Retry-After`` for a request that needs an absent branch. A takeover may be done by then.
OWNER_RETRY_AFTER_S = 15.0

#: Number of branches that are asked concurrently.
ASKED_AT_A_TIME = 64
#: The call that checks whether a branch answers, and its timeout in seconds.
VITALS_CALL = "vitals_here"
VITALS_TIMEOUT_S = 1.0
#: A hung event leader is not suspected for some seconds. It gets this fraction of the timeout to
#: show that it answers, so that enough time is left to do the work without it.
LEADER_ANSWER_PART = 0.2

T = TypeVar("T")


class OwnerCalls:
    """Performs a call on this branch, or forwards it to another branch.

    ``perform`` is always a method marked ``@remote``. A call raises ``OwnerUnreachable`` if the
    branch is unreachable, and otherwise any error that the method raises there.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        members: Members,
        deadlines: Deadlines,
        background: BackgroundPool,
        leader: Callable[[Broker], BranchId | None],
    ) -> None:
        self._records = records
        self._members = members
        self._deadlines = deadlines
        self._background = background
        self._leader = leader
        self._is_keeping = False

    def at_owner(
        self,
        instance: Instance | BranchId,
        perform: Callable[..., T],
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        """Perform a call on an instance's owner. Retry once if the owner has changed.

        For an instance that does not exist yet, pass the branch that will own it.
        """
        deadline = self._deadlines.after(timeout_s)
        owner = instance.owner if isinstance(instance, Instance) else instance
        self._check_askable(owner, instance if isinstance(instance, Instance) else None)
        try:
            return self.at(owner, perform, timeout_s=timeout_s, **arguments)
        except NotOwner as exc:
            next_owner = BranchId(exc.owner)
        return self.at(next_owner, perform, timeout_s=self._deadlines.left_s(deadline), **arguments)

    def at(
        self,
        branch: BranchId,
        perform: Callable[..., T],
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> T:
        if branch == self._records.branch_id:
            return perform(timeout_s=timeout_s, **arguments)
        self._check_askable(branch)
        result = self._members.forward(branch, perform.__name__, arguments, timeout_s=timeout_s)
        self._learn_from(result)
        return cast(T, result)

    def gather(
        self,
        branches: Sequence[BranchId],
        perform: Callable[..., T],
        otherwise: Callable[..., T] | None = None,
        /,
        *,
        timeout_s: float,
        **arguments: object,
    ) -> dict[BranchId, T]:
        """Perform a call on several branches concurrently. Branches that fail are left out.

        ``otherwise`` is the fallback for a branch that does not know the call. It receives the
        branch's id and the arguments.
        """
        results: dict[BranchId, T] = {}

        def ask(branch: BranchId) -> None:
            try:
                try:
                    results[branch] = self.at(branch, perform, timeout_s=timeout_s, **arguments)
                except NotSupported:
                    if otherwise is None:
                        raise
                    results[branch] = otherwise(branch, timeout_s=timeout_s, **arguments)
            except CymeError as exc:
                logger.debug("branch %s is left out: %s", branch, exc.detail)

        for_all(branches, ask, at_once_max=ASKED_AT_A_TIME, timeout_s=timeout_s)
        return results

    def leader_of(self, broker: Broker) -> BranchId:
        """Return the event leader of a broker, or this branch if there is none."""
        return self._leader(broker) or self._records.branch_id

    def at_leader(
        self, broker: Broker, perform: Callable[..., T], /, *, timeout_s: float, **arguments: object
    ) -> T:
        """Perform a call on the event leader of a broker, or here if that is unavailable."""
        leader = self.leader_of(broker)
        info = self._members.info(leader)
        deadline = self._deadlines.after(timeout_s)
        if leader != self._records.branch_id and info and info.state is BranchState.ALIVE:
            # It may run an older Cyme, or have failed just now.
            with suppress(NotSupported, OwnerUnreachable):
                self.check_answers(leader, timeout_s=LEADER_ANSWER_PART * timeout_s)
                left_s = self._deadlines.left_s(deadline)
                return self.at(leader, perform, timeout_s=left_s, **arguments)
        return perform(timeout_s=self._deadlines.left_s(deadline), **arguments)

    def _check_askable(self, branch: BranchId, instance: Instance | None = None) -> None:
        """Raise ``OwnerUnreachable`` if a branch is known to be absent.

        The message suggests a remedy, which depends on the ``instance`` that the call is about.
        """
        if branch == self._records.branch_id or not self.is_absent(branch):
            return
        info = self._members.info(branch)
        why = "is unknown" if info is None else f"has {ABSENT[info.state]}"
        raise OwnerUnreachable(
            f"This request needs branch {branch!r}, which {why}. Nothing was sent to it. "
            f"{_way_out(instance)}",
            retry_after_s=OWNER_RETRY_AFTER_S,
        )

    def is_absent(self, branch: str) -> bool:
        """Return whether a branch is unknown, has failed or has left."""
        info = self._members.info(branch)
        return info is None or info.is_absent

    def others(self) -> list[BranchId]:
        """Return the other branches that have not failed or left."""
        here = self._records.branch_id
        return [each for each in self._members.ids() if each != here and not self.is_absent(each)]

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
        gevent.sleep(GATHER_S)
        self._is_keeping = False
        self._records.keep_learned()

    def merge(self, records: Sequence[Record]) -> None:
        """Merge records of other branches. If that fails, gossip delivers them later."""
        try:
            self._records.merge(records, MERGE_TIMEOUT_S)
        except CymeError as exc:
            logger.info("%d records will be spread by gossip: %s", len(records), exc.detail)

    def at_all_owners(
        self,
        instances: Sequence[Instance],
        perform: Callable[..., tuple[Instance, ...]],
        /,
        *,
        deadline: float,
        **arguments: object,
    ) -> frozenset[str]:
        """Perform a call that takes ``names`` on each other branch that owns some instances.

        All those branches must answer a probe before the first call, so that an unreachable branch
        leaves nothing half-done. Returns the names of their instances.
        """
        names: dict[BranchId, list[str]] = {}
        for instance in instances:
            if instance.owner != self._records.branch_id:
                names.setdefault(instance.owner, []).append(instance.name)
        for owner in names:
            timeout_s = min(self._deadlines.left_s(deadline), VITALS_TIMEOUT_S)
            self.check_answers(owner, timeout_s=timeout_s)
        for owner, its_names in names.items():
            left_s = self._deadlines.left_s(deadline)
            self.at(owner, perform, names=tuple(its_names), timeout_s=left_s, **arguments)
        return frozenset(name for its_names in names.values() for name in its_names)

    def check_answers(self, branch: BranchId, *, timeout_s: float) -> None:
        """Check that a branch answers, before a call that may take long."""
        try:
            self._members.forward(branch, VITALS_CALL, {}, timeout_s=timeout_s)
        except DeadlineExceeded as exc:
            raise OwnerUnreachable(
                f"Branch {branch!r} does not answer, so nothing was changed. Try again."
            ) from exc

    def check_all_mine(self, instances: Sequence[Instance]) -> None:
        """Raise ``Conflict`` if another branch got an instance during the calls to owners."""
        others = [each.name for each in instances if each.owner != self._records.branch_id]
        if others:
            raise Conflict(
                f"Another branch has just changed these instances: {names_told(others)}. Try again."
            )


def _way_out(instance: Instance | None) -> str:
    """Return the advice for an absent branch, specific to an instance if one is given."""
    if instance is None or instance.deleted:
        return "Start it, and try again."
    if not instance.pinned:
        return "Start it, or try again when another branch has taken over its instances."
    return (
        f"The instance {instance.name!r} is pinned to it, so no other branch takes it over. Start "
        "that branch or, if its machine is gone for good, move the instance to another one."
    )
