"""Frames of an event stream, as the HTML standard defines them (section 9.2)."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

import msgspec

from cyme.api.replies import encode, reply
from cyme.store.journal.event import Event

#: The delay before a client reconnects after losing its connection, in milliseconds.
RETRY_MS = 2000

HEARTBEAT = b":\n\n"


class EventReply(msgspec.Struct, frozen=True, kw_only=True):
    """An event, and the branch that recorded it."""

    id: str
    seq: int
    at: datetime
    kind: str
    reason: str
    app: str | None
    instance: str | None
    branch: str
    data: Mapping[str, Any]


def event_frame(event: Event) -> bytes:
    """Return the frame of an event.

    The frame of a task event has no id. Task events are not kept, so a client cannot resume there.
    """
    data = b"data: " + encode(reply(EventReply, event)) + b"\n\n"
    return data if event.is_of_task else b"id: " + event.id.encode() + b"\n" + data


def named_frame(name: str, body: object) -> bytes:
    """Return a frame with a name, by which clients distinguish it from Cyme's events."""
    return b"event: " + name.encode() + b"\ndata: " + encode(body) + b"\n\n"


def hello_frame(branch: str, version: str, now: float) -> bytes:
    """Return the first frame of every stream."""
    at = datetime.fromtimestamp(now, UTC)
    hello = named_frame("hello", {"branch": branch, "version": version, "at": at})
    return b"retry: %d\n" % RETRY_MS + hello


def dropped_frame(count: int) -> bytes:
    """Return the frame that reports how many frames were dropped."""
    return named_frame("dropped", {"count": count})
