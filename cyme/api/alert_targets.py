"""The URLs that the alerts of the cluster are sent to."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Literal

import msgspec

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Figures, Ok, created, path_of, reply
from cyme.base.text.urls import check_target
from cyme.errors import InvalidRequest
from cyme.models.access import Role
from cyme.watching.alerts.rules.targets import URL_CHARS_MAX

_ALL = "/cluster/alert-targets"


class AlertTargetParameters(msgspec.Struct, kw_only=True):
    """The URL of a target, and the form of the body. ``auto`` recognizes chats by their URLs.

    Without ``format``, a target keeps its format, and a new one has ``auto``.
    """

    url: Annotated[str, msgspec.Meta(max_length=URL_CHARS_MAX, description="an http or https URL")]
    format: Literal["auto", "json", "text", "teams", "discord", "pagerduty"] | None = None


class AlertTargetReply(msgspec.Struct, frozen=True, kw_only=True):
    """A target without the secret part of its URL, and the deliveries of the branch that answers.

    ``is_fixed`` is true for a target of ``--alert-url``, and ``is_auto`` if the URL decides its
    ``format``.
    """

    name: str
    origin: str
    format: str
    is_fixed: bool
    delivered: int
    waiting: int
    error: str
    is_auto: bool


class AlertTestReply(Figures, frozen=True, kw_only=True):
    """The answer of a target. Without an answer ``status`` is null and ``text`` is the error."""

    name: str
    ok: bool
    status: int | None
    text: str
    took_s: float


class AlertTargetsResource(Resource):
    @operation("List the alert targets", f"GET {_ALL}")
    def list_alert_targets(self, _req: ApiRequest) -> Sequence[AlertTargetReply]:
        return [reply(AlertTargetReply, each) for each in self._service.alerting.targets()]

    @operation(
        "Create or replace an alert target",
        f"PUT {_ALL}/{{name}}",
        role=Role.ADMIN,
        takes=AlertTargetParameters,
        statuses=(200, 201),
    )
    def put_alert_target(self, req: ApiRequest, name: str) -> AlertTargetReply:
        if "url" in req.params:
            raise InvalidRequest.of("url", "must be in the body, because proxies log the query")
        try:
            url = check_target(req.given["url"].strip())
        except ValueError as exc:
            raise InvalidRequest.of("url", f"cannot be used: {exc}") from None
        target, is_new = self._service.alerting.put(
            name, url, req.given.get("format"), caller=req.caller
        )
        if is_new:
            created(req.resp, path_of("cluster", "alert-targets", name))
        return reply(AlertTargetReply, target)

    @operation("Delete an alert target", f"DELETE {_ALL}/{{name}}", role=Role.ADMIN)
    def delete_alert_target(self, req: ApiRequest, name: str) -> Ok:
        self._service.alerting.delete(name, caller=req.caller)
        return Ok()

    @operation("Send a test to an alert target", f"POST {_ALL}/{{name}}/test")
    def test_alert_target(self, req: ApiRequest, name: str) -> AlertTestReply:
        return reply(AlertTestReply, self._service.alerting.test(name, caller=req.caller))
