"""Tasks as spans, in the JSON of OTLP.

All tasks that descend from one task form a trace; Celery reports the root's id with each. A task
has two spans, because an operator needs to distinguish the two times: the time that it waited, and
the time that it ran. The tasks that it sends are children of the second span.

The format is that of the OpenTelemetry Protocol, section "JSON Protobuf Encoding". The names are
those of the semantic conventions for messaging.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import Final

from cyme.models.task_events import exception_class
from cyme.watching.attempts.snapshot import TaskSnapshot

TRACE_ID_BYTES: Final = 16
SPAN_ID_BYTES: Final = 8

#: Kinds of spans, and the status of one that failed.
_PRODUCER = 4
_CONSUMER = 5
_ERROR: Final = 2

_KINDS: Final = {str: "stringValue", int: "intValue"}

#: A task that ended in one of these states has failed.
_FAILED: Final = frozenset({"FAILURE", "REJECTED", "LOST"})

#: The service name for tasks whose app is not known.
_SERVICE: Final = "celery"

Json = Mapping[str, object]


def request_of(tasks: Iterable[TaskSnapshot], version: str) -> Json:
    """Return the body of a request that exports finished tasks."""
    spans: dict[str, list[Json]] = defaultdict(list)
    for task in tasks:
        spans[task.app or _SERVICE] += spans_of(task)
    return {
        "resourceSpans": [
            {
                "resource": {"attributes": _attributes({"service.name": service})},
                "scopeSpans": [{"scope": {"name": "cyme", "version": version}, "spans": listed}],
            }
            for service, listed in spans.items()
        ]
    }


def spans_of(task: TaskSnapshot) -> list[Json]:
    """Return the spans of a task, or none if its end is not known."""
    ended_at = task.ended_at
    if ended_at is None:
        return []
    began_at = task.started_at if task.started_at is not None else ended_at
    heard = (task.sent_at, task.received_at, began_at)
    waited_from = min(at for at in heard if at is not None)
    trace = _trace_id(task.root or task.uuid)
    attributes = {
        "messaging.system": "celery",
        "messaging.message.id": task.uuid,
        "messaging.destination.name": task.queue,
        "celery.task_name": task.name,
        "celery.state": task.state,
        "celery.retries": task.retries or None,
        "celery.worker": task.worker,
        "cyme.instance": task.instance,
        "url.full": task.url,
    }
    waiting = {
        "traceId": trace,
        "spanId": _span_id(f"{task.uuid} waits"),
        "parentSpanId": _span_id(task.parent) if task.parent else "",
        "name": f"send {task.queue or task.name}",
        "kind": _PRODUCER,
        "startTimeUnixNano": _nanoseconds(waited_from),
        "endTimeUnixNano": _nanoseconds(began_at),
        "attributes": _attributes(attributes),
    }
    running = {
        "traceId": trace,
        "spanId": _span_id(task.uuid),
        "parentSpanId": waiting["spanId"],
        "name": task.name or task.uuid,
        "kind": _CONSUMER,
        "startTimeUnixNano": _nanoseconds(began_at),
        "endTimeUnixNano": _nanoseconds(max(began_at, ended_at)),
        "attributes": _attributes(attributes),
        **(_failure(task, ended_at) if task.state in _FAILED else {}),
    }
    return [waiting, running]


def _failure(task: TaskSnapshot, at: float) -> Json:
    message = task.exception or task.state
    return {
        "status": {"code": _ERROR, "message": message},
        "events": [
            {
                "timeUnixNano": _nanoseconds(at),
                "name": "exception",
                "attributes": _attributes(
                    {
                        "exception.type": exception_class(message),
                        "exception.message": message,
                        "exception.stacktrace": task.traceback,
                    }
                ),
            }
        ],
    }


def _trace_id(root: str) -> str:
    """Return the id of a trace: the root task's id if that is a UUID, or else its hash."""
    plain = root.replace("-", "").lower()
    is_uuid = len(plain) == 2 * TRACE_ID_BYTES and not plain.strip("0123456789abcdef")
    return plain if is_uuid else _digest(root, TRACE_ID_BYTES)


def _span_id(name: str) -> str:
    return _digest(name, SPAN_ID_BYTES)


def _digest(text: str, size: int) -> str:
    return blake2b(text.encode("utf-8", "replace"), digest_size=size).hexdigest()


def _nanoseconds(at: float) -> str:
    return str(round(at * 1e6) * 1000)


def _attributes(values: Mapping[str, str | int | None]) -> list[Json]:
    return [
        {"key": key, "value": {_KINDS[type(value)]: str(value)}}
        for key, value in values.items()
        if value not in (None, "")
    ]
