"""The interface of clocks, and the time by which stored data expires."""

from __future__ import annotations

from math import inf
from typing import Final, Protocol

#: The wall clock has jumped if it gains more than this on the monotonic one, in seconds.
JUMP_S: Final = 60.0

#: A machine may boot with a wrong date. Its clock is taken to be right after this many seconds.
BOOT_S: Final = 3600.0


class Clock(Protocol):
    """A source of time."""

    def monotonic(self) -> float:
        """Return seconds that never decrease, for measuring durations."""

    def wall(self) -> float:
        """Return seconds since 1970 UTC, for display and for stamps."""


class ExpiryClock:
    """The wall clock without its jumps ahead, so that a wrong date erases nothing.

    A jump counts once it has lasted for ``kept_s``. All earlier data has expired by then anyway.
    """

    def __init__(self, clock: Clock, kept_s: float) -> None:
        self._clock = clock
        self._kept_s = kept_s
        # Both are differences from the monotonic clock: the believed one, and the latest one.
        self._offset_s = self._wall_offset_s = clock.wall() - clock.monotonic()
        self._doubts_until = -inf

    def resume(self, written_at: float) -> None:
        """Go on from the last write of an earlier process, for ``BOOT_S``."""
        monotonic = self._clock.monotonic()
        self._offset_s = min(self._offset_s, written_at - monotonic)
        self._doubts_until = monotonic + min(BOOT_S, self._kept_s)

    def now(self) -> float:
        """Return seconds since 1970 UTC, and never more than the wall clock."""
        monotonic = self._clock.monotonic()
        wall = self._clock.wall()
        offset_s = wall - monotonic
        if offset_s - self._wall_offset_s > JUMP_S:
            self._doubts_until = monotonic + self._kept_s
        self._wall_offset_s = offset_s
        if monotonic < self._doubts_until and offset_s - self._offset_s > JUMP_S:
            return monotonic + self._offset_s
        self._offset_s = offset_s
        return wall
