"""Rules: is a share of a task's runs revoked, ignored or held for later, which is new for it?

Expired tasks are a finding even without a baseline (``not_run``), and a rejection is an error
(``failures``).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from cyme.base.text.words import duration
from cyme.values import replace
from cyme.watching.accounts.evidence import Count
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.share_changes import LATEST_PERIODS, ShareChange, higher_share
from cyme.watching.accounts.work import Discard
from cyme.watching.diagnosis.rules.findings import LATELY_S, Basis, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Note, Question
from cyme.watching.diagnosis.rules.work.lost_work import IF_MEANT, PROVEN_S, LostWork, judged

REVOKED_ADVICE: Final = (
    "A worker discards each task whose id or stamp was revoked in the last three hours. Give each "
    "task a new id, and check what calls revoke()."
)


def discarded_tasks(facts: Facts) -> Iterator[Fallback]:
    for name in facts.each_name():
        if facts.age(name.errors.last_at) >= LATELY_S:
            continue
        latest = (each.work for each in name.errors.periods[-LATEST_PERIODS:])
        if any(each.revoked or each.ignored or each.held for each in latest):
            yield from _revoked(facts, name)
            yield from _ignored(facts, name)
            yield from _held(facts, name)


def _discarded(discard: Discard, period: Period) -> Count:
    discarded = period.work.discarded_as(discard)
    return Count(discarded, discarded + period.work.done)


def _revoked(facts: Facts, name: NameFacts) -> Iterator[Fallback]:
    if not name.revoked:
        return  # an operator has cancelled them
    change = higher_share(name.errors.periods, partial(_discarded, Discard.REVOKED))
    if change is None:
        return
    lost = _lost(facts, name, change, "are discarded as revoked", REVOKED_ADVICE)
    # To debounce, an application revokes tasks that wait at a worker, and lets the last one run.
    on_arrival = sum(each.received_at is None for each in name.revoked)
    may_debounce = 2 * on_arrival < len(name.revoked)
    if not (may_debounce and change.latest.misses):
        remedy = Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=name.revoked[-1].uuid)
        finding = replace(lost.finding, remedy=remedy)
        is_proven = lost.is_proven and not may_debounce
        yield from judged(facts, replace(lost, finding=finding, is_proven=is_proven))


def _ignored(facts: Facts, name: NameFacts) -> Iterator[Fallback]:
    change = higher_share(name.errors.periods, partial(_discarded, Discard.IGNORED))
    if change is not None:
        advice = "Check why the task raises Ignore, such as for a lock that nobody releases."
        yield from judged(facts, _lost(facts, name, change, "end as ignored", advice))


def _held(facts: Facts, name: NameFacts) -> Iterator[Fallback]:
    change = higher_share(name.errors.periods, lambda it: Count(it.work.held, it.work.arrived))
    if change is None:
        return
    own = (task for each in facts.workers for task in each.tasks if task.name == name.name)
    etas = [each.eta for each in own if each.eta]
    # A worker lists only some of its tasks.
    if (latest := name.outcomes.latest) and latest.due_at and not latest.is_over:
        etas.append(latest.due_at)
    left_s = max(etas, default=facts.now) - facts.now
    if left_s < LATELY_S:
        return
    fate = f"are held for an ETA up to {duration(left_s)} away"
    lost = _lost(facts, name, change, fate, "Check the sender's countdown, clock and time zone.")
    lost = replace(lost, finding=replace(lost.finding, cause=Cause.TASKS_POSTPONED))
    for each in judged(facts, lost):
        if isinstance(each.statement, Note):
            text = f"whether it is meant that {each.statement.text}"
            yield replace(each, statement=Question(text, Basis(postponed=int(change.count.hits))))
        else:
            yield each


def _lost(facts: Facts, name: NameFacts, change: ShareChange, fate: str, advice: str) -> LostWork:
    count = change.count
    baseline = change.baseline
    seen = (
        f"{count.hits:.0f} of {count.runs:.0f} in the last {duration(facts.age(change.since))}; "
        f"before, {baseline.hits:.0f} of {baseline.runs:.0f}"
    )
    finding = Finding(
        cause=Cause.TASKS_DISCARDED,
        app=name.app,
        queue=name.queue,
        name=name.name,
        reason=f"{count.rate:.0%} of the tasks of {name.name} {fate}, up from {baseline.rate:.0%}.",
        evidence=(Evidence(seen),),
        advice=f"{advice} {IF_MEANT}",
    )
    return LostWork(
        finding=finding,
        usual_until=change.usual_until,
        since=change.since,
        baseline_s=change.baseline_s,
        is_proven=change.is_decisive(PROVEN_S) and not (change.is_surplus or change.has_precedent),
    )
