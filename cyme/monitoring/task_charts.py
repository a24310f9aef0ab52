"""Charts of how tasks and queues did over the last hours: what several branches know, added up."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from cyme.lazy_dataclasses import dataclass

#: How many minutes a step of a chart has, by the hours that it covers.
STEPS_MIN: Final = {1: 1, 6: 5, 24: 15}


@dataclass(frozen=True, slots=True, kw_only=True)
class ChartFilter:
    """What a chart is of; None is everything.

    Attributes:
        hours: How far it goes back: one of ``STEPS_MIN``.
        names: Names of tasks; they leave the queues' depths as they are.
    """

    hours: int = 1
    apps: tuple[str, ...] | None = None
    queues: tuple[str, ...] | None = None
    names: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskFigures:
    """How some tasks did; sums, so that what several branches know can be added up.

    Attributes:
        ended: Tasks that succeeded or failed.
        retried: How often they were tried again.
        runs: Tasks whose run time is known.
        waits: Tasks of which it is known how long they waited to be started.
        wait_s: How long they waited together, in seconds, since they were sent or, where nobody
            told that, since a worker took them.
    """

    ended: int = 0
    failed: int = 0
    retried: int = 0
    runs: int = 0
    run_s: float = 0.0
    run_s_max: float = 0.0
    waits: int = 0
    wait_s: float = 0.0
    wait_s_max: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ChartPoint(TaskFigures):
    """One step of a chart.

    Attributes:
        at: When it begins, seconds since 1970 UTC.
        depth: How many messages waited in the queues at most; None if nobody looked.
    """

    at: int
    depth: int | None = None
    oldest_s: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NameFigures(TaskFigures):
    """How the tasks of one name did within the hours."""

    app: str
    name: str


_LARGEST: Final = ("run_s_max", "wait_s_max", "oldest_s")
_SUMS: Final = ("ended", "failed", "retried", "runs", "run_s", "waits", "wait_s", "depth")


def added_up(points: Iterable[ChartPoint]) -> tuple[ChartPoint, ...]:
    """Return one point for each step, the oldest first."""
    steps: dict[int, list[ChartPoint]] = {}
    for point in points:
        steps.setdefault(point.at, []).append(point)
    return tuple(ChartPoint(at=at, **_sums(steps[at])) for at in sorted(steps))


def by_name(figures: Iterable[NameFigures]) -> tuple[NameFigures, ...]:
    """Return one row for each name of an app's tasks, what failed most first."""
    names: dict[tuple[str, str], list[NameFigures]] = {}
    for each in figures:
        names.setdefault((each.app, each.name), []).append(each)
    rows = [NameFigures(app=app, name=name, **_sums(its)) for (app, name), its in names.items()]
    return tuple(sorted(rows, key=lambda row: (-row.failed, -row.ended, row.app, row.name)))


def _sums(parts: Sequence[TaskFigures]) -> dict[str, Any]:
    """Return the figures of several parts together; what none of them tells is left out."""
    told = {
        name: [value for part in parts if (value := getattr(part, name, None)) is not None]
        for name in (*_SUMS, *_LARGEST)
    }
    return {name: (sum if name in _SUMS else max)(told[name]) for name in told if told[name]}
