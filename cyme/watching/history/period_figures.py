"""The figures of a past period, such as last night: those of several branches, added up."""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final

from msgspec import Struct

from cyme.watching.history.chart_figures import ChartPoint, NameFigures, added_up, by_name

#: The figures of each minute are kept this long, in seconds: from Friday morning over a weekend.
MINUTES_RETENTION_S: Final = 4 * 86_400

#: A period has at most this many names of tasks, and this many queues.
ROWS_MAX: Final = 200

_POINTS_MAX: Final = 180
_STEPS_MIN: Final = (1, 2, 5, 10, 15, 30, 60)


class Minutes(Struct, frozen=True):
    """Minutes since 1970 from ``first`` to before ``end``, and the minutes of a step of a chart."""

    first: int
    end: int
    step: int


class QueuePeak(Struct, frozen=True, kw_only=True):
    """The most messages that waited in a queue, and when."""

    app: str
    name: str
    depth: int
    at: int


class PeriodFigures(Struct, frozen=True, kw_only=True):
    """Tasks over time and by name, and the deepest queues."""

    points: tuple[ChartPoint, ...] = ()
    names: tuple[NameFigures, ...] = ()
    queues: tuple[QueuePeak, ...] = ()


def minutes_of(since: float, until: float) -> Minutes:
    """Return the whole minutes that cover a period of at most ``MINUTES_RETENTION_S``."""
    first = int(since // 60)
    end = math.ceil(until / 60)
    fitting = (step for step in _STEPS_MIN if end - first <= step * _POINTS_MAX)
    return Minutes(first, end, next(fitting, _STEPS_MIN[-1]))


def together(parts: Collection[PeriodFigures]) -> PeriodFigures:
    """Return the figures of several branches as one."""
    peaks = sorted((each for part in parts for each in part.queues), key=lambda each: each.depth)
    deepest = {(each.app, each.name): each for each in peaks}.values()
    return PeriodFigures(
        points=added_up(each for part in parts for each in part.points),
        names=by_name(each for part in parts for each in part.names)[:ROWS_MAX],
        queues=tuple(sorted(deepest, key=lambda each: -each.depth)[:ROWS_MAX]),
    )
