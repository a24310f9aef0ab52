"""The counts of a task name over time: by the second at first, and coarser as they age."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Sequence
from math import ceil, log2
from typing import Final

from msgspec import Struct, field

from cyme.watching.accounts.evidence import Bin
from cyme.watching.accounts.work import Work
from cyme.watching.performance.run_times import RunTimes, add_buckets

#: A name has at most so many periods. The latest ones are never joined.
PERIODS_MAX: Final = 240
FINE_PERIODS: Final = 120
COARSE_PERIODS_MAX: Final = 80

#: This many stay fine even if the periods of all names exceed their bound.
FINE_PERIODS_MIN: Final = 30

#: A joined period spans about this part of its age.
AGE_PART: Final = 0.25

#: A period tells this many groups of workers apart. The runs of further ones have no group.
PARTS_MAX: Final = 20


class Errors(Struct, array_like=True, gc=False):
    """The errors of one kind in one period.

    Attributes:
        tasks: The tasks that raised it. A task that raises it again at its retry counts once.
        failed: The tasks that ended with it.
        recovered: The tasks that succeeded after it, on the same release.
        onsets: How often it came right after a success. An outage has one, however long it lasts.
        seconds: In how many different seconds a task first raised it.
    """

    tasks: int = 0
    failed: int = 0
    recovered: int = 0
    onsets: int = 0
    seconds: int = 0

    def __add__(self, other: Errors) -> Errors:
        return Errors(
            self.tasks + other.tasks,
            self.failed + other.failed,
            self.recovered + other.recovered,
            self.onsets + other.onsets,
            self.seconds + other.seconds,
        )


class Period(Struct, array_like=True, gc=False):
    """The runs that the workers of one release ended in a span of time; errors by their kinds.

    Attributes:
        group: The group of watched workers that ended its first run; empty if that is not known.
        parts: The same runs by group, if they are of several.
        work: The other counts of that time. A period may have them without any run.
    """

    release: int
    first_at: float
    last_at: float
    succeeded: int = 0
    errors: dict[str, Errors] = field(default_factory=dict)
    succeeded_at_retry: int = 0
    group: str = ""
    parts: tuple[Period, ...] = ()
    work: Work = field(default_factory=Work)

    def by_group(self) -> tuple[Period, ...]:
        return self.parts or (self,)

    def counters(self, group: str) -> tuple[Period, ...]:
        """Return the periods that count a run of a group: this one, and any part for the group."""
        if not self.parts:
            if group == self.group:
                return (self,)
            self.parts = (self._new_part(self.group),)
            self.parts[0].add(self, self.errors)
        for part in self.parts:
            if part.group == group:
                return self, part
        if group and len(self.parts) >= PARTS_MAX:
            return self.counters("")
        part = self._new_part(group)
        self.parts = (*self.parts, part)
        return self, part

    def _new_part(self, group: str) -> Period:
        return Period(self.release, 0, 0, group=group)  # its times are those of the whole

    def add(self, other: Period, kinds: Collection[str]) -> None:
        """Add the successes and the work of another period, and its errors of some kinds."""
        self.work.add(other.work)
        self.succeeded += other.succeeded
        self.succeeded_at_retry += other.succeeded_at_retry
        for kind, errors in other.errors.items():
            if kind in kinds:
                self.errors[kind] = self.errors.get(kind, Errors()) + errors

    @property
    def has_endings(self) -> bool:
        return bool(self.succeeded or self.errors)

    @property
    def runs(self) -> int:
        if not self.errors:
            return self.succeeded
        return self.succeeded + sum([each.tasks for each in self.errors.values()])

    def of(self, kinds: Collection[str]) -> Errors:
        return errors_in((self,), kinds)

    def raised(self, kinds: Collection[str]) -> Bin:
        """Return how many of its tasks raised some kinds, also inside a retry."""
        errors = self.of(kinds)
        return Bin(self.first_at, self.last_at, errors.tasks, self.runs, errors.seconds)

    def raised_at_first(self, kinds: Collection[str]) -> Bin:
        """Leave out the retries that succeed, which may all go to the workers of one release."""
        return self.raised(kinds)._replace(runs=self.runs - self.succeeded_at_retry)

    def failed(self, kinds: Collection[str]) -> Bin:
        """Return how many of the tasks that ended in it have failed with some kinds."""
        errors = self.of(kinds)
        ended = self.succeeded + sum([each.failed for each in self.errors.values()])
        seconds = min(errors.failed, max(1, errors.seconds))
        return Bin(self.first_at, self.last_at, errors.failed, ended, seconds)

    def onsets(self, kind: str) -> Bin:
        """Return how many of its successes were followed by an error of a kind."""
        errors = self.of((kind,))
        runs = max(self.succeeded, errors.onsets)
        seconds = min(errors.onsets, errors.seconds)
        return Bin(self.first_at, self.last_at, errors.onsets, runs, seconds)


def errors_in(periods: Iterable[Period], kinds: Collection[str]) -> Errors:
    """Return the sum of some kinds of errors in some periods."""
    errors = Errors()
    for period in periods:
        for kind in period.errors:
            if kind in kinds:
                errors += period.errors[kind]
    return errors


def failures_in(periods: Iterable[Period]) -> tuple[defaultdict[str, int], int]:
    """Return how many tasks have failed with each kind, and how many have ended in any way."""
    failed: defaultdict[str, int] = defaultdict(int)
    succeeded = 0
    for period in periods:
        succeeded += period.succeeded
        if period.errors:
            for kind, errors in period.errors.items():
                failed[kind] += errors.failed
    return failed, succeeded + sum(failed.values())


def all_run_times(periods: Iterable[Period]) -> RunTimes:
    """Return the times of all runs in some periods, also of those that have not succeeded."""
    times = RunTimes()
    for period in periods:
        work = period.work
        times.offset += work.durations_offset
        add_buckets(times.buckets, work.durations)
        if work.other_durations:
            add_buckets(times.buckets, work.other_durations)
    return times


def joined(periods: Iterable[Period]) -> list[Period]:
    """Return one new period for each release."""
    by_release: defaultdict[int, list[Period]] = defaultdict(list)
    for each in periods:
        by_release[each.release].append(each)
    return list(map(_together, by_release.values()))


def _together(periods: Sequence[Period]) -> Period:
    """Return a new period with the runs of some periods of one release."""
    first = periods[0]
    whole = Period(first.release, first.first_at, first.last_at, group=first.group)
    for each in periods:
        whole.last_at = max(whole.last_at, each.last_at)
        seconds = {kind: whole.of((kind,)).seconds + it.seconds for kind, it in each.errors.items()}
        for part in each.by_group():
            for counter in whole.counters(part.group):
                counter.add(part, part.errors)
        for kind, count in seconds.items():  # two groups may have raised it in the same second
            whole.errors[kind].seconds = count
    return whole


def coarsened(periods: Sequence[Period], fine: int = FINE_PERIODS) -> list[Period]:
    """Return fewer periods for the same runs. The latest ``fine`` ones stay as they are."""
    now = periods[-1].last_at
    by_step: defaultdict[Hashable, list[Period]] = defaultdict(list)
    for each in periods[:-fine]:
        step_s = 2 ** ceil(log2(max(1.0, AGE_PART * (now - each.first_at))))
        by_step[each.release, step_s, each.first_at // step_s].append(each)
    coarse = [_together(some) if some[1:] else some[0] for some in by_step.values()]
    return [*coarse[-COARSE_PERIODS_MAX:], *periods[-fine:]]


def size_of(periods: Sequence[Period]) -> int:
    """Return the number of some periods and of their parts, which take as much memory."""
    return len(periods) + sum([len(each.parts) for each in periods])


def shrunk(periods: Sequence[Period], size_max: int) -> list[Period]:
    """Return the same runs in fewer periods. If they are still too many, the oldest lose parts."""
    fewer = coarsened(periods, min(FINE_PERIODS, max(FINE_PERIODS_MIN, size_max // 2)))
    excess = size_of(fewer) - size_max
    for each in fewer:
        if excess > 0 and each.parts:
            excess -= len(each.parts)
            each.parts = ()
            each.group = ""
    return fewer
