"""Use cases that move many instances, in the background."""

from __future__ import annotations

import functools
import logging
from collections.abc import Callable, Collection, Sequence

from gevent.event import Event as Signalled
from gevent.pool import Pool

from cyme.base.greenlets.background_pool import BackgroundPool
from cyme.base.runtime.timers import timer_s
from cyme.controller.branches import Branches
from cyme.controller.interfaces import Supervision
from cyme.controller.use_cases import Context, UseCases
from cyme.errors import Conflict, CymeError
from cyme.hosting.placement.moves import Moves
from cyme.models.access import Caller, Role, require
from cyme.models.placement import PlannedMove, evacuate, rebalance
from cyme.models.records import BranchId, Instance
from cyme.peers.remote import remote
from cyme.store.journal.event import EventFilter
from cyme.values import replace

logger = logging.getLogger(__name__)

#: Number of instances that leave a drained branch concurrently.
DRAINED_AT_ONCE = 4
#: Number of instances that a rebalance moves concurrently, and the most that it moves in total.
REBALANCED_AT_ONCE = 2
REBALANCED_MAX = 1000

#: Timeout for one move, in seconds. A worker may start slowly.
MOVE_TIMEOUT_S = 120.0
#: Delay before a failed move is retried, in seconds: normally, and when the branch is about to
#: stop.
DRAIN_RETRY_S = timer_s(15.0)

LAST_RETRY_S = 1.0

#: Timeout for the other branches to forget a deleted one, in seconds.
FORGET_TIMEOUT_S = 2.0

#: Attempts to move the instances of a deleted branch. Other branches may take them over later.
TRIES_MAX = 20


