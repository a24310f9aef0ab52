"""Chooses the two samples for each kind of error: the runs of a release, and of the earlier code.

Laws:

* A task that is retried has not failed. So a known error counts only where it ends a task, and its
  retries are a sample of their own.
* A new error counts inside a retry too, because an old worker may rescue the task. So does any
  error of a task that never succeeds on the new code.
* A kind that has replaced another is a known one, with the past of the other.
* A task may poll with an exception, so it has some tries to recover on the new code.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from math import inf
from typing import Final

from msgspec import Struct

from cyme.base.runtime.timers import timer_s
from cyme.base.text.words import counted, listed
from cyme.models.releases.outages import Outages
from cyme.values import replace
from cyme.watching.accounts import precedents
from cyme.watching.accounts.evidence import ERRORS_MIN, SUGGESTIVE, Bin, Count, has_risen, total
from cyme.watching.accounts.kinds import BURST_S, LOST, Nature
from cyme.watching.accounts.outages import without_outages
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.precedents import count_of, everyday_count, kinds_in
from cyme.watching.accounts.record import Account, Kind

#: The baseline consists of the latest earlier releases that have this many runs together.
BASELINE_RUNS: Final = 1_000

#: A task has this many pauses between its tries to recover, but no more seconds than this.
#: Celery's default pause is 180 seconds.
RECOVERY_PAUSES: Final = 4
RECOVERY_MAX_S: Final = timer_s(200.0)

#: Counts some kinds of errors in a period.
_Measure = Callable[[Period, Collection[str]], Bin]


class Sides(Struct, frozen=True, kw_only=True):
    """Which runs are compared.

    Attributes:
        rejected: The earlier releases that were taken back. They are not the earlier code.
        since: The return of the broker. Only later runs show the work of a task.
        outages: When the broker was away. The errors of those times do not count.
        expects_success: Whether a task with a short past is presumed to succeed.
        title: The name of the release in a sentence, if that is more than its number.
    """

    release: int
    rejected: Collection[int] = ()
    since: float = -inf
    outages: Outages = ()
    expects_success: bool = True
    title: str = ""

    def new(self, record: Account) -> list[Period]:
        own = (each for each in record.periods if each.release == self.release)
        return [each for each in own if not (each.errors and self._is_in_outage(each))]

    def _is_in_outage(self, period: Period) -> bool:
        spans = self.outages
        return any(since <= period.last_at and period.first_at < until for since, until in spans)

    def old(self, record: Account) -> list[Period]:
        return [each for each in record.periods if self.is_earlier(each.release)]

    def is_earlier(self, release: int) -> bool:
        return release < self.release and release not in self.rejected

    def baseline(self, record: Account) -> list[Period]:
        old = self.old(record)
        periods: list[Period] = []
        for release in sorted({each.release for each in old}, reverse=True):
            if sum(each.runs for each in periods) < BASELINE_RUNS:
                periods += (each for each in old if each.release == release)
        return periods


class Samples(Struct, frozen=True, kw_only=True):
    """The runs of both sides, counted for a kind of error that the release has raised.

    Attributes:
        new: The runs of the release, without the errors that an outage explains.
        old: The runs of the earlier code, of which ``baseline`` counts the latest.
        precedent: The count of an earlier error that a new kind may continue; else no runs.
        is_new: Whether the earlier code has not raised it, as far as is known.
        seems_renamed: Whether it is probably an earlier error with another class or place.
        has_succeeded: Whether the task has succeeded on the release.
        has_outage: Whether an outage explains some of its errors.
        due_at: When its retries have had their time; never if a task has recovered.
    """

    names: tuple[str, ...]
    kind: Kind
    new: Sequence[Bin]
    old: Sequence[Bin]
    baseline: Count
    precedent: Count
    is_new: bool
    seems_renamed: bool
    has_succeeded: bool
    has_outage: bool
    due_at: float

    @property
    def count(self) -> Count:
        return total(self.new)

    @property
    def with_errors(self) -> list[Bin]:
        return [each for each in self.new if each.hits]

    def text(self, release: int | str) -> str:
        names = listed([each or "a task" for each in self.names])
        after = f"{self.count.hits} of {counted(int(self.count.runs), 'run')}"
        baseline = self.baseline
        before = f"{baseline.hits} of {baseline.runs}" if baseline.runs else "none ran"
        return (
            f"{names} raised {self.kind.message} in {after} of release {release} (before: {before})"
        )


def samples_of(records: Sequence[Account], sides: Sides) -> Iterator[Samples]:
    """Yield the samples for each task and each kind of error that it has raised on a release."""
    app = _App(records, sides)
    for record in (each for each in records if kinds_in(sides.new(each))):
        task = _Task(record, app, sides)
        for key in sorted(task.raised):
            # The end of a worker is judged once, and not for each of its tasks.
            if record.kinds[key].exception != LOST:
                yield from task.samples(key)


def pooled(every: Iterable[Samples]) -> Iterator[Samples]:
    """Pool the new errors of one class in the tasks that no longer succeed, which may be rare."""
    by_class: dict[str, dict[tuple[str, ...], Samples]] = {}
    for each in every:
        is_error = each.with_errors and not each.kind.is_outcome
        if is_error and each.is_new and not each.has_succeeded:
            by_class.setdefault(each.kind.class_name, {})[each.names] = each
    for by_task in by_class.values():
        if len(by_task) >= ERRORS_MIN:
            yield _pool(list(by_task.values()))


def _pool(alike: Sequence[Samples]) -> Samples:
    return replace(
        alike[0],
        names=tuple(name for each in alike for name in each.names),
        new=sorted(it for each in alike for it in each.new),
        old=sorted(it for each in alike for it in each.old),
        baseline=total(each.baseline for each in alike),
        due_at=max(each.due_at for each in alike),
    )


class _Side:
    """Some periods of a task. Most of them lack any one kind, so all kinds share their bins."""

    def __init__(self, periods: Sequence[Period]) -> None:
        self.periods = periods
        self._clean: dict[_Measure, list[Bin]] = {}
        self._positions: defaultdict[str, list[int]] = defaultdict(list)
        for position, period in enumerate(periods):
            for key in period.errors:
                self._positions[key].append(position)

    def bins(self, measure: _Measure, keys: Collection[str]) -> list[Bin]:
        if measure not in self._clean:
            self._clean[measure] = [measure(each, ()) for each in self.periods]
        bins = self._clean[measure].copy()
        for position in {at for key in keys for at in self._positions[key]}:
            bins[position] = measure(self.periods[position], keys)
        return bins


class _App:
    """What the earlier code of all tasks shows about an error. Each figure is computed once."""

    def __init__(self, records: Sequence[Account], sides: Sides) -> None:
        self._records = records
        self._sides = sides
        self._with_key: defaultdict[str, list[int]] = defaultdict(list)
        self._with_exception: defaultdict[str, list[tuple[int, str]]] = defaultdict(list)
        for number, record in enumerate(records):
            for key, kind in record.kinds.items():
                self._with_key[key].append(number)
                self._with_exception[kind.exception].append((number, key))
        self._precedents: dict[str, list[tuple[Account, Count]]] = {}
        self._raised: dict[tuple[int, frozenset[str]], list[Bin]] = {}

    def precedent(self, key: str, *, beside: Account) -> Count:
        """Return the count of a kind in the other task that has raised it most often."""
        kind = beside.kinds[key]
        if kind.is_fault_of_code or not kind.place:  # without a place, only the class is the same
            return Count()
        if key not in self._precedents:
            records = (self._records[number] for number in self._with_key[key])
            counts = ((it, everyday_count(key, self._sides.baseline(it))) for it in records)
            self._precedents[key] = sorted(counts, key=lambda each: -each[1].rate)
        return next((count for it, count in self._precedents[key] if it is not beside), Count())

    def raised(self, key: str, *, beside: Account) -> Iterator[list[Bin]]:
        """Yield the runs on the earlier code of each other task that has raised the same error."""
        same: defaultdict[int, set[str]] = defaultdict(set)
        for number in self._with_key[key]:
            same[number].add(key)
        for number, its_key in self._with_exception[beside.kinds[key].exception]:
            same[number].add(its_key)
        for number, keys in same.items():
            other = self._records[number]
            if other is not beside:
                place = number, frozenset(keys)
                if place not in self._raised:
                    self._raised[place] = [each.raised(keys) for each in self._sides.old(other)]
                yield self._raised[place]


class _Task:
    """The periods of one task on both sides. ``raised`` has the keys of the release's kinds."""

    def __init__(self, record: Account, app: _App, sides: Sides) -> None:
        self._record = record
        self._app = app
        self._new = _with_endings(sides.new(record))
        self._old = _with_endings(sides.old(record))
        self._baseline = sides.baseline(record)
        self._new_side = _Side(self._new)
        self._old_side = _Side(self._old)
        self._baseline_side = _Side(self._baseline)
        self.raised = kinds_in(self._new)
        self._known = kinds_in(self._old)
        self._has_succeeded = any(each.succeeded for each in self._new)

    def samples(self, key: str) -> Iterator[Samples]:
        replaced = self._replaced_by(key)
        is_known = key in self._known or bool(replaced)
        earlier_keys = self._earlier_keys(key) | replaced
        beside = self._old_side.bins(Period.raised, earlier_keys)
        other_tasks = partial(self._app.raised, key, beside=self._record)
        usual = precedents.since_arrival(earlier_keys, self._baseline)
        baseline = self._baseline_side if usual is self._baseline else _Side(usual)
        for measure, due_at in self._measures(key, is_known=is_known):
            new = self._new_side.bins(measure, (key,))
            unexplained = without_outages(new, beside, other_tasks)
            yield Samples(
                names=(self._record.name,),
                kind=self._record.kinds[key],
                new=unexplained,
                old=self._old_side.bins(measure, earlier_keys),
                baseline=total(baseline.bins(measure, earlier_keys)),
                precedent=Count() if is_known else self._precedent(key),
                is_new=not (is_known or self._is_as_in_other_task(key)),
                seems_renamed=not is_known and self._seems_renamed(key),
                has_succeeded=self._has_succeeded,
                has_outage=total(unexplained) != total(new),
                due_at=due_at,
            )

    def _earlier_keys(self, key: str) -> set[str]:
        """Return the keys that an error has in the earlier code. The release may have moved it."""
        if key in self._known:
            return {key}
        kinds = self._record.kinds
        vanished = self._known - self.raised
        return {key, *(it for it in vanished if kinds[it].class_name == kinds[key].class_name)}

    def _replaced_by(self, key: str) -> set[str]:
        question = self._record, key, self._baseline, self._new
        if key in self._known or not precedents.has_replaced(*question):
            return set()
        return precedents.predecessors(*question)

    def _seems_renamed(self, key: str) -> bool:
        question = self._record, key, self._baseline, self._new
        return self._has_succeeded and precedents.seems_to_replace(*question)

    def _precedent(self, key: str) -> Count:
        """A task that only fails needs none, because it used to succeed between its errors."""
        if not self._has_succeeded:
            return Count()
        predecessors = precedents.predecessors(self._record, key, self._baseline, self._new)
        own = precedents.usual_count(predecessors, self._baseline) if predecessors else Count()
        return max(own, self._app.precedent(key, beside=self._record), key=lambda each: each.rate)

    def _is_as_in_other_task(self, key: str) -> bool:
        """Return whether shared code has this rate, and the task's own past does not deny that."""
        elsewhere = self._app.precedent(key, beside=self._record)
        if not (elsewhere.hits and self._has_succeeded):
            return False
        count = count_of((key,), self._new)
        own_past = count_of((key,), self._baseline)
        return not any(has_risen(count, each, SUGGESTIVE) for each in (elsewhere, own_past))

    def _measures(self, key: str, *, is_known: bool) -> Iterator[tuple[_Measure, float]]:
        """Yield what is counted of a kind, and from when that can be a fault."""
        if not (is_known and self._has_succeeded):
            yield Period.raised, self._due_at(key)
            return
        yield Period.failed, -inf
        errors = (each.errors[key] for each in self._new if key in each.errors)
        if any(each.tasks > each.failed for each in errors):
            yield Period.raised_at_first, inf  # more retries are at most a doubt

    def _due_at(self, key: str) -> float:
        """Return when the errors of a kind count, although their tasks may only be polling."""
        kind = self._record.kinds[key]
        periods = [each for each in self._new if key in each.errors]
        failed = sum(each.errors[key].failed for each in periods)
        recovered = sum(each.errors[key].recovered for each in periods)
        may_poll = kind.nature in {Nature.OUTAGE, Nature.UNKNOWN}
        if failed > recovered or not may_poll:
            return -inf
        if recovered:
            return inf
        pauses_s = inf if kind.pause_s is None else RECOVERY_PAUSES * kind.pause_s
        recovery_s = max(pauses_s, BURST_S[Nature.UNKNOWN])
        return periods[0].first_at + min(recovery_s, RECOVERY_MAX_S)


def _with_endings(periods: Iterable[Period]) -> list[Period]:
    return [each for each in periods if each.has_endings]
