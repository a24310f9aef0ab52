"""Events as items: their bound, and the order in which they give way.

An event waits as a pickle, which has a known size and takes a third of the memory of its ``dict``.
The application's serializer writes it only when it is sent.
"""

from __future__ import annotations

import pickle
from typing import Any

from cyme.inside.worker.outbox.backlog import Item, new_item

#: The bound of the events that wait in a worker. That is about 2,000 tasks with short texts.
EVENTS_BYTES_MAX = 4 * 1024 * 1024

#: The texts of a larger event keep only their beginning and their end.
EVENT_BYTES_MAX = 256 * 1024
SHORTENED_CHARS = 16_000
_TEXTS = ("args", "kwargs", "result", "exception", "traceback")

#: This part of the waiting events counts as the latest.
LATEST_PART = 0.1

FAILURES = frozenset({"task-failed", "task-retried", "task-rejected"})


def item_of(event: dict[str, Any]) -> Item:
    """Return an event as an item. Raises if it cannot be pickled, or shortened to its bound."""
    data = pickle.dumps(event)
    if len(data) > EVENT_BYTES_MAX:
        data = pickle.dumps(with_short_texts(event, SHORTENED_CHARS))
    if len(data) > EVENT_BYTES_MAX:
        raise ValueError(f"an event of {len(data)} bytes")
    return new_item(event["type"], str(event.get("uuid", "")), _copy_of(data), len(data))


def revealed(content: bytes) -> bytes | None:
    """Return the content of an item without the mark that hides it; None if it has no such mark."""
    event = pickle.loads(content)  # noqa: S301 - ``item_of`` has written it
    return _copy_of(pickle.dumps(event)) if event.pop("cyme_type", None) else None


def _copy_of(data: bytes) -> bytes:
    # ``pickle`` shrinks a large buffer in place. Kept as they are, such rests would fragment the
    # heap, and a full backlog would take more than twice its bound.
    return memoryview(data).tobytes()


def event_of(item: Item) -> dict[str, Any]:
    event: dict[str, Any] = pickle.loads(item.content)  # noqa: S301 - ``item_of`` has written it
    return event


def with_short_texts(event: dict[str, Any], chars_max: int) -> dict[str, Any]:
    texts = {name: event[name] for name in _TEXTS if isinstance(event.get(name), str)}
    return {**event, **{name: _shortened(text, chars_max) for name, text in texts.items()}}


def is_of_task(kind: str) -> bool:
    return kind.startswith("task-")


def successes_first(items: list[Item]) -> list[Item]:
    """Return events in the order in which they give way, the oldest first within each rank.

    Whole successes go first, because a monitor shows a task whose end it lacks as unfinished. A
    failed task keeps its other events as long as its failure, because only they have its name. The
    latest tasks that have not ended may still fail, so they go last.
    """
    received = {item.task_id for item in items if item.kind == "task-received"}
    succeeded = {item.task_id for item in items if item.kind == "task-succeeded"}
    failed = {item.task_id for item in items if item.kind in FAILURES}
    latest = {item.number for item in items[-int(len(items) * LATEST_PART) - 1 :]}
    first_numbers: dict[str, int] = {}
    for item in items:
        first_numbers.setdefault(item.task_id, item.number)

    def rank(item: Item) -> tuple[int, int]:
        if item.task_id in failed:
            return 2, first_numbers[item.task_id]
        if item.task_id in received and item.task_id in succeeded:
            return 0, first_numbers[item.task_id]
        return 3 if item.number in latest else 1, item.number

    return sorted(items, key=rank)


def _shortened(text: str, chars_max: int) -> str:
    if len(text) <= chars_max:
        return text
    half = chars_max // 2
    return f"{text[:half]} [{len(text) - 2 * half} characters left out] {text[-half:]}"
