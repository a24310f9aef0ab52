"""Health, for whoever watches over the branch; it needs no token and tells nothing secret.

Parameters are not looked at: who needs no token shall not make the branch read a body.
"""

from __future__ import annotations

import msgspec

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok


class Readiness(msgspec.Struct, frozen=True):
    """Whether the branch can do its work, and what keeps it from it.

    A fenced branch answers for the cluster like any other; only its workers are left as they are
    until it knows which of them are its own.
    """

    ready: bool
    reasons: list[str]
    fenced: bool


class HealthResource(Resource):
    @operation("Answer a ping", "GET /ping", "PUT /ping", is_public=True, takes=None)
    def ping(self, req: ApiRequest) -> Ok:
        return Ok("pong")

    @operation("Check whether the branch is alive", "GET /healthz", is_public=True, takes=None)
    def live(self, req: ApiRequest) -> Ok:
        """Answer, which is all that a living process can prove."""
        return Ok("alive")

    @operation("Check whether the branch is ready", "GET /readyz", is_public=True, takes=None)
    def ready(self, req: ApiRequest) -> Readiness:
        reasons = self._service.ready()
        if reasons:
            req.resp.status = 503
            req.resp.set_header("Retry-After", "5")
        return Readiness(not reasons, reasons, self._service.branches.is_fenced())
