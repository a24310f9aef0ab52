"""Decides which findings and alerts a mute covers, and how the mutes of several branches merge.

Laws:

* a mute names a cause or a kind of alert, and a subject. It covers the finding and the alert alike;
* a mute hides nothing else. A finding about several instances is muted when all of them are, and an
  alert that several findings raise is muted when all of them are;
* the last change of a mute wins. An ended mute is kept until no earlier version of it can last, so
  that a branch that was away does not bring it back.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import astuple, dataclass, replace
from hashlib import sha256
from typing import Final

from cyme.features.diagnosis.rules.alerting import conditions_of
from cyme.features.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.models.alerts import Alert, AlertKind
from cyme.text.words import counted

MUTE_S_MAX: Final = 30 * 86_400.0

#: The most mutes that last, and the most with the ended ones. All must fit into one message.
MUTES_MAX: Final = 200
KEPT_MAX: Final = 300
SUBJECT_CHARS_MAX: Final = 256
NOTE_CHARS_MAX: Final = 200

_KINDS: Final = frozenset(map(str, AlertKind))

#: The names that a mute may have as its cause.
CAUSES: Final = _KINDS | frozenset(map(str, Cause))

_INSTANCE_DOWN: Final = "instance-not-running"

#: The alerts that branches raise from what they observe, and whose findings have another name.
_OBSERVED: Final[dict[str, tuple[str, ...]]] = {
    "broker-away": (AlertKind.BROKER_LOST,),
    _INSTANCE_DOWN: (AlertKind.INSTANCE_DISABLED, AlertKind.INSTANCE_UNRESPONSIVE),
    "no-consumer": (AlertKind.QUEUE_UNCONSUMED,),
    "queue-paused": (AlertKind.QUEUE_UNCONSUMED,),
}

#: A cause or a kind of alert, and a subject.
_Name = tuple[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Mute:
    """An accepted problem. Moments are seconds since 1970 UTC.

    Attributes:
        cause: A cause or a kind of alert. It is a text, because other releases know other causes.
        subject: Empty for every subject.
        app: Empty for every app.
        until: 0 after an operator has ended the mute.
    """

    cause: str
    subject: str = ""
    app: str = ""
    until: float = 0.0
    note: str = ""
    by: str = ""
    changed_at: float = 0.0

    @property
    def id(self) -> str:
        return sha256(f"{self.cause}\n{self.app}\n{self.subject}".encode()).hexdigest()[:12]

    @property
    def what(self) -> str:
        subject = f" of {self.subject}" if self.subject else ""
        return self.cause + subject + (f" in the app {self.app}" if self.app else "")

    def covers(self, cause: str, subject: str, app: str | None) -> bool:
        # The finding of a broker may have an app although its alert has none.
        is_in_app = self.app in {"", app} or (not app and bool(self.subject))
        return cause == self.cause and self.subject in {"", subject} and is_in_app


def merged(*lists: Iterable[Mute], now: float) -> tuple[Mute, ...]:
    """Return the latest change of each mute. The order of the lists does not matter."""
    changes = (each for mutes in lists for each in mutes if now - each.changed_at < MUTE_S_MAX)
    latest = {
        each.id: each for each in sorted(changes, key=lambda it: (it.changed_at, astuple(it)))
    }
    kept = sorted(latest.values(), key=lambda each: (each.until > now, each.changed_at, each.id))
    return tuple(sorted(kept[-KEPT_MAX:], key=astuple))


def subjects_of(finding: Finding) -> tuple[str, ...]:
    """Return what a finding is about: one name, or several instances."""
    name = "" if finding.cause is Cause.SLOTS_BUSY else finding.name  # the running tasks change
    named = finding.broker or name or finding.queue
    # The finding of a stopped instance has a queue only while messages wait there.
    if finding.instances and (not named or finding.cause == _INSTANCE_DOWN):
        return finding.instances
    return (named or (finding.remedy.branch if finding.remedy else "") or finding.app,)


def mutes_of(finding: Finding, mutes: Sequence[Mute]) -> tuple[Mute, ...]:
    """Return the mutes that cover a finding; none unless they cover all its subjects."""
    found: list[Mute] = []
    for subject in subjects_of(finding) if mutes else ():
        names = {(str(finding.cause), subject), *_alerts_of(finding, subject)}
        if not (covering := _covering(mutes, names, finding.app)):
            return ()
        found += covering
    return tuple(dict.fromkeys(found))


def without_muted(
    found: Diagnosis, mutes: Sequence[Mute], *, is_cut: bool
) -> tuple[Diagnosis, tuple[Finding, ...]]:
    """Return a diagnosis without its muted findings, and those.

    ``is_cut`` means that the diagnosis may have left out findings, which may not be muted.
    """
    muted = tuple(each for each in found.findings if mutes_of(each, mutes))
    if not muted:
        return found, ()
    rest = tuple(each for each in found.findings if each not in muted)
    state = found.state or f"Nothing is stuck, apart from {counted(len(muted), 'muted finding')}."
    is_whole = found.is_whole and (bool(rest) or not is_cut)
    return replace(found, findings=rest, state=state, is_whole=is_whole), muted


def marked(
    alerts: Iterable[Alert], findings: Iterable[Finding] | None, mutes: Sequence[Mute]
) -> tuple[Alert, ...]:
    """Return alerts with ``is_muted``.

    ``findings`` are those of the brokers that raised them, or None before the first diagnosis.
    """
    if not mutes:
        return tuple(alerts)
    if findings is None:  # a muted instance may be why a queue has no consumer, so that alert waits
        down = (each for each in mutes if each.cause == _INSTANCE_DOWN)
        mutes = [*mutes, *(Mute(cause=AlertKind.QUEUE_UNCONSUMED, app=each.app) for each in down)]
    behind: dict[_Name, list[Finding]] = {}
    for each in findings or ():
        names = {name for subject in subjects_of(each) for name in _alerts_of(each, subject)}
        if each.cause == _INSTANCE_DOWN:  # an effect: its mute does not cover the finding
            names.add((AlertKind.QUEUE_UNCONSUMED, each.queue))
        for name in names:
            behind.setdefault(name, []).append(each)
    return tuple(_marked(each, behind.get((each.kind, each.subject), ()), mutes) for each in alerts)


def _marked(alert: Alert, behind: Sequence[Finding], mutes: Sequence[Mute]) -> Alert:
    own = [each for each in behind if alert.app in {None, each.app}]
    possible = {cause for cause, kinds in _OBSERVED.items() if alert.kind in kinds}
    causes = possible & {each.cause for each in own} if own else possible
    if _covering(mutes, {(cause, alert.subject) for cause in (alert.kind, *causes)}, alert.app):
        return replace(alert, is_muted=True)
    loud = [each for each in own if not mutes_of(each, mutes)]
    if len(loud) == len(own):
        return alert
    if not loud:
        return replace(alert, is_muted=True)
    # The reason of an alert is that of its first finding, which may be the muted one.
    return replace(alert, reason=loud[0].reason.removesuffix("."))


def _alerts_of(finding: Finding, subject: str) -> set[_Name]:
    """Return the alerts that a finding raises for one of its subjects."""
    cause = str(finding.cause)
    names = {(kind, subject) for kind in _OBSERVED.get(cause, ())}
    for each in conditions_of([finding]):
        # That kind is the default of all causes, also of those that have an alert of their own.
        if not (each.key.kind is AlertKind.QUEUE_STUCK and cause in _KINDS):
            names.add((each.key.kind, each.key.subject))
    return names


def _covering(mutes: Sequence[Mute], names: set[_Name], app: str | None) -> list[Mute]:
    return [each for each in mutes if any(each.covers(*name, app) for name in names)]
