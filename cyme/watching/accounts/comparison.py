"""Tests each kind of error of a release against the earlier code, and rates its severity.

The first rule that applies decides:

1. A new defect is a fault. So is a new mismatch, if the task no longer succeeds or several
   messages have it.
2. An exception in ``throws`` is an outcome. A higher share of it may be meant, so that is a doubt.
3. A rate that has risen with strong evidence is a fault, if it is more than a burst: the earlier
   code succeeds beside it, or it lasts. Until that is known, it is pending.
4. A new kind that seems to be a renamed or moved one needs more runs, and is no doubt.
5. Any other new kind is a doubt, whatever else the task raises. So is a rise with suggestive
   evidence, unless the earlier code has the same rate meanwhile.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from enum import IntEnum, auto
from math import inf
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.watching.accounts.evidence import (
    ERRORS_MIN,
    ODDS_RATIO_MIN,
    STRONG,
    SUGGESTIVE,
    Count,
    effective,
    has_risen,
    outlasts_burst,
    total,
    with_clean_prior,
    within,
)
from cyme.watching.accounts.kinds import BURST_S, Nature
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Samples, Sides, pooled, samples_of

#: An error that hits fewer of the runs is at most a doubt.
RATE_MIN: Final = 0.02

#: A doubt is settled after this many runs without its error.
SETTLING_RUNS: Final = 30


class Severity(IntEnum):
    """What an error means for a release."""

    USUAL = auto()
    EXCUSED = auto()  # an outage explains it
    UNCONFIRMED = auto()  # no doubt, but more runs may raise one
    DOUBT = auto()
    OPEN = auto()  # a doubt that more runs may settle
    PENDING = auto()  # a fault, unless it passes soon
    FAULT = auto()


class Result(NamedTuple):
    severity: Severity
    samples: Samples


def compare(records: Sequence[Account], sides: Sides, now: float) -> list[Result]:
    """Return a result for each kind of error that a release has raised, the worst first."""
    every = list(samples_of(records, sides))
    # New and known kinds are two families of tests, so flaky tasks do not hide a new error.
    family_sizes = Counter(each.is_new for each in every)
    began_at = min((it.first_at for each in records for it in sides.new(each)), default=now)

    def tested(samples: Samples) -> Result:
        baseline = _baseline_of(samples, sides)
        threshold = STRONG * family_sizes[samples.is_new]
        return Result(_Test(samples, baseline, threshold, began_at, now).severity(), samples)

    results = [tested(each) for each in every]
    of_pools = [tested(each) for each in pooled(every)]
    results += (each for each in of_pools if each.severity is Severity.FAULT)
    return sorted(results, key=lambda each: -each.severity)


def may_have_fault(record: Account, sides: Sides) -> bool:
    """Return whether ``compare`` may find a fault of one task. This test is far quicker."""
    new = sides.new(record)
    succeeded = sum([each.succeeded for each in new])
    hits: Counter[str] = Counter()
    # An outage may excuse the periods with an error, so only the others surely lower its rate.
    beside: Counter[str] = Counter()
    for period in new:
        for key, errors in period.errors.items():
            hits[key] += max(errors.tasks, errors.failed, errors.seconds)
            beside[key] += period.succeeded
    return any(
        not succeeded
        or record.kinds[key].is_fault_of_code
        or count >= max(ERRORS_MIN, RATE_MIN * (succeeded - beside[key]))
        for key, count in hits.items()
    )


def _baseline_of(samples: Samples, sides: Sides) -> Count:
    baseline = samples.baseline
    if samples.precedent.rate > baseline.rate:
        return samples.precedent
    # A task without a past may have any rate of errors. It is only expected to succeed sometimes.
    has_prior = baseline.runs > 0 or not samples.has_succeeded
    if sides.expects_success and has_prior and not samples.kind.is_outcome:
        return with_clean_prior(baseline)
    return baseline


class _Test(Struct, frozen=True):
    """The test of one kind. ``baseline`` includes the prior, and ``threshold`` is for a fault."""

    samples: Samples
    baseline: Count
    threshold: float
    began_at: float  # the first run of the release, of any task
    now: float

    def severity(self) -> Severity:
        if not self.samples.with_errors:
            return Severity.EXCUSED if self.samples.has_outage else Severity.USUAL
        if self._is_new_defect():
            return Severity.FAULT
        if self.samples.kind.is_outcome:
            return self._severity_of_outcome()
        return self._severity_of_rise() or self._severity_of_doubt()

    @property
    def _burst_s(self) -> float:
        return BURST_S[self.samples.kind.nature]

    @property
    def _first_error_at(self) -> float:
        return self.samples.with_errors[0].first_at

    @property
    def _last_error_at(self) -> float:
        return self.samples.with_errors[-1].last_at

    @property
    def _has_stopped_working(self) -> bool:
        return self.samples.baseline.runs > 0 and not self.samples.has_succeeded

    def _is_new_defect(self) -> bool:
        if not self._is_new_mismatch():
            return self.samples.kind.nature is Nature.DEFECT and not self.baseline.hits
        count = self.samples.count
        meanwhile = within(self.samples.old, self.began_at, inf)
        if ODDS_RATIO_MIN * meanwhile.rate >= count.rate:
            return False  # a sender's messages fit neither code
        # Each message counts, because those that have waited may all fail within a second.
        is_repeated = count.hits > 1 and has_risen(count, self.baseline, SUGGESTIVE)
        return self._has_stopped_working or is_repeated

    def _is_new_mismatch(self) -> bool:
        """Old workers refuse the messages of a new signature too, which makes it no known error."""
        meanwhile = total(each for each in self.samples.old if each.first_at >= self.began_at)
        return self.samples.kind.nature is Nature.MISMATCH and self.baseline.hits <= meanwhile.hits

    def _severity_of_outcome(self) -> Severity:
        has_no_other = not self.samples.has_succeeded and self.samples.count.hits >= ERRORS_MIN
        is_unusual = self._seems_to_have_risen() or (has_no_other and self.samples.is_new)
        return Severity.DOUBT if is_unusual else Severity.USUAL

    # --- strong evidence ------------------------------------------------------------------------

    def _severity_of_rise(self) -> Severity | None:
        """Return None unless the rate has risen so that it is a fault, or may become one."""
        fails_more = self._fails_more()
        only_fails = self._only_fails()
        if not (fails_more or only_fails) or self.samples.due_at == inf:
            return None
        if self.now < self.samples.due_at:
            return Severity.PENDING
        if fails_more and self._is_more_than_a_burst():
            return Severity.FAULT
        if self.now - self._first_error_at < self._burst_s + BURST_S[Nature.UNKNOWN]:
            return Severity.PENDING
        if only_fails and not self._has_hit_both_sides():
            return Severity.FAULT
        return None

    def _fails_more(self) -> bool:
        count = effective(self.samples.new)
        is_frequent = count.hits >= ERRORS_MIN and self.samples.count.rate >= RATE_MIN
        return is_frequent and has_risen(count, self.baseline, self.threshold)

    def _only_fails(self) -> bool:
        """Each error counts here, because a batch may end within a second."""
        if self.samples.has_succeeded:
            return False
        errors_min = ERRORS_MIN
        if self._has_stopped_working and self.samples.kind.nature is not Nature.OUTAGE:
            errors_min -= 1  # a rare task may not run a third time
        count = self.samples.count
        return count.hits >= errors_min and has_risen(count, self.baseline, self.threshold)

    def _is_more_than_a_burst(self) -> bool:
        first_at = self._first_error_at
        last_at = self._last_error_at
        during = [each for each in self.samples.new if first_at <= each.first_at <= last_at]
        beside = [it for it in self.samples.old if first_at < it.first_at and it.last_at < last_at]
        if has_risen(effective(during), total(beside), STRONG):
            return True
        lasts = outlasts_burst(self.samples.new, self.baseline, self._burst_s)
        return lasts and not self._has_hit_both_sides()

    def _has_hit_both_sides(self) -> bool:
        """Return whether the earlier code has also had unusual errors since the release has."""
        since = self._first_error_at - self._burst_s
        meanwhile = within(self.samples.old, since, inf)
        before = total(each for each in self.samples.old if each.last_at < since)
        if not (meanwhile.hits and before.runs):
            return False
        return not before.hits or has_risen(meanwhile, before, SUGGESTIVE)

    # --- thin evidence --------------------------------------------------------------------------

    def _severity_of_doubt(self) -> Severity:
        if not (self.samples.is_new or self._is_new_mismatch() or self._seems_to_have_risen()):
            return Severity.USUAL
        last_at = self._last_error_at
        clean_runs = sum(each.runs for each in self.samples.new if each.first_at > last_at)
        is_settled = clean_runs >= SETTLING_RUNS or self.samples.due_at == inf
        if self.samples.seems_renamed:
            return Severity.USUAL if is_settled else Severity.UNCONFIRMED
        return Severity.DOUBT if is_settled else Severity.OPEN

    def _seems_to_have_risen(self) -> bool:
        count = self.samples.count
        is_frequent = count.hits > max(1, RATE_MIN * count.runs)
        if not is_frequent or self._is_as_frequent_on_earlier_code():
            return False
        return has_risen(effective(self.samples.new), self.baseline, SUGGESTIVE)

    def _is_as_frequent_on_earlier_code(self) -> bool:
        """The baseline is mostly of the past, and a rate may have drifted since then."""
        meanwhile = within(self.samples.old, self.samples.new[0].first_at, inf)
        return ODDS_RATIO_MIN * meanwhile.rate >= self.samples.count.rate
