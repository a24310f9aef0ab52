"""Compares the counts that one process reports with the starts that have arrived."""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

#: A deficit is a doubt after this many seconds, and can be confirmed after so many.
DOUBT_S: Final = 0.8
CONFIRM_S: Final = 3.0

#: For so many seconds, only an exact report ends the time in which events may have been off.
EARLY_S: Final = 30.0


class Report(Struct, kw_only=True):
    """A reported count that waits for its events.

    Attributes:
        deficit: The count minus the starts that have arrived and that it may include.
        overtaken: At most so many of those starts came after the count.
        unordered: At most so many starts of the count have a later clock than the report.
        waiting: The events in the worker's outbox.
        is_early: Whether the count includes a time in which events may have been off.
        changed_at: When the report or the last of its starts arrived.
    """

    at: float
    clock: float
    deficit: int
    overtaken: float
    unordered: float
    waiting: int = 0
    is_early: bool = False
    excused: float = inf
    later_starts: int = 0
    changed_at: float = 0.0

    def take_start(self, clock: int, now: float) -> None:
        if clock <= self.clock:
            self.deficit -= 1
            self.changed_at = now
        else:
            self.later_starts += 1

    @property
    def overdue(self) -> int:
        """How many starts are missing at least."""
        return int(max(0, self.deficit - self.excused - min(self.unordered, self.later_starts)))


class Result(NamedTuple):
    """What a report has shown about the time ``since`` the last balanced one.

    Attributes:
        is_balanced: Whether no start is missing.
        lost: How many starts have neither arrived nor wait in the outbox.
    """

    report: Report
    since: float
    is_balanced: bool
    lost: int


class Balance(Struct):
    """The comparison since the last gap of the branch.

    Attributes:
        balanced_at: No start before this moment is missing without a period.
        excused: The deficit that is no news. Each report can only lower it, except by a loss.
        pending: The report that waits for its events.
        is_behind: Whether the last confirmed report had overdue starts.
        is_early: Whether events may have been off at ``balanced_at``.
    """

    balanced_at: float
    excused: float
    pending: Report | None = None
    is_behind: bool = False
    is_early: bool = False

    def take(self, report: Report) -> list[Result]:
        """Take a report, and return the results of those that need no more waiting."""
        results = []
        report.changed_at = report.at
        if (last := self.pending) is not None:
            is_confirmed = report.at - last.changed_at >= CONFIRM_S and report.clock >= last.clock
            if is_confirmed or not last.overdue:
                results.append(self._close(last))
        self.excused = min(self.excused, report.deficit + report.overtaken)
        if self.pending is None:
            report.excused = self.excused
            report.is_early = self.is_early
            self.pending = report
            if not report.overdue:
                results.append(self._close(report))
        return results

    def _close(self, report: Report) -> Result:
        self.pending = None
        self.is_behind = report.overdue > 0
        self.excused = min(self.excused, report.deficit + report.overtaken)
        is_balanced = report.deficit <= report.excused
        result = Result(report, self.balanced_at, is_balanced, report.overdue - report.waiting)
        if result.lost > 0:  # a loss is reported once
            overtaken = report.overtaken if report.overtaken < inf else 0
            self.excused = report.deficit - report.waiting + overtaken
        # A start that has overtaken the report may stand in for one from before events were on.
        is_unsure = self.is_early and report.overtaken and report.at - self.balanced_at < EARLY_S
        if (is_balanced and not is_unsure) or (result.lost > 0 and not report.waiting):
            self.balanced_at = report.at
            self.is_early = False
        return result
