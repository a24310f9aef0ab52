"""Restart turns, which make the instances of an app apply a change one at a time.

One branch keeps the turns of an app, and the others ask it. A turn is a lease: its holder renews
it, and loses it by disappearing. If branches briefly disagree about which of them keeps the turns,
the worst result is that two instances restart at the same time.
"""

from __future__ import annotations

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.remote import remote

TURN_REQUEST_PERIOD_S = 1.0
#: The timeout of a request for a turn, in seconds.
TURN_TIMEOUT_S = 3.0

#: A turn that is not renewed expires after this many seconds.
TURN_LIFE_S = 15.0

#: The placeholder for the turn's holder until the first answer arrives.
_SOMEBODY = "another instance"


class RestartTurns(PeriodicTask):
    """Decides which instance of an app may restart, across the cluster."""

    def __init__(self, peers: Peers, clock: Clock) -> None:
        super().__init__(
            self.ask, period_s=TURN_REQUEST_PERIOD_S, what="asking for turns to restart"
        )
        self._peers = peers
        self._clock = clock
        self._kept: dict[str, tuple[str, float]] = {}  # by app: the turn's holder, and its expiry
        self._answers: dict[tuple[str, str], str] = {}  # the last answer for each local instance
        self._left: set[tuple[str, str]] = set()  # whose turns are to be given back

    def take(self, app: str, instance: str) -> str:
        """Ask for the turn; return which other instance has it, or nothing. It never waits."""
        if self._peers.is_first(f"turns of {app}", lambda info: info.is_alive):
            self._answers[app, instance] = self.take_turn_here(app, instance, leave=False)
        return self._answers.setdefault((app, instance), _SOMEBODY)

    def leave(self, app: str, instance: str) -> None:
        """Release the turn. It expires if its branch cannot be reached."""
        if self._answers.pop((app, instance), None) is not None:
            self.take_turn_here(app, instance, leave=True)
            self._left.add((app, instance))

    @remote(writes=True)
    def take_turn_here(self, app: str, instance: str, *, leave: bool) -> str:
        """Take, renew or release a turn that this branch keeps; return any other holder."""
        now = self._clock.monotonic()
        holder, until = self._kept.get(app, (instance, now))
        if leave:
            if holder == instance:
                self._kept.pop(app, None)
            return ""
        if holder != instance and now < until:
            return holder
        self._kept[app] = instance, now + TURN_LIFE_S
        return ""

    def ask(self) -> None:
        """Request, renew and release the turns of this branch's instances."""
        while self._left:
            self._ask(*self._left.pop(), leave=True)
        for app, instance in list(self._answers):
            answer = self._ask(app, instance, leave=False)
            if (app, instance) in self._answers:
                self._answers[app, instance] = answer

    def _ask(self, app: str, instance: str, *, leave: bool) -> str:
        """Ask the branch that keeps the turns; try the next if it is silent."""
        holders: list[str] = []

        def ask(branch: BranchId) -> None:
            arguments = {"app": app, "instance": instance, "leave": leave}
            call = self.take_turn_here
            holders.append(self._peers.ask(branch, call, timeout_s=TURN_TIMEOUT_S, **arguments))

        self._peers.in_charge(f"turns of {app}", ask)
        return holders[0] if holders else self.take_turn_here(app, instance, leave=leave)
