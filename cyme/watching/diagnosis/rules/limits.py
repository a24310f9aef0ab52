"""Explains the tasks that wait for a limit.

That is no fault, unless no worker would run them, or more and more of them wait.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil
from typing import Final

from msgspec import Struct, field

from cyme.base.text.words import counted
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Evidence, Finding, together
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction

#: A limit is too low if the number of its waiting tasks has risen for this many seconds.
RISING_S: Final = 45.0

#: A rise has ended when that number is below this fraction of its peak.
_FALLEN_PART: Final = 0.9

#: A proposed rate is this many times the arrivals, so that the waiting tasks get their turn too.
_HEADROOM: Final = 2

#: With a finding of these causes, it is a fault that tasks of its name wait for their limit.
_BEHIND_LIMITS: Final = frozenset({Cause.LIMIT_TOO_LOW, Cause.NO_PROGRESS, Cause.TASK_HANGS})


class Rise(Struct, frozen=True):
    """A number has risen from ``first`` at ``since`` to ``peak`` at ``at``."""

    since: float = 0.0
    first: int = 0
    at: float = 0.0
    peak: int = 0

    def after(self, now: float, count: int) -> Rise:
        if not self.peak or count < _FALLEN_PART * self.peak:
            return Rise(now, count, now, count)
        return replace(self, at=now, peak=count) if count > self.peak else self

    @property
    def per_minute(self) -> float:
        return 60 * (self.peak - self.first) / (self.at - self.since)


class LimitFacts(Struct, frozen=True):
    """A limit with its figures, and the queues that have a worker of its app.

    Attributes:
        refusal: Why the broker does not permit limits; empty if it does.
        paused: The paused queues of the app.
        rise: Of the waiting tasks; only the event leader knows it, and ``done_lately``.
        done_lately: How many of the tasks ended within the last minute.
    """

    app: str
    limit: TaskLimit
    usage: LimitUsage
    consumed: frozenset[str]
    refusal: str = ""
    rise: Rise = field(default_factory=Rise)
    done_lately: int = 0
    paused: frozenset[str] = frozenset()


def findings_of_limits(limits: Sequence[LimitFacts], known: Sequence[Finding]) -> list[Finding]:
    """Return the findings of limits, except about queues that ``known`` findings explain."""
    explained = {each.queue for each in known}
    refused = (_refused(each) for each in limits if each.refusal)
    unserved = (it for each in limits for it in _unserved(each))
    # A higher limit would not help tasks that no worker takes.
    too_low = (_too_low(each) for each in limits if not any(_unserved(each)))
    return [*refused, *(it for it in unserved if it.queue not in explained), *filter(None, too_low)]


def _too_low(facts: LimitFacts) -> Finding | None:
    """More tasks arrive than a limit lets start, and over a minute's work waits."""
    limit = facts.limit
    usage = facts.usage
    rise = facts.rise
    count = usage.waiting_count - usage.paused
    if (
        limit.is_removed
        or rise.at - rise.since < RISING_S
        or count <= max(facts.done_lately, 2 * usage.ready)
    ):
        return None
    needed = ceil(_HEADROOM * (rise.per_minute + facts.done_lately))
    action = RemedyAction.LIMIT_RATE
    size = needed
    if limit.total is not None and usage.in_use >= limit.total:
        action = RemedyAction.LIMIT_TOTAL
        size = _HEADROOM * limit.total
    elif limit.at_once is not None and (usage.in_use >= limit.at_once or limit.rate is None):
        action = RemedyAction.LIMIT_AT_ONCE
        size = _HEADROOM * limit.at_once
    return Finding(
        cause=Cause.LIMIT_TOO_LOW,
        app=facts.app,
        queue=max(usage.waiting, key=lambda queue: usage.waiting[queue]),
        name=limit.task,
        reason=f"The limit of {limit.task} ({limit}) lets fewer tasks start than arrive.",
        evidence=(
            Evidence(f"{count} wait, {rise.per_minute:.0f} more each minute"),
            Evidence(f"{counted(facts.done_lately, 'task')} done in the last minute"),
        ),
        remedy=Remedy(action, app=facts.app, name=limit.task, size=size),
        advice="Raise the limit only as far as the service behind it allows.",
    )


def with_limits(diagnosis: Diagnosis, limits: Sequence[LimitFacts]) -> Diagnosis:
    """Add the waiting tasks of some limits to a diagnosis, and the limits that cannot work."""
    more = Diagnosis(findings=tuple(findings_of_limits(limits, diagnosis.findings)))
    whole = together([diagnosis, more])
    waiting = [each for each in limits if each.usage.waiting]
    if not waiting:
        return whole
    if whole.stuck:  # a reply with findings does not show the state
        served = (each for each in waiting if not any(_unserved(each)))
        low = {each.name for each in whole.findings if each.cause in _BEHIND_LIMITS}
        harmless = (
            f"{_waiting(each)}, which is no fault" for each in served if each.limit.task not in low
        )
        whole = replace(whole, ruled_out=(*harmless, *whole.ruled_out))
    before = diagnosis.state if whole.stuck or not whole.is_whole else diagnosis.summary
    return replace(whole, state=" ".join([before, *map(_state, waiting)]).strip())


def _waiting(facts: LimitFacts) -> str:
    limit = facts.limit
    usage = facts.usage
    count = usage.waiting_count
    waits = f"{counted(count, 'task')} of {limit.task} {'waits' if count == 1 else 'wait'}"
    if usage.paused == count:
        return f"{waits}, because the task is {limit.pause_text}"
    if usage.paused:
        return f"{waits}, {usage.paused} of them because the task is {limit.pause_text}"
    if limit.is_removed:
        return f"{waits} for a free worker; the limit is deleted"
    values = f" with {counted(usage.values, 'value')} of {limit.per}" if limit.per else ""
    return f"{waits}{values} for the limit of {limit}"


def _state(facts: LimitFacts) -> str:
    usage = facts.usage
    if facts.limit.is_removed or usage.paused:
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
        if queue in facts.paused:
            yield Finding(
                cause=Cause.QUEUE_PAUSED,
                queue=queue,
                app=facts.app,
                reason=f"{queue} is paused.",
                evidence=(
                    Evidence(f"{counted(count, 'task')} behind the limit of {facts.limit.task}"),
                ),
                remedy=Remedy(RemedyAction.RESUME, app=facts.app, queue=queue),
            )
        elif queue not in facts.consumed:
            yield Finding(
                cause=Cause.NO_CONSUMER,
                queue=queue,
                app=facts.app,
                name=facts.limit.task,
                reason=f"No worker of {facts.app} consumes from {queue}, so the limit of "
                f"{facts.limit.task} holds back {counted(count, 'task')} until one does.",
                remedy=Remedy(RemedyAction.DESCRIBE_APP, app=facts.app),
                advice="Only instances and attached workers of the app take such tasks.",
            )