class Draining(UseCases):
    def __init__(
        self,
        context: Context,
        branches: Branches,
        moves: Moves,
        background: BackgroundPool,
        supervisor: Supervision,
    ) -> None:
        super().__init__(context)
        self._branches = branches
        self._moves = moves
        self._background = background
        self._supervisor = supervisor
        self._drain_changed = Signalled()  # wakes the drain to plan its moves again
        self._is_emptying = False
        self._is_rebalancing = False
        self._is_stopping = False

    def stop(self) -> None:
        """Start no more moves, because this branch is stopping."""
        self._is_stopping = True
        self._drain_changed.set()

    # --- draining -------------------------------------------------------------------------------

    def drain(
        self, branch: str, *, dry_run: bool = False, caller: Caller, timeout_s: float
    ) -> tuple[PlannedMove, ...]:
        """Stop placing instances on a branch, and move its instances away.

        Failed moves are retried while the branch stays drained. Returns the target of each
        instance, or the reason why it has none.
        """
        require(caller, Role.OPERATOR, "drain branches")
        id_ = self._branches.get(branch).id
        if dry_run:
            return tuple(self._evacuation(id_))
        return self._peers.ask(id_, self.drain_here, caller=caller, timeout_s=timeout_s)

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
        id_ = self._branches.get(branch).id
        self._peers.ask(id_, self.undrain_here, caller=caller, timeout_s=timeout_s)

    @remote(writes=True)
    def undrain_here(self, *, caller: Caller) -> None:
        if self._is_drained():
            self._members.drain(False)
            self._drain_changed.set()
            self._writes.record("branch.undrained", caller, "set to accept instances again")

    def resume(self) -> None:
        """Continue to empty this branch if it was drained before it stopped."""
        if self._is_drained():
            self._empty_later(Caller(Role.OPERATOR, "restart"))

    def drain_and_wait(self, timeout_s: float) -> dict[str, str]:
        """Hand over the instances of this branch before it stops.

        The branch accepts no instances meanwhile. This drain is not stored, so the branch accepts
        instances again after a restart. Returns the names of the instances that it still owns, each
        with the reason.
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
        return self._branches.get(self._records.branch_id).drained

    def _left_s(self, deadline: float) -> float:
        return max(0.0, deadline - self._clock.monotonic())

    def _empty_later(self, caller: Caller) -> None:
        """Start to empty this branch in the background, or retry the failed moves now."""
        self._drain_changed.set()
        if not self._is_emptying:
            self._background.run(functools.partial(self._empty_while_drained, caller))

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
        """Record that no worker process is left, once for each drain."""
        last_events = self._journal.find(EventFilter(kinds=("branch.drained", "branch.emptied")), 1)
        if not last_events or last_events[0].kind != "branch.emptied":
            action = "emptied: no worker process is left here. It was drained"
            self._writes.record("branch.emptied", caller, action)

    def _empty(self, caller: Caller, deadline: float) -> None:
        """Move instances until none has a target, or until the deadline."""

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
        return evacuate(instances, self._branches.candidates_for(instances))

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
        """Perform moves, ``at_once`` at a time; return how many succeeded."""

        def make(move: PlannedMove) -> bool:
            left_s = min(MOVE_TIMEOUT_S, self._left_s(deadline))
            if move.target is None or left_s <= 0 or not goes_on():
                return False
            try:
                self._moves.move(move.instance, branch=move.target, caller=caller, timeout_s=left_s)
            except CymeError as exc:
                logger.info("%s was not moved to %s: %s", move.instance, move.target, exc.detail)
                return False
            return True

        pool = Pool(at_once)
        try:
            return sum(pool.map(make, moves))
        finally:
            pool.kill(timeout=1.0)

    def move_to(
        self, targets: Collection[BranchId], instances: Sequence[Instance], caller: Caller
    ) -> list[Instance]:
        """Move the instances that one of some branches can run; return those that have moved."""
        require(caller, Role.OPERATOR, "move instances")
        if not instances:
            return []
        as_run = self._as_run(instances)
        candidates = [it for it in self._branches.candidates_for(as_run) if it.branch in targets]
        moves = evacuate(as_run, candidates)
        self._make(moves, lambda: not self._is_stopping, DRAINED_AT_ONCE, caller)
        now = (self._records.instance(each.name) for each in instances)
        return [each for each in now if each is not None and each.owner in targets]

    # --- rebalancing ----------------------------------------------------------------------------

    def rebalance(self, *, dry_run: bool, caller: Caller) -> list[PlannedMove]:
        """Move instances so that all branches are about equally full; return the moves."""
        require(caller, Role.OPERATOR, "rebalance the cluster")
        instances = self._as_run(self._records.instances())
        moves = rebalance(instances, self._branches.candidates_for(instances), REBALANCED_MAX)
        if dry_run:
            return moves
        if self._is_rebalancing:  # checked last, as planning waits for other branches
            raise Conflict(
                "This branch is already rebalancing the cluster. Wait until it has finished."
            )
        if moves:
            self._background.run(functools.partial(self._rebalance_now, moves, caller))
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
        """Delete a branch that has failed or left, and move its instances elsewhere.

        With ``force``, pinned instances move too, and are then pinned to their new branch. If the
        branch returns, it joins as a new branch, and the moved instances stay where they are.
        Returns the target of each instance, or the reason why it has none.
        """
        require(caller, Role.OPERATOR, "delete branches")
        id_ = BranchId(branch)
        info = self._members.info(branch)
        # If all others restarted after a branch was gone, only their files and its instances still
        # name it.
        if info is None and not self._forget(id_) and not self._records.instances_owned(branch):
            info = self._branches.get(branch)
        if info is not None and not info.is_absent:
            raise Conflict(
                f"Branch {branch!r} is {info.state}, and only a branch that has failed or left "
                "can be deleted. Drain it, stop it on its machine, and then delete it."
            )
        self._check_unfenced()
        moves = self._evacuation(id_, with_pinned=force)
        action = f"deletion of branch {branch!r} requested"
        self._writes.record("branch.delete-asked", caller, action, branch=id_)
        self._members.delete(id_)
        if any(move.target is not None for move in moves):
            self._background.run(functools.partial(self._run_elsewhere, id_, force, caller))
        return tuple(moves)

    def _forget(self, branch: BranchId) -> bool:
        """Have all branches forget one of their last life; return whether any knew it."""
        self._check_unfenced()
        present = self._peers.present()
        call = self.forget_branch_here
        return any(
            self._peers.ask_all(present, call, branch=branch, timeout_s=FORGET_TIMEOUT_S).values()
        )

    @remote(writes=True, is_idempotent=True)
    def forget_branch_here(self, branch: BranchId) -> bool:
        is_remembered = branch in self._members.remembered()
        if is_remembered:
            self._members.delete(branch)
        return is_remembered

    def _run_elsewhere(self, branch: BranchId, with_pinned: bool, caller: Caller) -> None:
        """Move the instances of a deleted branch, and retry the moves that fail."""

        def goes_on() -> bool:
            return self._peers.is_absent(branch) and not self._is_stopping

        for _ in range(TRIES_MAX):
            planned = self._evacuation(branch, with_pinned=with_pinned)
            moves = [move for move in planned if move.target is not None]
            if not moves or not goes_on():
                return
            if self._make(moves, goes_on, DRAINED_AT_ONCE, caller) < len(moves):
                self._wait_for_change(DRAIN_RETRY_S)
