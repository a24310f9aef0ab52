"""Compares the errors of a release with those of the earlier code, by task and kind of error.

Laws:

* An error that the earlier code raises in the same seconds is an outage. The record keeps those
  seconds, so the error stays excused when the outage is over.
* A kind that only the new code raises is at least a doubt, whatever else the task raises.
* A defect is a fault at once. Any other error needs strong evidence, and must be more than an
  episode: the earlier code succeeds beside it, or it lasts.
* A task that is retried has not failed. Its error counts if it is new, or if the task never
  succeeds on the new code, because an old worker may rescue it. A task may also poll with an
  exception, so it has some tries to recover on the new code.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum, auto
from itertools import chain, groupby, takewhile
from math import inf
from typing import Final

from cyme.monitoring.errors.evidence import (
    ERRORS_MIN,
    ODDS_FACTOR,
    STRONG,
    SUGGESTIVE,
    Count,
    Sample,
    evidence,
    independent,
    outlasts,
    presumed,
    total,
)
from cyme.monitoring.errors.kinds import EPISODE_S, LOST, Nature
from cyme.monitoring.errors.periods import Period
from cyme.monitoring.errors.record import Kind, NameRecord
from cyme.text.words import counted, listed
from cyme.timers import timer_s

#: Runs are in the same seconds if they end this close together. Workers send events in batches.
SAME_SECONDS_S: Final = 2.0

#: The usual rate is that of the latest earlier releases that have this many runs together.
USUAL_RUNS: Final = 1_000

#: An error that hits fewer of the runs is at most a doubt.
RATE_MIN: Final = 0.02

#: A doubt is settled after this many runs without its error.
SETTLING_RUNS: Final = 30

#: A task has this many pauses between its tries to recover, but no more seconds than this.
#: Celery's default pause is 180 seconds.
RECOVERY_PAUSES: Final = 4
RECOVERY_MAX_S: Final = timer_s(200.0)


class Weight(IntEnum):
    """What an error means for a release."""

    USUAL = auto()
    EXCUSED = auto()  # an outage explains it
    DOUBT = auto()
    OPEN = auto()  # a doubt that more runs may settle
    PENDING = auto()  # a fault, unless it passes soon
    FAULT = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Sides:
    """Which runs are compared.

    Attributes:
        rejected: The earlier releases that were taken back. They are not the earlier code.
        since: Errors before this time do not count, as while the broker was down.
        expects_success: Whether a task with little history is presumed to succeed.
        title: The name of the release in a sentence, if that is more than its number.
    """

    release: int
    rejected: Collection[int] = ()
    since: float = -inf
    expects_success: bool = True
    title: str = ""

    def new(self, record: NameRecord) -> list[Period]:
        own = (each for each in record.periods if each.release == self.release)
        return [each for each in own if each.first_at >= self.since or not each.errors]

    def old(self, record: NameRecord) -> list[Period]:
        earlier = (each for each in record.periods if each.release < self.release)
        return [each for each in earlier if each.release not in self.rejected]


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspect:
    """A kind of error that a release has raised.

    Attributes:
        new: The runs of the release, without the errors that an outage explains.
        old: The runs of the earlier code, of which ``usual`` counts the latest.
        is_new: Whether the earlier code has never raised it.
        has_succeeded: Whether the task has succeeded on the release.
        due_at: When its retries have had their time; never if a task has recovered.
    """

    names: tuple[str, ...]
    kind: Kind
    new: Sequence[Sample]
    old: Sequence[Sample]
    usual: Count
    is_new: bool
    has_succeeded: bool
    due_at: float = -inf
    weight: Weight = Weight.USUAL

    @property
    def errors(self) -> list[Sample]:
        return [each for each in self.new if each.errors]

    def text(self, release: int | str) -> str:
        new, usual = total(self.new), self.usual
        before = f"{usual.errors} of {usual.runs}" if usual.runs else "none ran"
        return (
            f"{listed([each or 'a task' for each in self.names])} raised {self.kind.message} in "
            f"{new.errors} of {counted(int(new.runs), 'run')} of release {release} "
            f"(before: {before})"
        )


def compare(records: Sequence[NameRecord], sides: Sides, now: float) -> list[Suspect]:
    """Return each kind of error that a release has raised with its weight, the worst first."""
    suspects = [each for record in records for each in _suspects(record, records, sides)]
    # New and known kinds are two families of tests, so flaky tasks do not hide a new error.
    family_sizes = Counter(each.is_new for each in suspects)

    def weighed(suspect: Suspect) -> Suspect:
        if not suspect.errors:
            return suspect
        usual = presumed(suspect.usual) if sides.expects_success else suspect.usual
        threshold = STRONG * family_sizes[suspect.is_new]
        return replace(suspect, weight=_weight(suspect, usual, threshold, now))

    shared = [each for each in map(weighed, _shared(suspects)) if each.weight is Weight.FAULT]
    return sorted([*map(weighed, suspects), *shared], key=lambda each: -each.weight)


# --- the suspects --------------------------------------------------------------------------------


def _suspects(record: NameRecord, every: Sequence[NameRecord], sides: Sides) -> Iterator[Suspect]:
    new, old = sides.new(record), sides.old(record)
    raised, known = _kinds_in(new), _kinds_in(old)
    has_succeeded = any(each.succeeded for each in new)
    for key in sorted(raised):
        kind = record.kinds[key]
        if kind.exception == LOST:
            continue  # the end of a worker is judged once, and not for each of its tasks
        # New code may have moved an old error to another place.
        moved = (it for it in known - raised if record.kinds[it].class_name == kind.class_name)
        alike = {key} if key in known else {key, *moved}
        beside = [each.raised(alike) for each in old]
        elsewhere = [_same_error(each, key, kind, sides) for each in every if each is not record]
        is_usual = key in known and has_succeeded
        for sample_of, due_at in _measures(kind, key, new, is_usual=is_usual):
            samples = [sample_of(each, (key,)) for each in new]
            rest = list(_without_outages(samples, beside, elsewhere))
            yield Suspect(
                names=(record.name,),
                kind=kind,
                new=rest,
                old=[sample_of(each, alike) for each in old],
                usual=total(sample_of(each, alike) for each in _latest_releases(old)),
                is_new=key not in known,
                has_succeeded=has_succeeded,
                due_at=due_at,
                weight=Weight.EXCUSED if total(rest) != total(samples) else Weight.USUAL,
            )


def _measures(
    kind: Kind, key: str, new: Sequence[Period], *, is_usual: bool
) -> Iterator[tuple[Callable[[Period, Collection[str]], Sample], float]]:
    """Yield what is counted of a kind, and from when that can be a fault."""
    if not is_usual:
        yield Period.raised, _due_at(kind, key, new)
        return
    yield Period.failed, -inf
    if any(errors.tasks > errors.failed for errors in (each.of((key,)) for each in new)):
        yield Period.raised_at_first, inf  # more retries are at most a doubt


def _kinds_in(periods: Iterable[Period]) -> set[str]:
    return {key for each in periods for key, errors in each.errors.items() if errors.tasks}


def _latest_releases(old: Sequence[Period]) -> list[Period]:
    periods: list[Period] = []
    for release in sorted({each.release for each in old}, reverse=True):
        if sum(each.runs for each in periods) < USUAL_RUNS:
            periods += (each for each in old if each.release == release)
    return periods


def _due_at(kind: Kind, key: str, new: Sequence[Period]) -> float:
    """Return when the errors of a kind count, although their tasks may only be polling."""
    errors = [(each.first_at, each.errors[key]) for each in new if key in each.errors]
    may_poll = kind.nature in {Nature.OUTAGE, Nature.UNKNOWN}
    failed, recovered = sum(it.failed for _, it in errors), sum(it.recovered for _, it in errors)
    if failed > recovered or not may_poll:
        return -inf
    if recovered:
        return inf
    pauses_s = inf if kind.pause_s is None else RECOVERY_PAUSES * kind.pause_s
    return errors[0][0] + min(RECOVERY_MAX_S, max(pauses_s, EPISODE_S[Nature.UNKNOWN]))


def _shared(suspects: Iterable[Suspect]) -> Iterator[Suspect]:
    """Join the new errors of one class in the tasks that no longer succeed, which may be rare."""
    by_class: dict[str, dict[tuple[str, ...], Suspect]] = {}
    for each in suspects:
        if each.is_new and each.errors and not each.has_succeeded:
            by_class.setdefault(each.kind.class_name, {})[each.names] = each
    for alike in (list(each.values()) for each in by_class.values() if len(each) >= ERRORS_MIN):
        yield replace(
            alike[0],
            names=tuple(chain.from_iterable(each.names for each in alike)),
            new=sorted(chain.from_iterable(each.new for each in alike)),
            old=sorted(chain.from_iterable(each.old for each in alike)),
            usual=total(each.usual for each in alike),
            due_at=max(each.due_at for each in alike),
        )


# --- outages -------------------------------------------------------------------------------------


def _same_error(record: NameRecord, key: str, kind: Kind, sides: Sides) -> list[Sample]:
    """Return the runs of another task on the earlier code, if it has raised the same error."""
    same = {
        it for it, each in record.kinds.items() if it == key or each.exception == kind.exception
    }
    return [each.raised(same) for each in sides.old(record)] if same else []


def _without_outages(
    new: Sequence[Sample], old: Sequence[Sample], elsewhere: Sequence[Sequence[Sample]]
) -> Iterator[Sample]:
    """Yield the runs of a release, but no spell of errors that the earlier code has had too."""
    ran = [each for each in new if each.runs]
    clean_at = -inf
    for has_errors, group in groupby(ran, key=lambda each: each.errors > 0):
        spell = list(group)
        first, last = spell[0].first_at - SAME_SECONDS_S, spell[-1].last_at + SAME_SECONDS_S
        if not has_errors:
            clean_at = spell[-1].last_at
            yield from spell
            continue
        beside, own = _within(old, first, last), _within(ran, first, last)
        is_outage = ODDS_FACTOR * beside.rate >= own.rate
        # The only worker has no earlier code beside it, and a rare task may have none.
        witnesses = () if _within(old, spell[0].first_at, last).runs else (old, *elsewhere)
        is_under_way = any(_was_failing(each, clean_at, last, own.rate) for each in witnesses)
        if not (is_outage or is_under_way):
            yield from spell


def _within(samples: Iterable[Sample], first: float, last: float) -> Count:
    return total(each for each in samples if each.last_at >= first and each.first_at <= last)


def _was_failing(old: Sequence[Sample], since: float, until: float, rate: float) -> bool:
    """Return whether the last runs before a time had a similar rate, and not by chance."""
    before = [each for each in old if each.first_at <= until and each.runs]
    spell = list(takewhile(lambda it: ODDS_FACTOR * it.errors >= rate * it.runs, reversed(before)))
    if not spell or spell[0].last_at < since - SAME_SECONDS_S:
        return False
    failing, usual = total(spell), presumed(total(before[: -len(spell)]))
    return evidence(failing, usual) >= (STRONG if usual.errors else SUGGESTIVE)


# --- the weight ----------------------------------------------------------------------------------


def _weight(suspect: Suspect, usual: Count, threshold: float, now: float) -> Weight:
    count, nature, errors = total(suspect.new), suspect.kind.nature, suspect.errors
    has_stopped_working = suspect.usual.runs > 0 and not suspect.has_succeeded
    is_defect = nature is Nature.DEFECT or (nature is Nature.MISMATCH and has_stopped_working)
    if is_defect and not usual.errors:
        return Weight.FAULT

    spread = independent(suspect.new)
    is_frequent = spread.errors >= ERRORS_MIN and count.rate >= RATE_MIN
    fails_more = is_frequent and evidence(spread, usual) >= threshold
    # A batch ends within a second, and a rare task may not run a third time.
    least = ERRORS_MIN - 1 if has_stopped_working and nature is not Nature.OUTAGE else ERRORS_MIN
    only_fails = not suspect.has_succeeded and count.errors >= least
    only_fails = only_fails and evidence(count, usual) >= threshold
    if (fails_more or only_fails) and suspect.due_at < inf:
        patience_s = EPISODE_S[nature] + EPISODE_S[Nature.UNKNOWN]
        has_had_time = now - errors[0].first_at >= patience_s
        is_proven = fails_more and _is_more_than_an_episode(suspect, usual)
        if now < suspect.due_at:
            return Weight.PENDING
        if is_proven or (only_fails and has_had_time and not _has_hit_both(suspect)):
            return Weight.FAULT
        if not has_had_time:
            return Weight.PENDING

    is_unusual = (
        count.errors > max(1, RATE_MIN * count.runs) and evidence(spread, usual) >= SUGGESTIVE
    )
    if not (suspect.is_new or is_unusual):
        return Weight.USUAL
    since = total(each for each in suspect.new if each.first_at > errors[-1].last_at)
    is_settled = since.runs >= SETTLING_RUNS or suspect.due_at == inf
    return Weight.DOUBT if is_settled else Weight.OPEN


def _is_more_than_an_episode(suspect: Suspect, usual: Count) -> bool:
    errors = suspect.errors
    first, last = errors[0].first_at, errors[-1].last_at
    during = independent([each for each in suspect.new if first <= each.first_at <= last])
    beside = total(each for each in suspect.old if first < each.first_at and each.last_at < last)
    if evidence(during, beside) >= STRONG:
        return True
    lasts = outlasts(suspect.new, usual, EPISODE_S[suspect.kind.nature])
    return lasts and not _has_hit_both(suspect)


def _has_hit_both(suspect: Suspect) -> bool:
    """Return whether the earlier code has also had unusual errors since the release has."""
    first = suspect.errors[0].first_at - EPISODE_S[suspect.kind.nature]
    meanwhile = _within(suspect.old, first, inf)
    before = total(each for each in suspect.old if each.last_at < first)
    is_unusual = not before.errors or evidence(meanwhile, before) >= SUGGESTIVE
    return meanwhile.errors > 0 and before.runs > 0 and is_unusual
