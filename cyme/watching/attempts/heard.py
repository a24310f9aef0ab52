"""An attempt as its events show it: one delivery of a task's message to one worker."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct

from cyme.models.task_events import FAILED, RETRIED, SUCCEEDED, TaskEvent, TaskEventKind
from cyme.watching.attempts.attempt import Attempt, Cause
from cyme.watching.attempts.states import OUTCOMES, STATES

#: The reason that is shown for a lost task.
WHY_LOST: Final = "its worker ended while it ran"

#: These end an attempt without success, also one whose start was not reported.
_FAILURES: Final = frozenset({FAILED, RETRIED, TaskEventKind.REJECTED, TaskEventKind.LOST})

#: After these, a message without retries is a new use of the task's id.
_FINAL: Final = OUTCOMES - {RETRIED}


def moment_on_worker(event: TaskEvent) -> float:
    """Return the place of an event among those of its worker."""
    return event.at if event.after is None else event.after


class Topic(StrEnum):
    """What a notice is about."""

    IGNORED = "ignored"  # the task has raised ``Ignore``
    RESENT = "resent"  # an operator has sent it again
    STATE = "state"  # the task has reported a state of its own


class Notice(Struct, frozen=True, gc=False):
    """A fact that is none of Celery's events. It is about what a worker had begun by ``at``.

    Attributes:
        at: A time of that worker's clock.
        resent_at: When the operator has sent the task, by the branch's clock.
    """

    topic: Topic
    node: str
    at: float
    resent_at: float | None = None
    state: str = ""
    progress: str = ""


class HeardAttempt(Struct, gc=False):
    """The events of one attempt. Any of them may be missing.

    Attributes:
        first: Its earliest event.
        retries: How often its message was retried before. Only a receipt reports that.
        sent: The sending of its message, if it is the first attempt at that message.
        end: The end that its worker has reported.
        fate: The conclusion or the report that its worker has ended.
        returned: The latest such report.
        own_state: The latest state that the task has reported itself.
        cause: What has started it; None for the first attempt.
        due_at: When it could start at the earliest, if that is known.
    """

    first: TaskEvent
    retries: int = 0
    sent: TaskEvent | None = None
    receipt: TaskEvent | None = None
    start: TaskEvent | None = None
    end: TaskEvent | None = None
    fate: TaskEvent | None = None
    returned: TaskEvent | None = None
    own_state: Notice | None = None
    is_ignored: bool = False
    resent_at: float | None = None
    cause: Cause | None = None
    due_at: float | None = None

    @property
    def worker(self) -> str:
        return self.first.node

    @property
    def last(self) -> TaskEvent:
        """The event that sets its state."""
        return self.end or self.fate or self.start or self.first

    @property
    def kind(self) -> TaskEventKind:
        return self.last.kind

    @property
    def is_copy(self) -> bool:
        """Whether its receipt shows that the task is a broadcast."""
        return self.receipt is not None and self.receipt.is_broadcast

    @property
    def events(self) -> list[TaskEvent]:
        each = self.sent, self.receipt, self.start, self.end, self.fate, self.returned
        return [event for event in each if event is not None]

    @property
    def began_at(self) -> float:
        return moment_on_worker(self.start or self.first)

    @property
    def reported_at(self) -> float:
        """Its latest step by its worker's clock. A return may be reported after the next step."""
        return self.end.at if self.end and self.end.kind in OUTCOMES else self.began_at

    @property
    def release(self) -> str:
        return (self.end or self.start or self.first).release

    def is_arrival(self, before: HeardAttempt | None) -> bool:
        """Return whether it shows a new message, and so neither a retry nor a redelivery."""
        first = self.first
        # A worker reports no receipt of a task that it discards at once.
        may_be_first = self.receipt is not None or first.kind is TaskEventKind.REVOKED
        if not (may_be_first and first.name) or first.retries:
            return False
        if before is None or before.is_ignored or before.kind in _FINAL:
            return True
        return before.first.name not in {"", first.name}

    def stored(self, following: HeardAttempt | None) -> Attempt | None:
        """Return it as the history keeps it; None if it has neither started nor failed."""
        last = self.last
        if self.start is None and last.kind not in _FAILURES:
            return None
        cause = self._next_cause(following)
        kind = last.kind
        ended_at = None if last is self.start else last.at
        exception = last.exception
        if kind is TaskEventKind.REQUEUED:
            # A return has a reason of its own only if the attempt may also have finished.
            kind = TaskEventKind.UNKNOWN if exception else TaskEventKind.LOST
            ended_at = None
            cause = cause if exception else Cause.REDELIVERY
            exception = exception or last.returned or WHY_LOST
        elif last is self.start and cause is Cause.RETRY:
            kind = RETRIED
        return Attempt(
            uuid=last.uuid,
            state=STATES[kind],
            started_at=self.start.at if self.start else None,
            ended_at=ended_at,
            worker=self.worker,
            release=self.release or None,
            exception=exception or None,
            traceback=last.traceback or None,
            next_cause=cause,
        )

    def _next_cause(self, following: HeardAttempt | None) -> Cause | None:
        """Return the cause of the next attempt if the events prove it."""
        if following is None or self.kind is RETRIED:
            return None  # the state says it
        if (self.is_copy or following.is_copy) and following.cause is Cause.REDELIVERY:
            return None  # it runs beside this one
        has_finished = self.kind in {SUCCEEDED, FAILED}
        if following.cause is Cause.RETRY and not has_finished:
            return Cause.RETRY
        had_finished = has_finished and self.reported_at <= following.first.at
        is_redelivery = following.cause is Cause.REDELIVERY and not had_finished
        return Cause.REDELIVERY if is_redelivery else None
