"""Rule: has a task stopped that came at fixed intervals?

A timer sends such a task: a beat, whatever its scheduler, or cron. Somebody may have switched it
off, or it may pause at night. So its end is no finding, but not all is known to be well.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import nlargest
from itertools import pairwise
from statistics import median
from typing import Final

from cyme.features.diagnosis.rules.case import STANDSTILL_S, cases_of
from cyme.features.diagnosis.rules.findings import LATELY_S, Basis
from cyme.features.diagnosis.rules.inputs import Facts
from cyme.features.diagnosis.rules.rule import Question
from cyme.monitoring.recent_tasks import SeenTask
from cyme.text.words import duration

#: So many of a name's latest tasks must have come at intervals of at least ``PERIOD_MIN_S`` seconds
#: that differ by at most ``JITTER_PART``.
TASKS_MIN: Final = 6
PERIOD_MIN_S: Final = 1.5
JITTER_PART: Final = 0.15


def periods_s(tasks: Iterable[SeenTask]) -> Mapping[str, float]:
    """Return the interval of each name whose latest tasks came as from a timer."""
    by_name: defaultdict[str, list[SeenTask]] = defaultdict(list)
    for task in (each for each in tasks if each.received_at is not None):
        by_name[task.name].append(task)
    latest = (nlargest(TASKS_MIN, own, lambda it: it.received_at or 0) for own in by_name.values())
    return {own[0].name: period_s for own in latest if (period_s := _period_s(own))}


def _period_s(tasks: Sequence[SeenTask]) -> float | None:
    if len(tasks) < TASKS_MIN or any(each.parent or each.has_eta for each in tasks):
        return None
    gaps_s = [later - at for later, at in pairwise(each.received_at or 0.0 for each in tasks)]
    period_s = median(gaps_s)
    is_even = all(abs(each - period_s) <= JITTER_PART * period_s for each in gaps_s)
    # A backlog reaches its workers at an even pace too, but they are busy with it all the time.
    is_prompt = all(each.at - (each.received_at or 0.0) < period_s / 2 for each in tasks)
    return period_s if is_even and is_prompt and period_s >= PERIOD_MIN_S else None


def stopped_timers(facts: Facts) -> Iterator[Question]:
    """Yield a question for each timed name that is overdue, and does not wait in its queue."""
    cases = cases_of(facts)
    empty = {each.queue.name for each in cases if not (each.queue.depth or each.limited)}
    for name in facts.names:
        period_s = facts.timed.get(name.name)
        arrived_at = name.outcomes.arrived_at
        if period_s is None or name.queue not in empty or facts.missed_at > arrived_at:
            continue
        if STANDSTILL_S < facts.age(arrived_at) - 2 * period_s < LATELY_S:
            yield Question(
                f"whether the beat or timer of {name.name} has stopped (the task came every "
                f"{duration(period_s)}, and last {duration(facts.age(arrived_at))} ago)",
                Basis(overdue=1),
            )
