"""The record of a task: what its attempts say together.

``record_of`` is a pure function of a set of events. Most tasks are sent, received, started and
ended once, so ``take_step`` brings such a record up to date without keeping any event. It gives the
same record, and ``events_behind`` returns the events again when the task leaves that path.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from itertools import pairwise
from math import inf
from typing import Final

from msgspec import Struct, structs

from cyme.models.task_events import (
    CONCLUDED,
    FAILED,
    NO_STATEMENT,
    RECEIVED,
    RETRIED,
    SENT,
    STARTED,
    SUCCEEDED,
    Follower,
    Statement,
    TaskEvent,
    TaskEventKind,
    Try,
    Usage,
    location_in,
)
from cyme.watching.attempts.attempt import Cause
from cyme.watching.attempts.heard import HeardAttempt, Notice, Topic
from cyme.watching.attempts.joining import at_last_message, decisive, sendings_in
from cyme.watching.attempts.states import OVER, STATES

#: A task remembers the times of its first try and of its latest ones, this many in all.
TRIES_MAX: Final = 10

#: The workers of a broadcast queue receive their copies of a task within this many seconds.
BROADCAST_S: Final = 5.0

UNMEASURED: Final = Usage()


class Past(Struct, frozen=True, gc=False):
    """What remains of the attempts whose events are dropped. See ``TaskRecord``."""

    tries: tuple[Try, ...] = ()
    deliveries: int = 0
    starts: int = 0
    successes: int = 0
    earlier_receipt: tuple[str, float] | None = None
    returned: str = ""
    deaths: int = 0
    resent_at: float | None = None


NO_PAST: Final = Past()


# It is in no reference cycle, and the garbage collector would visit thousands of them each second.
class TaskRecord(Struct, gc=False):
    """Only this module sets its fields. Most are those of ``TaskSnapshot``.

    Branches hand records over by the names of these fields.

    Attributes:
        kind: The kind of the event that sets its state.
        deliveries: How often workers received its latest message, not counting a worker that
            parked it, or that died before it started the task.
        starts: How many of those deliveries began to run, and ``successes`` how many succeeded.
        earlier_receipt: The worker and the time of the delivery before the latest, if there is one.
        resent_at: When it was sent again after it had failed; None if it was not.
        waits_again: Whether no worker has reported it since.
        ignored_start: The start of its latest run, if that has raised ``Ignore``.
    """

    uuid: str
    kind: TaskEventKind
    at: float = -inf
    # The call.
    name: str = ""
    shadow: str = ""
    queue: str = ""
    app: str = ""
    url: str = ""
    root: str = ""
    parent: str = ""
    group: str = ""
    args: str = ""
    kwargs: str = ""
    plan: str = ""
    outer_group: str = ""
    call: int = 0
    is_broadcast: bool = False
    followers: tuple[Follower, ...] = ()
    # The attempt that sets its state.
    worker: str = ""
    worker_id: str = ""
    pid: int | None = None
    statement: Statement = NO_STATEMENT
    release: str = ""
    has_eta: bool = False
    sent_at: float | None = None
    due_at: float | None = None
    received_at: float | None = None
    started_at: float | None = None
    ended_at: float | None = None
    ignored_start: float | None = None
    runtime_s: float | None = None
    usage: Usage = UNMEASURED
    result: str = ""
    exception: str = ""
    traceback: str = ""
    place: str = ""
    own_state: str = ""
    progress: str = ""
    waits_again: bool = False
    # All attempts.
    retries: int = 0
    tries: tuple[Try, ...] = ()
    deliveries: int = 0
    starts: int = 0
    successes: int = 0
    earlier_receipt: tuple[str, float] | None = None
    parked_at: float | None = None
    resent_at: float | None = None
    returned: str = ""
    deaths: int = 0
    is_expected: bool = False


def record_of(
    events: Sequence[TaskEvent], attempts: Sequence[HeardAttempt], past: Past = NO_PAST
) -> TaskRecord:
    """Return the record of some events. ``attempts`` are those that they show."""
    record = TaskRecord(events[0].uuid, SENT)
    sendings = sendings_in(events)
    retries = attempts[-1].retries if attempts else 0
    # The sending of a retry may be all that is known of it.
    next_ones = [each for each in sendings if (each.retries or 0) > retries]
    reported = [event for each in attempts for event in each.events]
    for event in (*sendings, *reported, *next_ones):
        _take_call(record, event)
        record.followers = event.followers or record.followers
        record.retries = max(record.retries, event.retries or 0)
    if sendings:
        own = [each for each in sendings if (each.retries or 0) >= retries]
        record.sent_at = (own or sendings)[-1].at
    if not attempts:
        record.at = sendings[-1].at
        record.has_eta = sendings[-1].has_eta
        record.due_at = max(record.at, sendings[-1].eta or 0.0)
        return record
    _take_names(record, attempts)
    present = decisive(attempts)
    _take_present(record, present)
    _take_all(record, attempts, past)
    record.tries = _tries(attempts, past, but=present)
    if attempts[-1].resent_at is not None:
        record.at = attempts[-1].resent_at
        record.waits_again = True
    return record


def _take_call(record: TaskRecord, event: TaskEvent | TaskRecord) -> None:
    """Take what an event says about the call. A later event may lack any of it."""
    if event.name and (event.shadow or event.name != record.name):
        record.name = event.name
        record.shadow = event.shadow
    record.queue = event.queue or record.queue
    record.app = event.app or record.app
    record.url = event.url or record.url
    record.root = event.root or record.root
    if event.parent != record.uuid:  # Celery names a task as the parent of its own retry
        record.parent = event.parent or record.parent
    record.group = event.group or record.group
    record.args = event.args or record.args
    record.kwargs = event.kwargs or record.kwargs
    if event.kind is RECEIVED:
        record.plan = event.plan
        record.outer_group = event.outer_group
        record.call = event.call
        record.is_broadcast |= event.is_broadcast


def _take_names(record: TaskRecord, attempts: Sequence[HeardAttempt]) -> None:
    """A plain worker reports only the shadow name, and a sender only the real one."""
    sent = attempts[0].sent
    # A task that replaces itself sends its own id again, with another name.
    if sent is None or not sent.name or sent.parent == record.uuid:
        return
    reported = {each.receipt.name for each in attempts if each.receipt} - {""}
    if len(reported) == 1 and sent.name not in reported:
        record.name = sent.name
        [record.shadow] = reported


def _take_last(record: TaskRecord, event: TaskEvent) -> None:
    """Take the event that sets the state."""
    record.kind = event.kind
    record.at = event.at
    record.worker = event.node
    record.worker_id = event.worker_id
    record.pid = event.pid
    record.statement = event.statement
    record.release = event.release
    if event.kind in OVER:
        record.ended_at = event.at
    record.runtime_s = event.runtime_s
    record.usage = event.usage or UNMEASURED
    record.result = event.result
    record.exception = event.exception
    record.is_expected = event.is_expected
    if event.traceback:
        record.traceback = event.traceback
        record.place = location_in(event.traceback, record.name)


def _take_present(record: TaskRecord, attempt: HeardAttempt) -> None:
    _take_last(record, attempt.last)
    if record.kind in CONCLUDED:  # such an event has only the node name
        record.worker_id = attempt.first.worker_id
    record.release = attempt.release
    record.due_at = attempt.due_at
    if message := attempt.receipt or attempt.sent:
        record.has_eta = message.has_eta
    if record.kind is not TaskEventKind.REQUEUED:
        record.received_at = attempt.receipt.at if attempt.receipt else None
        record.started_at = attempt.start.at if attempt.start else None
    if attempt.own_state is not None:
        record.own_state = attempt.own_state.state
        record.progress = attempt.own_state.progress
    if attempt.is_ignored:
        record.ignored_start = record.started_at


def _take_all(record: TaskRecord, attempts: Sequence[HeardAttempt], past: Past) -> None:
    record.returned = past.returned
    record.deaths = past.deaths
    record.resent_at = past.resent_at
    for each in attempts:
        record.resent_at = each.resent_at or record.resent_at
        if each.kind is TaskEventKind.PARKED:
            record.parked_at = each.last.at
        if each.returned is not None:
            record.returned = each.returned.returned
            record.deaths = each.returned.deaths
    own = at_last_message(attempts)
    _count(record, own, past if len(own) == len(attempts) else NO_PAST)


def _count(record: TaskRecord, attempts: Sequence[HeardAttempt], past: Past) -> None:
    """Count the attempts at one message."""
    record.deliveries = past.deliveries
    record.starts = past.starts
    record.successes = past.successes
    record.earlier_receipt = past.earlier_receipt
    receipts = []
    for each in attempts:
        if each.receipt is not None and each.kind is not TaskEventKind.PARKED:
            receipts.append(each.receipt)
            record.deliveries += 1
        record.starts += each.start is not None
        record.successes += each.kind is SUCCEEDED
        if each.returned is not None:
            record.deliveries = min(record.deliveries, each.returned.deaths)
            record.starts = each.returned.deaths
    for before, receipt in pairwise(receipts):
        is_beside = receipt.queue in {"", before.queue} and receipt.at - before.at <= BROADCAST_S
        if receipt.node == before.node or not (is_beside or record.is_broadcast):
            record.earlier_receipt = before.node, before.at


def _tries(
    attempts: Sequence[HeardAttempt], past: Past, but: HeardAttempt | None = None
) -> tuple[Try, ...]:
    """Return the times of the attempts that have started, but for one."""
    tries = past.tries
    for each, following in zip(attempts, (*attempts[1:], None), strict=True):
        if each.start is None or each is but:
            continue
        started_at = each.start.at
        ends = [it.at for it in (each.end or each.fate, following and following.first) if it]
        ended_at = min((at for at in ends if at >= started_at), default=started_at)
        is_retried = not each.end and following is not None and following.cause is Cause.RETRY
        state = STATES[RETRIED if is_retried else each.kind]
        tries = with_try(tries, ((each.receipt or each.start).at, started_at, ended_at, state))
    return tries


def with_try(tries: tuple[Try, ...], last: Try) -> tuple[Try, ...]:
    return (*tries[:1], *tries[1:][2 - TRIES_MAX :], last)


def past_with_first(attempts: Sequence[HeardAttempt], past: Past) -> Past:
    """Return what remains once the first of several attempts is dropped too."""
    first, second = attempts[:2]
    record = TaskRecord(first.first.uuid, first.kind)
    _take_all(record, [first], past)
    record.tries = _tries([first, second], past, but=second)
    if second.cause is not Cause.REDELIVERY:
        _count(record, (), NO_PAST)
    return _past_in(record)


def _past_in(record: TaskRecord) -> Past:
    return Past(*(getattr(record, name) for name in Past.__struct_fields__))


# --- a task with one attempt --------------------------------------------------------------------


def take_step(record: TaskRecord, event: TaskEvent) -> bool:
    """Take an event if it is plainly the next step of the present attempt; else return False."""
    kind = event.kind
    if kind is SENT or kind is RECEIVED:
        is_countdown = kind is RECEIVED and event.has_eta and event.eta and record.sent_at is None
        if event.retries or record.retries or ((event.has_eta or event.eta) and not is_countdown):
            return False
        if record.name and event.name and record.name != event.name:
            return False
        return _take_sending(record, event) if kind is SENT else _take_receipt(record, event)
    is_next = record.kind is (RECEIVED if kind is STARTED else STARTED)
    if not (is_next and event.node == record.worker and event.at >= record.at):
        return False
    if kind is STARTED:
        record.started_at = event.at
        record.starts += 1
    elif kind is SUCCEEDED:
        record.successes += 1
    elif kind is FAILED or kind is RETRIED:
        record.followers = event.followers or record.followers
    else:
        return False
    _take_call(record, event)
    _take_last(record, event)
    return True


def take_run(record: TaskRecord, receipt: TaskEvent, start: TaskEvent, end: TaskEvent) -> None:
    """Take the three steps of a success at once, into a record that has no attempt."""
    _take_call(record, receipt)
    _take_last(record, end)
    record.group = end.group or start.group or record.group
    record.received_at = receipt.at
    record.started_at = start.at
    record.deliveries = record.starts = record.successes = 1


def _take_sending(record: TaskRecord, event: TaskEvent) -> bool:
    if record.sent_at is not None or record.due_at is not None or record.deliveries > 1:
        return False
    if record.kind is SENT:
        record.at = event.at
        _take_call(record, event)
    else:  # what a worker has reported wins
        reported = copy(record)
        _take_call(record, event)
        _take_call(record, reported)
    record.sent_at = record.due_at = event.at
    return True


def _take_receipt(record: TaskRecord, event: TaskEvent) -> bool:
    if record.kind is not SENT:
        return False
    _take_call(record, event)
    _take_last(record, event)
    record.has_eta = event.has_eta
    record.due_at = event.eta or record.due_at
    record.received_at = event.at
    record.deliveries = 1
    return True


def events_behind(record: TaskRecord) -> tuple[list[TaskEvent], list[Notice], Past]:
    """Return events, notices and a past that lead to a record whose events were not kept.

    That is a record of ``take_step``, or one that a branch of an earlier release has handed over.
    """
    if record.kind is SENT and record.sent_at is None and not record.name:
        return [], [], NO_PAST
    moments = {
        SENT: record.sent_at,
        RECEIVED: record.received_at,
        STARTED: record.started_at,
        record.kind: record.ended_at or record.at,
    }
    events = [_as_event(record, kind, at) for kind, at in moments.items() if at is not None]
    notices = []
    if record.ignored_start is not None and record.ignored_start == record.started_at:
        notices.append(Notice(Topic.IGNORED, record.worker, record.ignored_start))
    past = structs.replace(
        _past_in(record),
        deliveries=max(0, record.deliveries - (record.received_at is not None)),
        starts=max(0, record.starts - (record.started_at is not None)),
        successes=max(0, record.successes - (record.kind is SUCCEEDED)),
    )
    return events, notices, past


def _as_event(record: TaskRecord, kind: TaskEventKind, at: float) -> TaskEvent:
    of_worker = {name: getattr(record, name) for name in _OF_WORKER}
    event = TaskEvent(kind, record.uuid, record.worker, at, **of_worker)
    if kind is record.kind:
        event = structs.replace(event, **{name: getattr(record, name) for name in _OF_LAST})
    if kind in CONCLUDED:  # its time is not that of the worker
        event = structs.replace(event, after=record.started_at or 0.0)
    if kind is not SENT and kind is not RECEIVED and record.received_at is not None:
        return event
    call = {name: getattr(record, name) for name in _OF_CALL}
    eta = None if record.due_at == record.sent_at else record.due_at
    return structs.replace(event, eta=eta, **call)


_SHARED: Final = set(TaskRecord.__struct_fields__) & set(TaskEvent.__struct_fields__)

#: The fields that a record has from its worker, from its last event and from its first ones.
_OF_WORKER: Final = ("pid", "release", "statement")
_OF_LAST: Final = ("runtime_s", "usage", "result", "exception", "traceback", "is_expected")
_OF_CALL: Final = _SHARED - {
    *("kind", "uuid", "at", "returned", "deaths"),
    *_OF_WORKER,
    *_OF_LAST,
}
