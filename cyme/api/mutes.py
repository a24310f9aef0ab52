"""Mutes: findings and alerts that an operator accepts for a time."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Annotated

import msgspec
from msgspec import Meta

from cyme.api.inputs import Name, Until, moment_ahead
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok, reply
from cyme.watching.mutes.rules import NOTE_CHARS_MAX, SUBJECT_CHARS_MAX

_ALL = "/cluster/mutes"

_Subject = Annotated[
    str,
    Meta(max_length=SUBJECT_CHARS_MAX, description=f"at most {SUBJECT_CHARS_MAX} characters"),
]
_Note = Annotated[
    str, Meta(max_length=NOTE_CHARS_MAX, description=f"at most {NOTE_CHARS_MAX} characters")
]


class MuteParameters(msgspec.Struct, kw_only=True):
    """A cause, a kind of alert or a check. Without ``subject`` or ``app``, it covers them all."""

    cause: Name
    subject: _Subject = ""
    app: Name | None = None
    until: Until = 3600.0
    note: _Note = ""


class MuteReply(msgspec.Struct, frozen=True, kw_only=True):
    """A mute. An empty ``subject`` or ``app`` stands for all of them."""

    id: str
    cause: str
    subject: str
    app: str
    until: datetime
    note: str
    by: str


class NewMuteReply(MuteReply, frozen=True, kw_only=True):
    """A new mute. ``ignored_by`` is always empty."""

    ignored_by: Sequence[str]


class MutesResource(Resource):
    @operation("List the mutes", f"GET {_ALL}")
    def list_mutes(self, _req: ApiRequest) -> Sequence[MuteReply]:
        return [reply(MuteReply, each) for each in self._service.mutes.lasting()]

    @operation("Mute a finding or an alert", f"POST {_ALL}", takes=MuteParameters)
    def put_mute(self, req: ApiRequest) -> NewMuteReply:
        """Mute on all branches. It replaces a mute with the same cause, subject and app."""
        given = req.given
        mute = self._service.mutes.put(
            given["cause"],
            given["subject"],
            app=given.get("app") or "",
            until=moment_ahead(given["until"], self._service.parts.clock.wall()) or 0.0,
            note=given["note"],
            caller=req.caller,
        )
        return reply(NewMuteReply, mute, ignored_by=())

    @operation("End a mute", f"DELETE {_ALL}/{{name}}")
    def delete_mute(self, req: ApiRequest, name: str) -> Ok:
        self._service.mutes.end(name, caller=req.caller)
        return Ok()
