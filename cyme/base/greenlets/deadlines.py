"""Deadlines for work that has several steps."""

from __future__ import annotations

from cyme.base.clock import Clock
from cyme.errors import DeadlineExceeded


class Deadlines:
    """Computes the deadlines of use cases, in monotonic seconds."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    def after(self, timeout_s: float) -> float:
        return self._clock.monotonic() + timeout_s

    def left_s(self, deadline: float) -> float:
        """Return how much time is left; raise ``DeadlineExceeded`` if none is."""
        left_s = deadline - self._clock.monotonic()
        if left_s <= 0:
            raise DeadlineExceeded(
                "The request timed out before it was complete. Check what has changed, and try "
                "again."
            )
        return left_s
