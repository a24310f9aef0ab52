"""The states of a task, and their precedence.

Within an attempt, an end that its worker reports sets the state. Without one, the fate of the
worker does, and without that the furthest step. Among attempts, the latest one sets the state,
unless another attempt at the same message overrules it.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple

from cyme.models.task_events import TaskEventKind as Kind


class Part(Enum):
    """What an event says about an attempt."""

    SENDING = auto()
    RECEIPT = auto()
    START = auto()
    OUTCOME = auto()  # its worker has ended it
    RETURN = auto()  # its worker has given the message up
    FATE = auto()  # its worker has ended, so another party reports it


class WhyUnknown(StrEnum):
    """Why no event has said how a task ended. A task has that in the place of an exception."""

    UNHEARD = "no worker and no queue has it, and Cyme has missed some events"
    SILENT = "its worker has ended it without an event"
    IGNORED = "it has raised Ignore"
    FOLLOWED = "a later step of its workflow has run, but its own end was not reported"
    DIED = "its worker has died, either while it ran or just after its end"
    UNRECEIVED = "it has left its queue, and no worker has reported it"
    CANCELLED = "it was cancelled, and no worker has reported its end"
    PURGED = "its queue was purged, and no worker has reported it since"


class Row(NamedTuple):
    """The meaning of one kind of event.

    Attributes:
        state: Celery's name, except ``LOST`` and ``UNKNOWN``, which Celery lacks.
        is_over: Whether the task has ended with it.
        overrules: The states that it sets aside on another worker, whatever their times say.
            Clocks may differ, and such an attempt has probably come first.
    """

    state: str
    part: Part
    is_over: bool = False
    overrules: frozenset[Kind] = frozenset()


_WAITING: Final = frozenset({Kind.PARKED, Kind.REQUEUED})
_UNFINISHED: Final = _WAITING | {Kind.RECEIVED, Kind.STARTED, Kind.REJECTED, Kind.LOST}

#: Two events of one worker that have the same time are taken in this order.
TABLE: Final[Mapping[Kind, Row]] = {
    Kind.SENT: Row("PENDING", Part.SENDING),
    Kind.RECEIVED: Row("RECEIVED", Part.RECEIPT),
    Kind.PARKED: Row("PENDING", Part.RETURN),
    Kind.STARTED: Row("STARTED", Part.START),
    Kind.SUCCEEDED: Row("SUCCESS", Part.OUTCOME, is_over=True, overrules=_UNFINISHED),
    Kind.FAILED: Row("FAILURE", Part.OUTCOME, is_over=True, overrules=_WAITING),
    Kind.RETRIED: Row("RETRY", Part.OUTCOME),
    Kind.REVOKED: Row("REVOKED", Part.OUTCOME, is_over=True, overrules=_WAITING),
    Kind.REJECTED: Row("REJECTED", Part.RETURN, is_over=True),
    Kind.LOST: Row("LOST", Part.FATE, is_over=True),
    Kind.REQUEUED: Row("PENDING", Part.FATE),
    Kind.UNKNOWN: Row("UNKNOWN", Part.FATE, is_over=True),
}

#: The state of a task after each kind of event.
STATES: Final[Mapping[Kind, str]] = {kind: row.state for kind, row in TABLE.items()}
RANKS: Final[Mapping[Kind, int]] = {kind: rank for rank, kind in enumerate(TABLE)}
OVER: Final = frozenset(kind for kind, row in TABLE.items() if row.is_over)
OUTCOMES: Final = frozenset(kind for kind, row in TABLE.items() if row.part is Part.OUTCOME)
