"""Decides when an alert fires and when it is resolved.

An alert is a finding that lasts. The caller passes the findings of a moment, and ``AlertBook``
returns the notices to send. Findings with the same released name share one alert.

Laws:

* an alert fires once its finding has lasted for a delay, and is resolved once that has been gone
  for a delay. Each kind has its own delays;
* a finding stays until the next diagnosis. So a long delay also needs a diagnosis near its end;
* a finding that may pass by itself fires no alert, but keeps an open one open;
* every resolved notice follows a firing notice with the same id;
* a flapping finding is reported at growing intervals;
* a finding that cannot be checked stays, and so does its alert;
* when another branch takes over a finding, this branch resolves its own alert;
* an alert that another branch resolved stays resolved. If its finding still exists, a new alert
  fires with another id;
* a finding that all branches see alike has the same id on every branch. When another branch takes
  it over, this branch drops it without a notice, because the other branch will resolve it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from enum import StrEnum
from hashlib import sha256
from math import inf
from typing import Final

from msgspec import Struct

from cyme.models.alerts import Alert, AlertKey, gravest_first
from cyme.models.catalogue import ALERT_KINDS
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Finding, alert_reason, by_alert

#: Maximum number of alerts that a branch tracks. Further findings are not reported.
ALERTS_MAX: Final = 10_000

#: A finding that returns within this many seconds counts as flapping.
FLAP_S: Final = 1_800.0

#: Flapping multiplies the delay before an alert is resolved by at most this factor.
FLAP_FACTOR_MAX: Final = 16

#: Extra seconds before an alert is resolved after a restart, because it takes a while to detect a
#: failed branch again.
_SEEN_AGAIN_S: Final = 30.0

ID_CHARS: Final = 32


class AlertState(StrEnum):
    """Whether an alert is firing or resolved."""

    FIRING = "firing"
    RESOLVED = "resolved"


class Unseen(StrEnum):
    """Why this branch does not observe a finding.

    ``over``: it has ended. ``unknown``: the branch cannot check it. ``elsewhere``: another branch
    reports it.
    """

    OVER = "over"
    UNKNOWN = "unknown"
    ELSEWHERE = "elsewhere"


#: A diagnosis confirms a finding if it ends at most this many seconds before the delay does.
_CONFIRMING_S: Final = 15.0


#: A notification to send.
Notice = tuple[AlertState, Alert]


class _KnownAlert(Struct):
    """The tracked state of one problem. Moments are monotonic seconds.

    Attributes:
        over_since: When the finding ended; None while it lasts.
        is_open: Whether the alert has fired and is not resolved.
        times: How often it has fired, with at most ``FLAP_S`` in between.
        is_resumed: Whether it fired before a restart and has not been observed since.
    """

    alert: Alert
    met_since: float
    over_since: float | None = None
    findings: Sequence[Finding] = ()
    is_open: bool = False
    times: int = 0
    is_resumed: bool = False


class AlertBook:
    """Converts findings into firing and resolved notices.

    ``life_of`` identifies the life of a branch that a failure ends, alike on all branches.
    ``stable_key_of`` returns the stable key of a new alert.
    """

    def __init__(
        self,
        cluster: str,
        branch: str,
        life_of: Callable[[str], str] = str,
        stable_key_of: Callable[[AlertKey], str] = lambda _key: "",
    ) -> None:
        self._stable_key_of = stable_key_of
        self._life_of = life_of
        self._cluster = cluster
        self._branch = branch
        self._known: dict[AlertKey, _KnownAlert] = {}

    def firing(self) -> tuple[Alert, ...]:
        """Return the open alerts, the most severe first."""
        return gravest_first(
            replace(each.alert, holds=each.over_since is None)
            for each in self._known.values()
            if each.is_open
        )

    def findings(self, alerts: Iterable[Alert]) -> list[Finding]:
        """Return the latest findings behind some alerts, with the times at which those began."""
        entries = filter(None, (self._known.get(each.key) for each in alerts))
        return [replace(it, since=each.alert.since) for each in entries for it in each.findings]

    def is_resumed(self, key: AlertKey) -> bool:
        return self._known[key].is_resumed

    def is_met(self, key: AlertKey) -> bool:
        """Return whether the finding of an alert lasts, also if that has not fired yet."""
        entry = self._known.get(key)
        return entry is not None and entry.over_since is None

    def is_open(self, key: AlertKey) -> bool:
        """Return whether an alert has fired and is not resolved."""
        entry = self._known.get(key)
        return entry is not None and entry.is_open

    def resume(self, alerts: Iterable[Alert], now: float) -> None:
        """Restore the alerts that were open before a restart. They keep their ids."""
        for alert in alerts:
            self._known[alert.key] = _KnownAlert(
                alert, now, now + _SEEN_AGAIN_S, is_open=True, times=1, is_resumed=True
            )

    def end(self, ids: Collection[str]) -> list[Notice]:
        """Forget the alerts that another branch resolved, and return their notices.

        The resolved notice is sent once more, because the firing notice may have been sent again
        since.
        """
        ended = {
            key: entry.alert
            for key, entry in self._known.items()
            if entry.is_open and entry.alert.id in ids and not entry.alert.is_shared
        }
        for key in ended:
            del self._known[key]
        return [(AlertState.RESOLVED, alert) for alert in ended.values()]

    def see(
        self,
        findings: Iterable[Finding],
        unseen: Callable[[AlertKey], Unseen],
        *,
        now: float,
        wall: float,
        diagnosed_at: float = inf,
    ) -> list[Notice]:
        """Update the alerts from the current findings, and return the notices to send.

        Args:
            findings: All findings that this branch must report.
            unseen: Returns why a key is not among the findings.
            now: Monotonic seconds; ``wall`` is the same moment in seconds since 1970 UTC.
            diagnosed_at: When the latest diagnosis of all brokers ended, in monotonic seconds.
        """
        met = {
            key: alike
            for key, alike in by_alert(findings).items()
            if self.is_open(key) or not all(each.may_pass for each in alike)
        }
        fired = [self._is_met(key, alike, now, wall, diagnosed_at) for key, alike in met.items()]
        away = [key for key in self._known if key not in met]
        resolved = [self._is_not_met(key, unseen(key), now) for key in away]
        return [
            *((AlertState.FIRING, alert) for alert in fired if alert),
            *((AlertState.RESOLVED, alert) for alert in resolved if alert),
        ]

    def _is_met(
        self,
        key: AlertKey,
        findings: Sequence[Finding],
        now: float,
        wall: float,
        diagnosed_at: float,
    ) -> Alert | None:
        """Record the findings of an alert, and return it if it fires now."""
        entry = self._known.get(key)
        if entry is None:
            if len(self._known) >= ALERTS_MAX:
                return None
            entry = self._known[key] = _KnownAlert(self._alert(key, findings[0], wall), now)
        elif entry.over_since is not None and not entry.is_open:
            entry.alert = self._alert(key, findings[0], wall)
            entry.met_since = now
        entry.alert = replace(entry.alert, reason=alert_reason(findings[0]))
        entry.findings = findings
        entry.over_since = None
        if entry.is_resumed:  # the firing notice may not have been delivered
            entry.is_resumed = False
            return entry.alert
        fires_after_s = ALERT_KINDS[key.kind].fires_after_s
        known_until = now
        if fires_after_s > _CONFIRMING_S and findings[0].observation is None:
            known_until = min(now, diagnosed_at + _CONFIRMING_S)
        if entry.is_open or known_until - entry.met_since < fires_after_s:
            return None
        entry.is_open = True
        entry.times += 1
        return entry.alert

    def _is_not_met(self, key: AlertKey, why: Unseen, now: float) -> Alert | None:
        """Record that a finding is not observed, and return its alert if it is resolved now."""
        entry = self._known[key]
        if why is Unseen.UNKNOWN:
            return None
        if why is Unseen.ELSEWHERE:
            del self._known[key]
            return entry.alert if entry.is_open and not entry.alert.is_shared else None
        if entry.over_since is None:
            entry.over_since = now
        over_s = now - entry.over_since
        if not entry.is_open:
            if entry.times == 0 or over_s >= FLAP_S:
                del self._known[key]
            return None
        over_after_s = ALERT_KINDS[key.kind].over_after_s
        if over_s < over_after_s * min(2 ** (entry.times - 1), FLAP_FACTOR_MAX):
            return None
        entry.is_open = entry.is_resumed = False
        return entry.alert

    def _alert(self, key: AlertKey, finding: Finding, wall: float) -> Alert:
        is_shared = finding.cause is Cause.BRANCH_FAILED
        seen = self._life_of(key.subject) if is_shared else f"{self._branch}\n{wall!r}"
        named = f"{self._cluster}\n{key.kind}\n{key.app}\n{key.subject}\n{seen}"
        return Alert(
            id=sha256(named.encode("utf-8", "replace")).hexdigest()[:ID_CHARS],
            kind=key.kind,
            subject=key.subject,
            app=key.app,
            reason=alert_reason(finding),
            since=wall if finding.since is None else finding.since,
            stable_key="" if is_shared else self._stable_key_of(key),
        )
