"""Alerts: what somebody should look at, when it is said, and when it is said to be over.

Who looks says what holds at a moment (``Condition``); the book decides what of it is told.

Laws:

* something is told once it has held for as long as its kind asks, and is over once it has not
  held for as long;
* every notice that something is over follows one that it began, and has the same id;
* what comes back again and again is told at ever longer intervals;
* what is not known at a moment changes nothing;
* what another branch tells of by now is over under its id here;
* what another branch ended is over, and told anew by another id if it still holds;
* what every branch sees alike has the same id whoever tells of it: that is then forgotten without
  a word, as the other branch ends it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from enum import StrEnum
from hashlib import sha256
from typing import Final

from cyme.lazy_dataclasses import dataclass

#: Alerts that a branch knows at a time; what is more is not told.
ALERTS_MAX: Final = 10_000

#: What comes back within so long after it held is the same trouble, in seconds.
FLAP_S: Final = 1_800.0

#: It is waited at most so many times longer until such trouble is over.
FLAP_FACTOR_MAX: Final = 16

#: After a restart it is waited so much longer until trouble is over, in seconds: that a branch has
#: failed takes a while to be seen again.
_SEEN_AGAIN_S: Final = 30.0

_ID_CHARS: Final = 32


class AlertKind(StrEnum):
    """What an alert is about; its subject is a name of that. The gravest come first."""

    BROKER_LOST = "broker-lost"
    RESULT_BACKEND_LOST = "result-backend-lost"
    DATABASE_LOST = "database-lost"
    BRANCH_FAILED = "branch-failed"
    APP_NOT_LOADING = "app-not-loading"
    RELEASE_FAILED = "release-failed"
    INSTANCE_DISABLED = "instance-disabled"
    INSTANCE_UNRESPONSIVE = "instance-unresponsive"
    QUEUE_UNCONSUMED = "queue-unconsumed"
    QUEUE_STUCK = "queue-stuck"
    UNMANAGED_WORKER = "unmanaged-worker"
    TASKS_NOT_RUN = "tasks-not-run"
    TASKS_FAILING = "tasks-failing"
    SCALING_LIMITED = "scaling-limited"
    QUEUE_DEEP = "queue-deep"
    SCHEDULE_NOT_SENT = "schedule-not-sent"
    SCHEDULE_LATE = "schedule-late"
    SCHEDULE_FAILING = "schedule-failing"
    SCHEDULE_DOUBLED = "schedule-doubled"
    BEAT_DOUBLED = "beat-doubled"
    MEMORY_GROWING = "memory-growing"
    CLOCK_DIFFERS = "clock-differs"
    ALERT_UNDELIVERED = "alert-undelivered"


#: A branch of the release before refuses a message that contains one of these kinds.
NEWER_KINDS: Final = frozenset(
    {
        AlertKind.RESULT_BACKEND_LOST,
        AlertKind.APP_NOT_LOADING,
        AlertKind.RELEASE_FAILED,
        AlertKind.QUEUE_STUCK,
        AlertKind.UNMANAGED_WORKER,
        AlertKind.TASKS_NOT_RUN,
        AlertKind.TASKS_FAILING,
        AlertKind.SCHEDULE_NOT_SENT,
        AlertKind.SCHEDULE_DOUBLED,
        AlertKind.MEMORY_GROWING,
        AlertKind.SCALING_LIMITED,
        AlertKind.ALERT_UNDELIVERED,
    }
)


class AlertState(StrEnum):
    """Whether something holds, or is over."""

    FIRING = "firing"
    RESOLVED = "resolved"


class Unseen(StrEnum):
    """What this branch can say of something that it does not see to hold.

    ``over``: it does not hold; ``unknown``: it cannot tell; ``elsewhere``: others tell of it.
    """

    OVER = "over"
    UNKNOWN = "unknown"
    ELSEWHERE = "elsewhere"


#: How long something holds until it is told, and how long it does not until it is over, in seconds.
DELAYS: Final = {
    AlertKind.INSTANCE_DISABLED: (0.0, 10.0),
    AlertKind.INSTANCE_UNRESPONSIVE: (60.0, 30.0),
    AlertKind.BRANCH_FAILED: (0.0, 10.0),
    AlertKind.SCALING_LIMITED: (60.0, 30.0),
    AlertKind.QUEUE_DEEP: (30.0, 60.0),
    AlertKind.QUEUE_UNCONSUMED: (60.0, 30.0),
    AlertKind.SCHEDULE_LATE: (0.0, 10.0),
    AlertKind.SCHEDULE_FAILING: (0.0, 10.0),
    AlertKind.BEAT_DOUBLED: (0.0, 10.0),
    AlertKind.MEMORY_GROWING: (0.0, 60.0),
    AlertKind.CLOCK_DIFFERS: (30.0, 30.0),
    AlertKind.BROKER_LOST: (15.0, 30.0),
    AlertKind.DATABASE_LOST: (10.0, 10.0),
    AlertKind.APP_NOT_LOADING: (0.0, 10.0),
    AlertKind.RELEASE_FAILED: (0.0, 10.0),
    AlertKind.ALERT_UNDELIVERED: (10.0, 0.0),
    # These come from a diagnosis every 30 s, so a delay over 30 s takes two diagnoses that agree.
    AlertKind.QUEUE_STUCK: (35.0, 35.0),
    AlertKind.RESULT_BACKEND_LOST: (35.0, 10.0),
    AlertKind.UNMANAGED_WORKER: (0.0, 35.0),
    AlertKind.SCHEDULE_DOUBLED: (0.0, 35.0),
    AlertKind.TASKS_NOT_RUN: (0.0, 10.0),
    AlertKind.TASKS_FAILING: (0.0, 35.0),
    AlertKind.SCHEDULE_NOT_SENT: (0.0, 10.0),
}


@dataclass(frozen=True, slots=True)
class AlertKey:
    """What an alert is about.

    Attributes:
        subject: The instance, queue or broker (its masked URL), or the branch; of a database the
            branch whose it is.
    """

    kind: AlertKind
    subject: str
    app: str | None = None


@dataclass(frozen=True, slots=True)
class Condition:
    """Something that holds at this moment.

    Attributes:
        reason: What holds and why, in words for an operator; never a secret.
        since: Since when it does, seconds since 1970 UTC; None if that is not known.
        occurrence: Of what every branch sees alike, which of the times it is that this holds.
    """

    key: AlertKey
    reason: str
    since: float | None = None
    occurrence: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Alert:
    """Something that somebody should look at.

    Attributes:
        id: The same for all that is told of this trouble, and never used again.
        since: Since when, seconds since 1970 UTC.
        holds: False while the trouble is gone and the alert waits to be resolved.
    """

    id: str
    kind: AlertKind
    subject: str
    app: str | None
    reason: str
    since: float
    holds: bool = True

    @property
    def is_shared(self) -> bool:
        """Whether every branch that tells of it gives it the same id."""
        return self.kind is AlertKind.BRANCH_FAILED


_GRAVITY: Final = {kind: place for place, kind in enumerate(AlertKind)}


def gravest_first(alerts: Iterable[Alert]) -> tuple[Alert, ...]:
    """Return alerts in the order in which somebody should look: the gravest, then the newest."""
    return tuple(sorted(alerts, key=lambda each: (_GRAVITY[each.kind], -each.since, each.subject)))


#: What is to be told.
Notice = tuple[AlertState, Alert]


@dataclass(slots=True)
class _KnownAlert:
    """What is known of one trouble; moments are monotonic seconds.

    Attributes:
        over_since: Since when it has not, None while it does.
        is_open: Whether it was told and is not over.
        times: How often it was told, with at most ``FLAP_S`` in between.
        is_resumed: Whether it was told before a restart, and has not been seen to hold since.
    """

    alert: Alert
    holds_since: float
    over_since: float | None = None
    is_open: bool = False
    times: int = 0
    is_resumed: bool = False


class AlertBook:
    """Decides what is told of what holds."""

    def __init__(self, cluster: str, branch: str) -> None:
        self._cluster = cluster
        self._branch = branch
        self._known: dict[AlertKey, _KnownAlert] = {}

    def firing(self) -> tuple[Alert, ...]:
        """Return what was told and is not over, the gravest first."""
        return gravest_first(
            replace(each.alert, holds=each.over_since is None)
            for each in self._known.values()
            if each.is_open
        )

    def is_open(self, key: AlertKey) -> bool:
        """Tell whether something was told and is not over."""
        known = self._known.get(key)
        return known is not None and known.is_open

    def resume(self, alerts: Iterable[Alert], now: float) -> None:
        """Take over what was told before a restart and is not over: it goes on under its id."""
        for alert in alerts:
            self._known[AlertKey(alert.kind, alert.subject, alert.app)] = _KnownAlert(
                alert, now, now + _SEEN_AGAIN_S, is_open=True, times=1, is_resumed=True
            )

    def end(self, ids: Collection[str]) -> list[Notice]:
        """Forget alerts that another branch ended; return what is to be told of that.

        That they are over is told once more, as they may have been told again since.
        """
        ended = {
            key: known.alert
            for key, known in self._known.items()
            if known.is_open and known.alert.id in ids and not known.alert.is_shared
        }
        for key in ended:
            del self._known[key]
        return [(AlertState.RESOLVED, alert) for alert in ended.values()]

    def see(
        self,
        conditions: Iterable[Condition],
        unseen: Callable[[AlertKey], Unseen],
        *,
        now: float,
        wall: float,
    ) -> list[Notice]:
        """Take in what holds at a moment, and return what is to be told.

        Args:
            conditions: All that this branch sees to hold and has to tell of.
            unseen: Says of what is not among those why that is.
            now: Monotonic seconds; ``wall`` is the same moment in seconds since 1970 UTC.
        """
        holding = {condition.key: condition for condition in conditions}
        fired = [self._holds(condition, now, wall) for condition in holding.values()]
        away = [key for key in self._known if key not in holding]
        resolved = [self._does_not_hold(key, unseen(key), now) for key in away]
        return [
            *((AlertState.FIRING, alert) for alert in fired if alert),
            *((AlertState.RESOLVED, alert) for alert in resolved if alert),
        ]

    def _holds(self, condition: Condition, now: float, wall: float) -> Alert | None:
        """Return the alert of something that holds if it is to be told now."""
        key = condition.key
        known = self._known.get(key)
        if known is None:
            if len(self._known) >= ALERTS_MAX:
                return None
            known = self._known[key] = _KnownAlert(self._alert(condition, wall), now)
        elif known.over_since is not None and not known.is_open:
            known.alert, known.holds_since = self._alert(condition, wall), now
        known.alert = replace(known.alert, reason=condition.reason)  # as it is by now
        known.over_since = None
        if known.is_resumed:  # it may not have arrived
            known.is_resumed = False
            return known.alert
        fires_after_s, _ = DELAYS[key.kind]
        if known.is_open or now - known.holds_since < fires_after_s:
            return None
        known.is_open = True
        known.times += 1
        return known.alert

    def _does_not_hold(self, key: AlertKey, why: Unseen, now: float) -> Alert | None:
        """Return the alert of something that is not seen to hold if it is over now."""
        known = self._known[key]
        if why is Unseen.UNKNOWN:
            return None
        if why is Unseen.ELSEWHERE:
            del self._known[key]
            return known.alert if known.is_open and not known.alert.is_shared else None
        if known.over_since is None:
            known.over_since = now
        over_s = now - known.over_since
        if not known.is_open:
            if known.times == 0 or over_s >= FLAP_S:
                del self._known[key]
            return None
        _, over_after_s = DELAYS[key.kind]
        if over_s < over_after_s * min(2 ** (known.times - 1), FLAP_FACTOR_MAX):
            return None
        known.is_open = known.is_resumed = False
        return known.alert

    def _alert(self, condition: Condition, wall: float) -> Alert:
        key = condition.key
        seen = condition.occurrence or f"{self._branch}\n{wall!r}"
        named = f"{self._cluster}\n{key.kind}\n{key.app}\n{key.subject}\n{seen}"
        return Alert(
            id=sha256(named.encode("utf-8", "replace")).hexdigest()[:_ID_CHARS],
            kind=key.kind,
            subject=key.subject,
            app=key.app,
            reason=condition.reason,
            since=wall if condition.since is None else condition.since,
        )
