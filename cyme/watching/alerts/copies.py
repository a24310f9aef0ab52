"""Copies open alerts to other branches, so that one of them can resolve them if a branch is lost.

Laws:

* a branch sends its open alerts to the others when they change, and to each branch that joins;
* when a branch has been away for ``AWAY_S``, one branch with copies resolves its alerts. If a
  finding still exists, the branch that now observes it fires a new alert with another id;
* a branch that returns learns which alerts were resolved, and fires again those that still apply.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final

from cyme.models.alerts import Alert
from cyme.models.branches import BranchState
from cyme.models.records import BranchId
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.values import replace

#: Seconds that a branch must be away before its alerts are resolved. Most restarts are quicker.
AWAY_S: Final = 300.0

#: Maximum number of copied alerts per branch (the most severe), and maximum characters of each
#: reason. All copies must fit into one message.
COPIED_MAX: Final = 1_000
REASON_CHARS_MAX: Final = 200

#: Timeout for the other branches to store the copies, in seconds.
GIVE_S: Final = 2.0

#: A branch from one start to the next.
_Life = tuple[BranchId, int]

#: The id and ``is_muted`` of open alerts, and their branch's incarnation. The incarnation grows
#: whenever others have declared the branch failed, after a partition or a stall.
_Given = tuple[frozenset[tuple[str, bool]], int]


class AlertCopies:
    """Keeps other branches' open alerts, and tracks which branches have this branch's alerts.

    ``resolved`` returns the ids of the alerts that this branch has resolved.
    """

    def __init__(self, peers: Peers, resolved: Callable[[], Collection[object]]) -> None:
        self._peers = peers
        self._here = peers.here
        self._resolved = resolved
        self._given: dict[_Life, _Given | None] = {}
        self._has_had_alerts = False
        self._kept: dict[BranchId, tuple[Sequence[Alert], frozenset[_Life]]] = {}

    def give(self, alerts: Sequence[Alert]) -> set[str]:
        """Send open alerts to the branches that lack them; return the ids resolved elsewhere."""
        copied = tuple(
            replace(alert, reason=alert.reason[:REASON_CHARS_MAX]) for alert in alerts[:COPIED_MAX]
        )
        me = self._peers.info(self._here)
        incarnation = me.incarnation if me is not None else 0
        given = frozenset((alert.id, alert.is_muted) for alert in copied), incarnation
        others = {life for life in self._present() if life[0] != self._here}
        self._has_had_alerts |= bool(copied)
        # A branch that returns may have copies of alerts that have ended meanwhile.
        at_first = None if self._has_had_alerts else given
        self._given = {life: self._given.get(life, at_first) for life in others}
        lacking = [life for life, before in self._given.items() if before != given]
        answers = self._peers.ask_all(
            [branch for branch, _ in lacking],
            self.keep_alerts_here,
            branch=self._here,
            alerts=copied,
            timeout_s=GIVE_S,
        )
        self._given |= {life: given for life in lacking if life[0] in answers}
        return set().union(*answers.values())

    @remote(writes=False)
    def keep_alerts_here(self, branch: BranchId, alerts: tuple[Alert, ...]) -> tuple[str, ...]:
        """Replace the copies of a branch's alerts; return the ids of those resolved here."""
        self._kept[branch] = (alerts, self._present())
        resolved = self._resolved() if alerts else ()
        return tuple(alert.id for alert in alerts if alert.id in resolved)

    def open_keys(self) -> set[str]:
        """Return the keys of the open alerts that the other present branches have sent."""
        present = self._present()
        copies = (
            alerts
            for branch, (alerts, holders) in self._kept.items()
            if any(life[0] == branch for life in present & holders)  # it has not restarted since
        )
        return {it.stable_key for alerts in copies for it in alerts if not it.is_muted} - {""}

    def left_behind(self) -> Iterator[Alert]:
        """Yield, once each, the alerts of absent branches that this branch must resolve."""
        for branch in [each for each in self._kept if self._is_away(each)]:
            alerts, holders = self._kept.pop(branch)
            if self._is_first_of(holders, f"branch {branch}"):
                yield from (alert for alert in alerts if not self._is_reported_elsewhere(alert))

    def _is_first_of(self, holders: Collection[_Life], key: str) -> bool:
        return self._peers.is_first(key, lambda info: (info.id, info.boot) in holders)

    def _is_away(self, branch: BranchId) -> bool:
        info = self._peers.info(branch)
        return info is None or (info.is_absent and info.heard_s >= AWAY_S)

    def _is_reported_elsewhere(self, alert: Alert) -> bool:
        """Return whether another branch now reports the alert with the same id."""
        info = self._peers.info(alert.subject) if alert.is_shared else None
        return info is not None and info.state is BranchState.FAILED

    def _present(self) -> frozenset[_Life]:
        return frozenset((info.id, info.boot) for info in self._peers.infos() if not info.is_absent)
