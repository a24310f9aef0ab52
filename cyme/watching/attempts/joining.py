"""Joins a set of events into the attempts of their task, the first attempt first.

Laws:

* the order of arrival does not matter, because the events are sorted first;
* the events of one worker are ordered by its own clock;
* the attempts of several workers are ordered by an operator's retries, then by Celery's count of
  retries, and only then by their clocks;
* a sender has a clock of its own, so its event never sets the state of an attempt.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from copy import copy
from itertools import groupby, pairwise
from math import inf
from operator import attrgetter
from typing import Final

from cyme.models.task_events import (
    CONCLUDED,
    FAILED,
    RECEIVED,
    RETRIED,
    SENT,
    SKEW_S_MAX,
    STARTED,
    SUCCEEDED,
    TaskEvent,
    is_random_id,
)
from cyme.watching.attempts.attempt import Cause
from cyme.watching.attempts.copies import failed_copy
from cyme.watching.attempts.heard import HeardAttempt, Notice, Topic, moment_on_worker
from cyme.watching.attempts.states import OUTCOMES, RANKS, TABLE

_TIMED_OUT: Final = "TimeLimitExceeded("

#: Only an attempt that has started can end with one of these.
_RUN_ENDS: Final = frozenset({SUCCEEDED, FAILED, RETRIED})

_node: Final = attrgetter("node")


def attempts_of(events: Sequence[TaskEvent], notices: Sequence[Notice] = ()) -> list[HeardAttempt]:
    """Return the attempts that some distinct events of one task show."""
    reported = sorted((each for each in events if each.kind is not SENT), key=_place)
    receipts = {(each.retries or 0, each.node) for each in reported if each.kind is RECEIVED}
    attempts: list[HeardAttempt] = []
    for node, own in groupby(reported, _node):
        elsewhere = {retries for retries, other in receipts if other != node}
        attempts += _of_worker(own, elsewhere)
    for notice in sorted(notices, key=lambda each: (each.resent_at or 0.0, each.at)):
        _add_notice(attempts, notice)
    if len(attempts) > 1:
        attempts = _in_order(attempts)
    _link(attempts, sendings_in(events))
    return attempts


def with_step(attempts: Sequence[HeardAttempt], event: TaskEvent) -> list[HeardAttempt] | None:
    """Return what ``attempts_of`` would, if an event only continues the last of plain retries."""
    if not attempts or (event.kind is not STARTED and event.kind not in _RUN_ENDS):
        return None
    for each, following in pairwise(attempts):
        is_whole = each.start and each.end and each.end.kind is RETRIED and each.end.at < event.at
        if not is_whole or each.retries >= following.retries:
            return None
    last = copy(attempts[-1])
    _add(last, event)
    return [*attempts[:-1], last]


def sendings_in(events: Iterable[TaskEvent]) -> list[TaskEvent]:
    return sorted((each for each in events if each.kind is SENT), key=attrgetter("at"))


def _place(event: TaskEvent) -> tuple[str, float, int, float, str]:
    return event.node, moment_on_worker(event), RANKS[event.kind], event.at, event.returned


# --- the attempts of one worker -----------------------------------------------------------------


def _of_worker(events: Iterable[TaskEvent], elsewhere: set[int]) -> list[HeardAttempt]:
    """Join one worker's events. Other workers have received the retries in ``elsewhere``."""
    attempts: list[HeardAttempt] = []
    for event in events:
        attempt = _owner(event, attempts, elsewhere) if attempts else None
        if attempt is None:
            attempt = HeardAttempt(event, _retries_of(event, attempts))
            attempts.append(attempt)
        _add(attempt, event)
    return attempts


def _retries_of(first: TaskEvent, earlier: Sequence[HeardAttempt]) -> int:
    if first.kind is RECEIVED or not earlier:
        return first.retries or 0
    return earlier[-1].retries + (earlier[-1].kind is RETRIED)


