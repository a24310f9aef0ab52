"""Copies open alerts to other branches, so that one of them can resolve them if a branch is lost.

Laws:

* a branch sends its open alerts to the others when they change, and to each branch that joins;
* when a branch has been away for ``AWAY_S``, one branch with copies resolves its alerts. If a
  condition is still true, the branch that now observes it fires a new alert with another id;
* a branch that returns learns which alerts were resolved, and fires again those that still apply.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cyme.errors import CymeError, ProtocolError
from cyme.greenlets.gather import for_all
from cyme.models.alerts import NEWER_KINDS, Alert
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.cluster import Members
from cyme.models.records import BranchId
from cyme.peers.ranking import leader_of

logger = logging.getLogger(__name__)

#: Seconds that a branch must be away before its alerts are resolved. Most restarts are quicker.
AWAY_S: Final = 300.0

#: Maximum number of copied alerts per branch (the most severe), and maximum characters of each
#: reason. All copies must fit into one message.
COPIED_MAX: Final = 1_000
REASON_CHARS_MAX: Final = 200

#: Maximum number of concurrent calls that send copies, and the seconds that all of them may take.
AT_ONCE_MAX: Final = 16
GIVE_S: Final = 2.0

#: A branch from one start to the next.
_Life = tuple[BranchId, int]

#: The ids of open alerts, and their branch's incarnation. The incarnation grows whenever others
#: have declared the branch failed, after a partition or a stall.
_Given = tuple[frozenset[str], int]


class AlertCopies:
    """Keeps other branches' open alerts, and tracks which branches have this branch's alerts."""

    def __init__(self, members: Members, here: BranchId) -> None:
        self._members = members
        self._here = here
        self._given: dict[_Life, _Given] = {}
        self._kept: dict[BranchId, tuple[Sequence[Alert], frozenset[_Life]]] = {}

    def give(self, alerts: Sequence[Alert]) -> set[str]:
        """Send open alerts to the branches that lack them; return the ids resolved elsewhere."""
        copied = tuple(
            replace(alert, reason=alert.reason[:REASON_CHARS_MAX]) for alert in alerts[:COPIED_MAX]
        )
        me = self._members.info(self._here)
        incarnation = me.incarnation if me is not None else 0
        given = frozenset(alert.id for alert in copied), incarnation
        ended: set[str] = set()

        def give_to(life: _Life) -> None:
            try:
                answer = self._send(life[0], copied)
            except CymeError as exc:  # it may run an older Cyme
                logger.debug("cannot copy alerts to branch %s: %s", life[0], exc.detail)
                return
            assert isinstance(answer, tuple)
            ended.update(answer)
            self._given[life] = given

        others = {life for life in self._present() if life[0] != self._here}
        nothing = frozenset[str](), incarnation
        self._given = {life: self._given.get(life, nothing) for life in others}
        lacking = [life for life, before in self._given.items() if before != given]
        for_all(lacking, give_to, at_once_max=AT_ONCE_MAX, timeout_s=GIVE_S)
        return ended

    def _send(self, branch: BranchId, alerts: tuple[Alert, ...]) -> object:
        """Send alerts to a branch; an older release gets the kinds that it knows."""

        def send(some: tuple[Alert, ...]) -> object:
            arguments = {"branch": self._here, "alerts": some}
            return self._members.forward(branch, "keep_alerts_here", arguments, timeout_s=GIVE_S)

        with suppress(ProtocolError):
            return send(alerts)
        return send(tuple(each for each in alerts if each.kind not in NEWER_KINDS))

    def keep(self, branch: BranchId, alerts: Sequence[Alert]) -> None:
        """Store the open alerts of another branch, replacing its earlier ones."""
        self._kept[branch] = (alerts, self._present())

    def left_behind(self) -> Iterator[Alert]:
        """Yield, once each, the alerts of absent branches that this branch must resolve."""
        for branch in [each for each in self._kept if self._is_away(each)]:
            alerts, holders = self._kept.pop(branch)
            able = [info for info in self._branches() if (info.id, info.boot) in holders]
            if leader_of(f"branch {branch}", able) == self._here:
                yield from (alert for alert in alerts if not self._is_told_elsewhere(alert))

    def _is_away(self, branch: BranchId) -> bool:
        info = self._members.info(branch)
        return info is None or (info.is_absent and info.heard_s >= AWAY_S)

    def _is_told_elsewhere(self, alert: Alert) -> bool:
        """Return whether another branch now reports the alert with the same id."""
        info = self._members.info(alert.subject) if alert.is_shared else None
        return info is not None and info.state is BranchState.FAILED

    def _present(self) -> frozenset[_Life]:
        return frozenset((info.id, info.boot) for info in self._branches() if not info.is_absent)

    def _branches(self) -> list[BranchInfo]:
        found = map(self._members.info, self._members.ids())
        return [info for info in found if info is not None]
