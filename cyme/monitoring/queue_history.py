"""What a row of looks at a queue tells: how fast messages come and go, how long the oldest waits.

No broker tells this. It follows from how many messages wait at a moment (the depth) and, where it
is known, how many were taken since then, if the queue delivers in the order in which messages
came:

* what came between two looks is what was taken meanwhile, and by how much the depth grew;
* the message that waits longest came after a look whose messages have all been taken since, and
  before the first later one of which that is not so.

Where nobody consumes from a queue nothing is taken. Where it is not known how much was taken, it
was as much at least as the depth fell. Messages that expire, are purged or returned, and queues
with priorities, make these figures wrong for as long as such messages wait.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from cyme.lazy_dataclasses import dataclass

#: Looks that are kept of a queue; the older they are the further apart.
LOOKS_MAX: Final = 120

#: Rates are told of so many seconds, if looks go back so far.
RATE_S: Final = 60.0

#: Looks that are closer to each other, in seconds, say nothing of a rate.
RATE_S_MIN: Final = 1.0

#: Growth is judged between looks that are at least so far apart, in seconds.
TREND_S: Final = 6.0

#: An age is known well if it is known to so many seconds, or to such a part of itself.
AGE_DOUBT_S: Final = 35.0
AGE_DOUBT_PART: Final = 0.25


@dataclass(frozen=True, slots=True)
class _Look:
    """A look at a queue.

    Attributes:
        went: So many messages at least went since the first look.
        exact: Whether it is known how many went since the look that is kept before.
    """

    at: float
    depth: int
    went: int = 0
    exact: bool = True

    @property
    def came(self) -> int:
        """How many messages had come, those of the first look among them, if that is exact."""
        return self.went + self.depth

    def is_like(self, other: _Look) -> bool:
        """Tell whether nothing came or went between two looks, as far as is known."""
        return replace(self, at=other.at) == other


class QueueHistory:
    """The looks at one queue, bounded."""

    def __init__(self) -> None:
        self._looks: list[_Look] = []

    def note(self, at: float, depth: int, taken: int | None) -> None:
        """Take in a look that is later than all before.

        Args:
            at: When (monotonic seconds).
            taken: How many messages were taken since the look before; None if that is not known.
        """
        look, looks = _Look(at, depth), self._looks
        if looks:
            last = looks[-1]
            # What fell without being taken was purged, or expired: it is gone like what was taken.
            went = max(taken or 0, last.depth - depth, 0)
            look = _Look(at, depth, last.went + went, exact=taken is not None)
            # A row of looks that are all alike is as good as its first and its last.
            if len(looks) > 1 and look.is_like(last) and last.is_like(looks[-2]):
                looks.pop()
        looks.append(look)
        if len(looks) > LOOKS_MAX:
            self._thin_out()

    def rates(self) -> tuple[float | None, float | None]:
        """Return how many messages came and how many went, per second; None if not known."""
        if not self._looks:
            return None, None
        last = self._looks[-1]
        window = [each for each in self._looks if each.at >= last.at - RATE_S]
        first, seconds = window[0], last.at - window[0].at
        earlier, ways = self._looks[: -len(window)], window[1:]
        if earlier and earlier[-1].is_like(first):
            # Nothing happened in what is missing of the window, if that is known.
            seconds, ways = RATE_S, window
        if seconds < RATE_S_MIN or not all(each.exact for each in ways):
            return None, None
        return (last.came - first.came) / seconds, (last.went - first.went) / seconds

    def is_growing(self) -> bool:
        """Tell whether the depth rose in each of the last three intervals of ``TREND_S`` or more.

        A single burst makes two rises where a look falls into it.
        """
        looks = self._looks[-1:]
        for each in reversed(self._looks):
            if each.at <= looks[-1].at - TREND_S:
                looks.append(each)
        match looks:
            case [fourth, third, second, first, *_]:
                return fourth.depth > third.depth > second.depth > first.depth
        return False

    def age_bounds(self, now: float) -> tuple[float, float | None]:
        """Return for how long the oldest message has waited, at least and at most, in seconds.

        The most is None if it is not known. Both are 0 if nothing waits.

        Args:
            now: Monotonic seconds, not before the latest look.
        """
        if not self._looks:
            return 0.0, None
        last = self._looks[-1]
        if last.depth == 0:
            return 0.0, 0.0
        before, exact = last.at, True  # it came before this moment
        for look in reversed(self._looks):
            if look.came <= last.went:  # all that had come by this look are gone
                return max(0.0, now - before), max(0.0, now - look.at)
            if exact:
                before = look.at
            exact = exact and look.exact
        return max(0.0, now - before), None

    def age_s(self, now: float) -> float | None:
        """Return for how long the oldest message has waited; None if that is not known well.

        Where it is known well it is the most that is possible, else what it is at least.
        """
        least, most = self.age_bounds(now)
        if most is not None and most - least <= max(AGE_DOUBT_S, AGE_DOUBT_PART * most):
            return most
        return least if least > AGE_DOUBT_S else None

    def _thin_out(self) -> None:
        """Drop the look that is missed the least: whose neighbours are closest for their age."""
        looks, now = self._looks, self._looks[-1].at

        def gap(number: int) -> float:
            before = looks[number - 1].at
            return (looks[number + 1].at - before) / (now - before)

        number = min(range(1, len(looks) - 1), key=gap)
        dropped, after = looks[number], looks[number + 1]
        # What was not known of the way to the look that goes is not known of the longer way.
        looks[number + 1] = replace(after, exact=after.exact and dropped.exact)
        del looks[number]
