"""A rate-limited log, so that a frequent fault cannot fill the disk."""

from __future__ import annotations

import logging

from cyme.base.clock import Clock

#: The least time between two log lines for one kind of fault, in seconds.
LOG_PERIOD_S = 10.0


class RateLimitedLog:
    """Logs each kind of fault at most once in a period."""

    def __init__(
        self, logger: logging.Logger, clock: Clock, *, period_s: float = LOG_PERIOD_S
    ) -> None:
        self._logger = logger
        self._clock = clock
        self._period_s = period_s
        self._logged_at: dict[str, float] = {}

    def warn(self, what: str, why: str) -> None:
        """Log a fault unless its kind was logged recently; ``what`` must be a fixed string."""
        now = self._clock.monotonic()
        if now >= self._logged_at.get(what, float("-inf")) + self._period_s:
            self._logged_at[what] = now
            self._logger.warning("%s: %s", what, why)
