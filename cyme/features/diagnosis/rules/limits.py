"""Explains the tasks that wait for a limit. That is no fault, unless no worker would run them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from cyme.features.diagnosis.rules.findings import Cause, Diagnosis, Finding, together
from cyme.features.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.text.words import counted


@dataclass(frozen=True, slots=True)
class LimitFacts:
    """A limit with its figures, and the queues that have a worker of its app.

    Attributes:
        refusal: Why the broker does not permit limits; empty if it does.
    """

    app: str
    limit: TaskLimit
    usage: LimitUsage
    consumed: frozenset[str]
    refusal: str = ""


def with_limits(diagnosis: Diagnosis, limits: Sequence[LimitFacts]) -> Diagnosis:
    """Add the waiting tasks of some limits to a diagnosis, and the limits that cannot work."""
    if refused := tuple(_refused(each) for each in limits if each.refusal):
        diagnosis = together([diagnosis, Diagnosis(findings=refused)])
    waiting = [each for each in limits if each.usage.waiting]
    if not waiting:
        return diagnosis
    explained = {each.queue for each in diagnosis.findings}
    findings = (
        found for each in waiting for found in _unserved(each) if found.queue not in explained
    )
    whole = together([diagnosis, Diagnosis(findings=tuple(findings))])
    if whole.stuck:  # a reply with findings does not show the state
        served = (each for each in waiting if each.consumed.issuperset(each.usage.waiting))
        harmless = (f"{_waiting(each)}, which is no fault" for each in served)
        whole = replace(whole, ruled_out=(*harmless, *whole.ruled_out))
    before = diagnosis.state if whole.stuck or not whole.is_whole else diagnosis.summary
    return replace(whole, state=" ".join([before, *map(_state, waiting)]).strip())


def _waiting(facts: LimitFacts) -> str:
    limit, usage = facts.limit, facts.usage
    count = usage.waiting_count
    waits = f"{counted(count, 'task')} of {limit.task} {'waits' if count == 1 else 'wait'}"
    if limit.is_removed:
        return f"{waits} for a free worker; the limit is deleted"
    values = f" with {counted(usage.values, 'value')} of {limit.per}" if limit.per else ""
    return f"{waits}{values} for the limit of {limit}"


def _state(facts: LimitFacts) -> str:
    usage = facts.usage
    if facts.limit.is_removed:
        return f"{_waiting(facts)}."
    ready = f" {usage.ready} could start on a free worker." if usage.ready else ""
    return f"{_waiting(facts)}, and {usage.in_use} run now.{ready}"


def _refused(facts: LimitFacts) -> Finding:
    return Finding(
        cause=Cause.LIMIT_NOT_PERMITTED,
        app=facts.app,
        name=facts.limit.task,
        reason=f"The limit of {facts.limit.task} holds back all its tasks. {facts.refusal}",
        advice="Grant the permission, or delete the limit.",
    )


def _unserved(facts: LimitFacts) -> Iterator[Finding]:
    for queue, count in sorted(facts.usage.waiting.items()):
        if queue not in facts.consumed:
            yield Finding(
                cause=Cause.NO_CONSUMER,
                queue=queue,
                app=facts.app,
                name=facts.limit.task,
                reason=f"No worker of {facts.app} consumes from {queue}, so the limit of "
                f"{facts.limit.task} holds back {counted(count, 'task')} until one does.",
                remedy=Remedy(RemedyAction.DESCRIBE_APP, app=facts.app),
                advice="A worker that was started by hand takes no task that waits for a limit.",
            )
