"""The task names of a cluster, with their changes, in the order of a criterion."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.values import replace
from cyme.watching.performance.changes import Change, clear_changes, described, factor_of
from cyme.watching.performance.run_times import RunTimes, is_slower
from cyme.watching.performance.summaries import Totals


class TaskName(NamedTuple):
    """The app is empty for the tasks of workers that belong to none."""

    app: str
    name: str


TotalsByName = Mapping[TaskName, Totals]


class Criterion(StrEnum):
    TIME = "time"
    CPU = "cpu"
    MEMORY = "memory"
    CHANGE = "change"


class Regression(Struct, frozen=True, kw_only=True):
    """How the tasks of a name have become slower or larger.

    Attributes:
        release: The release that has brought it. None stands for a change against the day before.
    """

    app: str
    name: str
    release: int | None
    changes: tuple[Change, ...]
    title: str = ""  # of that release

    @property
    def weight(self) -> float:
        return max(each.weight for each in self.changes)

    @property
    def has_run_time(self) -> bool:
        return any(each.measure == "run_s" for each in self.changes)

    def checked(self, before: RunTimes, after: RunTimes) -> Regression | None:
        """Leave the run time out unless the task is slower, and not only a few of its runs."""
        if is_slower(before.typical_s, after.typical_s):
            return self
        changes = tuple(each for each in self.changes if each.measure != "run_s")
        return replace(self, changes=changes) if changes else None

    @property
    def summary(self) -> str:
        since = (
            "Against the day before"
            if self.release is None
            else f"Since release {self.title or self.release}"
        )
        return f"{since}, {self.name} {described(self.changes)}."


class RankedName(Struct, frozen=True, kw_only=True):
    """One row of the ranking.

    Attributes:
        time_share: Its part of the time that all ranked names have run.
        change: Its mean run time divided by that of the day before; None with too few runs.
    """

    app: str
    name: str
    totals: Totals
    time_share: float = 0.0
    change: float | None = None
    regression: Regression | None = None


def regressions(
    before: TotalsByName, after: TotalsByName, releases: Mapping[str, int]
) -> list[Regression]:
    """Return the names that have clearly changed, the largest change first.

    Args:
        releases: The release of ``after`` for each app, or nothing if two periods are compared.
    """
    changed = [
        Regression(
            app=key.app, name=key.name, release=releases.get(key.app), changes=tuple(changes)
        )
        for key, totals in after.items()
        if (changes := clear_changes(before.get(key, Totals()), totals))
    ]
    return sorted(changed, key=lambda each: (-each.weight, each.app, each.name))


def ranked(
    span: TotalsByName,
    *,
    lately: TotalsByName,
    day_before: TotalsByName,
    changed: Iterable[Regression],
    by: Criterion,
) -> list[RankedName]:
    """Return the names of a span, the highest first.

    Args:
        lately: The runs that are compared with those of ``day_before``.
        changed: Of two regressions of a name, the later one counts.
    """
    by_name = {TaskName(each.app, each.name): each for each in changed}
    all_time_s = sum(each.run_s.total for each in span.values())
    rows = [
        RankedName(
            app=key.app,
            name=key.name,
            totals=totals,
            time_share=totals.run_s.total / all_time_s if all_time_s else 0.0,
            change=factor_of(day_before.get(key, Totals()).run_s, lately.get(key, Totals()).run_s),
            regression=by_name.get(key),
        )
        for key, totals in sorted(span.items())
    ]
    rows.sort(key=_time, reverse=True)  # for the rows that the criterion does not separate
    return sorted(rows, key=_KEYS[by], reverse=True)


def _time(row: RankedName) -> tuple[float, ...]:
    return (row.time_share,)


def _cpu(row: RankedName) -> tuple[float, ...]:
    return row.totals.cpu_s.total, row.totals.cpu_s.samples > 0


def _memory(row: RankedName) -> tuple[float, ...]:
    """A leak of small amounts counts with their sum, so it stands beside the highest peaks."""
    peaks = row.totals.peak_bytes
    return max(peaks.largest or 0.0, row.totals.kept_bytes.total), peaks.samples > 0


def _change(row: RankedName) -> tuple[float, ...]:
    return row.regression.weight if row.regression else 0.0, row.change or 0.0


_KEYS: Final[Mapping[Criterion, Callable[[RankedName], tuple[float, ...]]]] = {
    Criterion.TIME: _time,
    Criterion.CPU: _cpu,
    Criterion.MEMORY: _memory,
    Criterion.CHANGE: _change,
}
