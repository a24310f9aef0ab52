"""Reads the audit record."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from http import HTTPStatus
from typing import Annotated

from msgspec import Meta, Struct

from cyme.api.history.missing_periods import MissingPeriodReply, period_replies
from cyme.api.inputs import Since, Text, moment_meant, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import reply
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.watching.audit.rules import AuditFilter, Kind
from cyme.watching.audit.use_cases import PAGE_MAX

_KINDS = f"one of {', '.join(Kind)}"


class AuditParameters(Struct, kw_only=True):
    """Filters for entries. ``q`` searches the action, the path, the parameters and the address."""

    kind: Annotated[str, Meta(description=_KINDS)] | None = None
    by: Text | None = None
    q: Text | None = None
    since: Since | None = None
    until: Since | None = None
    cursor: Text | None = None
    limit: Annotated[int, whole(1, PAGE_MAX)] = 100


class AuditEntryReply(Struct, frozen=True, kw_only=True):
    """A request, or several equal ``requests`` until ``last_at``.

    ``by`` is the name of the token or the user, or null without either. ``outcome`` is ``done``,
    ``accepted``, ``denied`` or ``failed``.
    """

    id: str
    at: datetime
    last_at: datetime
    requests: int
    kind: str
    by: str | None
    role: str | None
    address: str
    branch: str
    action: str
    method: str
    path: str
    parameters: str
    status: int
    outcome: str


class AuditReply(Struct, frozen=True, kw_only=True):
    """Entries, the newest first, and the ``cursor`` of the next page."""

    entries: Sequence[AuditEntryReply]
    cursor: str | None
    missing_periods: Sequence[MissingPeriodReply]


class AuditResource(Resource):
    @operation(
        "Read the audit record", "GET /cluster/audit", role=Role.ADMIN, takes=AuditParameters
    )
    def list_audit(self, req: ApiRequest) -> AuditReply:
        given = req.given
        now = self._service.events.now()
        audit = self._service.audit
        if given.get("kind") not in {None, *Kind}:
            raise InvalidRequest.of("kind", f"must be {_KINDS}")
        wanted = AuditFilter(
            kind=given.get("kind"),
            caller=given.get("by"),
            text=given.get("q"),
            since=moment_meant(given.get("since"), now),
            until=moment_meant(given.get("until"), now),
            before=given.get("cursor"),
            limit=given["limit"],
        )
        page = audit.page(wanted)
        return AuditReply(
            entries=[
                reply(
                    AuditEntryReply,
                    each,
                    by=each.caller or None,
                    role=each.role or None,
                    outcome=_outcome(each.status),
                )
                for each in page.entries
            ],
            cursor=page.cursor,
            missing_periods=period_replies(audit.missing_periods(wanted)),
        )


def _outcome(status: int) -> str:
    if status < HTTPStatus.BAD_REQUEST:
        return "accepted" if status == HTTPStatus.ACCEPTED else "done"
    return "denied" if status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN} else "failed"
