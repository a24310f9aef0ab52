"""Rule: has a task stopped that came at fixed intervals?

A timer sends such a task: a beat, whatever its scheduler, or cron. Somebody may have switched it
off, or it may pause at night. So its end is no finding, but not all is known to be well.

It is a finding if several such tasks of an app stop together and none goes on, because a beat that
has died explains that best.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice, pairwise
from math import inf
from operator import attrgetter
from statistics import median
from typing import Final, NamedTuple

from cyme.base.text.words import duration, listed
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.case import STANDSTILL_S, cases_of
from cyme.watching.diagnosis.rules.findings import (
    LATELY_S,
    SHOWN_MAX,
    Basis,
    Cause,
    Evidence,
    Finding,
)
from cyme.watching.diagnosis.rules.inputs import Facts, NameFacts
from cyme.watching.diagnosis.rules.rule import Fallback, Question
from cyme.watching.diagnosis.rules.work.lost_work import IF_MEANT
from cyme.watching.ledger.baselines import DAY_S

#: So many of a name's latest tasks must have come at intervals of at least ``PERIOD_MIN_S`` seconds
#: that differ by at most ``JITTER_PART``.
TASKS_MIN: Final = 6
PERIOD_MIN_S: Final = 1.5
JITTER_PART: Final = 0.15

#: So many timed names must stop together for a finding.
TOGETHER_MIN: Final = 2

#: A name that has come back after a pause of so many seconds may rest at night.
NIGHT_S: Final = 6 * 3600.0


def periods_s(tasks: Iterable[SeenTask]) -> Mapping[str, float]:
    """Return the interval of each name whose latest tasks came as from a timer."""
    by_name: defaultdict[str, list[SeenTask]] = defaultdict(list)
    for task in tasks:
        if task.received_at is not None:
            by_name[task.name].append(task)
    frequent = (own for own in by_name.values() if len(own) >= TASKS_MIN)
    receipt = attrgetter("received_at")
    latest = (sorted(own, key=receipt, reverse=True)[:TASKS_MIN] for own in frequent)
    return {own[0].name: period_s for own in latest if (period_s := _period_s(own))}


def _period_s(tasks: Sequence[SeenTask]) -> float | None:
    period_s = even_gap_s(sorted(each.received_at or 0.0 for each in tasks))
    if period_s is None or any(each.parent or each.has_eta for each in tasks):
        return None
    # A backlog reaches its workers at an even pace too, but they are busy with it all the time.
    is_prompt = all(each.at - (each.received_at or 0.0) < period_s / 2 for each in tasks)
    return period_s if is_prompt else None


def even_gap_s(moments: Sequence[float]) -> float | None:
    """Return the time between some moments in their order, if they came as from a timer."""
    if len(moments) < TASKS_MIN:
        return None
    gaps_s = [later - at for at, later in pairwise(moments)]
    gap_s = median(gaps_s)
    is_even = all(abs(each - gap_s) <= JITTER_PART * gap_s for each in gaps_s)
    return gap_s if is_even and gap_s >= PERIOD_MIN_S else None


class _Timer(NamedTuple):
    """A name whose tasks have come at a fixed interval."""

    name: NameFacts
    period_s: float

    @property
    def arrived_at(self) -> float:
        return self.name.outcomes.arrived_at

    def overdue_s(self, facts: Facts) -> float:
        return facts.age(self.arrived_at) - 2 * self.period_s

    def past(self, facts: Facts) -> str:
        ago = duration(facts.age(self.arrived_at))
        return f"came every {duration(self.period_s)}, and last {ago} ago"


def stopped_timers(facts: Facts) -> Iterator[Question | Fallback]:
    """Yield a finding for the timers of an app that have stopped together, or else questions."""
    empty = {each.queue.name for each in cases_of(facts) if not (each.queue.depth or each.limited)}
    by_app: defaultdict[str, list[_Timer]] = defaultdict(list)
    for name in facts.each_name():
        if period_s := facts.timed.get(name.name) or _period_in_account(name):
            by_app[name.app].append(_Timer(name, period_s))
    for app, timers in by_app.items():
        heard = (it for it in timers if it.name.queue in empty and facts.missed_at <= it.arrived_at)
        overdue = [each for each in heard if each.overdue_s(facts) > STANDSTILL_S]
        if together := _stopped_together(facts, app, overdue, timers):
            yield Fallback(_finding(facts, together), partial(_has_stopped_tasks, app))
            continue
        for timer in (each for each in overdue if each.overdue_s(facts) < LATELY_S):
            yield Question(
                f"whether the beat or timer of {timer.name.name} has stopped (the task "
                f"{timer.past(facts)})",
                Basis(overdue=1),
            )


def _period_in_account(name: NameFacts) -> float | None:
    """Return the interval of a name whose tasks a busy broker has pushed out of the recent ones."""
    latest = name.outcomes.latest
    if latest is None or latest.parent or latest.has_eta:
        return None
    arrivals = (each for each in reversed(name.errors.periods) if each.work.arrived)
    periods = list(islice(arrivals, TASKS_MIN))
    if any(each.work.arrived > 1 for each in periods):
        return None
    period_s = even_gap_s([each.first_at for each in reversed(periods)])
    taken_s = name.outcomes.wait_s.usual.typical + name.outcomes.run_s.usual.typical
    return period_s if period_s and taken_s < period_s / 2 else None


def _stopped_together(
    facts: Facts, app: str, overdue: Sequence[_Timer], timers: Sequence[_Timer]
) -> list[_Timer]:
    """Return the timers that one event has stopped; none if that may be meant."""
    stopped_at = max((each.arrived_at for each in overdue), default=-inf)
    # Each of these has missed only runs that were due after the last run of any.
    together = [
        each
        for each in overdue
        if each.arrived_at + (1 + JITTER_PART) * each.period_s > stopped_at
        and each.name.name not in facts.switched_off
        and each.name.outcomes.longest_gap_s < NIGHT_S
    ]
    timed = facts.periodic | {each.name.name for each in timers}
    others = (each for each in facts.names if each.app == app and each.name in timed)
    last_at = max((each.outcomes.arrived_at for each in others), default=-inf)
    first_missed_at = max((each.arrived_at + each.period_s for each in together), default=inf)
    if len(together) < TOGETHER_MIN or last_at > first_missed_at:
        return []
    return together if facts.age(stopped_at) < DAY_S else []


def _has_stopped_tasks(app: str, finding: Finding) -> bool:
    return finding.cause is Cause.TASKS_STOPPED and finding.app == app


def _finding(facts: Facts, timers: Sequence[_Timer]) -> Finding:
    by_name = sorted(timers, key=lambda each: each.name.name)
    first = by_name[0].name
    return Finding(
        cause=Cause.TASKS_STOPPED,
        app=first.app,
        queue=first.queue,
        name=first.name,
        reason=f"{listed([each.name.name for each in by_name])} have stopped together, and no "
        "periodic task goes on: their beat has stopped or hangs.",
        evidence=tuple(Evidence(f"{it.name.name} {it.past(facts)}") for it in by_name[:SHOWN_MAX]),
        advice=f"Restart the beat. {IF_MEANT}",
        is_certain=False,
    )
