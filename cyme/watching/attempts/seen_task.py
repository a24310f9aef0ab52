"""One recent task: its record, and the events that lead to it.

Laws:

* events may arrive in any order, more than once, or not at all. The record depends only on their
  set; ``cyme.watching.attempts`` has its rules;
* ``UNKNOWN`` is no such event. It covers the record until the next one arrives;
* a task keeps the events of its latest attempts, and only the times and counts of earlier ones.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from functools import lru_cache
from itertools import compress, pairwise
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct, structs

from cyme.models.task_events import (
    FAILED,
    LOST,
    RECEIVED,
    RETRIED,
    SENT,
    STARTED,
    SUCCEEDED,
    UNKNOWN,
    TaskEvent,
    TaskEventKind,
    Try,
)
from cyme.values import replace
from cyme.watching.attempts.attempt import Attempt
from cyme.watching.attempts.copies import least_needed_first
from cyme.watching.attempts.fields import Scope
from cyme.watching.attempts.heard import HeardAttempt, Notice, Topic, moment_on_worker
from cyme.watching.attempts.joining import attempts_of, decisive, with_step
from cyme.watching.attempts.record import (
    NO_PAST,
    UNMEASURED,
    Past,
    TaskRecord,
    events_behind,
    past_with_first,
    record_of,
    take_step,
    with_try,
)
from cyme.watching.attempts.snapshot import BLANK, FIELDS, FOR_LOOKUPS, TaskSnapshot, fields_of
from cyme.watching.attempts.states import OVER, STATES, WhyUnknown

#: A task keeps the events of this many attempts, and this many that belong to none of them.
HEARD_ATTEMPTS_MAX: Final = 6
LOOSE_MAX: Final = 8
EVENTS_MAX: Final = 64
NOTICES_MAX: Final = 16

#: The fields of a ``TaskSnapshot`` that describe one try, without a try.
_NO_TRY: Final = {name: getattr(BLANK, name) for name in fields_of(Scope.BEGINNING, Scope.OUTCOME)}

#: The fields that a ``TaskSnapshot`` has from the record's field of the same name.
_RECORDED: Final = [name for name in FIELDS if name in TaskRecord.__struct_fields__]
_LISTED: Final = [name for name in _RECORDED if name not in FOR_LOOKUPS]
_listed: Final = attrgetter(*_LISTED)
_for_lookups: Final = attrgetter(*FOR_LOOKUPS)

#: The last event of a task in each open state. A pending task that a worker had is another case.
_LAST_KINDS: Final = {STATES[kind]: kind for kind in (SENT, RECEIVED, STARTED, RETRIED)}

_ERRORS: Final = frozenset({FAILED, RETRIED})

#: These may be reported twice for one attempt, with different times.
_REPEATED: Final = frozenset({FAILED, TaskEventKind.REQUEUED})


class SeenTask(TaskRecord, Struct, eq=False, gc=False):
    """The record of a task, what it is made of, and this branch's notes about it.

    Attributes:
        events: Its distinct events. Empty while ``take_step`` has taken each, and in a task that an
            earlier release has handed over.
        attempts: What those events show, and ``attempts_before`` what they showed before the last.
        heard: Grows with every event of any task.
        heard_at: When its last event from a worker arrived, by this branch's clock.
        active_on: The worker whose count of active tasks includes it; empty for none.
        uncounted: Its events that are not counted yet, because its queue may still be reported.
        is_joined: Whether its latest event stands for all events of a ``Success``.
        is_unlisted: Whether the history has counted its success without a row.
    """

    events: tuple[TaskEvent, ...] = ()
    notices: tuple[Notice, ...] = ()
    past: Past = NO_PAST
    attempts: Sequence[HeardAttempt] = ()
    attempts_before: Sequence[HeardAttempt] = ()
    heard: int = 0
    heard_at: float = 0.0
    active_on: str = ""
    uncounted: tuple[TaskEvent, ...] = ()
    is_joined: bool = False
    is_unlisted: bool = False

    @classmethod
    def of(cls, row: TaskSnapshot) -> SeenTask:
        """Return an open task as the history has it. Its events are not known."""
        kind = _LAST_KINDS[row.state]
        if kind is SENT and row.worker:
            kind = TaskEventKind.PARKED if row.received_at else TaskEventKind.REQUEUED
        known = {name: it for name in _RECORDED if (it := getattr(row, name)) is not None}
        task = cls(kind=kind, worker_id=row.worker, heard_at=row.at, **known)
        task.has_eta = row.due_at is not None
        task.due_at = row.due_at or row.sent_at
        return task

    @property
    def has_died(self) -> bool:
        """Whether it is lost with its worker, or may be."""
        return self.kind is LOST or (self.kind is UNKNOWN and self.exception == WhyUnknown.DIED)

    @property
    def is_unreceived(self) -> bool:
        """Whether it was sent, and no worker has reported it. It may have left its queue."""
        is_gone = self.kind is UNKNOWN and self.exception == WhyUnknown.UNRECEIVED
        return self.kind is SENT or is_gone

    @property
    def is_ignored(self) -> bool:
        """Whether it only seems to run, because it has raised ``Ignore``."""
        is_noted = self.ignored_start is not None and self.ignored_start == self.started_at
        return is_noted and self.kind is STARTED

    @property
    def state(self) -> str:
        """Its state, by Celery's name."""
        return STATES[SENT if self.waits_again else self.kind]

    @property
    def is_over(self) -> bool:
        """Whether it is known to have ended."""
        return self.kind in OVER

    # --- events ---------------------------------------------------------------------------------

    def take(self, event: TaskEvent) -> bool:
        """Add an event, and return whether it is news. A repetition is none."""
        self.is_joined = False
        if event.kind is UNKNOWN:
            self._cover(event)
            return True
        if event.traceback:
            event = structs.replace(event, traceback=_shared(event.traceback))
        if not self.events and not self.notices and take_step(self, event):
            return True
        self._keep_events()
        if any(each.at == event.at and _is_same(each, event) for each in self.events):
            return False
        self.events += (event,)
        attempts = None if self.notices else with_step(self.attempts, event)
        if attempts and take_step(self, event):
            self.attempts_before = self.attempts
            self.attempts = attempts
            return True
        self._derive()
        kind = event.kind
        if kind in _REPEATED and event.after is None:
            return _reports(self.attempts, kind) > _reports(self.attempts_before, kind)
        return True

    def take_notices(self, *notices: Notice) -> None:
        if self.kind is UNKNOWN and all(each.topic is not Topic.RESENT for each in notices):
            return
        self._keep_events()
        known = sorted({*self.notices, *notices}, key=attrgetter("at", "node", "state"))
        states = {each.node: each for each in known if each.topic is Topic.STATE}  # the latest
        kept = (it for it in known if it.topic is not Topic.STATE or it is states[it.node])
        self.notices = tuple(kept)[-NOTICES_MAX:]
        self._derive()

    def note_resent(self, at: float | None) -> None:
        """Record that an operator has sent it again at ``at``. None undoes the latest such."""
        self._keep_events()
        if at is None:
            kept = (it for it in self.notices if not it.resent_at or it.resent_at != self.resent_at)
            self.notices = tuple(kept)
        # Naming all that is known orders it before the next attempt, whatever the clocks say.
        known = {each.worker: each.first.at for each in self.attempts if at is not None}
        self.take_notices(*(Notice(Topic.RESENT, *each, at) for each in known.items()))

    def conclusion(self, kind: TaskEventKind, reason: str, now: float) -> TaskEvent:
        """Return the event that gives it a state which no worker has reported."""
        after = moment_on_worker(self.attempts[-1].last) if self.attempts else self.at
        return TaskEvent(kind, self.uuid, self.worker, now, exception=reason, after=after)

    def revive(self) -> None:
        """Take back the conclusion that it is lost."""
        self.events = tuple(each for each in self.events if each.kind is not LOST)
        self._derive()

    def _cover(self, event: TaskEvent) -> None:
        self._keep_events()
        self.attempts_before = self.attempts
        self.kind = UNKNOWN
        self.at = self.ended_at = event.at
        self.exception = event.exception
        self.traceback = self.place = ""

    def handed_over(self) -> SeenTask:
        """Return a copy without what another branch derives, or counts for itself."""
        return structs.replace(self, attempts=(), attempts_before=(), active_on="", uncounted=())

    def _keep_events(self) -> None:
        """Leave the path of ``take_step``, or go on after a handover."""
        if not self.events:
            events, notices, self.past = events_behind(self)
            self.events = tuple(events)
            self.notices += tuple(notices)
        if not self.attempts:
            self.attempts = attempts_of(self.events, self.notices)
        if len(self.attempts) > HEARD_ATTEMPTS_MAX or len(self.events) > EVENTS_MAX:
            self._drop_oldest()

    def _derive(self) -> None:
        if not self.events:
            return
        self.attempts_before = self.attempts
        self.attempts = attempts_of(self.events, self.notices)
        record = record_of(self.events, self.attempts, self.past)
        # The branch infers these two where no event reports them.
        record.queue = record.queue or self.queue
        record.app = record.app or self.app
        for name, value in zip(TaskRecord.__struct_fields__, structs.astuple(record), strict=True):
            setattr(self, name, value)

    def _drop_oldest(self) -> None:
        attempts = self.attempts
        dropped: list[TaskEvent] = []
        if len(attempts) > HEARD_ATTEMPTS_MAX:
            attempts = least_needed_first(attempts)
            self.past = past_with_first(attempts, self.past)
            dropped = [each for each in attempts[0].events if each.kind is not SENT]
            attempts = attempts[1:]
        kept = [event for each in attempts for event in each.events]
        known = {id(each) for each in (*kept, *dropped)}
        loose = [each for each in self.events if id(each) not in known]
        # The first sending may be the only event that names the queue.
        self.events = (*loose[:1], *kept, *loose[1:][-LOOSE_MAX:])
        self.attempts = attempts_of(self.events, self.notices)

    # --- what the latest event has changed ------------------------------------------------------

    def arrives_with(self, event: TaskEvent) -> bool:
        """Return whether its latest event shows a new message: no retry and no redelivery."""
        if self.events and not self.is_joined:
            return _arrivals(self.attempts) > _arrivals(self.attempts_before)
        return (self.is_joined or event.kind is RECEIVED) and bool(self.name)

    def changed_attempts(self, event: TaskEvent) -> Sequence[Attempt]:
        """Return the attempts that the history must store after its latest event."""
        if not self.events:
            return () if event.kind not in _ERRORS else (self._only_attempt(),)
        before = _unshown(self.attempts_before)
        begun = {each.began_at for each, _ in before}
        changed = [each for each in _unshown(self.attempts, begun) if each not in before]
        if not changed:
            return []
        firsts = [attempt.first for attempt, _ in changed]
        stored = [each.stored(following) for each, following in before if each.first in firsts]
        latest = (each.stored(following) for each, following in changed)
        return [each for each in latest if each is not None and each not in stored]

    def _only_attempt(self) -> Attempt:
        return Attempt(
            uuid=self.uuid,
            state=self.state,
            started_at=self.started_at,
            ended_at=self.at,
            worker=self.worker,
            release=self.release or None,
            exception=self.exception or None,
            traceback=self.traceback or None,
        )

    def attempt_of(self, event: TaskEvent) -> HeardAttempt | None:
        """Return the attempt of one of its events; None if its own fields describe that."""
        for attempt in reversed(self.attempts):
            if any(each.at == event.at and _is_same(each, event) for each in attempt.events):
                return attempt
        return None

    def times_of(self, event: TaskEvent) -> tuple[float | None, float | None, float | None]:
        """Return when the attempt of an event was due, could start at its worker, and started."""
        attempt = self.attempt_of(event) if self.attempts else None
        if attempt is None:
            return self.due_at, None if self.has_eta else self.received_at, self.started_at
        receipt = attempt.receipt
        ready_at = None if receipt is None or receipt.has_eta else receipt.at
        return attempt.due_at, ready_at, attempt.start.at if attempt.start else None

    def run_of(self, event: TaskEvent) -> SeenTask:
        """Return the task as the worker of an event has it. That differs only for a broadcast."""
        attempt = self.attempt_of(event) if self.is_broadcast else None
        if attempt is None:
            return self
        run = SeenTask(*structs.astuple(record_of(attempt.events, [attempt])))
        return structs.replace(
            run, name=self.name, queue=self.queue, app=self.app, is_broadcast=True
        )

    def release_of(self, event: TaskEvent) -> str:
        attempt = self.attempt_of(event) if self.attempts else None
        return self.release if attempt is None else attempt.release

    # --- views ----------------------------------------------------------------------------------

    def tries_with_last(self, until: float) -> tuple[Try, ...]:
        """Return its earlier tries, and the one that has ended by a moment."""
        started_at = self.started_at
        if started_at is None:
            return self.tries
        ends = (self.ended_at, self.at if self.kind is RETRIED else None, until)
        ended_at = min((each for each in ends if each and each >= started_at), default=started_at)
        last = (self.received_at or started_at, started_at, ended_at, STATES[self.kind])
        return with_try(self.tries, last)

    def snapshot(self, *, app: str | None = None, instance: str | None = None) -> TaskSnapshot:
        """Return the task as a ``TaskSnapshot``."""
        recorded = _listed(self)
        values = dict(compress(zip(_LISTED, recorded, strict=True), recorded))  # no empty ones
        values["runtime_s"] = self.runtime_s  # it may be zero
        values["app"] = self.app or app
        values["instance"] = instance
        values["state"] = self.state
        if (usage := self.usage) is not UNMEASURED:
            values["cpu_s"] = usage.cpu_s
            values["peak_bytes"] = usage.peak_bytes
            values["kept_bytes"] = usage.kept_bytes
        if self.url:  # a response may contain secrets
            values.pop("result", None)
        if self.due_at == self.sent_at:
            values.pop("due_at", None)
        if self.waits_again:
            values.update(_NO_TRY, sent_at=self.resent_at)
        return TaskSnapshot(**values)

    def with_details(self, seen: TaskSnapshot) -> TaskSnapshot:
        """Add to its snapshot what only a lookup by id has."""
        values = _for_lookups(self)
        if not any(values):
            return seen
        details: dict[str, Any] = {n: it for n, it in zip(FOR_LOOKUPS, values, strict=True) if it}
        if not seen.exception:  # it waits again
            details.pop("traceback", None)
        return replace(seen, **details)


