"""Which alert each finding of a broker raises."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cyme.features.diagnosis.rules.findings import Cause, Finding
from cyme.models.alerts import AlertKey, AlertKind, Condition

#: The branch that observes one of these raises its alert itself, without asking any worker.
_OBSERVED: Final = frozenset(
    {Cause.BROKER_AWAY, Cause.INSTANCE_NOT_RUNNING, Cause.QUEUE_PAUSED, Cause.MEMORY_GROWING}
)

#: Every other cause raises ``queue-stuck``.
_KINDS: Final = {
    Cause.BROKER_FULL: AlertKind.BROKER_LOST,
    Cause.RESULT_BACKEND_DOWN: AlertKind.RESULT_BACKEND_LOST,
    Cause.NO_CONSUMER: AlertKind.QUEUE_UNCONSUMED,
    Cause.QUEUE_SHARED: AlertKind.TASKS_NOT_RUN,
    Cause.TASK_NOT_REGISTERED: AlertKind.TASKS_NOT_RUN,
    Cause.MESSAGE_REFUSED: AlertKind.TASKS_NOT_RUN,
    Cause.TASKS_EXPIRED: AlertKind.TASKS_NOT_RUN,
    Cause.WORKFLOW_BROKEN: AlertKind.TASKS_NOT_RUN,
    Cause.BROKER_DROPS: AlertKind.TASKS_NOT_RUN,
    Cause.TASKS_STOPPED: AlertKind.TASKS_NOT_RUN,
    Cause.TASKS_FAILING: AlertKind.TASKS_FAILING,
    Cause.BEAT_DOUBLED: AlertKind.SCHEDULE_DOUBLED,
    Cause.UNMANAGED_WORKER: AlertKind.UNMANAGED_WORKER,
}

#: The kinds of alerts that findings alone raise.
DIAGNOSED: Final = frozenset({*_KINDS.values(), AlertKind.QUEUE_STUCK}) - {
    AlertKind.BROKER_LOST,
    AlertKind.QUEUE_UNCONSUMED,
}


def conditions_of(findings: Iterable[Finding]) -> list[Condition]:
    """Return the conditions of findings. If several have one key, the first gives the reason."""
    found: dict[AlertKey, Condition] = {}
    for each in findings:
        # A missing addition stops no task, so it wakes nobody.
        if each.cause not in {*_OBSERVED, Cause.ADDITION_MISSING}:
            kind = _KINDS.get(each.cause, AlertKind.QUEUE_STUCK)
            key = AlertKey(kind, _subject(kind, each), each.app or None)
            found.setdefault(key, Condition(key, each.reason.removesuffix(".")))
    return list(found.values())


def _subject(kind: AlertKind, finding: Finding) -> str:
    name = "" if kind is AlertKind.QUEUE_STUCK else finding.name
    return finding.broker or name or finding.queue or finding.app
