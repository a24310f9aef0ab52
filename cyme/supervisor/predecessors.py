"""Finds the branch on which the last worker of an instance still runs.

An instance that must not have two workers moves without a standby worker: the ownership moves
first, the old branch stops its worker, and the new branch waits here until that has ended. The
answer comes from the branches themselves, so it survives a restart of either one.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping

from cyme.errors import CymeError
from cyme.greenlets.gather import for_all
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.cluster import Members
from cyme.models.records import BranchId

logger = logging.getLogger(__name__)

PERIOD_S = 1.0
ASK_S = 2.0
ASKED_AT_A_TIME = 16

#: A branch that fails to answer this many times in a row is not waited for.
FAILURES_MAX = 5

#: The call by which another branch is asked: ``cyme.reports.tasks``.
_CALL = "uptimes_here"


class Predecessors(PeriodicTask):
    """Asks the other branches for workers of the instances that wait to start here."""

    def __init__(self, members: Members, branch_id: str) -> None:
        super().__init__(self.ask, period_s=self._pause_s, what="asking for earlier workers")
        self._members = members
        self._branch_id = branch_id
        #: For each instance that waits, the branches that run a worker of it, or may.
        self._suspects: dict[str, set[BranchId]] = {}
        self._failures: Counter[BranchId] = Counter()

    def branch_of(self, instance: str) -> str:
        """Return at once a branch that may still run a worker of an instance, or nothing."""
        if instance not in self._suspects:
            self._suspects[instance] = self._others()
            self.wake()
        return min(self._suspects[instance], default="")

    def forget(self, instance: str) -> None:
        """Ask all branches again when an instance is next asked about."""
        self._suspects.pop(instance, None)

    def ask(self) -> None:
        asked = dict(self._suspects)
        present = self._others()
        branches = {branch for suspects in asked.values() for branch in suspects}
        running: dict[BranchId, Mapping[str, float]] = dict.fromkeys(branches - present, {})  # noqa: RUF024 - only read

        def ask_one(branch: BranchId) -> None:
            names = tuple(name for name, suspects in asked.items() if branch in suspects)
            try:
                told = self._members.forward(branch, _CALL, {"instances": names}, timeout_s=ASK_S)
            except CymeError as exc:
                logger.debug("branch %s does not report its workers: %s", branch, exc.detail)
                self._failures[branch] += 1
                if self._failures[branch] < FAILURES_MAX:
                    return
                told = {}
            assert isinstance(told, Mapping)
            del self._failures[branch]
            running[branch] = told

        for_all(branches & present, ask_one, at_once_max=ASKED_AT_A_TIME, timeout_s=2 * ASK_S)
        for name, suspects in asked.items():
            suspects -= {branch for branch, names in running.items() if name not in names}

    def _pause_s(self) -> float | None:
        return PERIOD_S if any(self._suspects.values()) else None

    def _others(self) -> set[BranchId]:
        infos = (self._members.info(name) for name in self._members.ids())
        return {info.id for info in infos if info and not info.is_absent} - {self._branch_id}
