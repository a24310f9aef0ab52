"""Parses task results from Celery's result backends as plain JSON. Nothing is unpickled."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping

from cyme.models.tasks import TaskOutcome, TaskState

#: The outcome of a task whose worker stored the result in a format other than JSON.
UNREADABLE = TaskOutcome(
    state=TaskState.FAILURE,
    result={
        "exc_type": "ResultUnreadable",
        "exc_message": (
            "The result is not stored as JSON. Set result_serializer to json in the worker's "
            "application."
        ),
    },
)

#: Stands for a result that cannot be read.
UNREADABLE_PAYLOAD = b"null"

#: The states that a backend may store. The others come only from task events.
_STATES = frozenset(TaskState) - {TaskState.REJECTED, TaskState.LOST, TaskState.UNKNOWN}
_WITH_EXCEPTION = frozenset({TaskState.FAILURE, TaskState.RETRY, TaskState.REVOKED})
_SURROGATE = b"\\ud"
_LONE_SURROGATE = re.compile("[\ud800-\udfff]")


def outcome_of(payload: bytes) -> TaskOutcome:
    """Parse a task's JSON from a result backend. Returns ``UNREADABLE`` for anything else."""
    try:
        # A reply would have null for NaN and Infinity, so they become texts.
        meta = json.loads(payload, object_hook=_plain, parse_constant=str)
        if _SURROGATE in payload.lower():
            # A lone surrogate cannot be encoded as UTF-8, so a reply has its escape as text.
            text = json.dumps(meta, ensure_ascii=False)
            meta = json.loads(_LONE_SURROGATE.sub(lambda it: rf"\\u{ord(it[0]):x}", text))
    except (ValueError, RecursionError):
        return UNREADABLE
    if not isinstance(meta, dict) or not isinstance(meta.get("status"), str):
        return UNREADABLE
    # A custom state means that the task is running.
    state = TaskState(meta["status"]) if meta["status"] in _STATES else TaskState.STARTED
    result = meta.get("result")
    traceback = meta.get("traceback")
    if state in _WITH_EXCEPTION and isinstance(result, dict):
        result = _exception(result)
    return TaskOutcome(
        state=state,
        result=result,
        traceback=traceback if isinstance(traceback, str) else None,
        custom_state="" if meta["status"] in _STATES else meta["status"],
    )


def refused_payload(error: BaseException) -> bytes:
    """Return what stands for a result that cannot be unpacked."""
    result = {"exc_type": "ResultUnreadable", "exc_message": f"The result is refused: {error}."}
    return json.dumps({"status": TaskState.FAILURE.value, "result": result}).encode()


def _plain(members: dict[str, object]) -> object:
    """Unwrap a value that kombu has tagged because JSON lacks its type (a date, a UUID)."""
    if members.keys() == {"__type__", "__value__"}:
        return members["__value__"]
    return members


def _exception(result: Mapping[str, object]) -> Mapping[str, str]:
    """Return an exception as ``Backend.prepare_exception`` wrote it, its arguments as text."""
    message = result.get("exc_message")
    arguments = message if isinstance(message, list) else [message]
    return {
        "exc_type": str(result.get("exc_type")),
        "exc_message": ", ".join(str(argument) for argument in arguments if argument is not None),
    }
