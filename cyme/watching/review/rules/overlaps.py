"""Check: does a periodic task start again while its last run goes on?"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from shlex import quote
from typing import Final

from cyme.base.text.words import duration
from cyme.watching.diagnosis.rules.timed import TASKS_MIN, even_gap_s
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewFacts, Run
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Fine, Statement, rounded_up

#: So many of the latest runs are compared, and so many of those must overlap.
RUNS_MAX: Final = 20
OVERLAPS_MIN: Final = 2

#: A run that finds a lock taken ends at once. One that works lasts this part of the period.
WORKING_PART: Final = 0.25


def overlapping(_facts: ReviewFacts, task: ReviewedTask) -> Statement:
    runs = [each for each in task.runs if each.is_first][-RUNS_MAX:]
    period_s = task.entry.period_s if task.entry else _latest_timer_s(runs)
    if period_s is None:
        return Fine()
    working = [each for each in runs if each.run_s >= WORKING_PART * period_s]
    overlaps = sum(_overlap(*pair) for pair in pairwise(working))
    longest_s = max((each.run_s for each in runs), default=0.0)
    if overlaps < OVERLAPS_MIN or longest_s <= period_s:
        return Fine()
    return _item(task, period_s, longest_s, f"{overlaps} of its last {len(runs)} runs")


def _latest_timer_s(runs: Sequence[Run]) -> float | None:
    """A restart of beat leaves one uneven gap. An earlier period holds while the runs overlap."""
    if not any(_overlap(*pair) for pair in pairwise(runs[-3:])):
        return _timer_s(runs)
    periods_s = (_timer_s(runs[:end]) for end in range(len(runs), TASKS_MIN - 1, -1))
    return next(filter(None, periods_s), None)


def _timer_s(runs: Sequence[Run]) -> float | None:
    """Return the period of runs that came as from a timer, and not from a backlog or a loop."""
    latest = runs[-TASKS_MIN:]
    period_s = even_gap_s([each.received_at for each in latest])
    if period_s is None or len({each.call for each in latest}) > 1:
        return None
    waits_s = (each.started_at - each.received_at for each in latest if each.started_at)
    return period_s if max(waits_s, default=0.0) < period_s / 2 else None


def _overlap(earlier: Run, later: Run) -> bool:
    return earlier.call == later.call and (later.started_at or 0.0) < (earlier.ended_at or 0.0)


def _item(task: ReviewedTask, period_s: float, longest_s: float, overlaps: str) -> Item:
    seconds = rounded_up(1.5 * longest_s)
    # An interval in the place of a crontab would also run at the hours that the crontab leaves out.
    cure = ""
    advice = f"Let its schedule leave at least {duration(seconds)} between two runs."
    if task.entry and task.entry.schedule:
        cure = f"cyme set schedule {quote(task.entry.schedule)} -a {task.app} every={seconds}"
        advice = "That gives its schedule a longer interval."
    elif task.entry and task.entry.is_interval:
        cure = f'"schedule": {seconds},'
        advice = "Give its entry in beat_schedule that interval."
    return Item(
        check=Check.PERIODIC_OVERLAP,
        app=task.app,
        subject=task.name,
        reason=f"{task.name} comes every {duration(period_s)}, and runs for up to "
        f"{duration(longest_s)}.",
        evidence=(f"{overlaps} began before the one before had ended.",),
        distance="Two runs already work on the same data, and each takes a slot.",
        cure=cure,
        advice=f"{advice} Or let the task take a lock, and return at once if another run has it.",
        is_certain=task.entry is not None,
        weight=longest_s / period_s,
    )
