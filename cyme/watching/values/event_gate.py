"""Passes the events of one broker through the gate for secrets, before anything keeps them.

Only the first events of a task have its arguments. So the secrets of these stay in memory, and are
masked in its later events too. They reach no disk and no other branch.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from cyme.base.text.arguments import ArgumentMask, Masked, Unmasked
from cyme.base.text.urls import MASK
from cyme.models.latest import Latest
from cyme.models.task_events import (
    FAILED,
    SUCCEEDED,
    OwnState,
    TaskEvent,
    WorkerEvent,
    exception_class,
)

#: The secrets of this many unfinished tasks are remembered, and of this many finished ones. An end
#: may be reported twice.
OPEN_SECRETS_MAX: Final = 50_000
ENDED_SECRETS_MAX: Final = 5_000

_NONE: Final = frozenset[str]()

#: Stands for the secrets of a task whose arguments only a former leader has seen.
_UNKNOWN: Final = frozenset({MASK})


class EventGate:
    """Turns the ``unmasked`` texts of events into their fields.

    Args:
        mask_of: Returns the mask for the events of a worker, by its id.
    """

    def __init__(self, mask_of: Callable[[str], ArgumentMask]) -> None:
        self._mask_of = mask_of
        self._open: Latest[str, frozenset[str]] = Latest(OPEN_SECRETS_MAX)
        self._ended: Latest[str, frozenset[str]] = Latest(ENDED_SECRETS_MAX)

    def passed(self, events: Sequence[TaskEvent | WorkerEvent]) -> list[TaskEvent | WorkerEvent]:
        passed: list[TaskEvent | WorkerEvent] = []
        for event in events:
            if isinstance(event, TaskEvent) and event.unmasked is not None:
                passed.append(event.with_texts(self._opened(event, event.unmasked)))
            else:
                passed.append(event)
        return passed

    def progress_of(self, reported: OwnState, worker_id: str) -> str:
        """Return the progress of a task whose receipt has passed. It may repeat an argument."""
        hidden = self._open.get(reported.uuid) or self._ended.get(reported.uuid, _NONE)
        texts = _without_messages(reported.unmasked) if hidden is _UNKNOWN else reported.unmasked
        return self._mask_of(worker_id).opened(texts, hidden - _UNKNOWN).result

    def note_adopted(self, uuid: str, arguments: str) -> None:
        """Note the masked arguments of a task that a former leader has handed over."""
        if MASK in arguments and uuid not in self._open:
            self._open[uuid] = _UNKNOWN

    def _opened(self, event: TaskEvent, texts: Unmasked) -> Masked:
        mask = self._mask_of(event.worker_id)
        uuid = event.uuid
        hidden = self._open.get(uuid) or self._ended.get(uuid, _NONE)
        if hidden is _UNKNOWN and not texts.args:
            return mask.opened(_without_messages(texts))
        masked = mask.opened(texts, _NONE if hidden is _UNKNOWN else hidden)
        if masked.hidden and (event.kind is SUCCEEDED or event.kind is FAILED):
            self._open.pop(uuid, None)
            self._ended[uuid] = masked.hidden
        elif masked.hidden:
            self._open[uuid] = masked.hidden
        return masked


def _without_messages(texts: Unmasked) -> Unmasked:
    """Keep only what cannot repeat an argument: the class of an error, and its places."""
    places = (each for each in texts.traceback.split("\n") if each.lstrip().startswith('File "'))
    return Unmasked(
        result=texts.result and repr(MASK),
        exception=texts.exception and f"{exception_class(texts.exception)}({MASK!r})",
        traceback="\n".join(places),
    )
