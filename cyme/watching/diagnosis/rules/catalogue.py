"""The catalogue of causes: the released names of each cause, and when its findings end."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final

from msgspec import Struct

from cyme.models.alerts import AlertKey, AlertKind
from cyme.watching.diagnosis.rules.findings import Cause, Finding, subjects_of


class Ends(Enum):
    """The evidence that ends a finding.

    A rule that reads a state, such as a paused queue, is right at each look. A rule that infers a
    fault from rates and ages can miss it at one look, so its finding needs evidence of a recovery.
    """

    WITH_ITS_RULE = auto()
    WHEN_WORK_MOVES = auto()
    WHEN_QUEUE_DRAINS = auto()
    WHEN_ITS_TASKS_MOVE = auto()


class Entry(Struct, frozen=True):
    """One cause.

    Attributes:
        raises: The alert that a finding of a broker raises.
        observed: The alert that a branch's own finding raises (see ``observations``). If there is
            a second one, an uncertain finding raises that.
    """

    raises: AlertKind | None = None
    observed: tuple[AlertKind, ...] = ()
    ends: Ends = Ends.WITH_ITS_RULE


_STUCK: Final = AlertKind.QUEUE_STUCK
_UNCONSUMED: Final = AlertKind.QUEUE_UNCONSUMED
_NOT_RUN: Final = AlertKind.TASKS_NOT_RUN
_MOVES: Final = Ends.WHEN_WORK_MOVES
_DRAINS: Final = Ends.WHEN_QUEUE_DRAINS

CATALOGUE: Final = {
    Cause.BROKER_AWAY: Entry(observed=(AlertKind.BROKER_LOST,)),
    Cause.BROKER_FULL: Entry(AlertKind.BROKER_LOST),
    Cause.BROKER_MOVED: Entry(AlertKind.BROKER_MOVED),
    Cause.BROKER_DROPS: Entry(_NOT_RUN),
    Cause.RESULT_BACKEND_DOWN: Entry(AlertKind.RESULT_BACKEND_LOST),
    Cause.BRANCH_CUT_OFF: Entry(observed=(AlertKind.BRANCH_CUT_OFF,)),
    Cause.PARTITION: Entry(observed=(AlertKind.PARTITION,)),
    Cause.BRANCH_FAILED: Entry(observed=(AlertKind.BRANCH_FAILED,)),
    Cause.BRANCH_NOT_JOINED: Entry(observed=(AlertKind.BRANCH_NOT_JOINED,)),
    Cause.DATABASE_LOST: Entry(observed=(AlertKind.DATABASE_LOST,)),
    Cause.APP_NOT_LOADING: Entry(observed=(AlertKind.APP_NOT_LOADING,)),
    Cause.RELEASE_FAILED: Entry(observed=(AlertKind.RELEASE_FAILED,)),
    Cause.CONSUMER_TIMEOUT: Entry(_STUCK),
    Cause.VISIBILITY_TIMEOUT: Entry(_STUCK),
    Cause.TASK_ENDS_WORKERS: Entry(_STUCK),
    Cause.TASK_LOOPS: Entry(_STUCK, ends=_DRAINS),
    Cause.WORKER_RESTARTS: Entry(_STUCK),
    Cause.TASKS_STRANDED: Entry(_STUCK),
    Cause.LIMIT_NOT_PERMITTED: Entry(_STUCK),
    Cause.QUEUE_PAUSED: Entry(_UNCONSUMED),
    Cause.INSTANCE_NOT_RUNNING: Entry(
        _UNCONSUMED, observed=(AlertKind.INSTANCE_DISABLED, AlertKind.INSTANCE_UNRESPONSIVE)
    ),
    Cause.NO_CONSUMER: Entry(_UNCONSUMED),
    Cause.SUBTASK_DEADLOCK: Entry(_STUCK, ends=_MOVES),
    Cause.PREFETCH_FULL: Entry(_STUCK, ends=_DRAINS),
    Cause.CONSUMER_STALLED: Entry(_STUCK, ends=_MOVES),
    Cause.SLOTS_UNUSED: Entry(_STUCK, ends=_DRAINS),
    Cause.TASKS_HELD: Entry(_STUCK, ends=Ends.WHEN_ITS_TASKS_MOVE),
    Cause.TASK_HANGS: Entry(_STUCK),
    Cause.WORKER_DIFFERS: Entry(_STUCK),
    Cause.TASK_SLOWER: Entry(_STUCK, ends=_DRAINS),
    Cause.TASK_FLOODS: Entry(_STUCK, ends=_DRAINS),
    Cause.QUEUE_FULL: Entry(_STUCK),
    Cause.LIMIT_TOO_LOW: Entry(_STUCK),
    Cause.SLOTS_BUSY: Entry(_STUCK, ends=_DRAINS),
    Cause.UNMANAGED_WORKER: Entry(AlertKind.UNMANAGED_WORKER),
    Cause.NO_PROGRESS: Entry(_STUCK, ends=_MOVES),
    Cause.FALLING_BEHIND: Entry(_STUCK, ends=_DRAINS),
    Cause.QUEUE_SHARED: Entry(_NOT_RUN),
    Cause.TASK_NOT_REGISTERED: Entry(_NOT_RUN),
    Cause.MESSAGE_REFUSED: Entry(_NOT_RUN),
    Cause.TASKS_EXPIRED: Entry(_NOT_RUN),
    Cause.SENT_ELSEWHERE: Entry(_STUCK),
    Cause.WORKFLOW_BROKEN: Entry(_NOT_RUN),
    Cause.WORKFLOW_STALLED: Entry(_NOT_RUN),
    Cause.TASKS_FAILING: Entry(AlertKind.TASKS_FAILING),
    Cause.TASKS_DYING: Entry(AlertKind.TASKS_FAILING),
    Cause.TASKS_LOST: Entry(_NOT_RUN),
    Cause.OUTCOMES_UNKNOWN: Entry(),  # a plain worker's task may raise Ignore on purpose
    Cause.TASKS_DOUBLED: Entry(_STUCK),
    Cause.TASKS_DISCARDED: Entry(_NOT_RUN),
    Cause.TASKS_POSTPONED: Entry(_NOT_RUN),
    Cause.TASKS_STOPPED: Entry(_NOT_RUN),
    Cause.SCHEDULE_NOT_SENT: Entry(observed=(AlertKind.SCHEDULE_NOT_SENT,)),
    Cause.BEAT_DOUBLED: Entry(AlertKind.SCHEDULE_DOUBLED, observed=(AlertKind.BEAT_DOUBLED,)),
    Cause.DISK_NEARLY_FULL: Entry(observed=(AlertKind.DISK_NEARLY_FULL,)),
    Cause.MEMORY_GROWING: Entry(AlertKind.MEMORY_GROWING, observed=(AlertKind.MEMORY_GROWING,)),
    Cause.SCALING_LIMITED: Entry(observed=(AlertKind.SCALING_LIMITED,)),
    Cause.EVENTS_MISSING: Entry(AlertKind.EVENTS_MISSING),
    Cause.FAILURES_NOT_KEPT: Entry(AlertKind.FAILURES_NOT_KEPT),
    # These stop no task, so they wake nobody.
    Cause.ADDITION_MISSING: Entry(),
    Cause.BRANCH_FENCED: Entry(),
    Cause.ROTATION_UNFINISHED: Entry(),
    Cause.TOKENS_REFUSED: Entry(),
    Cause.CLOCK_DIFFERS: Entry(observed=(AlertKind.CLOCK_DIFFERS,)),
    Cause.ALERT_UNDELIVERED: Entry(observed=(AlertKind.ALERT_UNDELIVERED,)),
    Cause.SCHEDULE_LATE: Entry(observed=(AlertKind.SCHEDULE_LATE,)),
    Cause.SCHEDULE_FAILING: Entry(observed=(AlertKind.SCHEDULE_FAILING,)),
    Cause.WAITS_LONGER: Entry(_STUCK),
    Cause.QUEUE_DEEP: Entry(observed=(AlertKind.QUEUE_DEEP,)),
}


def entry_of(cause: Cause) -> Entry:
    """Return the entry of a cause. One that only a later version knows raises no alert here."""
    return CATALOGUE.get(cause, Entry())


def alert_of(finding: Finding) -> AlertKey | None:
    """Return the alert that a finding raises when it lasts, if it raises one."""
    entry = entry_of(finding.cause)
    kind = entry.raises
    subject = finding.broker or finding.name or finding.queue or finding.app
    if finding.observation is not None and entry.observed:
        kind = entry.observed[0 if finding.is_certain else -1]
        subject = subjects_of(finding)[0]
    elif kind is _UNCONSUMED:
        subject = finding.queue  # an instance that is down has one only while messages wait
    elif kind is _STUCK:
        subject = finding.broker or finding.queue or finding.app or finding.name
    elif kind is AlertKind.MEMORY_GROWING:
        subject = finding.instances[0]
    return AlertKey(kind, subject, finding.app or None) if kind and subject else None


def by_alert(findings: Iterable[Finding]) -> dict[AlertKey, list[Finding]]:
    """Group findings by the alerts that they raise."""
    groups: dict[AlertKey, list[Finding]] = {}
    for finding in findings:
        if key := alert_of(finding):
            groups.setdefault(key, []).append(finding)
    return groups


def alert_reason(finding: Finding) -> str:
    return finding.observation or finding.reason.removesuffix(".")
