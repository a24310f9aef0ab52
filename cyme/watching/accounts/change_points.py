"""Finds the moment from which a task fails more, by testing it against its own past.

Laws:

* Rates are measured by onsets. So an outage neither raises the baseline, nor looks like a higher
  rate.
* A burst is no change. A burst that keeps recurring may last twice as long as it used to.
* A kind that has replaced another at its rate is no change.
* A higher rate becomes the baseline after a day. A task that only fails never does.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, dropwhile, pairwise
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.watching.accounts.comparison import Severity, compare, may_have_fault
from cyme.watching.accounts.evidence import (
    DECISIVE,
    ERRORS_MIN,
    STRONG,
    Bin,
    Count,
    bayes_factor,
    has_risen,
    outlasts_burst,
    total,
    with_clean_prior,
)
from cyme.watching.accounts.kinds import BURST_S, Nature
from cyme.watching.accounts.periods import FINE_PERIODS, Period, errors_in
from cyme.watching.accounts.precedents import predecessors, since_arrival
from cyme.watching.accounts.record import Account, Kind, Streak
from cyme.watching.accounts.samples import Samples, Sides
from cyme.watching.ledger.baselines import DAY_S

#: A few tasks count as many once they have had this many tries together.
TRIES_MIN: Final = 5

#: The rate of an error must rise by this much, and that of a new error by half as much.
RISE_MIN: Final = 0.1

#: An error has stopped if some runs lack it, and this many were expected at its rate.
EXPECTED_ERRORS: Final = 7.0


class ChangePoint(Struct, frozen=True, kw_only=True):
    """The runs of a task since it began to fail, and those before.

    Attributes:
        is_total: Whether no run has succeeded since.
        is_lasting: Whether its errors are too many, and too far apart, for chance or a burst.
        release: The release that has had the error from its start; None if no release explains it.
    """

    kind: Kind
    since: float
    count: Count
    baseline: Count
    is_total: bool = False
    is_lasting: bool = True
    release: int | None = None


def fails_now_and_then(record: Account) -> bool:
    """Return whether both errors and successes are usual for a task."""
    return errors_in(record.periods, record.kinds).onsets >= ERRORS_MIN


# --- every run fails -----------------------------------------------------------------------------


def only_fails(record: Account, now: float) -> ChangePoint | None:
    """Return the errors since the last success of a task, unless they are an ordinary streak."""
    streak = record.streak
    if streak is None:
        return None
    kind = record.kinds[streak.kind]
    count = Count(streak.tasks[streak.kind], sum(streak.tasks.values()))
    baseline = _baseline_before(streak, record)
    is_new_defect = kind.nature is Nature.DEFECT and not baseline.hits
    if not (is_new_defect or _is_long_enough(streak, record)):
        return None

    # The tries of a few tasks, or one defect, weigh as much as the least number of tasks.
    tested = count if count.runs >= ERRORS_MIN else Count(ERRORS_MIN, ERRORS_MIN)
    factor = bayes_factor(tested, with_clean_prior(baseline))
    if factor < STRONG:
        return None

    burst_s = 0.0 if is_new_defect else _burst_s(kind)
    may_be_burst = now - streak.first_at < burst_s or _is_recurring_burst(streak, kind)
    has_never_worked = not record.has_succeeded and streak.failed >= ERRORS_MIN
    if may_be_burst and not has_never_worked:
        return None
    return ChangePoint(
        kind=kind,
        since=streak.first_at,
        count=count,
        baseline=baseline,
        is_total=True,
        is_lasting=factor >= DECISIVE and streak.span_s >= burst_s,
    )


def _baseline_before(streak: Streak, record: Account) -> Count:
    """Return how many successes the streak's kind had followed, without the streak's own onset."""
    key = streak.kind
    onsets = errors_in(record.periods, (key,)).onsets
    first_key = next(iter(streak.tasks))
    if key == first_key:
        onsets = max(0, onsets - 1)
    succeeded = record.succeeded
    return Count(min(onsets, succeeded), succeeded)


def _is_long_enough(streak: Streak, record: Account) -> bool:
    tasks = sum(streak.tasks.values())
    if record.has_succeeded:
        return tasks >= ERRORS_MIN or streak.tries >= TRIES_MIN
    # A task that has never succeeded may be polling, or its first retries are not due yet.
    retries = streak.tries - tasks
    return streak.failed >= ERRORS_MIN or retries >= TRIES_MIN


def _is_recurring_burst(streak: Streak, kind: Kind) -> bool:
    return len(kind.bursts_s) > 1 and streak.span_s < _recurring_s(kind)


def _recurring_s(kind: Kind) -> float:
    """Return twice the length that at least two earlier bursts have reached."""
    return 2 * sorted(kind.bursts_s)[-2] if len(kind.bursts_s) > 1 else 0.0


def _burst_s(kind: Kind) -> float:
    return max(BURST_S[kind.nature], BURST_S[Nature.UNKNOWN], _recurring_s(kind))


# --- more runs fail ------------------------------------------------------------------------------


class _Candidate(NamedTuple):
    """A possible change point: the Bayes factor of the bins from some position on."""

    factor: float
    position: int


def fails_more(
    record: Account, keys: Iterable[str], now: float, rise: float = RISE_MIN
) -> Iterator[ChangePoint]:
    """Yield since when a task fails more often with each of some kinds, if it still does."""
    positions = _positions_of_onsets(record.periods)
    successes_before = [0, *accumulate([each.succeeded for each in record.periods])]
    for key in keys:
        splits = _splits(record.periods, key, positions[key], successes_before, rise)
        candidates = [
            _Candidate(bayes_factor(after, before), position)
            for position, before, after in splits
            if now - record.periods[position].first_at < DAY_S
        ]
        if candidates and (change := _change_point(record, key, candidates, rise)):
            yield change


def _change_point(
    record: Account, key: str, candidates: Sequence[_Candidate], rise: float
) -> ChangePoint | None:
    best = max(candidates)
    if best.factor < DECISIVE * len(candidates):
        return None

    kind = record.kinds[key]
    bins = [each.onsets(key) for each in record.periods]
    at = best.position
    baseline = total(bins[:at])
    lasts = outlasts_burst(bins[at:], baseline, _burst_s(kind))
    if not (lasts and _goes_on(bins[at:], baseline)) or _continues_another(record, key):
        return None

    # Retries that succeed have not failed.
    failures = [each.failed((key,)) for each in record.periods]
    failed = total(failures[at:])
    if failed.hits < ERRORS_MIN or failed.rate < rise / 2:
        return None
    since = bins[at].first_at
    return ChangePoint(kind=kind, since=since, count=failed, baseline=total(failures[:at]))


def keeps_coming(record: Account, key: str, pause_s: float) -> ChangePoint | None:
    """Return the failures of a kind since its last pause, however rare, if they go on."""
    bins = [each.failed((key,)) for each in record.periods]
    with_hits = [position for position, each in enumerate(bins) if each.hits]
    if not with_hits:
        return None
    pairs = pairwise(with_hits)
    resumed = [at for last, at in pairs if bins[at].first_at - bins[last].last_at >= pause_s]
    at = max(resumed, default=with_hits[0])
    count = total(bins[at:])
    baseline = total(bins[:at])
    factor = bayes_factor(count, baseline)
    is_unusual = not baseline.hits or factor >= STRONG
    lasts = outlasts_burst(bins[at:], baseline, BURST_S[Nature.OUTAGE])
    if not (is_unusual and lasts and _goes_on(bins[at:], baseline)):
        return None
    return ChangePoint(
        kind=record.kinds[key],
        since=bins[at].first_at,
        count=count,
        baseline=baseline,
        is_lasting=factor >= DECISIVE,
    )


def _continues_another(record: Account, key: str) -> bool:
    """Return whether a release has only given an everyday error another class or place."""
    first_release = record.kinds[key].first_release
    old = [each for each in record.periods if each.release < first_release]
    new = [each for each in record.periods if each.release >= first_release]
    earlier_keys = predecessors(record, key, old, new)
    if not earlier_keys:
        return False
    failed_before = total(each.failed(earlier_keys) for each in since_arrival(earlier_keys, old))
    # The latest runs count by themselves too, or a long quiet time would hide a later rise.
    spans = new, new[-FINE_PERIODS:]
    failed = (total(each.failed((key,)) for each in span) for span in spans)
    return not any(has_risen(each, failed_before, STRONG) for each in failed)


def _positions_of_onsets(periods: Sequence[Period]) -> defaultdict[str, list[int]]:
    """Return the periods with an onset of each kind. Most periods have none."""
    positions: defaultdict[str, list[int]] = defaultdict(list)
    for position, period in enumerate(periods):
        if period.errors:
            for key, errors in period.errors.items():
                if errors.onsets:
                    positions[key].append(position)
    return positions


def _splits(
    periods: Sequence[Period],
    key: str,
    positions: Sequence[int],
    successes_before: Sequence[int],
    rise: float,
) -> Iterator[tuple[int, Count, Count]]:
    """Yield each position from which on onsets have a higher rate, and the counts on its sides."""
    onsets = [periods[at].errors[key].onsets for at in positions]
    hits_after = sum(onsets)
    if hits_after < ERRORS_MIN:
        return
    # As in ``Period.onsets``, an onset is a run also if the success before it is in another period.
    surplus = [max(0, it - periods[at].succeeded) for at, it in zip(positions, onsets, strict=True)]
    all_runs = successes_before[-1] + sum(surplus)
    hits_before = 0
    for at, hits, surplus_before in zip(positions, onsets, accumulate([0, *surplus]), strict=False):
        runs_before = successes_before[at] + surplus_before
        runs_after = all_runs - runs_before
        rate_min = hits_before / runs_before + rise if hits_before else rise / 2
        if hits_after >= ERRORS_MIN and hits_after / runs_after >= rate_min:
            yield at, Count(hits_before, runs_before), Count(hits_after, runs_after)
        hits_before += hits
        hits_after -= hits


def _goes_on(bins: Sequence[Bin], baseline: Count) -> bool:
    """Return whether the latest of some runs still have a good part of their higher rate."""
    until_last_error = dropwhile(lambda each: not each.hits, reversed(bins))
    rise = total(until_last_error).rate - baseline.rate
    latest = Count()
    for each in reversed(bins):
        latest = total((latest, each))
        # It takes more runs to show a lower rate than to show that an error has stopped.
        expected_min = 3 * EXPECTED_ERRORS if latest.hits else EXPECTED_ERRORS
        if latest.runs * rise >= expected_min:
            break
    return latest.rate > baseline.rate + rise / 3


# --- runs fail since a release -------------------------------------------------------------------


def since_release(record: Account, sides: Sides, now: float) -> ChangePoint | None:
    """Return an error that would have failed a deploy, had its trial lasted until now."""
    if not may_have_fault(record, sides):
        return None
    for severity, samples in compare([record], sides, now):
        is_defect = samples.kind.nature is Nature.DEFECT
        if severity is Severity.FAULT and (is_defect or _is_steady(samples)):
            since = samples.with_errors[0].first_at
            span_s = samples.with_errors[-1].last_at - since
            return ChangePoint(
                kind=samples.kind,
                since=since,
                count=samples.count,
                baseline=samples.baseline,
                is_total=not samples.has_succeeded,
                is_lasting=is_defect or span_s >= _burst_s(samples.kind),
                release=sides.release,
            )
    return None


def _is_steady(samples: Samples) -> bool:
    """Return whether an error has its rate from the first runs of a release to the latest."""
    has_it_at_first = _goes_on(samples.new[::-1], samples.baseline)
    return has_it_at_first and _goes_on(samples.new, samples.baseline)
