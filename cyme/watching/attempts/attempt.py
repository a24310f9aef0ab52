"""One attempt of a task, and what has started the next one."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct

#: A volume of the history keeps a task's first attempt and its latest ones, this many in all.
ATTEMPTS_MAX: Final = 25


class Cause(StrEnum):
    """What has started a further attempt."""

    RETRY = "retry"  # Celery's own, by ``Task.retry`` or ``autoretry_for``
    OPERATOR = "operator"
    REDELIVERY = "redelivery"
    UNKNOWN = "unknown"  # such as a sender that uses the id again


class Attempt(Struct, frozen=True, kw_only=True):
    """An attempt, or a part of what is known of it. The times are those of its worker's clock.

    Attributes:
        state: How it ended, by Celery's name. ``STARTED`` if no end was reported.
        next_cause: None while nothing has started a further attempt.
        next_by: The operator who has retried it, and ``next_at`` when, by the branch's clock.
        left_out: How many attempts after this one were dropped for ``ATTEMPTS_MAX``.
        release_number: The release that its instance ran. It is not stored, but looked up.
        next_uuid: The id under which the operator has sent it, if that is not its own.
        seen_at: In an operator's note, the time of the task's row when the note was made.
        request: In such a note, a digest of the operator's correction.
        is_unconfirmed: In such a note, whether the broker has yet to accept the task.
    """

    uuid: str
    state: str
    started_at: float | None = None
    ended_at: float | None = None
    app: str | None = None
    worker: str | None = None
    release: str | None = None
    exception: str | None = None
    traceback: str | None = None
    next_cause: Cause | None = None
    next_by: str | None = None
    next_at: float | None = None
    left_out: int = 0
    release_number: int | None = None
    next_uuid: str | None = None
    seen_at: float | None = None
    request: str | None = None
    is_unconfirmed: bool = False

    @property
    def at(self) -> float:
        """Its start, or its end if the start is not known."""
        return self.started_at or self.ended_at or 0.0

    @property
    def is_operators_note(self) -> bool:
        """Whether it records a rerun, and so has only the time of the failure (``reruns``)."""
        return self.worker is None and self.started_at is None

    @property
    def is_of_message(self) -> bool:
        """Whether an operator's note has the time of a kept message, and not only of the row."""
        return self.ended_at != self.seen_at
