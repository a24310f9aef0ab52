"""Whether tasks fail more often since a group has grown, as when a database is overloaded.

Before each growth, the scaler notes the size and the failures. If failures then rise, it returns to
the last size with fewer of them, and stays there while the backlog lasts. If they stay high at that
size too, the size was not their cause, and the group may grow again.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from cyme.watching.accounts.change_points import RISE_MIN
from cyme.watching.accounts.evidence import SUGGESTIVE, Count, has_risen, total
from cyme.watching.scaling.rules.inputs import Outcome

#: A size is judged by at least this many tasks.
TASKS_MIN: Final = 10

#: The workers have this long to return to the smaller size before it is judged, in seconds.
SHRINK_WAIT_S: Final = 30.0

SIZES_MAX: Final = 16


class Size(Struct, frozen=True):
    """A size that a group had, and how its tasks ended then."""

    workers: int
    has_raised_pools: bool
    tally: Count


class Growth(Struct, frozen=True, kw_only=True):
    """The sizes through which a group has grown since it was last calm."""

    sizes: tuple[Size, ...] = ()
    changed_at: float = -math.inf
    ceiling: Size | None = None
    reason: str = ""  # why there is a ceiling


def grown(
    growth: Growth, workers: int, outcomes: Iterable[Outcome], now: float, *, has_raised_pools: bool
) -> Growth:
    """Return the history after the group has grown beyond a size."""
    size = Size(workers, has_raised_pools, _tally(outcomes, growth.changed_at))
    return Growth(sizes=(*growth.sizes, size)[-SIZES_MAX:], changed_at=now)


def judged(growth: Growth, outcomes: Iterable[Outcome], now: float) -> Growth:
    """Return the history with a ceiling if failures have risen, or without a disproved one."""
    ceiling = growth.ceiling
    sizes = growth.sizes
    tally = _tally(outcomes, growth.changed_at + (SHRINK_WAIT_S if ceiling else 0.0))
    # A ceiling that ran too few tasks gives way to a smaller size, if one is left.
    has_few_tasks = ceiling is not None and ceiling.tally.runs < TASKS_MIN
    gives_way = has_few_tasks and bool(sizes)
    if ceiling is not None and not gives_way:
        is_disproved = _is_worse(tally, ceiling.tally)
        return Growth(changed_at=growth.changed_at + SHRINK_WAIT_S) if is_disproved else growth
    better = [size.tally.rate for size in sizes if _is_worse(tally, size.tally)]
    if not better:
        return growth
    # A size that ran too few tasks to be judged gets a try. The sizes before it stay in reserve.
    tolerable = min(better) + RISE_MIN
    index = max(position for position, size in enumerate(sizes) if size.tally.rate < tolerable)
    reason = f"failures rose from {min(better):.0%} to {tally.rate:.0%} when it grew"
    return Growth(sizes=sizes[:index], changed_at=now, ceiling=sizes[index], reason=reason)


def _is_worse(tally: Count, other: Count) -> bool:
    """A wrong ceiling is soon disproved, so it needs less evidence than a rollback."""
    is_much_higher = tally.runs >= TASKS_MIN and tally.rate >= other.rate + RISE_MIN
    return is_much_higher and has_risen(tally, other, SUGGESTIVE)


def _tally(outcomes: Iterable[Outcome], since: float) -> Count:
    return total(each.count for each in outcomes if each.at >= since)
