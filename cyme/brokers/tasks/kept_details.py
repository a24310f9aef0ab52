"""Reads what a worker has kept beside the message of a failed task."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from cyme.base.text.arguments import arguments_in
from cyme.brokers.tasks.corrected_messages import Message, shape_of
from cyme.brokers.tasks.kept_arguments import whole_arguments
from cyme.models.tasks import KeptChord, KeptDetails


def kept_details(
    about: Mapping[str, Any],
    headers: Mapping[str, Any],
    route: Mapping[str, Any],
    body: bytes,
    *,
    content_type: str = "",
    is_whole: bool = False,
) -> KeptDetails:
    """Return the details; workers of release 0.1 noted neither their name nor the chord."""
    is_in_chord = about.get("is_in_chord")
    by_default_exchange = "" if route.get("exchange") else route.get("routing_key") or ""
    texts, why = whole_arguments(headers, body) if is_whole else (arguments_in(headers), "")
    return KeptDetails(
        name=str(headers.get("task") or ""),
        queue=str(about.get("queue") or by_default_exchange),
        group=str(headers.get("group") or ""),
        worker=str(about.get("worker") or ""),
        is_in_chord=_names_chord(body) if is_in_chord is None else bool(is_in_chord),
        chords=tuple(map(_chord, about.get("chords") or ())),
        later=tuple(about.get("later") or ()),
        app=str(about.get("app") or ""),
        unmasked=texts,
        why_not_whole=why,
        instance_app=str(about.get("instance_app") or ""),
        other_queues=tuple(about.get("other_queues") or ()),
        shadow=str(headers.get("shadow") or ""),
        is_expected=bool(about.get("is_expected")),
        shape=shape_of(Message(headers, content_type, body)) if is_whole else None,
    )


def _chord(noted: Mapping[str, Any]) -> KeptChord:
    return KeptChord(
        group=noted["group"],
        callback=tuple(noted["callback"]),
        is_group=noted["is_group"],
        members=tuple(noted.get("members", ())),
    )


def _names_chord(body: bytes) -> bool:
    try:
        *_, workflow = json.loads(body)
        return bool(workflow["chord"])
    except (ValueError, TypeError, KeyError, RecursionError):  # it is not JSON, or no task
        return False
