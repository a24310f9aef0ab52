"""Alerts as plain values. An alert is a finding that has lasted, under its released name."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from cyme.models.unknown import OpenEnum


class AlertKind(OpenEnum):
    """The kinds of alerts, the most severe first. The subject names the affected object."""

    BROKER_LOST = "broker-lost"
    BROKER_MOVED = "broker-moved"
    RESULT_BACKEND_LOST = "result-backend-lost"
    DATABASE_LOST = "database-lost"
    BRANCH_CUT_OFF = "branch-cut-off"
    PARTITION = "partition"
    BRANCH_FAILED = "branch-failed"
    BRANCH_NOT_JOINED = "branch-not-joined"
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
    DISK_NEARLY_FULL = "disk-nearly-full"
    EVENTS_MISSING = "events-missing"
    FAILURES_NOT_KEPT = "failures-not-kept"
    CLOCK_DIFFERS = "clock-differs"
    ALERT_UNDELIVERED = "alert-undelivered"


class AlertKey(Struct, frozen=True):
    """Identifies the problem that an alert is about.

    Attributes:
        subject: The instance, queue or broker (its masked URL), or the branch. For a database, it
            is the database's branch.
    """

    kind: AlertKind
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
    kind: AlertKind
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
        return self.kind is AlertKind.BRANCH_FAILED


def gravest_first(alerts: Iterable[Alert]) -> tuple[Alert, ...]:
    """Return alerts sorted by severity, and then the newest first."""
    return tuple(sorted(alerts, key=lambda each: (each.kind.rank, -each.since, each.subject)))
