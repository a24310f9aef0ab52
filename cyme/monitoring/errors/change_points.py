"""Finds the moment at which a task has turned to failing, by comparing it with its own past.

Laws:

* What is usual is measured by *onsets*: errors that come right after a success. An outage has one,
  so it does not make its error usual by lasting, and it does not look like a higher rate either.
* An episode is no turn. An episode that keeps recurring may last twice as long as it used to.
* A higher rate becomes the usual one after a day. A task that only fails never does.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import dropwhile
from typing import Final

from cyme.monitoring.baselines import DAY_S
from cyme.monitoring.errors.comparison import Sides, Suspect, Weight, compare
from cyme.monitoring.errors.evidence import (
    DECISIVE,
    ERRORS_MIN,
    STRONG,
    Count,
    Sample,
    evidence,
    outlasts,
    presumed,
    total,
)
from cyme.monitoring.errors.kinds import EPISODE_S, Nature
from cyme.monitoring.errors.record import Kind, NameRecord

#: A few tasks count as many once they have had this many tries together.
TRIES_MIN: Final = 5

#: The rate of an error must rise by this much, and that of a new error by half as much.
RISE_MIN: Final = 0.1

#: An error is absent from some runs if it would have come so often at its rate.
MISSED_ERRORS: Final = 7.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Turn:
    """The runs of a task since it began to fail, and the usual ones.

    Attributes:
        is_total: Whether no run has succeeded since.
        is_lasting: Whether its errors are too many, and too far apart, for chance or an episode.
        release: The release that has had the error from its start; None if no release explains it.
    """

    kind: Kind
    since: float
    count: Count
    usual: Count
    is_total: bool = False
    is_lasting: bool = True
    release: int | None = None


def fails_now_and_then(record: NameRecord) -> bool:
    """Return whether both errors and successes are usual for a task."""
    return sum(each.of(record.kinds).onsets for each in record.periods) >= ERRORS_MIN


def only_fails(record: NameRecord, now: float) -> Turn | None:
    """Return the errors since the last success of a task, unless they are an ordinary streak."""
    streak = record.streak
    if streak is None:
        return None
    key, kind, succeeded = streak.kind, record.kinds[streak.kind], record.succeeded
    count = Count(streak.tasks[key], sum(streak.tasks.values()))
    onsets = sum(each.of((key,)).onsets for each in record.periods)
    has_begun_it = key == next(iter(streak.tasks))
    usual = Count(min(succeeded, max(0, onsets - has_begun_it)), succeeded)

    is_defect = kind.nature is Nature.DEFECT and not usual.errors
    # A task that has never succeeded may be polling, or its first retries are not due yet.
    tasks = count.runs if succeeded else streak.failed
    tries = streak.tries if succeeded else streak.tries - count.runs
    if not (is_defect or tasks >= ERRORS_MIN or tries >= TRIES_MIN):
        return None
    weighed = count if count.runs >= ERRORS_MIN else Count(ERRORS_MIN, ERRORS_MIN)
    strength = evidence(weighed, presumed(usual))
    episode_s = 0.0 if is_defect else _episode_s(kind)
    has_never_worked = not succeeded and streak.failed >= ERRORS_MIN
    is_usual_episode = len(kind.episodes_s) > 1 and streak.span_s < _recurring_s(kind)
    is_early = now - streak.first_at < episode_s or is_usual_episode
    if strength < STRONG or (is_early and not has_never_worked):
        return None
    return Turn(
        kind=kind,
        since=streak.first_at,
        count=count,
        usual=usual,
        is_total=True,
        is_lasting=strength >= DECISIVE and streak.span_s >= episode_s,
    )


def _recurring_s(kind: Kind) -> float:
    """Return twice the length that at least two earlier episodes have reached."""
    return 2 * sorted(kind.episodes_s)[-2] if len(kind.episodes_s) > 1 else 0.0


def _episode_s(kind: Kind) -> float:
    return max(EPISODE_S[kind.nature], EPISODE_S[Nature.UNKNOWN], _recurring_s(kind))


def fails_more(record: NameRecord, key: str, now: float, rise: float = RISE_MIN) -> Turn | None:
    """Return since when a task fails more often with one kind of error, if it still does."""
    kind, samples = record.kinds[key], [each.onsets(key) for each in record.periods]
    rises = list(_rises(samples, now, rise))
    strength, at = max(rises, default=(0.0, 0))
    if strength < DECISIVE * len(rises) or not rises:
        return None
    usual, later = total(samples[:at]), record.periods[at:]
    failed = total(each.failed((key,)) for each in later)
    usually_failed = total(each.failed((key,)) for each in record.periods[:at])
    # Retries that succeed have not failed.
    has_failures = failed.errors >= ERRORS_MIN and failed.rate >= rise / 2
    lasts = outlasts(samples[at:], usual, _episode_s(kind)) and _goes_on(samples[at:], usual)
    if not (has_failures and lasts):
        return None
    return Turn(kind=kind, since=later[0].first_at, count=failed, usual=usually_failed)


def _rises(samples: Sequence[Sample], now: float, rise: float) -> Iterator[tuple[float, int]]:
    """Yield the evidence and the index of each sample from which on the rate is higher."""
    before, every = Count(), total(samples)
    for index, sample in enumerate(samples):
        after = Count(every.errors - before.errors, every.runs - before.runs)
        least_rate = before.rate + rise if before.errors else rise / 2
        is_recent = now - sample.first_at < DAY_S
        if sample.errors and is_recent and after.errors >= ERRORS_MIN and after.rate >= least_rate:
            yield evidence(after, before), index
        before = total((before, sample))


def _goes_on(samples: Sequence[Sample], usual: Count) -> bool:
    """Return whether the latest of some runs still have a good part of their higher rate."""
    until_last_error = dropwhile(lambda each: not each.errors, reversed(samples))
    rise, latest = total(until_last_error).rate - usual.rate, Count()
    for sample in reversed(samples):
        latest = total((latest, sample))
        expected = latest.runs * rise
        if expected >= (3 * MISSED_ERRORS if latest.errors else MISSED_ERRORS):
            break
    return latest.rate > usual.rate + rise / 3


def since_release(record: NameRecord, sides: Sides, now: float) -> Turn | None:
    """Return an error that would have failed a deploy, had its trial lasted until now."""
    for each in compare([record], sides, now):
        is_defect = each.kind.nature is Nature.DEFECT
        if each.weight is Weight.FAULT and (is_defect or _is_steady(each)):
            first, last = each.errors[0].first_at, each.errors[-1].last_at
            return Turn(
                kind=each.kind,
                since=first,
                count=total(each.new),
                usual=each.usual,
                is_total=not each.has_succeeded,
                is_lasting=is_defect or last - first >= _episode_s(each.kind),
                release=sides.release,
            )
    return None


def _is_steady(suspect: Suspect) -> bool:
    """Return whether an error has its rate from the first runs of a release to the latest."""
    return _goes_on(suspect.new, suspect.usual) and _goes_on(suspect.new[::-1], suspect.usual)
