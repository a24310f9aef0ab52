"""Counts how the runs of each task name end, and their work.

Laws:

* The record follows a task, and not a delivery: one bad input is one error, however often it is
  retried. A retry without an exception is how a task waits for something, and is no error.
* Celery may report one run as failed and as rejected, in either order. Only the failure counts.
* Moments are those at which the branch heard of a run, so the clocks of workers do not matter.
* A run takes constant time, and each table has a bound.

The values are stored, and sent to other branches, as arrays. A new field goes last, with a default.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct, field, structs

from cyme.models.latest import Latest
from cyme.models.task_events import REFUSALS, WAITS, exception_class
from cyme.watching.accounts.evidence import ERRORS_MIN
from cyme.watching.accounts.kinds import REJECTED, Nature, kind_id, nature_of, without_line
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.periods import (
    PERIODS_MAX,
    Errors,
    Period,
    coarsened,
    joined,
    shrunk,
)
from cyme.watching.accounts.room import Room
from cyme.watching.accounts.work import Work
from cyme.watching.accounts.worker_counts import Interval, WorkerCounts
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.performance.runs import Series

NAMES_MAX: Final = 1_000
RETRYING_MAX: Final = 10_000
FINAL_ERRORS_MAX: Final = 2_000

#: The bounds for each name: its kinds and its queues, and the workers and bursts of each kind.
KINDS_MAX: Final = 30
QUEUES_MAX: Final = 50
WORKERS_MAX: Final = 10
BURSTS_MAX: Final = 10

#: A name has the counts of at most this many pairs of a worker and a release.
WORKER_COUNTS_MAX: Final = 1_000

#: An excerpt has this many periods with runs from before its start, to show an ongoing outage.
LEAD_PERIODS: Final = 10

_MESSAGE_CHARS_MAX: Final = 100
_REJECTION: Final = kind_id(REJECTED, "", "")


class Ending(Struct, frozen=True, gc=False):
    """How one run has ended. ``exception`` is empty for a success."""

    series: Series
    uuid: str
    worker: str = ""
    queue: str = ""
    exception: str = ""
    place: str = ""
    statement: str = ""
    is_retried: bool = False
    group: str = ""
    is_expected: bool = False
    handled_class: str = ""


class Kind(Struct, array_like=True, gc=False):
    """A kind of error of one task name.

    Attributes:
        first_release: The release that raised it first, at ``first_at``.
        exception: Its latest exception, which ``task`` raised at ``last_at``.
        workers: When each worker raised it last, by node name; the latest is last.
        pause_s: How long a task waited for its retry after it; None if none has run again.
        bursts_s: The lengths of its latest streaks that have ended.
        is_expected: Whether the task had it in its ``throws`` when it last failed with it.
        handled_class: The class, with its module, that the task caught before its latest retry.
    """

    place: str
    first_at: float
    first_release: int
    last_at: float = 0.0
    exception: str = ""
    task: str = ""
    workers: dict[str, float] = field(default_factory=dict)
    pause_s: float | None = None
    bursts_s: tuple[float, ...] = ()
    is_expected: bool = False
    handled_class: str = ""

    @property
    def nature(self) -> Nature:
        return nature_of(self.exception)

    @property
    def is_fault_of_code(self) -> bool:
        """Whether neither an input nor an outage can explain it."""
        return self.nature in {Nature.DEFECT, Nature.MISMATCH}

    @property
    def is_outcome(self) -> bool:
        """Whether the task ends with it on purpose. ``throws=(Exception,)`` excuses no defect."""
        return self.is_expected and not self.is_fault_of_code

    @property
    def class_name(self) -> str:
        return exception_class(self.exception)

    @property
    def message(self) -> str:
        """Its latest exception, short enough for a sentence."""
        return " ".join(self.exception.split())[:_MESSAGE_CHARS_MAX]


class Streak(Struct, array_like=True):
    """The errors since the last success of a name. ``tasks`` are by kind, the first one first."""

    first_at: float
    last_at: float = 0.0
    tries: int = 0
    failed: int = 0
    tasks: dict[str, int] = field(default_factory=dict)

    @property
    def kind(self) -> str:
        """The kind that most of its tasks have raised. A bare rejection names no cause."""
        return max(self.tasks, key=lambda key: (key != _REJECTION, self.tasks[key]))

    @property
    def span_s(self) -> float:
        return self.last_at - self.first_at


class Account(Struct, array_like=True):
    """The runs of one task name of an app. The latest period is last."""

    app: str
    name: str
    periods: list[Period] = field(default_factory=list)
    kinds: dict[str, Kind] = field(default_factory=dict)
    streak: Streak | None = None
    queues: set[str] = field(default_factory=set)
    workers: dict[tuple[str, int], WorkerCounts] = field(default_factory=dict)

    @property
    def last_at(self) -> float:
        return self.periods[-1].last_at if self.periods else -inf

    @property
    def succeeded(self) -> int:
        return sum(each.succeeded for each in self.periods)

    @property
    def has_succeeded(self) -> bool:
        return any(each.succeeded for each in reversed(self.periods))

    def run_times(self, since: float, until: float) -> RunTimes:
        """Return those of the successes in the periods that have ended between two times."""
        periods = (each for each in self.periods if since <= each.last_at < until)
        return RunTimes.together(each.work.run_times for each in periods)

    def add_queue(self, queue: str) -> None:
        if len(self.queues) < QUEUES_MAX:
            self.queues.add(queue)

    def count_for_worker(self, worker: str, release: int, runs: Interval) -> WorkerCounts:
        counts = self.workers.pop((worker, release), None) or WorkerCounts(worker, release)
        counts.add(runs)
        self.workers[worker, release] = counts
        if len(self.workers) > WORKER_COUNTS_MAX:
            del self.workers[next(iter(self.workers))]
        return counts

    def shrink_workers(self, size_max: int) -> None:
        """Keep the counts of the workers that have run the task last."""
        excess = max(0, len(self.workers) - size_max)
        self.workers = dict(islice(self.workers.items(), excess, None))

    def shrink_periods(self, size_max: int) -> None:
        self.periods = self.periods and shrunk(self.periods, size_max)

    def adopt_workers(self, other: Account) -> None:
        for key, counts in other.workers.items():
            self.workers[key] = counts.merged(self.workers[key]) if key in self.workers else counts

    def forget_workers(self, before: float) -> None:
        self.workers = {key: each for key, each in self.workers.items() if each.last_at >= before}

    def excerpt(self, since: float) -> Account:
        """Return the record with one period for each release before some time, and no workers."""
        cut = sum(each.last_at < since for each in self.periods)
        if self.kinds:
            with_endings = [at for at in range(cut) if self.periods[at].has_endings]
            cut = min(with_endings[-LEAD_PERIODS:], default=cut)
        periods = [*joined(self.periods[:cut]), *self.periods[cut:]]
        return structs.replace(self, periods=periods, workers={})

    def counters(self, now: float, release: int, group: str) -> tuple[Period, ...]:
        """Return the periods that count a run."""
        return self._period_at(now, release, group).counters(group)

    def _period_at(self, now: float, release: int, group: str) -> Period:
        if self.periods and (last := self.periods[-1]).last_at == now and last.release == release:
            return last  # the runs of one batch have the same time
        if now < self.last_at:
            self._shift(now - self.last_at)  # the clock was set back
        for each in reversed(self.periods):
            if each.first_at // 1 != now // 1:
                break
            if each.release == release:
                each.last_at = now
                return each
        if len(self.periods) >= PERIODS_MAX:
            self.periods = coarsened(self.periods)
        self.periods.append(Period(release, now, now, group=group))
        return self.periods[-1]

    def end_streak(self) -> None:
        streak = self.streak
        self.streak = None
        if streak and streak.tasks[streak.kind] >= ERRORS_MIN:
            kind = self.kinds[streak.kind]
            kind.bursts_s = (*kind.bursts_s, streak.span_s)[-BURSTS_MAX:]

    def forget_kinds(self, before: float = -inf) -> None:
        """Forget the kinds that were last raised before some time, and those beyond the bound."""
        by_age = sorted(self.kinds.items(), key=lambda item: item[1].last_at)
        self.kinds = {key: kind for key, kind in by_age[-KINDS_MAX:] if kind.last_at >= before}
        for key in (key for key, _ in by_age if key not in self.kinds):
            for period in self.periods:
                for each in (period, *period.parts):
                    each.errors.pop(key, None)
            if self.streak and self.streak.tasks.pop(key, None) and not self.streak.tasks:
                self.streak = None

    def _shift(self, seconds: float) -> None:
        spans: list[Period | Kind | Streak] = [*self.periods, *self.kinds.values()]
        for each in (*spans, self.streak) if self.streak else spans:
            each.first_at += seconds
            each.last_at += seconds
        for kind in self.kinds.values():
            kind.workers = {node: at + seconds for node, at in kind.workers.items()}


class _Retry(NamedTuple):
    """The error after which a task waits for its next try."""

    kind: str
    release: int
    at: float


class _FinalError(NamedTuple):
    """The error with which a task has ended, and where it was counted."""

    kind: str
    periods: tuple[Period, ...]
    streak: Streak | None
    is_onset: bool


class Accounts:
    """The records of all names. ``changes`` grows whenever one of them changes."""

    def __init__(self) -> None:
        self._names: Latest[tuple[str, str], Account] = Latest(NAMES_MAX)
        self._retrying: Latest[str, _Retry] = Latest(RETRYING_MAX)
        self._final_errors: Latest[tuple[Series, str], _FinalError] = Latest(FINAL_ERRORS_MAX)
        self._room = Room()
        self.changes = 0

    def __iter__(self) -> Iterator[Account]:
        return iter(self._names.values())

    def of(self, app: str, name: str) -> Account:
        return self._names.get((app, name)) or Account(app, name)

    def take_successes(
        self, origin: Origin, queue: str, uuids: Sequence[str], now: float
    ) -> tuple[Period, ...]:
        """Record successful runs as ``take`` would, and return the periods that count them."""
        series, group = origin
        app, name, release = series
        if not name:
            return ()
        first_tries = len(uuids)
        for uuid in uuids:
            if uuid in self._retrying:
                self.take(Ending(series, uuid, queue=queue, group=group), now)
                first_tries -= 1
        record = self._record_to_change(app, name)
        record.add_queue(queue)
        periods = record.counters(now, release, group)
        for period in periods:
            period.succeeded += first_tries
        if record.streak:
            record.end_streak()
        return periods

    def take(self, ending: Ending, now: float) -> None:
        if ending.is_retried and ending.exception in {"", WAITS}:
            return
        app, name, release = ending.series
        if not name and exception_class(ending.exception) not in REFUSALS:
            return  # the event with its name was lost, so each of its errors would seem new
        record = self._record_to_change(app, name)
        if ending.exception and self._is_counted(record, ending):
            return
        record.add_queue(ending.queue)
        periods = record.counters(now, release, ending.group)
        was_retried = ending.uuid in self._retrying
        earlier = self._earlier_kind(record, ending, now)
        if not ending.exception:
            for period in periods:
                _count_success(period, earlier, was_retried=was_retried)
            record.end_streak()
            return
        follows_success = record.streak is None and record.has_succeeded
        class_name = exception_class(ending.exception)
        is_repeated = bool(earlier) and record.kinds[earlier].class_name == class_name
        key = earlier if is_repeated else kind_id(ending.exception, ending.place, ending.statement)
        for period in periods:
            errors = period.errors.setdefault(key, Errors())
            errors.failed += not ending.is_retried
            if not is_repeated:
                _count_task(errors, is_onset=follows_success)
        if ending.is_retried:
            self._retrying[ending.uuid] = _Retry(key, release, now)
        _lengthen_streak(record, key, ending, now, is_repeated=is_repeated)
        _describe_kind(record, key, ending, now)
        if not ending.is_retried:
            final = _FinalError(key, periods, record.streak, follows_success)
            self._final_errors[ending.series, ending.uuid] = final

    def _is_counted(self, record: Account, ending: Ending) -> bool:
        """Return whether a rejection repeats an error. Any other error replaces a rejection."""
        task = ending.series, ending.uuid
        if ending.exception == REJECTED:
            return task in self._final_errors
        earlier = self._final_errors.pop(task, None)
        if earlier and earlier.kind == _REJECTION:
            _subtract_rejection(record, earlier)
        return False

    def add_work(self, origin: Origin, work: Work, now: float) -> None:
        for period in self.periods_to_change(origin, "", now):
            period.work.add(work)

    def periods_to_change(self, origin: Origin, queue: str, now: float) -> tuple[Period, ...]:
        """Return the periods that count the work of this moment."""
        app, name, release = origin.series
        record = self._record_to_change(app, name)
        if queue:
            record.add_queue(queue)
        return record.counters(now, release, origin.group)

    def _record_to_change(self, app: str, name: str) -> Account:
        self._room.make(self._names.values())
        key = app, name
        record = self._names.get(key)
        if record is None:
            record = self._names[key] = Account(app, name)
        self._names.move_to_end(key)
        self.changes += 1
        return record

    def _earlier_kind(self, record: Account, ending: Ending, now: float) -> str:
        """Return the kind that a task raised at its last try on the same release, if it did."""
        retry = self._retrying.pop(ending.uuid, None)
        if retry is None or retry.kind not in record.kinds:
            return ""
        record.kinds[retry.kind].pause_s = now - retry.at
        return retry.kind if retry.release == ending.series.release else ""

    def adopt(self, records: Iterable[Account]) -> None:
        """Add the records of a file or of another branch. A run that both have counts once."""
        for each in records:
            self._names[each.app, each.name] = _merged(self.of(each.app, each.name), each)
            self.changes += 1

    def forget(self, before: float) -> None:
        """Forget the runs before some time."""
        for key, record in list(self._names.items()):
            if record.periods[0].last_at < before:
                record.periods = [each for each in record.periods if each.last_at >= before]
                self.changes += 1
            record.forget_kinds(before)
            if not record.periods:
                del self._names[key]


def _count_success(period: Period, earlier_kind: str, *, was_retried: bool) -> None:
    period.succeeded += 1
    period.succeeded_at_retry += was_retried
    if earlier_kind:
        period.errors.setdefault(earlier_kind, Errors()).recovered += 1


def _count_task(errors: Errors, *, is_onset: bool) -> None:
    errors.tasks += 1
    errors.onsets += is_onset
    errors.seconds = 1  # a period that still counts runs spans one second


def _subtract_rejection(record: Account, rejection: _FinalError) -> None:
    one = Errors(tasks=-1, failed=-1, onsets=-rejection.is_onset)
    for period in rejection.periods:
        rest = period.errors.pop(_REJECTION, Errors()) + one
        if rest.tasks > 0:
            period.errors[_REJECTION] = rest
    streak = record.streak
    if streak and streak is rejection.streak and _REJECTION in streak.tasks:
        streak.tries -= 1
        streak.failed -= 1
        streak.tasks[_REJECTION] -= 1
        streak.tasks = {key: count for key, count in streak.tasks.items() if count}
        record.streak = streak if streak.tasks else None
    is_in_streak = record.streak and _REJECTION in record.streak.tasks
    if not (is_in_streak or any(_REJECTION in each.errors for each in record.periods)):
        record.kinds.pop(_REJECTION, None)


def _lengthen_streak(
    record: Account, key: str, ending: Ending, now: float, *, is_repeated: bool
) -> None:
    streak = record.streak = record.streak or Streak(now)
    streak.last_at = now
    streak.tries += 1
    streak.failed += not ending.is_retried
    streak.tasks[key] = max(1, streak.tasks.get(key, 0) + (not is_repeated))


def _describe_kind(record: Account, key: str, ending: Ending, now: float) -> None:
    if key not in record.kinds:
        record.kinds[key] = Kind(without_line(ending.place), now, ending.series.release)
    kind = record.kinds[key]
    kind.last_at = now
    kind.exception = ending.exception
    kind.task = ending.uuid
    if ending.is_retried:
        kind.handled_class = ending.handled_class
    else:
        kind.is_expected = ending.is_expected
    kind.workers.pop(ending.worker, None)
    kind.workers[ending.worker] = now
    if len(kind.workers) > WORKERS_MAX:
        del kind.workers[next(iter(kind.workers))]
    if len(record.kinds) > KINDS_MAX:
        record.forget_kinds()


def _merged(one: Account, other: Account) -> Account:
    """Return the later of two records, with the times that only the earlier one has."""
    earlier, later = sorted((other, one), key=lambda each: each.last_at)
    if not earlier.periods:
        return later
    missing = [each for each in earlier.periods if not _overlaps(each, later.periods)]
    periods = sorted([*missing, *later.periods], key=lambda each: each.first_at)
    kinds = earlier.kinds | later.kinds
    for key, kind in earlier.kinds.items():
        if kind.first_at < kinds[key].first_at:
            kinds[key] = structs.replace(
                kinds[key],
                first_at=kind.first_at,
                first_release=kind.first_release,
                bursts_s=(*kind.bursts_s, *kinds[key].bursts_s)[-BURSTS_MAX:],
            )
    periods = coarsened(periods) if len(periods) > PERIODS_MAX else periods
    merged = structs.replace(later, periods=periods, kinds=kinds, workers=dict(later.workers))
    merged.adopt_workers(earlier)
    return merged


def _overlaps(period: Period, others: Iterable[Period]) -> bool:
    first = period.first_at // 1
    last = period.last_at // 1
    same_release = (each for each in others if each.release == period.release)
    return any(each.first_at // 1 <= last and first <= each.last_at // 1 for each in same_release)
