"""Charts of tasks and queues over the last hours, added up from several branches."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct

#: The minutes in one step of a chart, by the number of hours that the chart covers.
STEPS_MIN: Final = {1: 1, 6: 5, 24: 15}


class ChartFilter(Struct, frozen=True, kw_only=True):
    """Selects the data of a chart. None selects everything.

    Attributes:
        hours: How far it goes back: one of ``STEPS_MIN``.
        names: Task names. This filter does not apply to the depths of queues.
    """

    hours: int = 1
    apps: tuple[str, ...] | None = None
    queues: tuple[str, ...] | None = None
    names: tuple[str, ...] | None = None


class TaskFigures(Struct, frozen=True, kw_only=True):
    """The figures of some tasks. They are sums, so that those of several branches can be added.

    Attributes:
        ended: Tasks that succeeded or failed.
        retried: The number of their retries.
        runs: Tasks whose run time is known.
        waits: Tasks whose waiting time is known.
        wait_s: Their total waiting time in seconds. It counts from the ETA or the sending or, if
            neither was reported, from their receipt by a worker.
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


class ChartPoint(TaskFigures, frozen=True, kw_only=True):
    """One step of a chart.

    Attributes:
        at: When it begins, seconds since 1970 UTC.
        depth: The highest number of messages in the queues; None if they were not sampled.
    """

    at: int
    depth: int | None = None
    oldest_s: float | None = None


class NameFigures(TaskFigures, frozen=True, kw_only=True):
    """The figures of the tasks of one name in the chart's period."""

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
    """Return one row for each app and task name, the one with the most failures first."""
    names: dict[tuple[str, str], list[NameFigures]] = {}
    for each in figures:
        names.setdefault((each.app, each.name), []).append(each)
    rows = [NameFigures(app=app, name=name, **_sums(parts)) for (app, name), parts in names.items()]
    return tuple(sorted(rows, key=lambda row: (-row.failed, -row.ended, row.app, row.name)))


def _sums(parts: Sequence[TaskFigures]) -> dict[str, Any]:
    """Combine the figures of several parts. A figure that no part has is left out."""
    values = {
        name: [value for part in parts if (value := getattr(part, name, None)) is not None]
        for name in (*_SUMS, *_LARGEST)
    }
    return {name: (sum if name in _SUMS else max)(values[name]) for name in values if values[name]}
