"""Estimates a queue's rates, and the age of its oldest message, from a series of samples.

No broker reports these figures. They follow from the depth at each sample (a *look*) and, if it is
known, the number of messages taken since. For a queue that delivers in order of arrival:

* the arrivals between two samples are the messages taken plus the growth of the depth;
* the oldest message arrived after the last sample whose messages have all been taken, and before
  the next sample.

Nothing is taken from a queue without consumers. If the number taken is unknown, it is at least the
fall of the depth. Expired, purged and requeued messages, and priorities, make these figures wrong
for as long as such messages wait.
"""

from __future__ import annotations

from itertools import pairwise
from math import inf
from statistics import median
from typing import Final

from msgspec import Struct

from cyme.values import replace

#: Maximum number of samples per queue. Older samples are further apart.
LOOKS_MAX: Final = 120

#: Rates cover this many seconds, if the samples go back that far.
RATE_S: Final = 60.0

#: Samples that span fewer seconds than this give no rate.
RATE_S_MIN: Final = 1.0

#: Growth is judged from this many intervals, each of at least this many seconds.
TRENDS: Final = 3
TREND_S: Final = 6.0

#: An age counts as precise if its uncertainty is at most this many seconds, or this fraction of it.
AGE_DOUBT_S: Final = 35.0
AGE_DOUBT_PART: Final = 0.25


class _Look(Struct, frozen=True):
    """One sample of a queue.

    Attributes:
        went: A lower bound for the messages that left since the first sample.
        exact: Whether the number that left since the previous kept sample is known.
    """

    at: float
    depth: int
    went: int = 0
    exact: bool = True

    @property
    def came(self) -> int:
        """The total arrivals, including the first sample's depth. Exact only if ``went`` is."""
        return self.went + self.depth

    def is_like(self, other: _Look) -> bool:
        """Return whether no message is known to have arrived or left between two samples."""
        return replace(self, at=other.at) == other


class QueueHistory:
    """A bounded series of samples of one queue."""

    def __init__(self) -> None:
        self._looks: list[_Look] = []

    def note(self, at: float, depth: int, taken: int | None) -> None:
        """Add a sample. It must be later than all earlier ones.

        Args:
            at: The time, in monotonic seconds.
            taken: How many messages were taken since the previous sample; None if unknown.
        """
        look = _Look(at, depth)
        looks = self._looks
        if looks:
            last = looks[-1]
            # Messages that left without being taken were purged or expired. They count as taken.
            went = max(taken or 0, last.depth - depth, 0)
            look = _Look(at, depth, last.went + went, exact=taken is not None)
            # A run of equal samples needs only its first and its last.
            if len(looks) > 1 and look.is_like(last) and last.is_like(looks[-2]):
                looks.pop()
        looks.append(look)
        if len(looks) > LOOKS_MAX:
            self._thin_out()

    def rates(self) -> tuple[float | None, float | None]:
        """Return the incoming and the outgoing messages per second; None if unknown."""
        if not self._looks:
            return None, None
        last = self._looks[-1]
        window = [each for each in self._looks if each.at >= last.at - RATE_S]
        first = window[0]
        seconds = last.at - window[0].at
        earlier = self._looks[: -len(window)]
        ways = window[1:]
        if earlier and earlier[-1].is_like(first):
            # The queue did not change in the unsampled start of the window, if that is exact.
            seconds = RATE_S
            ways = window
        if seconds < RATE_S_MIN or not all(each.exact for each in ways):
            return None, None
        return (last.came - first.came) / seconds, (last.went - first.went) / seconds

    def depths(self, now: float) -> list[tuple[float, int]]:
        """Return the age in seconds and the depth of each sample, the oldest first."""
        return [(now - each.at, each.depth) for each in self._looks]

    def is_growing(self) -> bool:
        """Return whether the depth rose in each of the last three intervals of ``TREND_S`` or more.

        Two intervals are too few: a single burst causes two rises if a sample falls into it. The
        rise must also explain half of the depth, because ordinary tasks pile up behind a burst.
        """
        looks = self._looks[-1:]
        for each in reversed(self._looks):
            if each.at <= looks[-1].at - TREND_S:
                looks.append(each)
        rises = [
            (later.depth - earlier.depth) / (later.at - earlier.at)
            for later, earlier in pairwise(looks[: TRENDS + 1])
        ]
        if len(rises) < TRENDS or min(rises) <= 0:
            return False
        empty_at = max((each.at for each in self._looks if not each.depth), default=-inf)
        return median(rises) * (looks[0].at - empty_at) >= looks[0].depth / 2

    def age_bounds(self, now: float) -> tuple[float, float | None]:
        """Return the lower and the upper bound for the oldest message's age, in seconds.

        The upper bound is None if it is unknown. Both are 0 if the queue is empty.

        Args:
            now: Monotonic seconds, not before the latest sample.
        """
        if not self._looks:
            return 0.0, None
        last = self._looks[-1]
        if last.depth == 0:
            return 0.0, 0.0
        before = last.at  # the message arrived before this time
        exact = True
        for look in reversed(self._looks):
            if look.came <= last.went:  # all messages that had arrived by this sample are gone
                return max(0.0, now - before), max(0.0, now - look.at)
            if exact:
                before = look.at
            exact = exact and look.exact
        return max(0.0, now - before), None

    def age_s(self, now: float) -> float | None:
        """Return the age of the oldest message, or None if it is too uncertain.

        The result is the upper bound if the bounds are close, and otherwise the lower bound.
        """
        least, most = self.age_bounds(now)
        if most is not None and most - least <= max(AGE_DOUBT_S, AGE_DOUBT_PART * most):
            return most
        return least if least > AGE_DOUBT_S else None

    def _thin_out(self) -> None:
        """Drop the least useful sample: the one whose neighbours are closest for their age."""
        looks = self._looks
        now = self._looks[-1].at

        def gap(number: int) -> float:
            before = looks[number - 1].at
            return (looks[number + 1].at - before) / (now - before)

        number = min(range(1, len(looks) - 1), key=gap)
        dropped = looks[number]
        after = looks[number + 1]
        # The merged interval is exact only if both of its parts were.
        looks[number + 1] = replace(after, exact=after.exact and dropped.exact)
        del looks[number]
