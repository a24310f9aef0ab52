"""Alerts as plain values. An alert is a finding that has lasted, under its released name."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from cyme.models.catalogue import Cause, alert_kind


class AlertKey(Struct, frozen=True):
    """Identifies the problem that an alert is about.

    Attributes:
        kind: A name in ``catalogue.ALERT_KINDS``, or one that a later version has added.
        subject: The instance, queue or broker (its masked URL), or the branch. For a database, it
            is the database's branch.
    """

    kind: str
    subject: str
    app: str | None = None


class Alert(Struct, frozen=True, kw_only=True):
    """A problem that needs an operator's attention.

    Attributes:
        id: The same in all notices of this alert, and never reused.
        since: When it began, in seconds since 1970 UTC.
        holds: False while the problem is gone and the alert waits to be resolved.
        is_muted: Whether a mute covers it, so that its branch does not send it.
        stable_key: The same in all alerts about this problem, on any branch and at any time. It is
            empty if the alert ``is_shared``, or was fired before the upgrade to 0.7.
    """

    id: str
    kind: str
    subject: str
    app: str | None
    reason: str
    since: float
    holds: bool = True
    is_muted: bool = False
    stable_key: str = ""

    @property
    def key(self) -> AlertKey:
        return AlertKey(self.kind, self.subject, self.app)

    @property
    def dedup_key(self) -> str:
        """The key of its incident at a pager."""
        return self.stable_key or self.id

    @property
    def is_shared(self) -> bool:
        """Whether every branch that reports it gives it the same id."""
        return self.kind == Cause.BRANCH_FAILED


def gravest_first(alerts: Iterable[Alert]) -> tuple[Alert, ...]:
    """Return alerts sorted by severity, and then the newest first."""
    return tuple(sorted(alerts, key=lambda it: (alert_kind(it.kind).rank, -it.since, it.subject)))
