"""Notices the branches that fail, for records that name what may be lost with a machine."""

from __future__ import annotations

from typing import Final

from cyme.models.branches import BranchState
from cyme.models.records import BranchId
from cyme.peers.peers import Peers

#: A machine that dies may not have sent the news of this many seconds around its last message.
UNSENT_S: Final = 5.0


class Failures:
    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._present: set[BranchId] = set()

    def last_seconds(self, now: float) -> list[tuple[float, float]]:
        """Return the last seconds of each branch that has failed since the previous call."""
        before = self._present
        self._present = set(self._peers.others())
        return [
            (now - info.heard_s - UNSENT_S, now - info.heard_s + UNSENT_S)
            for info in map(self._peers.info, before - self._present)
            if info is not None and info.state is BranchState.FAILED
        ]
