"""Decides whether the memory of a worker grows steadily.

The rule compares *floors*: the least memory that the worker used in each five minutes. A task that
takes memory and frees it again does not raise a floor. The rule looks at the last 25 minutes, and
at longer spans for slow leaks.

Laws:

* warm-up is not growth: the first five minutes do not count, nor does growth that levels off;
* a sawtooth is not growth: every step has to rise, to a level well above all earlier floors;
* a pool that gains processes does not leak.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from typing import NamedTuple

from cyme.base.text.sizes import rounded_size

FLOOR_PERIOD_S = 300.0

#: This many consecutive steps are compared. A step has one of these numbers of periods.
STEPS = 5
STEP_PERIODS = (1, 6, 36)
PERIODS_KEPT = 288

#: Memory has to rise by this share, and by this many bytes.
RISE_SHARE_MIN = 0.1
RISE_BYTES_MIN = 32 * 1024**2

#: Growth levels off if the second half of a span adds less than this share of the first half.
PACE_MIN = 0.8

#: A task is named if it has kept this many bytes, and this share of the worker's growth.
KEPT_BYTES_MIN = 8 * 1024**2
KEPT_SHARE_MIN = 1 / 3


class Floor(NamedTuple):
    """The least memory of a worker in one period, and its number of processes at that moment."""

    memory_bytes: int
    processes: int
    period: int  # counted from the start of the worker


Floors = tuple[Floor, ...]


def with_sample(floors: Floors, *, age_s: float, memory_bytes: int, processes: int) -> Floors:
    """Return the floors of a worker after one more measurement."""
    floor = Floor(memory_bytes, processes, int(age_s // FLOOR_PERIOD_S))
    if floor.period == 0:
        return floors
    if floors and floors[-1].period == floor.period:
        return (*floors[:-1], min(floors[-1], floor))
    return (*floors, floor)[-PERIODS_KEPT:]


def steady_growth(floors: Floors) -> str:
    """Return how the memory grows, in words; empty if it does not grow steadily."""
    complete = floors[:-1]
    return next(filter(None, (_growth(complete, width) for width in STEP_PERIODS)), "")


def keeper_of(kept_bytes: Mapping[str, int], growth_bytes: int) -> str:
    """Return a clause that names the task behind the growth of a worker; empty if none is."""
    name = max(kept_bytes, key=kept_bytes.__getitem__, default=None)
    if name is None or kept_bytes[name] < max(KEPT_BYTES_MIN, KEPT_SHARE_MIN * growth_bytes):
        return ""
    return f"the task {name} has kept {rounded_size(kept_bytes[name])}"


def _growth(floors: Floors, width: int) -> str:
    start = len(floors) - STEPS * width
    if start < 0:
        return ""
    steps = [min(floors[at : at + width]) for at in range(start, len(floors), width)]
    first, middle, last = (steps[at].memory_bytes for at in (0, STEPS // 2, -1))
    highest = max(each.memory_bytes for each in (*floors[:start], steps[0]))
    is_steady = (
        all(one.memory_bytes < other.memory_bytes for one, other in pairwise(steps))
        and last - highest >= max(RISE_BYTES_MIN, RISE_SHARE_MIN * highest)
        and last - middle >= PACE_MIN * (middle - first)
        and steps[-1].processes <= steps[0].processes
    )
    if not is_steady:
        return ""
    span_s = (steps[-1].period - steps[0].period) * FLOOR_PERIOD_S
    hourly = (last - first) * 3600 / span_s
    return (
        f"its worker's memory grew from {rounded_size(first)} to {rounded_size(last)} in "
        f"{span_s / 60:.0f} minutes ({rounded_size(hourly)} an hour)"
    )
