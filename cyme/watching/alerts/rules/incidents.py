"""Keeps an incident at a pager open for as long as any branch has an alert with its key.

Alerts about one problem share a key, and a pager closes their incident at the first resolution.

Laws:

* a resolution waits while any branch has an open alert with its key;
* if another branch ends its alert and this one still has the problem, this one triggers the
  incident again, because the other branch may not have known that.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from hashlib import sha256

from cyme.models.alerts import Alert, AlertKey
from cyme.watching.alerts.rules.firing import ALERTS_MAX, ID_CHARS, AlertState, Notice


def stable_key(key: AlertKey, place: Sequence[str]) -> str:
    """Return the key of all alerts about one problem. ``place`` names the broker."""
    named = "\n".join([*place, key.kind, key.app or "", key.subject])
    return sha256(named.encode("utf-8", "replace")).hexdigest()[:ID_CHARS]


class Incidents:
    def __init__(self) -> None:
        self._ended: dict[str, Alert] = {}  # by key; the pager has not got their resolutions
        self._open_elsewhere: Set[str] = frozenset()

    def end(self, alert: Alert) -> None:
        if len(self._ended) < ALERTS_MAX:
            self._ended[alert.dedup_key] = alert

    def due(self, own: Iterable[Alert], open_elsewhere: Set[str]) -> list[Notice]:
        """Return the notices for a pager.

        Args:
            own: The open alerts that this branch has sent.
            open_elsewhere: The keys of those that other branches have sent.
        """
        alerts = {each.dedup_key: each for each in own}
        left = self._open_elsewhere - open_elsewhere
        self._open_elsewhere = open_elsewhere
        again = [alerts[key] for key in sorted(left) if key in alerts and alerts[key].holds]
        # An open alert of this branch resolves the incident later.
        ended = {key: each for key, each in self._ended.items() if key not in alerts}
        self._ended = {key: each for key, each in ended.items() if key in open_elsewhere}
        over = [each for key, each in ended.items() if key not in open_elsewhere]
        return [
            *((AlertState.FIRING, each) for each in again),
            *((AlertState.RESOLVED, each) for each in over),
        ]
