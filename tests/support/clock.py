"""A clock that moves only when a test advances it."""

from __future__ import annotations

#: The fake clock's initial wall time: 15 August 2011, 22:06:43 UTC.
WALL_S = 1_313_446_003.0


class FakeClock:
    def __init__(self, monotonic_s: float = 1000.0, wall_s: float = WALL_S) -> None:
        self._monotonic_s = monotonic_s
        self._wall_s = wall_s

    def monotonic(self) -> float:
        return self._monotonic_s

    def wall(self) -> float:
        return self._wall_s

    def advance(self, seconds: float) -> None:
        assert seconds >= 0, "time does not go back"
        self._monotonic_s += seconds
        self._wall_s += seconds

    def jump(self, seconds: float) -> None:
        """Set the wall clock alone."""
        self._wall_s += seconds
