"""How many tasks ended lately, in steps of ten seconds."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from cyme.models.figures.vitals import TaskTotals
from cyme.models.task_events import TaskEventKind
from cyme.values import field_names

STEP_S: Final = 10
STEPS: Final = 60

#: Rates cover this many steps, including the current one.
RATE_STEPS: Final = 6
_RATE_S_MIN: Final = 1.0

_SUCCEEDED = TaskEventKind.SUCCEEDED
_FAILED = TaskEventKind.FAILED


class TaskSeries:
    """Counts task events by the step in which they arrived, and drops old steps.

    ``now`` is in seconds since 1970, UTC.
    """

    def __init__(self) -> None:
        self._steps: dict[int, Counter[TaskEventKind]] = {}

    def note(self, kind: TaskEventKind, now: float, count: int = 1) -> None:
        step = int(now // STEP_S)
        if step not in self._steps:
            # Drop distant steps in both directions, so that a clock change leaves none behind.
            self._steps = {at: old for at, old in self._steps.items() if abs(step - at) < STEPS}
            self._steps[step] = Counter()
        self._steps[step][kind] += count

    def has_recent_endings(self, now: float) -> bool:
        """Return whether the rate of ``totals`` is above zero, without the cost of the series."""
        latest = int(now // STEP_S)
        steps = map(self._steps.get, range(latest - RATE_STEPS + 1, latest + 1))
        return any(each[_SUCCEEDED] or each[_FAILED] for each in steps if each)

    def totals(self, now: float, counted_s: float = 0.0) -> TaskTotals:
        """Return the totals. ``counted_s`` is how long events have been counted; 0 if not known."""
        latest = int(now // STEP_S)
        steps = range(latest - STEPS + 1, latest + 1)
        counts = [self._steps.get(step, Counter()) for step in steps]
        every = sum(counts, Counter())
        lately = sum(counts[-RATE_STEPS:], Counter())
        lately_s = (RATE_STEPS - 1) * STEP_S + now % STEP_S
        if counted_s:  # the time before the start has no tasks, and would dilute the rates
            lately_s = min(lately_s, max(counted_s, _RATE_S_MIN))
        return TaskTotals(
            counted_s=counted_s,
            rate=(lately[_SUCCEEDED] + lately[_FAILED]) / lately_s,
            failure_rate=lately[_FAILED] / lately_s,
            succeeded=every[_SUCCEEDED],
            failed=every[_FAILED],
            retried=every[TaskEventKind.RETRIED],
            series=tuple(
                (step * STEP_S, each[_SUCCEEDED], each[_FAILED])
                for step, each in zip(steps, counts, strict=True)
            ),
        )


def merged_totals(parts: Iterable[TaskTotals]) -> TaskTotals:
    """Add up the totals of several event leaders."""
    all_parts = list(parts)
    succeeded: Counter[int] = Counter()
    failed: Counter[int] = Counter()
    for at, successes, failures in (step for part in all_parts for step in part.series):
        succeeded[at] += successes
        failed[at] += failures
    sums = {
        name: sum(getattr(part, name) for part in all_parts)
        for name in field_names(TaskTotals)
        if name not in {"series", "counted_s"}
    }
    series = tuple((at, succeeded[at], failed[at]) for at in sorted(succeeded)[-STEPS:])
    counted_s = max((each.counted_s for each in all_parts), default=0.0)
    return TaskTotals(**sums, series=series, counted_s=counted_s)
