"""Reads the task in a message of a queue."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from cyme.brokers.queues.readers import sent_at
from cyme.models.open_tasks import OpenTask
from cyme.text.arguments import arguments_in

#: A pass reads this many messages, and then lets other greenlets run.
PAGE: Final = 100


def task_in(
    headers: Mapping[str, Any], properties: Mapping[str, Any], body: str | bytes, queue: str
) -> OpenTask | None:
    """Return the task in a message; None if it has none. A body is read only if it is JSON."""
    fields = headers
    groups = [headers.get("group")]
    if "task" not in headers:  # Celery's first protocol
        decoded = json_or_none(body)
        fields = decoded if isinstance(decoded, dict) else {}
        groups = [fields.get("group") or fields.get("taskset")]
    elif isinstance(body, bytes) and b'"group_id"' in body:
        groups += _groups_of_chain(json_or_none(body))
    uuid = fields.get("id") or properties.get("correlation_id")
    if not isinstance(uuid, str):
        return None
    return OpenTask(
        uuid,
        str(fields.get("task") or ""),
        queue,
        tuple(each for each in groups if isinstance(each, str)),
        sent_at=sent_at(headers),
        is_retry=bool(fields.get("retries")),
        unmasked=arguments_in(headers),
        shadow=str(fields.get("shadow") or ""),
    )


def _groups_of_chain(body: object) -> Iterator[object]:
    match body:
        case [_, _, {"chain": list(links)}]:
            for link in links:
                match link:
                    case {"options": {"group_id": group}}:
                        yield group


def json_or_none(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
