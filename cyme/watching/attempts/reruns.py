"""An operator's note says that a failure was run again, and names the task that succeeds it.

Why a failure runs again at most once:

1. The event leader sends for one request at a time, and reads the notes first.
2. It writes a note to the disk before it sends, and confirms the note when the broker has the task.
3. So a branch that dies in between leaves a note that is not confirmed. That failure is not sent
   again, unless its kept message proves that the broker has not got it.

A note names its failure by two times: that of the kept message, and that of the task's row. A later
failure of the same task has other times, so it is open again.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final

from cyme.watching.attempts.attempt import Attempt, Cause
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.worker_protocol.cancelled_ids import is_reusable

#: The event of a failure, its row and its kept message have times within this many seconds.
SAME_FAILURE_S: Final = 0.05

#: An operator may run a task in these states again.
UNDONE: Final = frozenset({"FAILURE", "LOST", "REJECTED", "REVOKED"})


class Standing(Enum):
    """Whether a failure was run again."""

    OPEN = auto()
    SENT = auto()
    UNSURE = auto()


def operators_note(uuid: str, task: TaskSnapshot | None, kept_at: float | None, by: str) -> Attempt:
    """Return the unconfirmed note of a failure. ``kept_at`` is the time of its kept message."""
    failure = task if task is not None and task.state in UNDONE else None
    # Equal times stand for a note without a kept message.
    seen_at = None if failure is None or failure.at == kept_at else failure.at
    return Attempt(
        uuid=uuid,
        state="FAILURE" if failure is None else failure.state,
        ended_at=seen_at if kept_at is None else kept_at,
        seen_at=seen_at,
        next_cause=Cause.OPERATOR,
        next_by=by,
        is_unconfirmed=True,
    )


def withdrawn(note: Attempt) -> Attempt:
    """Return the record that replaces the note of a task that was not sent."""
    return Attempt(uuid=note.uuid, state=note.state, ended_at=note.ended_at)


def latest_versions(records: Iterable[Attempt]) -> list[Attempt]:
    """Drop the earlier versions of each note from records that have the latest one first."""
    seen = set()
    latest = []
    for each in records:
        key = each.uuid, each.at
        if not each.is_operators_note:
            latest.append(each)
        elif key not in seen:
            seen.add(key)
            latest.append(each)
    return latest


def note_on(
    notes: Iterable[Attempt], task: TaskSnapshot | None, kept_at: float | None = None
) -> Attempt | None:
    """Return the note about a kept message, or else about the latest failure of a task."""
    own = (each for each in notes if each.next_cause and _is_about(each, task, kept_at))
    return max(own, key=lambda each: each.next_at or 0.0, default=None)


def is_closed(notes: Iterable[Attempt], task: TaskSnapshot) -> bool:
    """Return whether the latest failure of a task is known to have been run again."""
    note = note_on(notes, task)
    return note is not None and not note.is_unconfirmed


def standing_of(
    note: Attempt | None, successor: TaskSnapshot | None, *, is_kept: bool, is_atomic: bool
) -> Standing:
    """Return whether the task of a note was sent.

    Args:
        successor: The task that the note names, as its events show it.
        is_kept: Whether the failure still has its kept message.
        is_atomic: Whether the broker sends such a message and removes it in one step.
    """
    if note is None:
        return Standing.OPEN
    received_at = None if successor is None else successor.received_at
    has_arrived = received_at is not None and received_at >= (note.next_at or 0.0)
    if has_arrived or not note.is_unconfirmed:
        return Standing.SENT
    if not note.is_of_message:
        return Standing.UNSURE
    if not is_kept:
        return Standing.SENT  # a message is removed only after the broker has accepted it
    return Standing.OPEN if is_atomic else Standing.UNSURE


def _is_about(note: Attempt, task: TaskSnapshot | None, kept_at: float | None) -> bool:
    if note.next_uuid and not is_reusable(note.uuid):
        return True  # a further failure comes from a second delivery of the same message
    if kept_at is not None and note.is_of_message:
        return kept_at == note.ended_at
    if task is None or task.state not in UNDONE:
        return kept_at is None
    times = (each for each in (note.seen_at, note.ended_at) if each is not None)
    return any(abs(task.at - each) <= SAME_FAILURE_S for each in times)
