"""Finds the errors of the earlier code that a new kind may continue.

A kind is known by its class and its place, and good releases change both. So the rate of a new kind
is tested against that of its *precedent*: a kind that the task no longer raises, or the same kind
in another task.

Laws:

* Only an everyday error is a precedent. An outage has ended by itself, and was not replaced.
* An error that an earlier release has already mended is no precedent.
* No precedent explains a defect or a refused message. A misspelt name in a handler has just the
  rate of the error that it handles.
* A kind has replaced another only once the other is overdue. Until then the release may have added
  an error to one that has not come yet.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from itertools import takewhile
from math import inf

from cyme.watching.accounts.evidence import (
    ERRORS_MIN,
    EVEN,
    ODDS_RATIO_MIN,
    STRONG,
    SUGGESTIVE,
    Count,
    has_changed,
    has_risen,
    has_stopped,
    total,
)
from cyme.watching.accounts.periods import Period, errors_in
from cyme.watching.accounts.record import Account, Kind


def count_of(keys: Collection[str], periods: Sequence[Period]) -> Count:
    return Count(errors_in(periods, keys).tasks, sum([each.runs for each in periods]))


def kinds_in(periods: Iterable[Period]) -> set[str]:
    return {key for each in periods for key, errors in each.errors.items() if errors.tasks}


def since_arrival(keys: Collection[str], baseline: Sequence[Period]) -> Sequence[Period]:
    """Leave out the releases before the one that brought an error. They would dilute its rate."""
    erring = (each for each in baseline if not each.errors.keys().isdisjoint(keys))
    first = min((each.release for each in erring if each.of(keys).tasks), default=inf)
    before = [each for each in baseline if each.release < first]
    if first == inf or not before:
        return baseline
    since = [each for each in baseline if each.release >= first]
    has_arrived = has_risen(count_of(keys, since), count_of(keys, before), SUGGESTIVE)
    return since if has_arrived else baseline


def usual_count(keys: Collection[str], old: Sequence[Period]) -> Count:
    return count_of(keys, since_arrival(keys, old))


def predecessors(
    record: Account, key: str, old: Sequence[Period], new: Sequence[Period]
) -> set[str]:
    """Return the kinds that a new one may have replaced: related ones, or the most frequent."""
    kind = record.kinds[key]
    if kind.is_fault_of_code:
        return set()
    missing = sorted(kinds_in(old) - kinds_in(new))
    candidates = [each for each in missing if _is_everyday(each, old)]
    related = {each for each in candidates if _are_related(kind, record.kinds[each])}
    return related or _most_frequent(candidates, old)


def _most_frequent(keys: Sequence[str], old: Sequence[Period]) -> set[str]:
    """Only its timing links an unrelated error to a new one, so the last release must have it."""
    last_release = max((each.release for each in old), default=None)
    latest = [each for each in old if each.release == last_release]
    hits = {key: count_of((key,), latest).hits for key in keys}
    # One bad input allows nearly any rate, and would then excuse any new error.
    frequent = [key for key in keys if hits[key] >= ERRORS_MIN]
    return {max(frequent, key=hits.__getitem__)} if frequent else set()


def has_replaced(record: Account, key: str, old: Sequence[Period], new: Sequence[Period]) -> bool:
    """Return whether the predecessors of a kind have stopped, and it has their rate."""
    earlier_keys = predecessors(record, key, old, new)
    if not earlier_keys:
        return False
    before = usual_count(earlier_keys, old)
    after = count_of((key,), new)
    is_related = all(_are_related(record.kinds[key], record.kinds[it]) for it in earlier_keys)
    threshold = SUGGESTIVE if is_related else STRONG
    return has_stopped(after.runs, before, threshold) and not has_changed(after, before, SUGGESTIVE)


def seems_to_replace(
    record: Account, key: str, old: Sequence[Period], new: Sequence[Period]
) -> bool:
    """Return whether a kind has the rate of related predecessors, which need not be overdue."""
    earlier_keys = predecessors(record, key, old, new)
    if not any(_are_related(record.kinds[key], record.kinds[it]) for it in earlier_keys):
        return False
    before = usual_count(earlier_keys, old)
    after = count_of((key,), new)
    return not (has_risen(after, before, EVEN) or has_risen(before, after, SUGGESTIVE))


def everyday_count(key: str, old: Sequence[Period]) -> Count:
    """Return the count of a kind in another task; none unless it is a precedent."""
    return count_of((key,), old) if _is_everyday(key, old) else Count()


def _are_related(one: Kind, other: Kind) -> bool:
    return one.class_name == other.class_name or one.place == other.place


def _is_everyday(key: str, periods: Sequence[Period]) -> bool:
    """Return whether an error has come among successes, and has not stopped."""
    count = count_of((key,), periods)
    others = Count(0, sum([each.succeeded for each in periods if key not in each.errors]))
    onsets = total([others, *(each.onsets(key) for each in periods if key in each.errors)])
    if not onsets.hits or ODDS_RATIO_MIN * onsets.rate < count.rate:
        return False
    latest_first = sorted(periods, key=lambda each: -each.last_at)
    without_it = takewhile(lambda each: key not in each.errors, latest_first)
    runs_since = sum(each.runs for each in without_it)
    return not has_stopped(runs_since, Count(count.hits, count.runs - runs_since), STRONG)
