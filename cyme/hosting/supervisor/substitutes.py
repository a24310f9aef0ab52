"""Finds the workers that have replaced this branch's own while it was off.

A machine may boot into a partition. Its records then lack the takeovers since its shutdown, and it
would start each worker a second time. So it first pings, through the broker, the names that the
worker would have on the branches that it remembers and has not met.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress

from msgspec import Struct

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.monitors import Brokers
from cyme.errors import CymeError
from cyme.models.names import node_name
from cyme.models.records import Broker

SUBSTITUTE_PERIOD_S = timer_s(5.0)
SUBSTITUTE_TIMEOUT_S = 2.0

#: A worker that misses this many pings in a row has ended.
MISSES_MAX = 3


class _Substitute(Struct):
    branch: str
    broker: Broker
    misses: int = 0


class Substitutes(PeriodicTask):
    """Pings each such worker until it ends, or until its branch is no longer ``unmet``."""

    def __init__(self, brokers: Brokers, unmet: Callable[[], Collection[str]]) -> None:
        super().__init__(self.ask, period_s=self._pause_s, what="pinging the workers of others")
        self._brokers = brokers
        self._unmet = unmet
        self._found: dict[str, _Substitute] = {}

    def look_for(self, instance: str, broker: Broker) -> None:
        """Look before a start. That takes no time while no branch is missing."""
        if branch := self._answering(instance, broker, self._unmet()):
            self._found[instance] = _Substitute(branch, broker)
            self.wake()

    def branch_of(self, instance: str) -> str:
        """Return at once the branch that runs a worker of an instance, or nothing."""
        return self._found[instance].branch if instance in self._found else ""

    def ask(self) -> None:
        for_all(list(self._found), self._ask_again, timeout_s=MISSES_MAX * SUBSTITUTE_PERIOD_S)

    def _ask_again(self, instance: str) -> None:
        # A branch that was met counts as a miss too, which leaves time for its records to arrive.
        found = self._found[instance]
        branch = self._answering(instance, found.broker, self._unmet())
        found.branch, found.misses = (branch, 0) if branch else (found.branch, found.misses + 1)
        if found.misses >= MISSES_MAX:
            del self._found[instance]

    def _answering(self, instance: str, broker: Broker, branches: Collection[str]) -> str:
        nodes = {node_name(instance, each): each for each in branches}
        if nodes and broker.kind.has_remote_control:
            with suppress(CymeError):  # a missing worker is worse than a second one
                control = self._brokers.control(broker)
                answers = control.ask([*nodes], "ping", {}, timeout_s=SUBSTITUTE_TIMEOUT_S)
                return min((nodes[each] for each in answers), default="")
        return ""

    def _pause_s(self) -> float | None:
        return SUBSTITUTE_PERIOD_S if self._found else None
