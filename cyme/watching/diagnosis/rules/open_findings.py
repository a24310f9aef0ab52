"""Keeps the findings of a broker open for as long as their faults last.

The event leader passes each diagnosis through here, whoever asked for it. So a command, the page
and the alerts see a finding open and close at the same moment.

Laws:

* a finding that a rule gives is open, and keeps the time at which it opened;
* it closes only on evidence. What could not be checked closes nothing;
* the catalogue names the evidence that closes a finding of each cause;
* a fresh finding that stops the same queue replaces it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec import Struct

from cyme.models.catalogue import Ends
from cyme.values import replace
from cyme.watching.diagnosis.rules.case import MINUTE_S, Case
from cyme.watching.diagnosis.rules.effects import GENERAL, without_effects
from cyme.watching.diagnosis.rules.findings import (
    Diagnosis,
    Finding,
    stops_a_queue,
    subjects_of,
    together,
)
from cyme.watching.diagnosis.rules.inputs import Facts
from cyme.watching.diagnosis.rules.silence import rests_on_gap


class _Open(Struct, frozen=True):
    """A finding as its rule gave it last, at ``seen_at``.

    Attributes:
        answered: Those of its workers that answered then.
        is_of_outage: Whether the broker could not be used then.
    """

    finding: Finding
    seen_at: float
    answered: frozenset[str]
    is_of_outage: bool

    def aged(self, now: float) -> Finding:
        more_s = max(0.0, now - self.seen_at)
        evidence = (replace(each, age_s=each.age_s + more_s) for each in self.finding.evidence)
        return replace(self.finding, evidence=tuple(evidence))


class OpenFindings:
    """The open findings of one broker. ``queues`` are those of a question; None for all."""

    def __init__(self) -> None:
        self._open: list[_Open] = []

    def all(self) -> list[Finding]:
        return [each.finding for each in self._open]

    def unchecked(self, queues: Collection[str] | None, now: float) -> tuple[Finding, ...]:
        """Return the open findings of a question whose facts did not come in time."""
        return tuple(each.aged(now) for each in self._open if _is_asked(each.finding, queues))

    def after(self, fresh: Diagnosis, facts: Facts, queues: Collection[str] | None) -> Diagnosis:
        """Open and close findings by a fresh diagnosis, and return it with all that are open."""
        findings = self._with_opening_times(fresh, facts.now)
        keys = set(map(_key, findings))
        missed = [each for each in self._open if _key(each.finding) not in keys]
        unasked = [each for each in missed if not _is_asked(each.finding, queues)]
        asked = (each for each in missed if _is_asked(each.finding, queues))
        lasting = [each for each in asked if _lasts(each, facts, findings)]

        kept = Diagnosis(findings=tuple(each.aged(facts.now) for each in lasting))
        whole = without_effects(together([replace(fresh, findings=findings), kept]))

        # A finding that is only the effect of another one is not shown, and does not stay open.
        shown = set(map(_key, whole.findings))
        candidates = [*_seen_now(findings, facts), *lasting]
        self._open = [each for each in candidates if _key(each.finding) in shown]
        self._open += unasked
        if not facts.failure:
            self._open = [each for each in self._open if not each.is_of_outage]
        return whole

    def _with_opening_times(self, fresh: Diagnosis, now: float) -> tuple[Finding, ...]:
        opened_at = {_key(each.finding): each.finding.since for each in self._open}
        return tuple(replace(it, since=opened_at.get(_key(it), now)) for it in fresh.findings)


def _seen_now(findings: Sequence[Finding], facts: Facts) -> Iterator[_Open]:
    answered = frozenset(each.instance for each in facts.workers if each.answer is not None)
    for each in findings:
        yield _Open(each, facts.now, answered.intersection(each.instances), bool(facts.failure))


def _key(finding: Finding) -> object:
    return finding.cause, finding.app, finding.queue, subjects_of(finding)


def _is_asked(finding: Finding, queues: Collection[str] | None) -> bool:
    return queues is None or finding.queue in queues


def _lasts(earlier: _Open, facts: Facts, fresh: Collection[Finding]) -> bool:
    """Return whether a finding stays open although its rule has not given it this time."""
    finding = earlier.finding
    if earlier.is_of_outage or _is_replaced(finding, fresh):
        return False
    awaited = (it for it in facts.workers if it.is_asked or not it.is_heard)
    silent = {it.instance for it in awaited if it.runs and not (it.answer or it.is_silent)}
    if facts.failure or silent & earlier.answered:
        return True
    queue = next((each for each in facts.queues if each.name == finding.queue), None)
    if queue is None or queue.is_missing or not stops_a_queue(finding.cause):
        return rests_on_gap(facts, finding)
    case = Case.of(facts, queue)
    return bool(case.waiting and rests_on_gap(facts, finding)) or not _has_recovered(earlier, case)


def _is_replaced(finding: Finding, fresh: Collection[Finding]) -> bool:
    """Return whether another cause stops its queue now. A general one replaces no named one."""
    others = [it.cause for it in fresh if finding.queue and it.queue == finding.queue]
    named = (cause for cause in others if finding.cause in GENERAL or cause not in GENERAL)
    return stops_a_queue(finding.cause) and any(map(stops_a_queue, named))


def _has_recovered(earlier: _Open, case: Case) -> bool:
    if case.queue.depth is None:
        return _has_moved(case, earlier.seen_at)
    match earlier.finding.cause.entry.ends:
        case Ends.WHEN_WORK_MOVES:
            return not case.waiting or _has_moved(case, earlier.seen_at)
        case Ends.WHEN_QUEUE_DRAINS:
            backlog = case.progress.backlog
            is_small = 2 * case.waiting <= case.per_minute and not backlog.has_grown(MINUTE_S)
            return is_small or backlog.is_shrinking
        case Ends.WHEN_ITS_TASKS_MOVE:
            reserved = {task.uuid for worker in case.running for task in worker.waiting}
            return not reserved.issuperset(earlier.finding.tasks)
    return True


def _has_moved(case: Case, since: float) -> bool:
    """Return whether a task of a queue has begun or ended since a moment."""
    began = (task.began_at for it in case.running for task in it.active if case.came_by(task))
    return case.idle_s < case.facts.age(since) or any((each or 0.0) > since for each in began)
