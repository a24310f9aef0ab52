"""Use cases that move many instances, in the background."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from gevent.event import Event as Signalled
from gevent.pool import Pool

from cyme.controller.use_cases import UseCases, remote
from cyme.errors import Conflict, CymeError
from cyme.events.event import EventFilter
from cyme.models.access import Caller, Role, require
from cyme.models.placement import PlannedMove, evacuate, rebalance
from cyme.models.records import BranchId, Instance

if TYPE_CHECKING:
    from cyme.controller.controller import Controller

logger = logging.getLogger(__name__)

#: So many instances leave a drained branch at the same time.
DRAINED_AT_ONCE = 4
#: So many instances move at the same time to even out the cluster, and so many at most.
REBALANCED_AT_ONCE = 2
REBALANCED_MAX = 1000

#: One move is given so long, in seconds: a worker may start slowly.
MOVE_TIMEOUT_S = 120.0
#: What could not leave a branch is tried again after so long, in seconds; where the branch is about
#: to stop, sooner.
DRAIN_RETRY_S = 15.0

LAST_RETRY_S = 1.0

#: What did not come to run elsewhere is tried so often; other branches may take it over later.
TRIES_MAX = 20


class Draining(UseCases):
    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._drain_changed = Signalled()  # look again at what is to leave this branch
        self._is_emptying = False
        self._is_rebalancing = False
        self._is_stopping = False

    def stop(self) -> None:
        """Begin nothing any more: this branch stops."""
        self._is_stopping = True
        self._drain_changed.set()

    # --- draining -------------------------------------------------------------------------------

    def drain(
        self, branch: str, *, dry_run: bool = False, caller: Caller, timeout_s: float
    ) -> tuple[PlannedMove, ...]:
        """Have a branch take no instances any more, and move those that it has.

        The moves are tried again while it stays drained. Returns where each of its instances is
        going to move, or why it has nowhere to go.
        """
        require(caller, Role.OPERATOR, "drain branches")
        id_ = self._controller.branches.get(branch).id
        if dry_run:
            return tuple(self._evacuation(id_))
        return self._owners.at(id_, self.drain_here, caller=caller, timeout_s=timeout_s)

    @remote(writes=True)
    def drain_here(self, *, caller: Caller) -> tuple[PlannedMove, ...]:
        if not self._is_drained():
            self._members.drain(True)
            self._writes.record("branch.drained", caller, "drained")
        moves = self._evacuation()
        self._empty_later(caller)
        return tuple(moves)

    def undrain(self, branch: str, *, caller: Caller, timeout_s: float) -> None:
        require(caller, Role.OPERATOR, "drain branches")
        id_ = self._controller.branches.get(branch).id
        self._owners.at(id_, self.undrain_here, caller=caller, timeout_s=timeout_s)

    @remote(writes=True)
    def undrain_here(self, *, caller: Caller) -> None:
        if self._is_drained():
            self._members.drain(False)
            self._drain_changed.set()
            self._writes.record("branch.undrained", caller, "set to accept instances again")

    def resume(self) -> None:
        """Go on emptying this branch if it was drained before it was stopped."""
        if self._is_drained():
            self._empty_later(Caller(Role.OPERATOR, "restart"))

    def drain_and_wait(self, timeout_s: float) -> dict[str, str]:
        """Hand over the instances of this branch, as it is about to stop.

        It takes none meanwhile. It is not remembered, so that it takes some when it is back.
        Returns the names of the instances that are still its own, each with the reason.
        """
        deadline = self._deadlines.after(timeout_s)
        is_new = not self._is_drained()
        if is_new:
            self._members.drain(True, remembered=False)
        try:
            self._empty(Caller(Role.OPERATOR, "stop"), deadline)
            stay: dict[str, str] = {
                move.instance: move.reason or "it could not be moved in time"
                for move in self._evacuation()
            }
            self._supervisor.wait_left(self._left_s(deadline), staying=stay)
            return stay
        finally:
            if is_new:
                self._members.drain(False, remembered=False)

    def _is_drained(self) -> bool:
        return self._controller.branches.get(self._records.branch_id).drained

    def _left_s(self, deadline: float) -> float:
        return max(0.0, deadline - self._clock.monotonic())

    def _empty_later(self, caller: Caller) -> None:
        """Begin to empty this branch in the background, or try at once what could not move."""
        self._drain_changed.set()
        if not self._is_emptying:
            self._controller.background.run(functools.partial(self._empty_while_drained, caller))

    def _empty_while_drained(self, caller: Caller) -> None:
        if self._is_emptying:
            return
        self._is_emptying = True
        try:
            while self._is_drained() and not self._is_stopping:
                self._drain_changed.clear()
                self._make(self._evacuation(), self._is_drained, DRAINED_AT_ONCE, caller)
                if self._records.instances_owned():
                    self._drain_changed.wait(DRAIN_RETRY_S)
                elif self._supervisor.wait_left(DRAIN_RETRY_S):
                    self._drain_changed.wait(LAST_RETRY_S)
                else:
                    self._record_emptied(caller)
                    return
        finally:
            self._is_emptying = False

    def _record_emptied(self, caller: Caller) -> None:
        """Record that no process is left, unless that was since the branch was drained."""
        found = self._journal.find(EventFilter(kinds=("branch.drained", "branch.emptied")), 1)
        if not found or found[0].kind != "branch.emptied":
            action = "emptied: no worker process is left here. It was drained"
            self._writes.record("branch.emptied", caller, action)

    def _empty(self, caller: Caller, deadline: float) -> None:
        """Move what can move until nothing can, or the time is over."""

        def has_time() -> bool:
            return self._left_s(deadline) > 0

        while has_time() and (
            moves := [move for move in self._evacuation() if move.target is not None]
        ):
            if not self._make(moves, has_time, DRAINED_AT_ONCE, caller, deadline):
                self._wait_for_change(min(LAST_RETRY_S, self._left_s(deadline)))

    def _wait_for_change(self, wait_s: float) -> None:
        self._drain_changed.clear()
        self._drain_changed.wait(wait_s)

    def _evacuation(
        self, branch: BranchId | None = None, *, with_pinned: bool = False
    ) -> list[PlannedMove]:
        """Return where each instance of a branch can go; None is this branch."""
        instances = self._as_run(self._records.instances_owned(branch))
        if with_pinned:
            instances = [replace(instance, pinned=False) for instance in instances]
        return evacuate(instances, self._controller.branches.candidates_for(instances))

    def _as_run(self, instances: Sequence[Instance]) -> list[Instance]:
        return [replace(instance, spec=self._find.effective(instance)) for instance in instances]

    def _make(
        self,
        moves: Sequence[PlannedMove],
        goes_on: Callable[[], bool],
        at_once: int,
        caller: Caller,
        deadline: float = float("inf"),
    ) -> int:
        """Make moves, some at a time; return how many were made."""

        def make(move: PlannedMove) -> bool:
            left_s = min(MOVE_TIMEOUT_S, self._left_s(deadline))
            if move.target is None or left_s <= 0 or not goes_on():
                return False
            try:
                self._controller.moves.move(
                    move.instance, branch=move.target, caller=caller, timeout_s=left_s
                )
            except CymeError as exc:
                logger.info("%s was not moved to %s: %s", move.instance, move.target, exc.detail)
                return False
            return True

        pool = Pool(at_once)
        try:
            return sum(pool.map(make, moves))
        finally:
            pool.kill(timeout=1.0)

    # --- evening out ----------------------------------------------------------------------------

    def rebalance(self, *, dry_run: bool, caller: Caller) -> list[PlannedMove]:
        """Move instances so that all branches are about equally full; return what moves."""
        require(caller, Role.OPERATOR, "rebalance the cluster")
        instances = self._as_run(self._records.instances())
        moves = rebalance(
            instances, self._controller.branches.candidates_for(instances), REBALANCED_MAX
        )
        if dry_run:
            return moves
        if self._is_rebalancing:  # since other branches were asked, too
            raise Conflict(
                "This branch is already rebalancing the cluster. Wait until it has finished."
            )
        if moves:
            self._controller.background.run(functools.partial(self._rebalance_now, moves, caller))
            self._is_rebalancing = True
        return moves

    def _rebalance_now(self, moves: Sequence[PlannedMove], caller: Caller) -> None:
        try:
            moved = self._make(moves, lambda: not self._is_stopping, REBALANCED_AT_ONCE, caller)
            action = f"{moved} of {len(moves)} instances moved in a rebalance requested"
            self._writes.record("cluster.rebalanced", caller, action)
        finally:
            self._is_rebalancing = False

    # --- deleting a branch ----------------------------------------------------------------------

    def delete_branch(
        self, branch: str, *, force: bool = False, caller: Caller
    ) -> tuple[PlannedMove, ...]:
        """Delete a branch that has failed or left, and have its instances run elsewhere.

        With ``force`` what is pinned to it runs elsewhere, too, and is pinned there then. Should it
        come back it joins as a new branch: what moved away stays where it is. Returns where each of
        its instances is going to run, or why it has nowhere to go.
        """
        require(caller, Role.OPERATOR, "delete branches")
        id_, info = BranchId(branch), self._members.info(branch)
        if info is None and not self._records.instances_owned(branch):
            # One that was gone before all others restarted is known by its instances alone.
            info = self._controller.branches.get(branch)
        if info is not None and not info.is_absent:
            raise Conflict(
                f"Branch {branch!r} is {info.state}, and only a branch that has failed or left "
                "can be deleted. Drain it, stop it on its machine, and then delete it."
            )
        self._controller.branches.check_unfenced()
        moves = self._evacuation(id_, with_pinned=force)
        action = f"deletion of branch {branch!r} requested"
        self._writes.record("branch.delete-asked", caller, action, branch=id_)
        self._members.delete(id_)
        if any(move.target is not None for move in moves):
            self._controller.background.run(
                functools.partial(self._run_elsewhere, id_, force, caller)
            )
        return tuple(moves)

    def _run_elsewhere(self, branch: BranchId, with_pinned: bool, caller: Caller) -> None:
        """Move what a deleted branch ran, and try again what did not come to run."""

        def goes_on() -> bool:
            return self._owners.is_absent(branch) and not self._is_stopping

        for _ in range(TRIES_MAX):
            planned = self._evacuation(branch, with_pinned=with_pinned)
            moves = [move for move in planned if move.target is not None]
            if not moves or not goes_on():
                return
            if self._make(moves, goes_on, DRAINED_AT_ONCE, caller) < len(moves):
                self._wait_for_change(DRAIN_RETRY_S)
