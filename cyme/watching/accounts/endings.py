"""Reads how a run has ended from its event, or from the row of its task."""

from __future__ import annotations

from typing import Final

from cyme.models.task_events import (
    TaskEvent,
    TaskEventKind,
    call_in,
    cause_in,
    handled_class_in,
    unregistered_name,
)
from cyme.watching.accounts.kinds import LOST, REJECTED
from cyme.watching.accounts.record import Ending
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import STATES
from cyme.watching.performance.runs import ENDS, Series

#: The events that the record counts.
ENDINGS: Final = ENDS | {TaskEventKind.REJECTED, TaskEventKind.LOST}

_IMPLIED: Final = {"FAILURE": "Exception()", "REJECTED": REJECTED, "LOST": LOST}


def ending_of_event(
    task: SeenTask, event: TaskEvent, app: str, release: int, group: str = ""
) -> Ending:
    state = STATES[event.kind]
    return Ending(
        Series(app, task.name or unregistered_name(event.exception), release),
        task.uuid,
        event.node,
        task.queue,
        _exception(state, event.exception),
        *call_in(cause_in(event.traceback) if state == "RETRY" else event.traceback, task.name),
        is_retried=state == "RETRY",
        group=group,
        is_expected=event.is_expected,
        handled_class=handled_class_in(event.traceback) if state == "RETRY" else "",
    )


def _exception(state: str, reported: str) -> str:
    return reported if reported and state != "LOST" else _IMPLIED.get(state, "")
