"""Rules: does work come in faster than it goes out?

A backlog needs minutes to become a finding, because a busy minute is no fault. Until then, work
that piles up no longer proves health. Task events show its past at the first question.

Laws:

* work piles up if its peak has risen in two periods in a row, by similar amounts. So neither a
  burst nor tasks that end in groups hide or feign a rise;
* the time before the events are complete, and a depth between two polls that differ, do not count;
* the runs of one name count even with free slots, if they are periodic or take unusually long.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final

from cyme.base.text.words import duration
from cyme.models.inspection import HeldTask
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.case import PASSING_S, STALLED_AFTER_S, STANDSTILL_S, Case
from cyme.watching.diagnosis.rules.findings import ASK_AGAIN, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.holding import hangs
from cyme.watching.diagnosis.rules.inputs import Facts, Pile
from cyme.watching.diagnosis.rules.rule import Doubt, Note
from cyme.watching.ledger.recent_tasks import ENDED_MAX

#: The lengths of the periods that are compared, in seconds.
PERIODS_S: Final = (10, 15, 20, 40, 80)

#: Two rises are similar if one is at most this many times the other.
SIMILAR: Final = 4

#: Fewer tasks are no pile.
TASKS_MIN: Final = 3

#: The causes that name a task which takes the slots.
_OF_SLOTS: Final = frozenset(
    {Cause.TASK_HANGS, Cause.TASK_SLOWER, Cause.TASK_FLOODS, Cause.SLOTS_BUSY}
)

#: When a task was received, and when it no longer counted; None if it still does.
_Span = tuple[float, float | None]


def complete_s(facts: Facts, tasks: Iterable[SeenTask]) -> float:
    """Return for how many seconds the recent tasks of a broker have been all of its tasks."""
    ends = [each.heard_at for each in tasks if each.is_over]
    return facts.age(max(facts.missed_at, min(ends)) if len(ends) >= ENDED_MAX else facts.missed_at)


def of_queue(
    case: Case, tasks: Iterable[SeenTask], polled: Sequence[tuple[float, int]], known_s: float
) -> Pile | None:
    """Return the rise of a queue's waiting tasks.

    Args:
        polled: The ages in seconds and the depths of its polls, the oldest first.
    """
    if case.waiting < TASKS_MIN:
        return None
    reserved = {task.uuid for each in case.running for task in each.waiting}
    at_workers = _counter(case.facts, _spans(tasks, reserved, lambda it: it.started_at))
    looks = [*polled, (0.0, case.queue.depth or 0)]
    depths = {round(age_s): depth for age_s, depth in looks}
    for (earlier_s, depth), (later_s, later) in pairwise(looks):
        if depth == later:
            ages = range(round(later_s), min(round(earlier_s), 3 * PERIODS_S[-1]))
            depths |= dict.fromkeys(ages, depth)
    return _pile(lambda age: depths[age] + at_workers(age) if age in depths else None, known_s)


def of_names(facts: Facts, tasks: Sequence[SeenTask], known_s: float) -> Iterator[tuple[str, Pile]]:
    """Yield the rise of the unfinished runs of each name that should not overlap so often."""
    held: defaultdict[str, list[HeldTask]] = defaultdict(list)
    for task in (task for each in facts.workers if each.runs for task in each.due):
        held[task.name].append(task)
    for name, own in sorted(held.items()):
        if len(own) >= TASKS_MIN and (
            name in facts.periodic or any(hangs(facts, each, least_s=STANDSTILL_S) for each in own)
        ):
            named = (each for each in tasks if each.name == name)
            spans = _spans(named, {each.uuid for each in own}, lambda it: it.ended_at)
            if pile := _pile(_counter(facts, spans), known_s):
                yield name, pile


def _spans(
    tasks: Iterable[SeenTask], held: Collection[str], until: Callable[[SeenTask], float | None]
) -> list[_Span]:
    return [
        (each.received_at, None if each.uuid in held else until(each) or each.at)
        for each in tasks
        if each.received_at is not None and not each.has_eta
    ]


def _counter(facts: Facts, spans: Sequence[_Span]) -> Callable[[int], int]:
    """Return a function that counts the spans which were open some seconds ago."""
    begins = sorted(it for it, _ in spans)
    ends = sorted(it for _, it in spans if it is not None)
    return lambda age: bisect_right(begins, facts.now - age) - bisect_right(ends, facts.now - age)


def _pile(count_at: Callable[[int], int | None], known_s: float) -> Pile | None:
    counts = [count_at(age) for age in range(int(min(known_s, 3 * PERIODS_S[-1])))]
    for period_s in (each for each in PERIODS_S if 3 * each <= len(counts)):
        periods = (counts[at : at + period_s] for at in range(0, 3 * period_s, period_s))
        last, middle, first = (
            max((it for it in each if it is not None), default=-1) for each in periods
        )
        least, most = sorted((middle - first, last - middle))
        if first >= 0 and 0 < most <= SIMILAR * least:
            return Pile(before=first, ago_s=2.0 * period_s, now=last)
    return None


def piling_queue(case: Case) -> Doubt | Note | None:
    """Return the doubt about a backlog that rises. A batch or a small one is only a note."""
    pile = case.progress.pile
    queue = case.queue
    if case.is_overloaded and case.is_taking_batch and not case.may_grow:
        return _batch(case)
    is_backlog = case.waiting > case.slots and (queue.depth or case.waited_s >= STALLED_AFTER_S)
    # The scaler answers a rise with more workers, and a deploy judges it by itself.
    if pile is None or not is_backlog or case.is_passing or case.may_grow or queue.release:
        return None
    if case.progress.backlog.falls(PERIODS_S[0]):
        return None  # its peak has passed
    if (age_s := case.facts.age(case.progress.backlog.since)) >= PASSING_S:
        return Note(f"{queue.name} has had a backlog for {duration(age_s)} ({case.waiting} wait)")
    if case.would_drain:
        return _batch(case)
    return Doubt(f"whether the workers of {queue.name} keep up ({_rise(pile, 'tasks wait')})")


def _batch(case: Case) -> Note:
    return Note(
        f"the backlog of {case.queue.name} has grown to {case.waiting} tasks, which may be a batch"
    )


def piling_names(facts: Facts) -> Iterator[Doubt]:
    """Yield a doubt for each name whose runs pile up."""
    for name, pile in facts.piles.items():
        yield Doubt(f"whether the runs of {name} pile up ({_rise(pile, 'are unfinished')})")


def _rise(pile: Pile, what: str) -> str:
    return f"{pile.now} {what}, up from {pile.before} in {duration(pile.ago_s)}; {ASK_AGAIN}"


def with_schedule(facts: Facts, finding: Finding) -> Finding:
    """Add that a schedule sends the task which fills the slots, and how to keep its runs apart."""
    if finding.cause not in _OF_SLOTS or finding.name not in facts.periodic:
        return finding
    held = (task for each in facts.workers if each.runs for task in each.due)
    count = sum(it.name == finding.name for it in held)
    if count <= 1:
        return finding
    seen = Evidence(f"a schedule sends {finding.name}, and {count} of its runs are unfinished")
    advice = (
        "So that runs do not pile up, give the schedule overlap=skip, or an entry of beat the "
        "option 'expires'."
    )
    return replace(
        finding, evidence=(seen, *finding.evidence), advice=f"{finding.advice} {advice}".strip()
    )