def _is_same(one: TaskEvent, other: TaskEvent) -> bool:
    """Compare two events of one time. A record does not say who has sent its task."""
    is_same_party = one.kind is SENT or (one.node == other.node and one.returned == other.returned)
    return one.kind is other.kind and is_same_party


@lru_cache(maxsize=256)
def _shared(traceback: str) -> str:
    """Return one object for equal texts, because thousands of tasks fail at the same place."""
    return traceback


def _reports(attempts: Iterable[HeardAttempt], kind: TaskEventKind) -> int:
    return sum(any(each.kind is kind for each in attempt.events) for attempt in attempts)


def _arrivals(attempts: Sequence[HeardAttempt]) -> int:
    pairs = zip((None, *attempts), attempts, strict=False)
    return sum(each.is_arrival(before) for before, each in pairs)


def _unshown(
    attempts: Sequence[HeardAttempt], begun: Container[float] = ()
) -> list[tuple[HeardAttempt, HeardAttempt | None]]:
    """Return the attempts that a task's row does not show whole, each with the following one.

    An attempt that began at one of ``begun`` is stored already, and so must stay up to date.
    """
    pairs: list[tuple[HeardAttempt, HeardAttempt | None]] = list(pairwise(attempts))
    for last in attempts[-1:]:
        is_in_row = last.kind in {RECEIVED, STARTED, SUCCEEDED} and last is decisive(attempts)
        if not is_in_row or last.began_at in begun:
            pairs.append((last, None))
    return pairs


_likeness: Final = attrgetter("name", "queue", "app", "worker_id")


def alike(tasks: Iterable[SeenTask]) -> Iterable[list[SeenTask]]:
    """Group the tasks that have the same name, queue, app and worker, and so the same counters."""
    groups: defaultdict[object, list[SeenTask]] = defaultdict(list)
    for task in tasks:
        groups[_likeness(task)].append(task)
    return groups.values()
