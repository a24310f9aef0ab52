"""Reads the states that tasks report themselves: by ``send_event``, or through ``update_state``.

Celery's monitors take the event ``task-progress`` for the state ``PROGRESS``, and so does Cyme.
"""

from __future__ import annotations

import re
from typing import Final

from cyme.base.text.arguments import Unmasked
from cyme.base.text.values import cut
from cyme.models.task_events import UUID_CHARS_MAX, OwnState

PROGRESS_CHARS_MAX: Final = 1_000

#: Viewers see a state, so it must be a few plain words.
_STATE: Final = re.compile(r"\w[\w -]{0,39}")

#: Celery's dispatcher adds these to the fields that a task gives.
_OF_DISPATCHER: Final = frozenset(
    {"type", "uuid", "hostname", "timestamp", "utcoffset", "pid", "clock"}
)


def own_state(uuid: str, state: str, progress: str, event_type: str = "") -> OwnState | None:
    """Return a state that a task has reported; None if the report is odd."""
    if not (1 <= len(uuid) <= UUID_CHARS_MAX and _STATE.fullmatch(state)):
        return None
    return OwnState(uuid, state, event_type, Unmasked(result=cut(progress, PROGRESS_CHARS_MAX)))


def own_fields(message: object) -> str:
    """Return the fields that a task has given to ``send_event``, as ``repr`` writes them."""
    if not isinstance(message, dict):
        return ""
    given = {name: it for name, it in message.items() if name not in _OF_DISPATCHER}
    return repr(given) if given else ""
