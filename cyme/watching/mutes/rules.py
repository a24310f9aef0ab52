"""Decides which findings and alerts a mute covers, and how the mutes of several branches merge.

Laws:

* a mute names a cause or a kind of alert, and a subject. It covers the finding and the alert alike;
* a mute hides nothing else. A finding about several instances is muted when all of them are, and an
  alert that several findings raise is muted when all of them are;
* the mute of a failed release ends with the next release, whose failure is another problem;
* the last change of a mute wins. An ended mute is kept until no earlier version of it can last, so
  that a branch that was away does not bring it back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256
from typing import Final

from msgspec import Struct

from cyme.base.text.words import counted
from cyme.models.alerts import Alert
from cyme.models.catalogue import ALERT_KINDS
from cyme.values import astuple, replace
from cyme.watching.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Finding,
    alert_of,
    alert_reason,
    by_alert,
    subjects_of,
)
from cyme.watching.review.rules.items import Check, Item

MUTE_S_MAX: Final = 30 * 86_400.0

#: The most mutes that last, and the most with the ended ones. All must fit into one message.
MUTES_MAX: Final = 200
KEPT_MAX: Final = 300
SUBJECT_CHARS_MAX: Final = 256
NOTE_CHARS_MAX: Final = 200

#: A mute of this cause marks a group of failures as handled. Such marks leave room for other mutes.
FAILURE: Final = "failure"
HANDLED_MAX: Final = 100

#: The names that a mute may have as its cause.
CAUSES: Final = frozenset(map(str, (*ALERT_KINDS, *Cause, *Check, FAILURE)))

#: A cause or a kind of alert, and a subject.
_Name = tuple[str, str]


class Mute(Struct, frozen=True, kw_only=True):
    """An accepted problem. Moments are seconds since 1970 UTC.

    Attributes:
        cause: A cause, a kind of alert, a check of the review, or ``FAILURE``. It is a text,
            because other releases know other causes.
        subject: Empty for every subject.
        app: Empty for every app.
        until: 0 after an operator has ended the mute.
        release: The failed release that it accepts; it ends with the next one. 0 for none.
    """

    cause: str
    subject: str = ""
    app: str = ""
    until: float = 0.0
    note: str = ""
    by: str = ""
    changed_at: float = 0.0
    release: int = 0

    @property
    def id(self) -> str:
        return sha256(f"{self.cause}\n{self.app}\n{self.subject}".encode()).hexdigest()[:12]

    @property
    def what(self) -> str:
        subject = f" of {self.subject}" if self.subject else ""
        return self.cause + subject + (f" in the app {self.app}" if self.app else "")

    def lasts(self, now: float, release_of: Callable[[str], int]) -> bool:
        """Return whether it still applies. ``release_of`` returns an app's latest release."""
        is_outdated = self.release and release_of(self.subject or self.app) > self.release
        return self.until > now and not is_outdated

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


def mutes_of(finding: Finding, mutes: Sequence[Mute]) -> tuple[Mute, ...]:
    """Return the mutes that cover a finding; none unless they cover all its subjects."""
    matching: list[Mute] = []
    for subject in subjects_of(finding) if mutes else ():
        if not (covering := _covering(mutes, _names(finding, subject), finding.app)):
            return ()
        matching += covering
    return tuple(dict.fromkeys(matching))


def mutes_of_item(item: Item, mutes: Sequence[Mute]) -> list[Mute]:
    """Return the mutes that cover an item of the review."""
    return _covering(mutes, {(item.check, item.subject)}, item.app)


def mark_of(failure: str, apps: Sequence[str], mutes: Sequence[Mute]) -> Mute | None:
    """Return the latest mute that marks a group of failures as handled in all its apps."""
    own = (it for it in mutes if all(it.covers(FAILURE, failure, app) for app in apps or [""]))
    return max(own, key=lambda each: each.changed_at, default=None)


def crowded_out(mute: Mute, lasting: Sequence[Mute]) -> list[Mute]:
    """Return the oldest marks of failures, which must end before a further one is made."""
    marks = [each for each in lasting if each.cause == mute.cause == FAILURE and each.id != mute.id]
    return sorted(marks, key=lambda each: each.changed_at, reverse=True)[HANDLED_MAX - 1 :]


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
    alerts: Iterable[Alert], findings: Iterable[Finding], mutes: Sequence[Mute]
) -> tuple[Alert, ...]:
    """Return alerts with ``is_muted``. ``findings`` are those that raised them."""
    if not mutes:
        return tuple(alerts)
    behind = by_alert(findings)
    return tuple(_marked(each, behind.get(each.key, ()), mutes) for each in alerts)


def _marked(alert: Alert, own: Sequence[Finding], mutes: Sequence[Mute]) -> Alert:
    if _covering(mutes, {(alert.kind, alert.subject)}, alert.app):
        return replace(alert, is_muted=True)
    loud = [each for each in own if not mutes_of(each, mutes)]
    if len(loud) == len(own):
        return alert
    if not loud:
        return replace(alert, is_muted=True)
    # The reason of an alert is that of its first finding, which may be the muted one.
    return replace(alert, reason=alert_reason(loud[0]))


def _names(finding: Finding, subject: str) -> set[_Name]:
    """Return the names under which a mute covers one subject of a finding."""
    names: set[_Name] = {(finding.cause, subject)}
    if finding.observation is None:  # it is shown in place of a branch's own finding
        names |= {(kind, subject) for kind in finding.cause.observed}
    # A queue without a consumer is only an effect of an instance that is down.
    is_effect = finding.cause is Cause.INSTANCE_NOT_RUNNING and finding.queue
    if not is_effect and (key := alert_of(finding)):
        names.add((key.kind, key.subject))
    return names


def _covering(mutes: Sequence[Mute], names: set[_Name], app: str | None) -> list[Mute]:
    return [each for each in mutes if any(each.covers(*name, app) for name in names)]
