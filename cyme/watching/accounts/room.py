"""Bounds the periods and the workers' counts of all task names together.

Each name has bounds of its own, but a thousand names that reach them would take gigabytes.

Laws:

* Only the largest accounts shrink, and only while the sum exceeds its bound.
* A smaller account has the same runs. It knows their times and their groups less exactly.
* The accounts are measured and shrink one at a time, so that no batch of tasks takes long.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence, Sized
from typing import Final, Protocol

from cyme.watching.accounts.periods import Period, size_of

#: The bounds for all names. A period or a part takes 350 to 900 bytes, and the counts of a worker
#: 450 to 1,600.
ALL_PERIODS_MAX: Final = 60_000
ALL_WORKER_COUNTS_MAX: Final = 40_000

#: The accounts are measured after this many changes. A task makes two.
CHANGES_UNMEASURED: Final = 10_000

#: The periods of one account shrink after this many changes. That takes about a millisecond.
CHANGES_PER_STEP: Final = 16

#: An account shrinks to this part of its share, so that it need not shrink again at once.
SHRUNK_PART: Final = 0.8


class Growing(Protocol):
    """The parts of an account that grow."""

    @property
    def periods(self) -> Sequence[Period]: ...

    @property
    def workers(self) -> Sized: ...

    def shrink_periods(self, size_max: int) -> None: ...

    def shrink_workers(self, size_max: int) -> None: ...


class Room:
    def __init__(self) -> None:
        self._changes = 0
        self._accounts: list[Growing] = []  # those that are being measured
        self._sizes: list[int] = []  # of the periods of the first of them
        self._many_periods: list[Growing] = []
        self._many_workers: list[Growing] = []
        self._periods_max = 0
        self._workers_max = 0

    def make(self, accounts: Collection[Growing]) -> None:
        """Do a step towards the bounds. Call this before each change."""
        self._changes += 1
        if self._accounts:
            self._measure_next()
        elif self._many_workers:
            self._many_workers.pop().shrink_workers(self._workers_max)
        elif self._many_periods:
            if self._changes % CHANGES_PER_STEP == 0:
                self._many_periods.pop().shrink_periods(self._periods_max)
        elif self._changes >= CHANGES_UNMEASURED:
            self._changes = 0
            self._accounts = list(accounts)
            self._sizes = []

    def _measure_next(self) -> None:
        """Measure one account. After the last one, choose those that must shrink."""
        accounts = self._accounts
        self._sizes.append(size_of(accounts[len(self._sizes)].periods))
        if len(self._sizes) < len(accounts):
            return
        self._accounts = []
        self._many_periods, self._periods_max = _largest(accounts, self._sizes, ALL_PERIODS_MAX)
        counts = [len(each.workers) for each in accounts]
        self._many_workers, self._workers_max = _largest(accounts, counts, ALL_WORKER_COUNTS_MAX)


def _largest(
    accounts: list[Growing], sizes: list[int], total_max: int
) -> tuple[list[Growing], int]:
    """Return the accounts that exceed an equal share of what the others leave, and a new size."""
    left = total_max
    for done, size in enumerate(sorted(sizes)):
        share = left // (len(sizes) - done)
        if size > share:
            large = [each for each, its in zip(accounts, sizes, strict=True) if its > share]
            return large, int(SHRUNK_PART * share)
        left -= size
    return [], 0