def _owner(
    event: TaskEvent, attempts: Sequence[HeardAttempt], elsewhere: set[int]
) -> HeardAttempt | None:
    """Return the attempt that an event belongs to; None if it begins one."""
    kind = event.kind
    latest = attempts[-1]
    if kind is RECEIVED:
        return None
    if kind in CONCLUDED:
        return None if event.returned and latest.end else latest
    if kind is STARTED or kind is RETRIED:
        # A worker may receive a quick retry before it reports the start or the end that led to it.
        for each in {it.retries: it for it in attempts}.values():
            is_owed = each.end is None and (kind is RETRIED or each.start is None)
            if is_owed and each.retries < latest.retries and each.retries not in elsewhere:
                return each
    if kind is STARTED:
        return None if latest.start or latest.end else latest
    if kind in _RUN_ENDS:
        # A worker may hold a second copy of the message while it runs the first.
        for each in reversed(attempts):
            is_running = each.start and each.start.pid == event.pid and not (each.end or each.fate)
            if is_running and each.retries == latest.retries and not _was_left(each, attempts):
                return each
    return latest if latest.end is None or _repeats_time_limit(event, latest.end) else None


def _was_left(attempt: HeardAttempt, attempts: Sequence[HeardAttempt]) -> bool:
    """Return whether an attempt is an earlier one of a task that has replaced itself."""
    return attempt.first.call != attempts[-1].first.call or _is_other_name(attempt, attempts[-1])


def _repeats_time_limit(event: TaskEvent, end: TaskEvent) -> bool:
    """Celery reports a hard time limit twice."""
    return event.kind is FAILED and end.kind is FAILED and end.exception.startswith(_TIMED_OUT)


def _add(attempt: HeardAttempt, event: TaskEvent) -> None:
    if event.kind is RECEIVED:
        attempt.receipt = event
    elif event.kind is STARTED:
        attempt.start = event
        attempt.fate = None  # its worker was alive after all
    elif event.kind not in CONCLUDED:
        attempt.end = attempt.end or event
    elif event.returned:
        attempt.fate = attempt.returned = event
    elif attempt.fate is None:
        attempt.fate = event


def _add_notice(attempts: Sequence[HeardAttempt], notice: Notice) -> None:
    begun = [it for it in attempts if it.worker == notice.node and it.first.at <= notice.at]
    if notice.topic is Topic.RESENT:
        for each in begun:
            each.resent_at = each.resent_at or notice.resent_at
    elif notice.topic is Topic.STATE and begun:
        begun[-1].own_state = notice
    elif started := [it for it in begun if it.start and it.start.at <= notice.at]:
        started[-1].is_ignored = True


# --- the attempts of all workers ----------------------------------------------------------------


def _in_order(attempts: Sequence[HeardAttempt]) -> list[HeardAttempt]:
    waiting = sorted(attempts, key=lambda it: (it.resent_at or inf, moment_on_worker(it.first)))
    ordered: list[HeardAttempt] = []
    while waiting:
        before = ordered[-1] if ordered else None
        # The attempt with the fewest retries is always free.
        free = (at for at, each in enumerate(waiting) if not _awaits(each, before, waiting))
        ordered.append(waiting.pop(next(free)))
    return ordered


def _awaits(
    attempt: HeardAttempt, before: HeardAttempt | None, waiting: Iterable[HeardAttempt]
) -> bool:
    """Return whether an attempt is the retry of one that only seems to be later."""
    step = None if before is None else attempt.retries - before.retries
    has_cause = step == 0 or (before is not None and step == 1 and before.kind is RETRIED)
    for other in waiting:
        if other.retries >= attempt.retries or other.resent_at != attempt.resent_at:
            continue
        may_be_silent = other.end is None and other.receipt is not None and step != 1
        may_be_cause = not has_cause and (other.kind is RETRIED or may_be_silent)
        if _may_precede(other, attempt) and (may_be_cause or _sets_aside(attempt, other)):
            return True
    return False


def _may_precede(later: HeardAttempt, attempt: HeardAttempt) -> bool:
    """Return whether the difference of two clocks may explain that an attempt seems later."""
    return later.worker != attempt.worker and later.began_at - attempt.reported_at < SKEW_S_MAX


def _sets_aside(attempt: HeardAttempt, other: HeardAttempt) -> bool:
    # An application that derives its ids may use one again on purpose.
    return other.kind in TABLE[attempt.kind].overrules and is_random_id(attempt.first.uuid)


