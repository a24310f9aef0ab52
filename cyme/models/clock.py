"""The interfaces of clocks."""

from __future__ import annotations

from typing import Protocol


class Clock(Protocol):
    """A source of time."""

    def monotonic(self) -> float:
        """Return seconds that never decrease, for measuring durations."""

    def wall(self) -> float:
        """Return seconds since 1970 UTC, for display and for stamps."""
