"""Diagnoses between branches of neighbouring releases.

A branch refuses a reply with a cause that it does not know. A newer cause therefore travels in
``Finding.newer_cause``, which older branches ignore, and ``cause`` carries the nearest older one.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from cyme.features.diagnosis.rules.findings import Cause, Diagnosis, Finding

_NEAREST: Final = {
    Cause.RESULT_BACKEND_DOWN: Cause.BROKER_AWAY,
    Cause.TASK_LOOPS: Cause.TASK_ENDS_WORKERS,
    Cause.SUBTASK_DEADLOCK: Cause.TASK_HANGS,
    Cause.SLOTS_UNUSED: Cause.CONSUMER_STALLED,
    Cause.QUEUE_FULL: Cause.SLOTS_BUSY,
    Cause.QUEUE_SHARED: Cause.TASK_NOT_REGISTERED,
    Cause.UNMANAGED_WORKER: Cause.SENT_ELSEWHERE,
    Cause.MESSAGE_REFUSED: Cause.TASK_NOT_REGISTERED,
    Cause.TASKS_EXPIRED: Cause.SLOTS_BUSY,
    Cause.WORKFLOW_BROKEN: Cause.TASKS_STRANDED,
    Cause.BEAT_DOUBLED: Cause.SENT_ELSEWHERE,
    Cause.TASKS_FAILING: Cause.TASKS_STRANDED,
    Cause.ADDITION_MISSING: Cause.SENT_ELSEWHERE,
    Cause.BROKER_DROPS: Cause.BROKER_FULL,
    Cause.WORKER_DIFFERS: Cause.SLOTS_BUSY,
    Cause.TASK_SLOWER: Cause.SLOTS_BUSY,
    Cause.TASK_FLOODS: Cause.SLOTS_BUSY,
    Cause.LIMIT_TOO_LOW: Cause.SLOTS_BUSY,
    Cause.TASKS_STOPPED: Cause.SENT_ELSEWHERE,
    Cause.WAITS_LONGER: Cause.SLOTS_BUSY,
    Cause.MEMORY_GROWING: Cause.SLOTS_BUSY,
}


def for_any_release(diagnosis: Diagnosis) -> Diagnosis:
    """Return the diagnosis of a broker as a branch of any release can read it."""
    findings = (
        replace(each, cause=_NEAREST[each.cause], newer_cause=each.cause.value)
        if each.cause in _NEAREST
        else each
        for each in diagnosis.findings
    )
    return replace(diagnosis, findings=tuple(findings))


def as_received(diagnosis: Diagnosis) -> Diagnosis:
    """Return a diagnosis from another branch with the newer causes that this release knows."""
    return replace(diagnosis, findings=tuple(map(_restored, diagnosis.findings)))


def _restored(finding: Finding) -> Finding:
    if finding.newer_cause not in tuple(Cause):
        return finding
    return replace(finding, cause=Cause(finding.newer_cause), newer_cause="")
