"""Alerts outlive the branch that told of them: the others have copies, and one of them ends them.

Laws:

* a branch gives its open alerts to the others when they change, and to each branch that comes;
* when it has been away for ``AWAY_S``, one of those that have copies says that they are over; what
  still holds is told by whoever sees it now, by another id;
* a branch that is back hears what was ended meanwhile, and tells anew what still holds.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from cyme.errors import CymeError, ProtocolError
from cyme.greenlets.gather import for_all
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.cluster import Members
from cyme.models.records import BranchId
from cyme.monitoring.alerts.rules import NEWER_KINDS, Alert
from cyme.monitoring.leader import leader_of

logger = logging.getLogger(__name__)

#: The alerts of a branch are ended when it has been away for so long, in seconds: most restarts
#: are quicker.
AWAY_S: Final = 300.0

#: Of one branch so many alerts are copied, the gravest, and so much of each reason, in characters:
#: all must fit into one message.
COPIED_MAX: Final = 1_000
REASON_CHARS_MAX: Final = 200

#: So many branches are given them at a time, and all have so long to take them, in seconds.
AT_ONCE_MAX: Final = 16
GIVE_S: Final = 2.0

#: A branch from one start to the next.
_Life = tuple[BranchId, int]

#: The ids of open alerts, and how often their branch had spoken of itself: it does anew whenever
#: others have held it to have failed, be it that it was cut off or stood still.
_Given = tuple[frozenset[str], int]


class AlertCopies:
    """The open alerts of other branches, and what these have of those of this one."""

    def __init__(self, members: Members, here: BranchId) -> None:
        self._members = members
        self._here = here
        self._given: dict[_Life, _Given] = {}
        self._kept: dict[BranchId, tuple[Sequence[Alert], frozenset[_Life]]] = {}

    def give(self, alerts: Sequence[Alert]) -> set[str]:
        """Give the open alerts to all that lack them; return the ids that were ended elsewhere."""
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
        """Keep the open alerts of another branch, in place of those that it gave before."""
        self._kept[branch] = (alerts, self._present())

    def left_behind(self) -> Iterator[Alert]:
        """Yield the alerts that this branch is to end, once: their own branch is away."""
        for branch in [each for each in self._kept if self._is_away(each)]:
            alerts, holders = self._kept.pop(branch)
            able = [info for info in self._branches() if (info.id, info.boot) in holders]
            if leader_of(f"branch {branch}", able) == self._here:
                yield from (alert for alert in alerts if not self._is_told_elsewhere(alert))

    def _is_away(self, branch: BranchId) -> bool:
        info = self._members.info(branch)
        return info is None or (info.is_absent and info.heard_s >= AWAY_S)

    def _is_told_elsewhere(self, alert: Alert) -> bool:
        """Tell whether another branch tells of it now, by the same id."""
        info = self._members.info(alert.subject) if alert.is_shared else None
        return info is not None and info.state is BranchState.FAILED

    def _present(self) -> frozenset[_Life]:
        return frozenset((info.id, info.boot) for info in self._branches() if not info.is_absent)

    def _branches(self) -> list[BranchInfo]:
        found = map(self._members.info, self._members.ids())
        return [info for info in found if info is not None]
