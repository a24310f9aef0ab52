"""Time slices that limit the event listeners' share of the event loop."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import gevent

#: The maximum share of the event loop for all listeners of a branch together.
HUB_SHARE_MAX: Final = 0.9

#: The length of a slice in seconds, and so the longest that it should delay other greenlets.
SLICE_S: Final = 0.005


class TimeSlices:
    """Gives time slices to a branch's listeners, each followed by a proportional pause.

    The listeners share the pauses, so many brokers take no more of the event loop than one.

    Args:
        share_max: The maximum share of the event loop for slices, above 0 and below 1.
    """

    def __init__(
        self,
        share_max: float = HUB_SHARE_MAX,
        slice_s: float = SLICE_S,
        now: Callable[[], float] = time.perf_counter,
    ) -> None:
        self._rest_per_work = (1 - share_max) / share_max
        self._slice_s = slice_s
        self._now = now
        self._free_at = 0.0

    def wait(self) -> None:
        """Wait until the pauses after earlier slices are over."""
        while (left_s := self._free_at - self._now()) > 0:
            gevent.sleep(left_s)

    @contextmanager
    def take(self) -> Iterator[float]:
        """Take a slice, which occupies the event loop, and yield the time when it must end."""
        began_at = self._now()
        try:
            yield began_at + self._slice_s
        finally:
            now = self._now()
            self._free_at = max(self._free_at, now) + (now - began_at) * self._rest_per_work

    def is_over(self, ends_at: float) -> bool:
        return self._now() >= ends_at
