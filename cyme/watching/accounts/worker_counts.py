"""How many runs of a task each worker has ended, and when.

A *worker* is an instance here, or a whole group of watched workers, because a platform replaces
those at any time. Periods cannot have these counts: they would grow with the number of workers.
"""

from __future__ import annotations

from math import inf
from typing import Final

from msgspec import Struct, structs

from cyme.watching.accounts.polls import Poll

#: An interval spans at most this many seconds. Beyond their bound, the two oldest are joined.
INTERVAL_S: Final = 10.0
INTERVALS_MAX: Final = 14

#: The counts of a worker are kept for this many seconds after its last run of the task.
IDLE_WORKER_KEPT_S: Final = 3600.0


class Interval(Struct, array_like=True, gc=False):
    """``ended`` includes ``failed``. A task that is ``retried`` has not ended, and counts once."""

    first_at: float
    last_at: float
    ended: int = 0
    failed: int = 0
    retried: int = 0

    def add(self, later: Interval) -> None:
        self.last_at = max(self.last_at, later.last_at)
        self.ended += later.ended
        self.failed += later.failed
        self.retried += later.retried

    def part_within(self, since: float, until: float) -> float:
        if since <= self.first_at and self.last_at <= until:
            return 1.0
        overlap_s = min(until, self.last_at) - max(since, self.first_at)
        return overlap_s / (self.last_at - self.first_at) if overlap_s > 0 else 0.0


class WorkerCounts(Struct, array_like=True, gc=False):
    """The runs of one task on one worker, with one release. The latest interval is last."""

    worker: str
    release: int
    intervals: tuple[Interval, ...] = ()
    poll: Poll | None = None

    @property
    def first_at(self) -> float:
        return self.intervals[0].first_at

    @property
    def last_at(self) -> float:
        return self.intervals[-1].last_at

    def add(self, runs: Interval) -> None:
        if self.intervals and 0 <= runs.last_at - self.intervals[-1].first_at < INTERVAL_S:
            self.intervals[-1].add(runs)
            return
        self.intervals += (runs,)
        if len(self.intervals) > INTERVALS_MAX:
            oldest, second, *others = self.intervals
            oldest.add(second)
            self.intervals = (oldest, *others)

    def note_retry(self, task: str, at: float, retries: int) -> None:
        self.poll = self.poll or Poll()
        self.poll.note(task, at, retries)

    def within(self, since: float, until: float = inf) -> Interval:
        """Return the runs of a span of time. Those of an interval count as evenly spread."""
        total = Interval(since, until)
        for each in self.intervals:
            part = each.part_within(since, until)
            total.ended += round(part * each.ended)
            total.failed += round(part * each.failed)
            total.retried += round(part * each.retried)
        return total

    def renamed(self, worker: str) -> WorkerCounts:
        return structs.replace(self, worker=worker)

    def merged(self, other: WorkerCounts) -> WorkerCounts:
        """Join the counts of two event leaders. A run that both have counts once."""
        earlier, later = sorted((self, other), key=lambda each: each.last_at)
        missing = [it for it in earlier.intervals if not later.overlaps(it)]
        intervals = sorted([*missing, *later.intervals], key=lambda each: each.first_at)
        return structs.replace(later, intervals=tuple(intervals))

    def overlaps(self, other: Interval) -> bool:
        return any(
            each.first_at <= other.last_at and other.first_at <= each.last_at
            for each in self.intervals
        )