def _link(attempts: Sequence[HeardAttempt], sendings: Sequence[TaskEvent]) -> None:
    """Give each attempt its sending, its cause and the time when it was due."""
    free = list(sendings)
    pairs = list(zip((None, *attempts), attempts, strict=False))
    for before, attempt in reversed(pairs):  # the first attempt would accept any sending
        attempt.sent = _sending_of(attempt, before, free) if free else None
        if attempt.sent is not None:
            free.remove(attempt.sent)
    for before, attempt in pairs:
        attempt.cause = None if before is None else _cause(attempt, before)
        attempt.due_at = _due_at(attempt, before)


def _sending_of(
    attempt: HeardAttempt, before: HeardAttempt | None, free: Sequence[TaskEvent]
) -> TaskEvent | None:
    own = [each for each in free if (each.retries or 0) == attempt.retries]
    if before is not None and attempt.retries <= before.retries:
        # A single sending may only seem late, so it needs more to show a new use of the id.
        if len(own) == 1 and (before.worker != attempt.worker or before.kind not in OUTCOMES):
            return None
        own = [each for each in own if before.end and each.at > before.end.at]
    earlier = [each for each in own if each.at <= attempt.first.at]
    return earlier[-1] if earlier else next(iter(own), None)


def _cause(attempt: HeardAttempt, before: HeardAttempt) -> Cause:
    if before.resent_at != attempt.resent_at:
        return Cause.OPERATOR
    if attempt.retries > before.retries or before.kind is RETRIED:
        return Cause.RETRY
    has_other_call = (
        attempt.receipt and before.receipt and attempt.receipt.call != before.receipt.call
    )
    if attempt.sent or before.is_ignored or has_other_call or _is_other_name(attempt, before):
        return Cause.UNKNOWN
    return Cause.REDELIVERY


def _is_other_name(one: HeardAttempt, other: HeardAttempt) -> bool:
    return len({one.first.name, other.first.name} - {""}) > 1


def _due_at(attempt: HeardAttempt, before: HeardAttempt | None) -> float | None:
    sent = attempt.sent
    receipt = attempt.receipt
    due_at = None if sent is None else max(sent.at, sent.eta or 0.0)
    if before and attempt.cause is Cause.OPERATOR:
        due_at = before.resent_at
    elif before and attempt.cause is Cause.RETRY:
        # A task sends its retry before its worker reports the end of the attempt.
        due_at = min(attempt.first.at, before.end.at if before.end else inf)
        if receipt and receipt.has_eta:
            due_at = receipt.eta and due_at
    elif before and attempt.cause is Cause.REDELIVERY and before.start is None:
        due_at = before.due_at  # after a start, no event reports when it returned to its queue
    if receipt is not None and receipt.eta is not None:
        return max(receipt.eta, due_at or 0.0)
    return due_at


def at_last_message(attempts: Sequence[HeardAttempt]) -> Sequence[HeardAttempt]:
    """Return the attempts at the latest message: its first delivery and its redeliveries."""
    first = len(attempts) - 1
    while first > 0 and attempts[first].cause is Cause.REDELIVERY:
        first -= 1
    return attempts[first:]


def decisive(attempts: Sequence[HeardAttempt]) -> HeardAttempt:
    """Return the attempt that sets the state of its task. There must be one."""
    if len(attempts) > 1 and (failure := failed_copy(attempts)):
        return failure
    rivals = at_last_message(attempts)
    if len(rivals) == 1:
        return rivals[0]
    latest = max(reversed(rivals), key=attrgetter("reported_at"))
    overruling = [each for each in rivals if _overrules(each, latest)]
    return max(overruling, key=lambda it: (it.kind is SUCCEEDED, it.reported_at), default=latest)


def _overrules(attempt: HeardAttempt, latest: HeardAttempt) -> bool:
    has_overlapped = latest.end is not None and latest.first.at <= attempt.reported_at
    if has_overlapped and attempt.kind is SUCCEEDED:
        return True  # two copies have run, and one success is enough
    return _may_precede(latest, attempt) and _sets_aside(attempt, latest)
