"""The two sides of one task in a trial, as its account has them: the new and the earlier code."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from math import inf
from typing import Final

from msgspec import Struct

from cyme.watching.accounts.periods import Period, all_run_times
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.accounts.worker_counts import WorkerCounts
from cyme.watching.performance.run_times import RunTimes

#: The earlier code is in use if it has run a task within this many seconds before a release.
EARLIER_S: Final = 3600.0

#: A long run or a retry is an outlier if the earlier code had fewer than one in so many runs.
OUTLIER_RUNS: Final = 200


class TaskSides(Struct, frozen=True, kw_only=True):
    """``old`` and ``baseline`` are of the earlier code. ``new`` counts only from ``since`` on."""

    name: str
    new: Sequence[WorkerCounts] = ()
    old: Sequence[WorkerCounts] = ()
    baseline: Sequence[Period] = ()
    since: float = -inf

    @property
    def has_ended(self) -> bool:
        return any(each.within(self.since).ended for each in self.new)

    @property
    def retried(self) -> int:
        return sum(each.within(self.since).retried for each in self.new)

    @property
    def polled_s(self) -> float:
        polls = (each.poll for each in self.new if each.poll)
        return max((min(it.lasted_s, it.seen_at - self.since) for it in polls), default=0.0)

    def earlier_run_times(self) -> RunTimes:
        return all_run_times(self.baseline)

    def usual_longest_s(self) -> float:
        """Return the longest earlier duration that is no outlier."""
        times = self.earlier_run_times()
        return times.longest_s(without=times.runs // OUTLIER_RUNS)

    def retries_with_earlier_code(self) -> bool:
        """Return whether that is usual, or has happened since the new code first ran the task."""
        began_at = min(each.first_at for each in self.new)
        with_retries = [each for each in self.baseline if each.work.repeated]
        if any(each.last_at >= began_at for each in with_retries):
            return True
        repeated = sum(each.work.repeated for each in with_retries)
        return repeated > self.earlier_run_times().runs // OUTLIER_RUNS


def sides_of(account: Account, sides: Sides) -> TaskSides:
    """Return the sides of a task in a release of instances."""
    counts = account.workers.values()
    return TaskSides(
        name=account.name,
        new=[each for each in counts if each.release == sides.release],
        old=[each for each in counts if sides.is_earlier(each.release)],
        baseline=sides.baseline(account),
        since=sides.since,
    )


def of_workers(counts: Sequence[WorkerCounts], workers: Collection[str]) -> list[WorkerCounts]:
    return [each for each in counts if each.worker in workers]
