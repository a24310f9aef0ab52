"""A rate limit that allows bursts, for occurrences that other parties cause."""

from __future__ import annotations


class RateLimit:
    """A token bucket (RFC 2697 calls its parts committed burst size and information rate).

    The bucket starts full with ``most`` tokens, and gains ``per_s`` tokens a second.
    """

    def __init__(self, most: int, per_s: float) -> None:
        self._most = most
        self._per_s = per_s
        self._left = float(most)
        self._at: float | None = None

    def take(self, now: float) -> bool:
        """Take a token at the monotonic time ``now``; return whether one was available."""
        since_s = 0.0 if self._at is None else now - self._at
        self._left = min(self._most, self._left + since_s * self._per_s)
        self._at = now
        if self._left < 1.0:
            return False
        self._left -= 1.0
        return True
