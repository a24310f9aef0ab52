"""How the number of a queue's waiting tasks has developed from one diagnosis to the next."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

#: Counts are kept this many seconds apart, and for this many seconds.
APART_S: Final = 5.0
BACKLOG_WINDOW_S: Final = 300.0

#: After this many seconds without a count, the earlier ones show nothing about the time since.
GAP_MAX_S: Final = 100.0

#: A backlog shrinks if it has fallen, and not risen, over two steps of this many seconds. It also
#: does if it has fallen to this part of its peak.
SHRINK_STEP_S: Final = 15.0
SHRUNK_PART: Final = 0.9


class Backlog(Struct, frozen=True):
    """The counts since the queue was last seen empty; moments are seconds since 1970 UTC.

    Attributes:
        counts: Moments and counts, the latest last; empty if nothing waits.
        since: When tasks were first seen to wait.
        fell_at: When a count was last lower than the one before.
        filled_at: When tasks were last seen to wait.
    """

    counts: tuple[tuple[float, int], ...] = ()
    since: float | None = None
    fell_at: float | None = None
    filled_at: float = 0.0

    def after(self, now: float, waiting: int) -> Backlog:
        if not waiting:
            return Backlog(filled_at=self.filled_at)
        if not self.counts or not 0 <= now - self.filled_at <= GAP_MAX_S:
            return Backlog(((now, waiting),), since=now, filled_at=now)
        counts = [each for each in self.counts if now - each[0] <= BACKLOG_WINDOW_S]
        fell_at = now if waiting < counts[-1][1] else self.fell_at
        if len(counts) > 1 and counts[-1][0] - counts[-2][0] < APART_S:
            counts.pop()
        return Backlog((*counts, (now, waiting)), self.since, fell_at, filled_at=now)

    def steps(self, step_s: float, count: int) -> list[int]:
        """Return the latest count and ``count`` earlier ones, the oldest first.

        They are at least ``step_s`` apart. The list is empty if the counts do not go back so far.
        """
        chosen = list(self.counts[-1:])
        for each in reversed(self.counts):
            if len(chosen) <= count and each[0] <= chosen[-1][0] - step_s:
                chosen.append(each)
        return [waiting for _, waiting in reversed(chosen)] if len(chosen) > count else []

    def rises(self, step_s: float) -> bool:
        """Return whether it has risen in two steps in a row. One burst causes only one rise."""
        counts = self.steps(step_s, 2)
        return bool(counts) and counts[0] < counts[1] < counts[2]

    def falls(self, step_s: float) -> bool:
        """Return whether it has fallen in two steps in a row. A group of ends causes one fall."""
        counts = self.steps(step_s, 2)
        return bool(counts) and counts[0] > counts[1] > counts[2]

    def has_grown(self, within_s: float) -> bool:
        """Return whether more tasks wait than at the first count of the last seconds."""
        recent = [count for at, count in self.counts if self.filled_at - at <= within_s]
        return bool(recent) and recent[-1] > recent[0]

    @property
    def is_shrinking(self) -> bool:
        """Whether it falls steadily, or has fallen by more than ordinary ups and downs."""
        if not self.counts:
            return True
        now, waiting = self.counts[-1]
        peak = max(count for at, count in self.counts if now - at <= GAP_MAX_S)
        steps = self.steps(SHRINK_STEP_S, 2)
        falls = bool(steps) and steps[0] >= steps[1] >= waiting and steps[0] > waiting
        return falls or waiting + 1 < SHRUNK_PART * peak
