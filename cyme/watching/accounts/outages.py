"""Removes the errors of a release that an outage explains.

An outage is a common cause: the earlier code raises the same error at the same time. The record
keeps those seconds, so the errors stay excused when the outage is over.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import chain, groupby, takewhile
from math import inf
from typing import Final

from cyme.watching.accounts.evidence import (
    ODDS_RATIO_MIN,
    STRONG,
    SUGGESTIVE,
    Bin,
    has_risen,
    total,
    with_clean_prior,
    within,
)

#: Runs are at the same time if they end this close together. Workers send events in batches.
SAME_TIME_S: Final = 2.0

#: Few series need the other tasks, and an app may have a thousand.
OtherTasks = Callable[[], Iterable[Sequence[Bin]]]


def without_outages(new: Sequence[Bin], old: Sequence[Bin], other_tasks: OtherTasks) -> list[Bin]:
    """Return the new bins, without each series of errors that the earlier code has had too.

    Args:
        old: The same task on the earlier code.
        other_tasks: Returns the same error in other tasks on the earlier code.
    """
    with_runs = [each for each in new if each.runs]
    kept: list[Bin] = []
    clean_at = -inf
    for has_errors, group in groupby(with_runs, key=lambda each: each.hits > 0):
        series = list(group)
        if not has_errors:
            clean_at = series[-1].last_at
        elif _is_outage(series, with_runs, old, other_tasks, clean_at):
            continue
        kept += series
    return kept


def _is_outage(
    series: Sequence[Bin],
    new: Sequence[Bin],
    old: Sequence[Bin],
    other_tasks: OtherTasks,
    clean_at: float,
) -> bool:
    """``clean_at`` is the last time before the series at which the release had no such error."""
    began_at = series[0].first_at
    since = began_at - SAME_TIME_S
    until = series[-1].last_at + SAME_TIME_S
    rate = within(new, since, until).rate
    if ODDS_RATIO_MIN * within(old, since, until).rate >= rate:
        return True
    if within(old, began_at, until).runs:
        return False
    # The only worker has no earlier code beside it, and a rare task may have none.
    return any(_was_failing(each, clean_at, until, rate) for each in chain([old], other_tasks()))


def _was_failing(old: Sequence[Bin], since: float, until: float, rate: float) -> bool:
    """Return whether the last runs before a time had a similar rate, and not by chance."""

    def is_similar(each: Bin) -> bool:
        return ODDS_RATIO_MIN * each.hits >= rate * each.runs

    before = [each for each in old if each.first_at <= until and each.runs]
    latest_first = list(takewhile(is_similar, reversed(before)))
    if not latest_first or latest_first[0].last_at < since - SAME_TIME_S:
        return False
    baseline = with_clean_prior(total(before[: -len(latest_first)]))
    threshold = STRONG if baseline.hits else SUGGESTIVE
    return has_risen(total(latest_first), baseline, threshold)
