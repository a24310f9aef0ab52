"""Decides what the diagnosis says about work that is left undone without an error.

Laws:

* a change is a note until it is proven, so Cyme does not say that all is well meanwhile;
* a change that came with a release may be meant. It stays a note, and the release has its verdict;
* each change becomes the usual state: a note after ten minutes, one of a release after an hour, and
  a finding once it has lasted as long as its baseline, between an hour and a day. Old periods
  are coarse, so each of these may take about twice as long.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, Rollout
from cyme.watching.diagnosis.rules.rule import Fallback, Note
from cyme.watching.ledger.baselines import DAY_S

HOUR_S: Final = 3600.0

#: A shorter change may be a burst.
PROVEN_S: Final = 45.0

#: The effect of a release may show so many seconds outside of its rollout.
ROLLOUT_MARGIN_S: Final = 60.0

IF_MEANT: Final = "If the change is meant, mute this finding."


class LostWork(Struct, frozen=True, kw_only=True):
    """A change that happened between ``usual_until`` and ``since``, and its finding if proven."""

    finding: Finding
    usual_until: float
    since: float
    baseline_s: float
    is_proven: bool


def judged(facts: Facts, lost: LostWork) -> Iterator[Fallback]:
    """Yield the statement about a change, unless that has become usual."""
    finding = lost.finding
    clause = finding.reason.removesuffix(".")
    statement: Finding | Note
    if rollout := _rollout_of(facts, lost):
        statement = Note(f"{clause} (since release {rollout.title})", may_be_loss=True)
        lifetime_s = HOUR_S
    elif lost.is_proven:
        statement = finding
        lifetime_s = min(max(HOUR_S, lost.baseline_s), DAY_S)
    else:
        statement = Note(clause, may_be_loss=True)
        lifetime_s = LATELY_S
    if facts.age(lost.since) < lifetime_s:
        yield Fallback(statement, lambda it: _explains(it, finding))


def _rollout_of(facts: Facts, lost: LostWork) -> Rollout | None:
    earliest = lost.usual_until - ROLLOUT_MARGIN_S
    latest = lost.since + ROLLOUT_MARGIN_S
    rollouts = facts.rollouts.get(lost.finding.app, ())
    return next((it for it in rollouts if it.began_at <= latest and earliest <= it.ended_at), None)


def _explains(other: Finding, finding: Finding) -> bool:
    drops_messages = other.cause in {Cause.MESSAGE_REFUSED, Cause.BROKER_DROPS}
    return other.name == finding.name or (drops_messages and other.queue == finding.queue)
