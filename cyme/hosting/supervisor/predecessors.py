"""Finds the branch on which the last worker of an instance still runs.

An instance that must not have two workers moves without a standby worker: the ownership moves
first, the old branch stops its worker, and the new branch waits here until that has ended. The
answer comes from the branches themselves, so it survives a restart of either one.
"""

from __future__ import annotations

from collections import Counter

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.watching.workers.local_workers import LocalWorkers

PREDECESSOR_CHECK_PERIOD_S = 1.0
#: The timeout for other branches to report the uptimes of their workers, in seconds.
UPTIMES_TIMEOUT_S = 2.0

#: A branch that fails to answer this many times in a row is not waited for.
FAILURES_MAX = 5


class Predecessors(PeriodicTask):
    """Asks the other branches for workers of the instances that wait to start here."""

    def __init__(self, peers: Peers) -> None:
        super().__init__(self.ask, period_s=self._pause_s, what="asking for earlier workers")
        self._peers = peers
        #: For each instance that waits, the branches that run a worker of it, or may.
        self._suspects: dict[str, set[BranchId]] = {}
        self._failures: Counter[BranchId] = Counter()

    def branch_of(self, instance: str) -> str:
        """Return at once a branch that may still run a worker of an instance, or nothing."""
        if instance not in self._suspects:
            self._suspects[instance] = set(self._peers.others())
            self.wake()
        return min(self._suspects[instance], default="")

    def forget(self, instance: str) -> None:
        """Ask all branches again when an instance is next asked about."""
        self._suspects.pop(instance, None)

    def ask(self) -> None:
        asked = dict(self._suspects)
        present = set(self._peers.others())
        branches = present & {branch for suspects in asked.values() for branch in suspects}
        names = tuple(name for name, suspects in asked.items() if suspects)
        # This branch is never asked, so the call needs no object.
        running = self._peers.ask_all(
            branches, LocalWorkers.uptimes_here, instances=names, timeout_s=UPTIMES_TIMEOUT_S
        )
        for branch in branches:
            self._failures[branch] += 1
            if branch in running or self._failures[branch] >= FAILURES_MAX:
                del self._failures[branch]
                running.setdefault(branch, {})
        for name, suspects in asked.items():
            ended = {branch for branch, uptimes in running.items() if name not in uptimes}
            suspects.intersection_update(present - ended)

    def _pause_s(self) -> float | None:
        return PREDECESSOR_CHECK_PERIOD_S if any(self._suspects.values()) else None
