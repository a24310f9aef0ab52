"""Decides when silence is a failure. Lifeguard's rules distinguish slow from dead branches.

(Dadgar, Phillips and Currey, "Lifeguard: Local health awareness for more accurate failure
detection", 2018.) A branch expects a heartbeat every second from each branch that it listens to.
After ``SILENCE_S`` of silence it pings that branch, directly and through three others. After
``PROBE_S`` more it suspects the branch, and repeats this until it hears from it.

Laws:

* After a stall, no branch is suspected before it has had time to be heard again.
* If most branches fall silent at once, the fault is probably here. So the timeouts first grow,
  once.
* A branch that hears all others returns to the timeouts of a healthy branch.
"""

from __future__ import annotations

import math
from collections.abc import Collection

from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.models.records import BranchId

SILENCE_S = 3.0
PROBE_S = 2.0

#: If more than this fraction of the watched branches is silent, this branch doubts its own health.
DOUBT_FRACTION = 0.6
_DOUBT = 2

#: A branch that hears all others for this many seconds is one step healthier.
RECOVERY_S = 10.0

SCORE_MAX = 8

SUSPICION_S_MAX = timer_s(12.0)
SUSPICION_S_MIN = timer_s(4.0)

#: This many independent confirmations shorten a suspicion to the minimum.
CONFIRMATIONS_WANTED = 3


class LocalHealth:
    """How slow or cut off this branch is: a score from 0, healthy, to ``SCORE_MAX``."""

    def __init__(self) -> None:
        self.score = 0

    @property
    def factor(self) -> int:
        return 1 + self.score

    def worse(self, by: int = 1) -> None:
        self.score = min(SCORE_MAX, self.score + by)

    def better(self) -> None:
        self.score = max(0, self.score - 1)


class Suspicion:
    """The time for which a branch is suspected before it is declared failed.

    The time is long while only one branch suspects it, because that branch may be the slow one.
    Each independent confirmation shortens it.
    """

    def __init__(self, now: float, by: BranchId, others: int) -> None:
        """``others`` is the number of further branches that could confirm the suspicion."""
        self._began = now
        self._wanted = min(CONFIRMATIONS_WANTED, max(0, others))
        self._by = {by}

    @property
    def deadline(self) -> float:
        if self._wanted == 0:
            return self._began + SUSPICION_S_MIN
        confirmed = min(len(self._by) - 1, self._wanted)
        shorter = math.log(confirmed + 1) / math.log(self._wanted + 1)
        return self._began + SUSPICION_S_MAX - shorter * (SUSPICION_S_MAX - SUSPICION_S_MIN)

    def confirm(self, by: BranchId) -> bool:
        """Record that another branch suspects it too; return whether to pass that on."""
        if by in self._by or len(self._by) > CONFIRMATIONS_WANTED:
            return False
        self._by.add(by)
        return True

    def delay(self, by_s: float) -> None:
        self._began += by_s


class _Watch(Struct):
    """One branch that is listened to; ``probe_ends`` is None unless it is being probed."""

    heard_at: float
    probe_ends: float | None = None


class FailureDetector:
    def __init__(self, health: LocalHealth) -> None:
        self._health = health
        self._watches: dict[BranchId, _Watch] = {}
        self._doubts = False
        self._well_since = float("-inf")

    def watch(self, now: float, branches: Collection[BranchId]) -> None:
        """Watch these branches and no others; a new one counts as heard now."""
        self._watches = {id_: self._watches.get(id_) or _Watch(now) for id_ in branches}

    def heard(self, now: float, branch: BranchId) -> None:
        watch = self._watches.get(branch)
        if watch is None:
            return
        if watch.probe_ends is not None:
            self._health.better()
        watch.heard_at = now
        watch.probe_ends = None

    def forgive(self, now: float) -> None:
        self._well_since = now
        for watch in self._watches.values():
            watch.heard_at = now
            watch.probe_ends = None

    def due(self, now: float) -> tuple[list[BranchId], list[BranchId]]:
        silent = [id_ for id_, each in self._watches.items() if now - each.heard_at > SILENCE_S]
        self._recover(now, len(silent))
        if self._begins_to_doubt(len(silent)):
            for watch in self._watches.values():
                watch.probe_ends = None  # probe again after the longer timeout
            return [], []
        timeout_s = SILENCE_S * self._health.factor
        probed = []
        suspected = []
        for branch in sorted(silent):
            watch = self._watches[branch]
            if now - watch.heard_at <= timeout_s:
                continue
            if watch.probe_ends is None or now >= watch.probe_ends:
                probed.append(branch)
                if watch.probe_ends is not None:
                    suspected.append(branch)
                watch.probe_ends = now + PROBE_S
        return probed, suspected

    def _recover(self, now: float, silent: int) -> None:
        if silent:
            self._well_since = now
        elif now >= self._well_since + RECOVERY_S:
            self._well_since = now
            self._health.better()

    def _begins_to_doubt(self, silent: int) -> bool:
        most = len(self._watches) > 1 and silent > DOUBT_FRACTION * len(self._watches)
        begins = most and not self._doubts
        self._doubts = most
        if begins:
            self._health.worse(_DOUBT)
        return begins
