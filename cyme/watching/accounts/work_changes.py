"""Tests whether a task does other work than it did, although it raises no new error.

Each test turns the runs into hits and misses, so that ``evidence`` can weigh them. A test with
several definitions of a hit averages their Bayes factors, which keeps the bound on false alarms.
A change also needs a least effect size, because many runs would prove any drift.

Each test takes the earlier work first, and returns None if the effect is too small.
"""

from __future__ import annotations

from itertools import zip_longest
from statistics import fmean
from typing import Final, NamedTuple

from cyme.watching.accounts.evidence import Count, bayes_factor
from cyme.watching.accounts.work import Discard, Sends, Work
from cyme.watching.performance.changes import RISES_MIN
from cyme.watching.performance.run_times import FOR_A_DOUBT, RunTimes, is_slower

#: The tasks that a run sends must rise or fall by this factor.
SENDS_FACTOR_MIN: Final = 1.5

#: A new process grows now and then, at its largest input so far. A leak grows it in most runs.
GROWN_SHARE_MIN: Final = 0.5

#: The share of discarded or held tasks must rise by this much.
SHARE_RISE_MIN: Final = 0.25

#: A run is long if it exceeds the earlier typical one by these factors.
_LONG_FACTORS: Final = (1, 2, 4)


class Shift(NamedTuple):
    """A figure on both sides, the later runs that it rests on, and the Bayes factor."""

    before: float
    after: float
    runs: int
    evidence: float


def changed_sends(old: Work, new: Work, name: str) -> Shift | None:
    """Compare how many tasks of a name a successful run sends."""
    if not (old.done and new.done):
        return None
    old_sends = old.sent.get(name, Sends())
    new_sends = new.sent.get(name, Sends())
    before = old_sends.tasks / old.done
    after = new_sends.tasks / new.done
    if max(before, after) <= SENDS_FACTOR_MIN * min(before, after):
        return None
    factors = []
    for old_runs, new_runs in zip_longest(old_sends.runs, new_sends.runs, fillvalue=0):
        # A task may arrive in a later period than its parent has ended in.
        baseline = Count(min(old_runs, old.done), old.done)
        count = Count(min(new_runs, new.done), new.done)
        if after > before:
            factors.append(bayes_factor(count, baseline))
        else:
            factors.append(bayes_factor(count.complement, baseline.complement))
    return Shift(before, after, new.done, fmean(factors))


def changed_fan_out(old: Work, new: Work, name: str) -> Shift | None:
    """Compare only the runs whose tasks have arrived. A backlog does not bias that figure."""
    return changed_sends(_of_senders(old, name), _of_senders(new, name), name)


def _of_senders(work: Work, name: str) -> Work:
    sends = work.sent.get(name, Sends())
    return Work(done=max(sends.runs, default=0), sent={name: sends})


def slowdown(old: Work, new: Work) -> Shift | None:
    """Compare the typical run times, in seconds."""
    before = old.run_times
    after = new.run_times
    if not (before.runs and is_slower(before.typical_s, after.typical_s, FOR_A_DOUBT)):
        return None
    limits_s = [each * before.typical_s for each in _LONG_FACTORS]
    factors = (bayes_factor(_long(after, each), _long(before, each)) for each in limits_s)
    return Shift(before.typical_s, after.typical_s, after.runs, fmean(factors))


def _long(times: RunTimes, limit_s: float) -> Count:
    return Count(times.longer_than(limit_s), times.runs)


def leak(old: Work, new: Work) -> Shift | None:
    """Compare the bytes that a run leaves in its process."""
    count = Count(new.grown, new.weighed)
    if not old.weighed or count.rate < GROWN_SHARE_MIN:
        return None
    before = max(0.0, old.kept_bytes / old.weighed)
    after = new.kept_bytes / new.weighed
    if after < before + RISES_MIN["kept_bytes"]:
        return None
    return Shift(before, after, new.grown, bayes_factor(count, Count(old.grown, old.weighed)))


def more_discarded(old: Work, new: Work, discard: Discard) -> Shift | None:
    """Compare the shares of the tasks that end without an error, and are discarded in one way."""
    baseline = Count(old.discarded_as(discard), old.done + old.discarded)
    count = Count(new.discarded_as(discard), new.done + new.discarded)
    return _higher_share(baseline, count)


def more_held(old: Work, new: Work) -> Shift | None:
    """Compare the shares of the arrivals that wait for a later ETA."""
    return _higher_share(Count(old.held, old.arrived), Count(new.held, new.arrived))


def _higher_share(baseline: Count, count: Count) -> Shift | None:
    if not baseline.runs or count.rate < baseline.rate + SHARE_RISE_MIN:
        return None
    return Shift(baseline.rate, count.rate, int(count.hits), bayes_factor(count, baseline))
