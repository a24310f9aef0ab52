"""The position of a task: a sort key that grows with the time of the task's latest event.

Every branch computes the same position, so the tasks of the whole cluster can be read page by page.
Each page begins below the position of the last task of the previous page.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

#: This many bits of a hash of the id distinguish the tasks of one millisecond.
ID_BITS: Final = 21

_ID_MASK: Final = (1 << ID_BITS) - 1

#: This many milliseconds exceed the rounding error of writing a time and reading it again.
_ROUNDING_MS: Final = 0.001

#: The upper bound of positions. It fits into a 64-bit integer of SQLite.
POSITION_MAX: Final = (1 << 63) - 1


def position_of(at: float, uuid: str) -> int:
    """Return a task's position. ``at`` is its latest event's time in seconds since 1970 UTC."""
    return first_position(at) | (crc32(uuid.encode()) & _ID_MASK)


def first_position(at: float) -> int:
    """Return the lowest position that a task of a moment may have."""
    position = int(at * 1000 + _ROUNDING_MS) << ID_BITS
    if 0 <= position <= POSITION_MAX:
        return position
    return 0 if position < 0 else POSITION_MAX


def moment_at(position: int) -> float:
    """Return the moment of a position, to a millisecond."""
    return (position >> ID_BITS) / 1000
