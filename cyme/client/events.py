"""The events of a cluster, and the changed rows of live screens."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from cyme.client.errors import BadReply
from cyme.client.info import Info
from cyme.client.sse import Frame


@dataclass(frozen=True, slots=True)
class Event:
    """An event in the cluster."""

    id: str  # its opaque position in the stream; a stream can resume after it
    seq: int  # its number on the branch that recorded it
    at: datetime  # when it happened
    kind: str  # ``instance.running``, ``app.created``, ``task.succeeded``, ..
    reason: str  # why, in words
    app: str | None  # None if the event concerns no app
    instance: str | None  # None if the event concerns no instance
    branch: str | None  # the branch where it happened; None if not reported
    data: Info  # further details; ``by`` is the caller who caused it

    @classmethod
    def of(cls, members: Mapping[str, Any], frame_id: str = "") -> Event:
        """Make an event from its representation."""
        try:
            return cls(
                id=str(members.get("id", frame_id)),
                seq=int(members.get("seq") or 0),
                at=datetime.fromisoformat(members["at"]),
                kind=str(members["kind"]),
                reason=str(members.get("reason", "")),
                app=members.get("app"),
                instance=members.get("instance"),
                branch=members.get("branch"),
                data=Info(members.get("data") or {}),
            )
        except (AttributeError, KeyError, TypeError, ValueError) as exc:
            raise BadReply(f"The branch sent something that is not an event ({exc}).") from exc


@dataclass(frozen=True, slots=True)
class Row:
    """A row of a screen as it is now.

    Attributes:
        kind: ``instance``, ``instance-gone``, ``branch``, ``branch-gone``, ``app``,
            ``app-gone``, ``queue``, ``queue-gone``, ``vitals``, ``hello`` or ``dropped``.
    """

    kind: str
    data: Info  # its representation


def event_in(frame: Frame) -> Event:
    """Return the event in a frame of a stream."""
    return Event.of(_members(frame), frame.id)


def row_in(frame: Frame) -> Row:
    """Return the row in a frame of a stream."""
    return Row(frame.event, Info(_members(frame)))


def _members(frame: Frame) -> Mapping[str, Any]:
    try:
        members = json.loads(frame.data)
    except (ValueError, RecursionError):
        members = None
    if not isinstance(members, dict):
        raise BadReply("The branch sent an event that is not a JSON object.")
    return members
