"""Rules: has a steady task stopped arriving, while its parent or its neighbours go on?

The *parent* of a task sends it. Its *neighbours* are the busiest tasks of its app that neither a
task nor a timer sends, so they show whether the application is in use.

Laws:

* a task has not stopped if the missing ones may wait somewhere, or their events may be missing;
* a task that is mostly sent by its parents is compared only with them;
* a task that began after its neighbours, or came from a backlog, may be a batch that has finished.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from heapq import nlargest
from math import expm1
from typing import Final

from msgspec import Struct

from cyme.base.text.words import duration, listed
from cyme.values import replace
from cyme.watching.accounts.arrivals import Arrivals, last_arrival_at
from cyme.watching.accounts.evidence import DECISIVE, Count, has_stopped
from cyme.watching.accounts.periods import FINE_PERIODS, Period
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.share_changes import LATEST_PERIODS, ShareChange, higher_share
from cyme.watching.diagnosis.rules.case import MINUTE_S, STANDSTILL_S, Case, cases_of
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts
from cyme.watching.diagnosis.rules.remedies import RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback
from cyme.watching.diagnosis.rules.work.discarded import REVOKED_ADVICE
from cyme.watching.diagnosis.rules.work.lost_work import (
    HOUR_S,
    IF_MEANT,
    PROVEN_S,
    LostWork,
    judged,
)
from cyme.watching.ledger.baselines import DAY_S, FACTOR

#: A parent has stopped sending a task if it sends at most this part of the usual number.
REST_PART: Final = 0.2

#: A steady task has arrived so often, over at least ``PROVEN_S``.
ARRIVALS_MIN: Final = 30

#: The usual rate is that of so many seconds. A task with a shorter past raises no alert.
BASELINE_S: Final = 1800.0

#: Without a parent, an absence is a finding after so many seconds.
ABSENT_S: Final = 90.0

#: A task that has come for so many seconds is no batch, whenever it began.
BATCH_S_MAX: Final = 12 * HOUR_S

#: A task came from a backlog if it usually waited longer than it ran, and at least so many seconds.
BACKLOG_WAIT_S: Final = 0.05

#: A neighbour counts if so many of its tasks were expected. It goes on if this part has come.
EXPECTED_MIN: Final = 10
GOING_PART: Final = 0.6
NEIGHBOURS_MAX: Final = 10


class _App(Struct, frozen=True, dict=True):
    """The tasks of one app, also those in queues that the question is not about."""

    facts: Facts
    records: Sequence[Account]

    @property
    def heard_since(self) -> float:
        return max(self.facts.missed_at, self.facts.dropped_at)

    @cached_property
    def cases(self) -> Mapping[str, Case]:
        return {each.queue.name: each for each in cases_of(self.facts)}

    @cached_property
    def parents(self) -> Mapping[str, Sequence[Account]]:
        parents: dict[str, list[Account]] = {}
        for record in self.records:
            self.facts.give_way()
            for child in {name for each in record.periods for name in each.work.sent}:
                parents.setdefault(child, []).append(record)
        return parents

    @cached_property
    def neighbours(self) -> Mapping[str, Arrivals]:
        roots = (each for each in self.records if each.name and not self._follows(each))
        untimed = (each for each in roots if not self.is_timed(each.name))
        busiest = nlargest(NEIGHBOURS_MAX, untimed, key=self._activity)
        return {each.name: Arrivals.of(each) for each in busiest}

    def controls(self, record: Account) -> Mapping[str, Arrivals]:
        """Return the tasks whose arrivals show whether those of a name should go on."""
        if not self._follows(record):
            return self.neighbours
        parents = (each for each in self.parents[record.name] if not self.polls(each))
        working = (it for it in parents if any(p.succeeded for p in it.periods[-LATEST_PERIODS:]))
        return {each.name: Arrivals.of(each) for each in working}

    def _follows(self, record: Account) -> bool:
        sent = sum(_sent(record.name, each.periods) for each in self.parents.get(record.name, ()))
        return sent > 0 and 2 * sent >= sum(each.work.arrived for each in record.periods)

    def polls(self, record: Account) -> bool:
        """Return whether a task runs on when there is no work for it to send."""
        sends_itself = any(each is record for each in self.parents.get(record.name, ()))
        return sends_itself or self.is_timed(record.name)

    def _activity(self, record: Account) -> float:
        """Return the recent periods per second. Unlike a count of tasks, that favours no batch."""
        latest = record.periods[-FINE_PERIODS:]
        return len(latest) / max(LATELY_S, self.facts.age(latest[0].first_at))

    def is_timed(self, name: str) -> bool:
        facts = self.facts
        return name in facts.periodic or name in facts.timed or name in facts.switched_off

    def may_hide(self, name: NameFacts, missing: float) -> bool:
        """Return whether some missing tasks may wait in a queue, or run without events."""
        queues = {name.queue, *name.errors.queues}
        cases = [self.cases[each] for each in queues if each in self.cases]
        cases = cases or list(self.cases.values())  # a plain worker names no queue
        is_unasked = any(
            each in self.facts.workers_by_queue for each in queues.difference(self.cases)
        )
        if is_unasked or not cases or any(map(_is_opaque, cases)):
            return True
        waiting = sum((it.queue.depth or 0) + (it.queue.hidden or 0) + it.limited for it in cases)
        return waiting >= missing / 2


def _sent(child: str, periods: Iterable[Period]) -> int:
    return sum(each.work.sent[child].tasks for each in periods if child in each.work.sent)


def _is_opaque(case: Case) -> bool:
    is_heard = all(each.is_heard for each in case.consuming) and not case.unmanaged
    return case.queue.is_paused or case.queue.depth is None or not is_heard


def stopped_tasks(facts: Facts) -> Iterator[Fallback]:
    apps = {
        app: _App(facts, records)
        for app, records in facts.records.items()
        if any(facts.age(each.last_at) < LATELY_S for each in records)
    }
    for name in (each for each in facts.each_name() if each.app in apps):
        app = apps[name.app]
        changes = (_unsent(app, name, each) for each in app.parents.get(name.name, ()))
        unsent = max(filter(None, changes), key=lambda it: it.is_proven, default=None)
        if lost := unsent or _absent(app, name):
            yield from judged(facts, _with_unnamed_revokes(app, name, lost))


def _finding(name: NameFacts, reason: str, seen: str, advice: str) -> Finding:
    return Finding(
        cause=Cause.TASKS_STOPPED,
        app=name.app,
        queue=name.queue,
        name=name.name,
        reason=reason,
        evidence=(Evidence(seen),),
        advice=f"{advice} {IF_MEANT}",
        is_certain=False,
    )


def _with_unnamed_revokes(app: _App, name: NameFacts, lost: LostWork) -> LostWork:
    """A plain worker does not name a task that it discards, so that task seems not to arrive."""
    unnamed = (period for each in app.records if not each.name for period in each.periods)
    revoked = sum(each.work.revoked for each in unnamed if each.first_at > lost.usual_until)
    if revoked < EXPECTED_MIN:
        return lost
    seen = f"workers have since discarded {revoked} revoked tasks, which may be {name.name}"
    evidence = (*lost.finding.evidence, Evidence(seen))
    return replace(lost, finding=replace(lost.finding, evidence=evidence, advice=REVOKED_ADVICE))


# --- the parent goes on --------------------------------------------------------------------------


def _unsent(app: _App, name: NameFacts, parent: Account) -> LostWork | None:
    facts = app.facts
    if parent.name == name.name or facts.age(parent.last_at) >= LATELY_S:
        return None
    change = higher_share(parent.periods, partial(_runs_without, name.name))
    if change is None or facts.age(change.since) < STANDSTILL_S or change.is_surplus:
        return None
    usual = change.baseline.complement.rate
    missing = usual * change.count.runs - change.count.misses
    if app.may_hide(name, missing) or _unmatched(facts, name, change) >= missing / 2:
        return None
    is_stopped = change.latest.complement.rate <= REST_PART * usual
    polls = app.polls(parent)
    may_be_finished = change.has_precedent or (polls and change.baseline_s < BATCH_S_MAX)
    is_decisive = change.is_decisive(PROVEN_S, app.heard_since)
    return LostWork(
        finding=_unsent_finding(facts, name, parent, change),
        usual_until=change.usual_until,
        since=change.since,
        baseline_s=change.baseline_s,
        is_proven=is_stopped and is_decisive and not may_be_finished,
    )


def _unmatched(facts: Facts, name: NameFacts, change: ShareChange) -> float:
    """Return how many tasks have come without this parent, beyond twice the usual number.

    Another program may send them now, or they have waited until their parents were forgotten.
    """
    arrivals = Arrivals.of(name.errors)
    before = arrivals.between(change.usual_until - change.baseline_s, change.usual_until)
    before -= _sent(name.name, (each.period for each in change.before))
    after = arrivals.between(change.since, facts.now)
    after -= _sent(name.name, (each.period for each in change.after))
    usual_per_s = max(0.0, before) / max(1.0, change.baseline_s)
    return after - 2 * usual_per_s * facts.age(change.since)


def _runs_without(child: str, period: Period) -> Count:
    work = period.work
    senders = sum(work.sent[child].runs[:1]) if child in work.sent else 0
    return Count(work.done - senders, work.done)


def _unsent_finding(facts: Facts, name: NameFacts, parent: Account, change: ShareChange) -> Finding:
    senders = change.count.complement
    share = f"{senders.rate:.0%}" if senders.hits else "none"
    finding = _finding(
        name,
        f"{name.name} followed {change.baseline.complement.rate:.0%} of the runs of {parent.name}, "
        f"and now follows {share}.",
        f"{parent.name} has succeeded {change.count.hits:.0f} times without it in the last "
        f"{duration(facts.age(change.since))}",
        f"Check whether {parent.name} catches an error and returns early, and check the route of "
        f"{name.name}.",
    )
    workers = [it for it in facts.workers if it.app == name.app and it.queues & parent.queues]
    return replace(finding, remedy=workers[0].remedy(RemedyAction.LOGS) if workers else None)


# --- the neighbours go on ------------------------------------------------------------------------


def _absent(app: _App, name: NameFacts) -> LostWork | None:
    facts = app.facts
    last_at = last_arrival_at(name.errors)
    absent_s = facts.age(max(last_at, app.heard_since))
    if absent_s < STANDSTILL_S or facts.age(last_at) >= DAY_S or app.is_timed(name.name):
        return None
    own = Arrivals.of(name.errors)
    if own.totals[-1] < ARRIVALS_MIN or own.span_s < PROVEN_S:
        return None
    gap_s = own.longest_gap_s(since=last_at - DAY_S)
    if absent_s < FACTOR * gap_s or _came_from_backlog(name):
        return None

    # Each second is a trial, and one with an arrival is a hit.
    baseline_s = min(own.span_s, BASELINE_S)
    per_s = own.per_s(last_at - baseline_s, last_at)
    baseline = Count(baseline_s * -expm1(-per_s), baseline_s)
    if not has_stopped(absent_s, baseline, DECISIVE * len(app.records)):
        return None
    going = _going_on(app, name, last_at, baseline_s)
    if not going or app.may_hide(name, missing=per_s * absent_s):
        return None

    began_later = own.first_at - min(it.first_at for it in going.values()) > FACTOR * gap_s
    may_be_batch = (began_later or _came_evenly(name)) and own.span_s < BATCH_S_MAX
    finding = _finding(
        name,
        f"{name.name} has stopped: it came {_rate_text(per_s)}, and none has arrived for "
        f"{duration(facts.age(last_at))}.",
        f"other tasks arrive as before: {listed(sorted(going))}",
        "Check the program that sends it, and that program's connection to the broker.",
    )
    return LostWork(
        finding=replace(finding, may_pass=own.span_s < BASELINE_S),
        usual_until=last_at,
        since=last_at + gap_s,
        baseline_s=own.span_s,
        is_proven=absent_s >= ABSENT_S and not may_be_batch,
    )


def _going_on(
    app: _App, name: NameFacts, stopped_at: float, baseline_s: float
) -> dict[str, Arrivals]:
    """Return the controls that have kept their rates; none unless at least half of them have."""
    now = app.facts.now
    since = max(stopped_at, app.heard_since)
    goes_on = {}
    controls = app.controls(name.errors)
    for other, arrivals in controls.items():
        usual = arrivals.per_s(stopped_at - baseline_s, stopped_at)
        if other != name.name and usual * min(baseline_s, now - since) >= EXPECTED_MIN:
            goes_on[other] = arrivals.per_s(since, now) >= GOING_PART * usual
    going = {each: controls[each] for each in goes_on if goes_on[each]}
    return going if 2 * len(going) >= len(goes_on) else {}


def _came_from_backlog(name: NameFacts) -> bool:
    stats = name.outcomes
    return stats.wait_s.usual.typical > max(BACKLOG_WAIT_S, stats.run_s.usual.typical)


def _came_evenly(name: NameFacts) -> bool:
    """Return whether a loop has sent the tasks. Independent senders leave some longer gaps."""
    stats = name.outcomes
    return stats.longest_gap_s * stats.arrivals < 2 * (stats.arrived_at - stats.first_at)


def _rate_text(per_s: float) -> str:
    if per_s * MINUTE_S >= EXPECTED_MIN:
        return f"{per_s * MINUTE_S:.0f} times a minute"
    return f"about every {duration(1 / per_s)}"
