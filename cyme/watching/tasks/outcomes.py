"""Passes the answer of a result backend through the gate for secrets.

Only the event leader has seen the secrets of a task's arguments. So where those had any, the texts
of the task's events replace the backend's, which may repeat them.
"""

from __future__ import annotations

from typing import Final

from cyme.base.text.arguments import ArgumentMask, Unmasked
from cyme.base.text.urls import MASK
from cyme.base.text.values import cut
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot

#: A text with a secret is cut here, because reading it blocks the event loop.
READ_CHARS_MAX: Final = 60_000

_NOT_REPORTED: Final = "The result may repeat a secret of the arguments, so it is hidden"


def masked_outcome(
    outcome: TaskOutcome, seen: TaskSnapshot | None, mask: ArgumentMask
) -> TaskOutcome:
    if seen is not None and MASK in f"{seen.args}{seen.kwargs}":
        return _as_reported(outcome, seen)
    texts = Unmasked(traceback=cut(outcome.traceback or "", READ_CHARS_MAX))
    return replace(
        outcome,
        result=mask.opened_json(outcome.result, READ_CHARS_MAX),
        traceback=mask.opened(texts).traceback or None,
    )


def _as_reported(outcome: TaskOutcome, seen: TaskSnapshot) -> TaskOutcome:
    if outcome.state is TaskState.SUCCESS:
        return replace(outcome, result=None, note=outcome.note or _NOT_REPORTED)
    return replace(outcome, result=seen.exception, traceback=seen.traceback)
