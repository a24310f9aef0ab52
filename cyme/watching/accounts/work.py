"""What a period counts beside its errors: arrivals, discarded runs, durations, memory and sends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import cache
from itertools import zip_longest
from typing import Any, Final

from msgspec import Struct, field

from cyme.watching.performance.run_times import RunTimes, add_buckets, bucket_of

#: A task is *held* if its ETA is at least this many seconds after its arrival.
HELD_S: Final = 60.0

#: A run has *grown* its process if that is at least so much larger afterwards.
GROWTH_BYTES_MIN: Final = 64 * 1024

#: A period counts the sends of at most this many task names.
SENT_NAMES_MAX: Final = 20


class Discard(StrEnum):
    """A way in which a worker ends a task without a result and without an error."""

    REVOKED = "revoked"
    EXPIRED = "expired"
    IGNORED = "ignored"


class Sends(Struct, array_like=True, frozen=True, gc=False):
    """The tasks of one name that some runs have sent.

    Attributes:
        runs: How many runs have sent at least one, two, four, eight of them, and so on.
    """

    tasks: int = 0
    runs: tuple[int, ...] = ()

    @classmethod
    def between(cls, before: int, after: int) -> Sends:
        """Return what to add when the sends of one run grow from one number to another."""
        levels = range(after.bit_length())
        return cls(after - before, tuple(int(2**level > before) for level in levels))

    def __add__(self, other: Sends) -> Sends:
        pairs = zip_longest(self.runs, other.runs, fillvalue=0)
        return Sends(self.tasks + other.tasks, tuple(map(sum, pairs)))


@cache
def _nothing() -> Mapping[Any, Any]:
    return {}


@cache
def _one_run(bucket: int) -> Mapping[int, int]:
    return {bucket: 1}


def _together(buckets: Mapping[int, int], others: Mapping[int, int]) -> Mapping[int, int]:
    if not (buckets and others):
        return buckets or others
    both = dict(buckets)
    add_buckets(both, others)
    return both


class Work(Struct, array_like=True, gc=False):
    """A record of Cyme 0.5 has none of these counts. So a rate divides them by each other only.

    Most periods of a wide fleet have one run, so they share their mappings. A change replaces one.

    Attributes:
        arrived: The tasks that reached a worker. A retry or a redelivery does not count again.
        held: Those of them that wait for a later ETA.
        done: The successes. The attributes up to ``sent`` are of these runs.
        durations: The buckets of their ``RunTimes``, and ``durations_offset`` the offset.
        weighed: Those whose memory was measured. ``grown`` of them have grown their process.
        sent: By the name of the sent task. A send counts when that task reaches a worker.
        other_durations: The histogram of the runs that ``done`` lacks, such as failures.
        repeated: The runs that were a retry, or have asked for one.
    """

    arrived: int = 0
    held: int = 0
    revoked: int = 0
    expired: int = 0
    ignored: int = 0
    done: int = 0
    durations: Mapping[int, int] = field(default_factory=_nothing)
    weighed: int = 0
    grown: int = 0
    kept_bytes: int = 0
    sent: Mapping[str, Sends] = field(default_factory=_nothing)
    other_durations: Mapping[int, int] = field(default_factory=_nothing)
    repeated: int = 0
    durations_offset: float = 0.0

    @property
    def run_times(self) -> RunTimes:
        """Those of the successes."""
        return RunTimes(dict(self.durations), self.durations_offset)

    @property
    def discarded(self) -> int:
        return self.revoked + self.expired + self.ignored

    def discarded_as(self, discard: Discard) -> int:
        count: int = getattr(self, discard)
        return count

    def count_discard(self, discard: Discard) -> None:
        setattr(self, discard, self.discarded_as(discard) + 1)

    def count_success(self, run_s: float | None, kept_bytes: int | None) -> None:
        self.done += 1
        if run_s is not None:
            bucket, offset = bucket_of(run_s)
            self.durations = _together(self.durations, _one_run(bucket))
            self.durations_offset += offset
        if kept_bytes is not None:
            self.weighed += 1
            self.grown += kept_bytes >= GROWTH_BYTES_MIN
            self.kept_bytes += kept_bytes

    def count_other_run(self, run_s: float) -> None:
        bucket, _ = bucket_of(run_s)
        self.other_durations = _together(self.other_durations, _one_run(bucket))

    def count_sends(self, name: str, sends: Sends) -> None:
        if name in self.sent or len(self.sent) < SENT_NAMES_MAX:
            self.sent = {**self.sent, name: self.sent.get(name, Sends()) + sends}

    def add(self, other: Work) -> None:
        self.arrived += other.arrived
        self.held += other.held
        self.revoked += other.revoked
        self.expired += other.expired
        self.ignored += other.ignored
        self.done += other.done
        self.weighed += other.weighed
        self.grown += other.grown
        self.kept_bytes += other.kept_bytes
        self.repeated += other.repeated
        self.durations_offset += other.durations_offset
        self.durations = _together(self.durations, other.durations)
        if other.other_durations:
            self.other_durations = _together(self.other_durations, other.other_durations)
        for name, sends in other.sent.items():
            self.count_sends(name, sends)


def total_work(parts: Iterable[Work]) -> Work:
    whole = Work()
    for each in parts:
        whole.add(each)
    return whole
