"""Turns the findings of a broker into the conditions of alerts."""

from __future__ import annotations

from collections.abc import Iterable

from cyme.features.diagnosis.rules.catalogue import CATALOGUE
from cyme.features.diagnosis.rules.findings import Finding
from cyme.models.alerts import AlertKey, AlertKind, Condition


def conditions_of(findings: Iterable[Finding]) -> list[Condition]:
    """Return the conditions of findings. If several have one key, the first gives the reason."""
    conditions: dict[AlertKey, Condition] = {}
    for finding in findings:
        if key := alert_of(finding):
            reason = finding.reason.removesuffix(".")
            conditions.setdefault(key, Condition(key, reason, finding.since))
    return list(conditions.values())


def alert_of(finding: Finding) -> AlertKey | None:
    """Return the alert that a finding raises, if it raises one."""
    kind = CATALOGUE[finding.cause].raises
    if kind is None or finding.may_pass:
        return None
    if kind is AlertKind.QUEUE_UNCONSUMED:
        subject = finding.queue  # an instance that is down has one only while messages wait
    elif kind is AlertKind.QUEUE_STUCK:
        subject = finding.broker or finding.queue or finding.app or finding.name
    elif kind is AlertKind.MEMORY_GROWING:
        subject = finding.instances[0]
    else:
        subject = finding.broker or finding.name or finding.queue or finding.app
    return AlertKey(kind, subject, finding.app or None) if subject else None
