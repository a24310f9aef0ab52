"""Joins the records of a task's attempts with its row.

Laws:

* several volumes and the row may each know a part of an attempt. It is listed once;
* a reported end overrides a missing end, and the conclusion that the attempt was lost;
* an operator's retry is matched to its failure by the worker's clock alone;
* a cause that no record proves is unknown.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from cyme.values import field_names, replace
from cyme.watching.attempts.attempt import Attempt, Cause
from cyme.watching.attempts.snapshot import TaskSnapshot

#: The row of a task has its times to within this many seconds.
ROUNDING_S: Final = 0.003

#: A worker keeps a failed message and reports the failure within this many seconds of each other.
KEEPING_S: Final = 60.0

_RUNNING: Final = "STARTED"
_LOST: Final = "LOST"
_UNKNOWN: Final = "UNKNOWN"
_RETRY: Final = "RETRY"

#: No worker has reported the end of an attempt in these states.
_UNREPORTED: Final = frozenset({_RUNNING, _LOST, _UNKNOWN})

#: A message that its worker refuses has one of these states, and no start.
_FAILED: Final = frozenset({"FAILURE", "REJECTED", _LOST})
_ENDED: Final = _FAILED | {"SUCCESS", "REVOKED", _RETRY}

_FIELDS: Final = field_names(Attempt)


def timeline(task: TaskSnapshot, records: Iterable[Attempt]) -> list[Attempt]:
    """Return the attempts of a task, the first one first."""
    own = [each for each in records if _is_of(task, each)]
    notes = [each for each in own if each.is_operators_note and not each.is_unconfirmed]
    reported = [each for each in own if not each.is_operators_note]
    attempts: list[Attempt] = []
    for part in (*reported, *attempts_in(task)):
        _add(attempts, part)
    attempts.sort(key=attrgetter("at"))
    for note in sorted(notes, key=attrgetter("at")):
        _add_note(attempts, note)
    return _with_causes(attempts, is_broadcast=task.is_broadcast)


def attempts_in(task: TaskSnapshot) -> Iterator[Attempt]:
    """Yield what a task's row says: the times of its earlier attempts, and its latest one."""
    # Times alone do not tell the copies of a broadcast apart, and each has a record.
    for _, started_at, ended_at, state in () if task.is_broadcast else task.tries:
        has_ended = state in _ENDED
        yield Attempt(
            uuid=task.uuid,
            state=state if has_ended else _RUNNING,
            started_at=started_at,
            ended_at=ended_at if has_ended else None,
            app=task.app,
        )
    if task.started_at is not None or task.state in _FAILED or task.state == _RETRY:
        has_ended = task.state in _ENDED
        yield Attempt(
            uuid=task.uuid,
            state=task.state if has_ended or task.state == _UNKNOWN else _RUNNING,
            started_at=task.started_at,
            ended_at=task.at if has_ended else None,
            app=task.app,
            worker=task.worker,
            release=task.release,
            exception=task.exception,
            traceback=task.traceback,
        )


def _is_of(task: TaskSnapshot, record: Attempt) -> bool:
    """Senders choose ids, so a task of another app may have had the same."""
    return record.is_operators_note or record.app == task.app or record.worker == task.worker


def _is_near(one: float | None, other: float | None) -> bool:
    return one is not None and other is not None and abs(one - other) <= ROUNDING_S


def _add(attempts: list[Attempt], part: Attempt) -> None:
    for place, known in enumerate(attempts):
        if known.worker and part.worker and known.worker != part.worker:
            continue
        has_same_end = known.state == part.state and _is_near(known.ended_at, part.ended_at)
        is_split = _are_halves(known, part) or _are_halves(part, known)
        if has_same_end or is_split or _is_near(known.started_at, part.started_at):
            attempts[place] = _joined(known, part)
            return
    attempts.append(part)


def _are_halves(begun: Attempt, ended: Attempt) -> bool:
    """The end of a retried attempt may be heard after the branch has forgotten its start."""
    is_alike = begun.state == ended.state == _RETRY and begun.worker == ended.worker
    return is_alike and begun.ended_at is None and ended.started_at is None


def _joined(known: Attempt, part: Attempt) -> Attempt:
    if known.state in _UNREPORTED and part.state not in _UNREPORTED:
        known = replace(known, state=part.state, ended_at=None, exception=None)
    elif known.state == _LOST and part.state == _UNKNOWN:  # its worker was only cut off
        known = part
    elif known.state == _RUNNING:
        known = replace(known, state=part.state)
    return Attempt(**{name: getattr(known, name) or getattr(part, name) for name in _FIELDS})


def _add_note(attempts: list[Attempt], note: Attempt) -> None:
    def distance_s(attempt: Attempt) -> float:
        return abs((attempt.ended_at or attempt.at) - (note.seen_at or note.at))

    free = (each for each in attempts if each.next_cause is not Cause.OPERATOR)
    failure = min((each for each in free if each.state in _FAILED), key=distance_s, default=None)
    if failure is not None and distance_s(failure) <= KEEPING_S:
        attempts[attempts.index(failure)] = replace(
            failure,
            next_cause=note.next_cause or failure.next_cause,
            next_by=note.next_by,
            next_at=note.next_at,
            next_uuid=note.next_uuid,
        )
    elif not any(each.left_out for each in attempts):  # then no branch has heard of the failure
        attempts.append(note)
        attempts.sort(key=attrgetter("at"))


def _with_causes(attempts: Sequence[Attempt], *, is_broadcast: bool) -> list[Attempt]:
    """The copy of a broadcast is followed only by an attempt of its own worker."""
    caused = []
    for place, attempt in enumerate(attempts):
        later = attempts[place + 1 :]
        is_followed = any(not is_broadcast or each.worker == attempt.worker for each in later)
        caused.append(replace(attempt, next_cause=_cause(attempt, is_followed=is_followed)))
    return caused


def _cause(attempt: Attempt, *, is_followed: bool) -> Cause | None:
    if attempt.state == _RETRY:
        return Cause.RETRY
    return attempt.next_cause or (Cause.UNKNOWN if is_followed else None)
