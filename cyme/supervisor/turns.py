"""Restart turns, which make the instances of an app apply a change one at a time.

One branch keeps the turns of an app, and the others ask it. A turn is a lease: its holder renews
it, and loses it by disappearing. If branches briefly disagree about which of them keeps the turns,
the worst result is that two instances restart at the same time.
"""

from __future__ import annotations

import logging

from cyme.errors import CymeError
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.branches import BranchState
from cyme.models.clock import Clock
from cyme.models.cluster import Members
from cyme.models.records import BranchId
from cyme.peers.ranking import leader_of

logger = logging.getLogger(__name__)

PERIOD_S = 1.0
ASK_S = 3.0

#: A turn that is not renewed expires after this many seconds.
LEASE_S = 15.0

#: The call by which another branch is asked: ``cyme.controller.workers``.
_CALL = "take_turn_here"

#: The placeholder for the turn's holder until the first answer arrives.
_SOMEBODY = "another instance"


class RestartTurns(PeriodicTask):
    """Decides which instance of an app may restart, across the cluster."""

    def __init__(self, members: Members, clock: Clock, branch_id: str) -> None:
        super().__init__(self.ask, period_s=PERIOD_S, what="asking for turns to restart")
        self._members = members
        self._clock = clock
        self._branch_id = branch_id
        self._kept: dict[str, tuple[str, float]] = {}  # by app: the turn's holder, and its expiry
        self._told: dict[tuple[str, str], str] = {}  # the last answer for each local instance
        self._left: set[tuple[str, str]] = set()  # whose turns are to be given back

    def take(self, app: str, instance: str) -> str:
        """Ask for the turn; return which other instance has it, or nothing. It never waits."""
        if self._branch_with_turns(app, set()) == self._branch_id:
            self._told[app, instance] = self.take_here(app, instance)
        return self._told.setdefault((app, instance), _SOMEBODY)

    def leave(self, app: str, instance: str) -> None:
        """Release the turn. It expires if its branch cannot be reached."""
        if self._told.pop((app, instance), None) is not None:
            self.take_here(app, instance, leave=True)
            self._left.add((app, instance))

    def take_here(self, app: str, instance: str, *, leave: bool = False) -> str:
        """Take a turn that this branch keeps, for an instance of any branch, or give it back."""
        now = self._clock.monotonic()
        holder, until = self._kept.get(app, (instance, now))
        if leave:
            if holder == instance:
                self._kept.pop(app, None)
            return ""
        if holder != instance and now < until:
            return holder
        self._kept[app] = instance, now + LEASE_S
        return ""

    def ask(self) -> None:
        """Request, renew and release the turns of this branch's instances."""
        while self._left:
            self._ask(*self._left.pop(), leave=True)
        for app, instance in list(self._told):
            told = self._ask(app, instance, leave=False)
            if (app, instance) in self._told:
                self._told[app, instance] = told

    def _ask(self, app: str, instance: str, *, leave: bool) -> str:
        """Ask the branch that keeps the turns; try the next if it is silent or too old."""
        silent: set[BranchId] = set()
        while (branch := self._branch_with_turns(app, silent)) not in (None, self._branch_id):
            assert branch is not None
            try:
                arguments = {"app": app, "instance": instance, "leave": leave}
                return str(self._members.forward(branch, _CALL, arguments, timeout_s=ASK_S))
            except CymeError as exc:
                logger.debug("cannot get a turn to restart from branch %s: %s", branch, exc.detail)
                silent.add(branch)
        return self.take_here(app, instance, leave=leave)

    def _branch_with_turns(self, app: str, silent: set[BranchId]) -> BranchId | None:
        infos = [info for name in self._members.ids() if (info := self._members.info(name))]
        there = [
            info for info in infos if info.state is BranchState.ALIVE and info.id not in silent
        ]
        return leader_of(f"turns of {app}", there)
