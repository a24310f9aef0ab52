"""The result of a diagnosis: plain values that branches send to each other."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct, structs

from cyme.base.text.words import counted, duration
from cyme.models.alerts import AlertKey
from cyme.models.catalogue import Cause as Cause  # noqa: PLC0414 - rules take it with Finding
from cyme.models.catalogue import NamedAlert
from cyme.values import astuple
from cyme.watching.diagnosis.rules.remedies import Remedy
from cyme.watching.ledger.recent_tasks import ENDED_MAX

#: An incident stays a finding for this many seconds after its latest sign.
LATELY_S: Final = 600.0

#: Maximum numbers of tasks that a finding has the ids of, and that its evidence shows.
TASKS_MAX: Final = 200
SHOWN_MAX: Final = 5

#: Not all is well while so many tasks have failed lately, and have not run again.
MANY_FAILURES: Final = 200

#: The advice for a doubt that time resolves.
ASK_AGAIN: Final = "ask again in a minute"

_UNCOUNTED: Final = (
    "Cyme cannot see whether watched workers drop messages (the senders need task_send_sent_event)"
)

#: These are effects of other causes, so they come last, even after uncertain causes.
_EFFECTS: Final = frozenset(each for each in Cause if each.rank >= Cause.SCHEDULE_LATE.rank)


def stops_a_queue(cause: Cause) -> bool:
    """Return whether a cause concerns more than single tasks."""
    return cause.rank < Cause.QUEUE_SHARED.rank


class Evidence(Struct, frozen=True):
    """An observation that supports a finding."""

    text: str
    age_s: float = 0.0


class Finding(Struct, frozen=True, kw_only=True):
    """A cause and its evidence.

    Attributes:
        queue: The queue that is stuck; empty where it is not about one.
        broker: The masked URL of the broker, where the broker itself is the cause.
        name: The name of the task, schedule or unmanaged worker that it is about, if any.
        reason: The cause in one sentence.
        remedy: The action that fixes it or shows more; None if Cyme has no such action.
        command: The remedy as a command line, or a command of another program; may be empty.
        advice: How to prevent it from happening again; may be empty.
        is_certain: Whether it was observed, and not only inferred.
        newer_cause: Cyme 0.7 sends some causes here, with another one in ``cause``.
        since: When it opened, in seconds since 1970 UTC; None if that is not known.
        may_pass: Whether it may be a brief burst. It raises no alert until it is known to last.
        observation: What a branch has observed by itself; None for the finding of a diagnosis.
        until: When it will end by itself, if that is known.
    """

    cause: Cause
    queue: str = ""
    app: str = ""
    broker: str = ""
    name: str = ""
    reason: str
    evidence: tuple[Evidence, ...] = ()
    remedy: Remedy | None = None
    command: str = ""
    advice: str = ""
    instances: tuple[str, ...] = ()
    tasks: tuple[str, ...] = ()
    is_certain: bool = True
    newer_cause: str = ""
    since: float | None = None
    may_pass: bool = False
    observation: str | None = None
    until: float | None = None

    def __post_init__(self) -> None:
        if self.newer_cause:
            structs.force_setattr(self, "cause", Cause.read(self.newer_cause))
            structs.force_setattr(self, "newer_cause", "")
        if self.remedy is not None and not self.command:
            structs.force_setattr(self, "command", self.remedy.command)


def subjects_of(finding: Finding) -> tuple[str, ...]:
    """Return what a finding is about: one name, or several instances."""
    name = "" if finding.cause is Cause.SLOTS_BUSY else finding.name  # the running tasks change
    named = finding.broker or name or finding.queue
    # The finding of a stopped instance has a queue only while messages wait there.
    if finding.instances and (not named or finding.cause is Cause.INSTANCE_NOT_RUNNING):
        return finding.instances
    return (named or (finding.remedy.branch if finding.remedy else "") or finding.app,)


def alert_of(finding: Finding) -> AlertKey | None:
    """Return the alert that a finding raises when it lasts, if it raises one."""
    cause = finding.cause
    kind = cause.raises
    subject = finding.broker or finding.name or finding.queue or finding.app
    if finding.observation is not None and cause.observed:
        kind = cause.observed[0 if finding.is_certain else -1]
        subject = subjects_of(finding)[0]
    elif kind == NamedAlert.QUEUE_UNCONSUMED:
        subject = finding.queue  # an instance that is down has one only while messages wait
    elif kind == NamedAlert.QUEUE_STUCK:
        subject = finding.broker or finding.queue or finding.app or finding.name
    elif kind == Cause.MEMORY_GROWING:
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


class Basis(Struct, frozen=True):
    """The evidence that an answer without findings rests on.

    Attributes:
        queues: The queues whose work is accounted for.
        workers: The workers that have answered, or whose events stand for an answer.
        running: The tasks that workers run.
        ended: The tasks that have ended within the last minute.
        failed: The tasks that have failed within ``LATELY_S``, and have not run again.
        died: The watched workers that have ended without a shutdown within the last minute.
        uncounted: The queues whose watched workers could drop messages, and leave no sign.
        plain: The workers that Cyme did not start.
        postponed: The tasks that wait for a late ETA, although those of their names used not to.
        overdue: The names whose tasks came at fixed intervals, and have stopped.
    """

    queues: int = 0
    workers: int = 0
    running: int = 0
    ended: int = 0
    failed: int = 0
    died: int = 0
    uncounted: int = 0
    plain: int = 0
    postponed: int = 0
    overdue: int = 0

    def __add__(self, other: Basis) -> Basis:
        return Basis(*map(sum, zip(astuple(self), astuple(other), strict=True)))

    @property
    def is_empty(self) -> bool:
        return not (self.queues or self.workers)

    def __str__(self) -> str:
        if self.is_empty:
            return "No queue or worker was checked."
        ended = f"over {ENDED_MAX}" if self.ended >= ENDED_MAX else self.ended
        return (
            f"Checked {counted(self.queues, 'queue')} and {counted(self.workers, 'worker')}: "
            f"{counted(self.running, 'task')} running, {ended} ended in the last minute."
        )


class Reservation(Struct, frozen=True):
    """A clause that forbids the words "All is well", although it is no finding."""

    text: str
    is_unknown: bool = False  # whether it says what Cyme cannot know


class Diagnosis(Struct, frozen=True, kw_only=True):
    """The result of a diagnosis.

    Attributes:
        findings: The problems that block tasks, the root cause first; empty if nothing is stuck.
        ruled_out: Sentences that rule out causes.
        unknown: The facts that could not be determined, and why.
        is_whole: Whether the evidence covers everything in its scope.
        late_steps_of: The apps in which a step of a workflow is due, and will soon be a finding.
        depth: The messages in the queues that it is about.
        reserved: The tasks of these queues that workers have taken and not begun.
        backlogs: The sum of both for each queue in which tasks wait.
        has_basis: Without this mark, Cyme 0.7 discards ``basis``.
        notes: Clauses about what is no finding, and is still worth knowing.
        unknown_notes: Those of ``notes`` that say what Cyme cannot know. Cyme 0.7 sends none.
        task_state: Where the task of a question is, unless a finding names that task.
    """

    findings: tuple[Finding, ...] = ()
    ruled_out: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    state: str = ""
    is_whole: bool = True
    late_steps_of: tuple[str, ...] = ()
    depth: int = 0
    reserved: int = 0
    backlogs: tuple[tuple[str, int], ...] = ()
    basis: Basis = Basis()
    has_basis: bool = True
    notes: tuple[str, ...] = ()
    unknown_notes: tuple[str, ...] = ()
    task_state: str = ""

    @property
    def waiting(self) -> int:
        return self.depth + self.reserved

    @property
    def stuck(self) -> bool:
        return bool(self.findings)

    @property
    def summary(self) -> str:
        if self.findings:
            return self.findings[0].reason
        if not self.is_whole:
            return "Cyme cannot tell whether anything is stuck."
        if self.state or not self.waiting:
            return self.state or f"{self._no_finding}."
        return (
            f"Nothing is stuck. Waiting: {self.depth} in queues, {self.reserved} reserved by "
            "workers."
        )

    @property
    def _no_finding(self) -> str:
        # Workers may run that no app names.
        return "Cyme has no finding" if self.basis.is_empty else "Nothing is stuck"

    @property
    def _is_calm(self) -> bool:
        return self.is_whole and not self.findings

    def verdict(self, *, has_muted: bool) -> str:
        """Return the answer in one line. Without a finding, it names what it rests on."""
        answer = self.answer(has_muted=has_muted)
        if buts := [each.text for each in self.reservations(has_muted=has_muted)]:
            answer = f"{answer.removesuffix('.')}, but {', and '.join(buts)}."
        return f"{answer} {self.basis}" if self._is_calm else answer

    def answer(self, *, has_muted: bool) -> str:
        """Return the verdict without its reservations and its basis."""
        if not self._is_calm:
            return self.summary
        is_well = not (self.basis.is_empty or self.reservations(has_muted=has_muted))
        muted = ", apart from what is muted" if has_muted else ""
        return f"{'All is well' if is_well else self._no_finding}{muted}."

    def reservations(self, *, has_muted: bool) -> list[Reservation]:
        if not self._is_calm:
            return []
        basis = self.basis
        buts = list(self.notes[:SHOWN_MAX])
        if basis.failed >= MANY_FAILURES and not has_muted:
            lately = f"in the last {duration(LATELY_S)}"
            buts.append(f"{basis.failed} tasks have failed {lately}, as often as usual")
        if basis.died:
            buts.append(f"{counted(basis.died, 'worker')} ended without a shutdown a moment ago")
        if basis.postponed:
            buts.append(f"{basis.postponed} tasks wait for an unusually late ETA")
        if basis.overdue:
            buts.append(f"{counted(basis.overdue, 'periodic task')} stopped arriving")
        if basis.uncounted:
            buts.append(_UNCOUNTED)
        return [Reservation(each, each in {*self.unknown_notes, _UNCOUNTED}) for each in buts]


def _rank(finding: Finding) -> tuple[bool, bool, bool, int]:
    """Sort causes that stop a queue before those that affect single tasks, and effects last."""
    cause = finding.cause
    return cause in _EFFECTS, not stops_a_queue(cause), not finding.is_certain, cause.rank


def together(parts: Iterable[Diagnosis]) -> Diagnosis:
    """Merge diagnoses. The most severe cause comes first, and duplicates are removed."""
    every = list(parts)
    findings: dict[object, Finding] = {}
    for each in (finding for part in every for finding in part.findings):
        # One worker may be the cause of several stuck queues.
        key = each.cause, each.app, each.reason, each.command, each.instances
        if key not in findings or len(each.evidence) > len(findings[key].evidence):
            findings[key] = each
    return Diagnosis(
        findings=tuple(sorted(findings.values(), key=_rank)),
        ruled_out=tuple(dict.fromkeys(text for part in every for text in part.ruled_out)),
        unknown=tuple(dict.fromkeys(text for part in every for text in part.unknown)),
        state=" ".join(dict.fromkeys(part.state for part in every if part.state)),
        is_whole=all(part.is_whole for part in every),
        late_steps_of=tuple(app for part in every for app in part.late_steps_of),
        depth=sum(part.depth for part in every),
        reserved=sum(part.reserved for part in every),
        backlogs=tuple(each for part in every for each in part.backlogs),
        basis=sum((part.basis for part in every), Basis()),
        notes=tuple(dict.fromkeys(text for part in every for text in part.notes)),
        unknown_notes=tuple(dict.fromkeys(text for part in every for text in part.unknown_notes)),
    )
