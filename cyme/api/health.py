"""Health checks for monitoring. They need no token and reveal no secrets.

They ignore parameters, so that an unauthenticated caller cannot make the branch read a body.
"""

from __future__ import annotations

import msgspec

from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.replies import Ok

#: A probe may use any host name for these. Only ``cyme flower`` has the last one.
HEALTH_PATHS = frozenset({"/ping", "/healthz", "/readyz", "/healthcheck"})


class Readiness(msgspec.Struct, frozen=True):
    """Whether the branch is ready for requests, and the reasons if it is not.

    A fenced branch answers for the cluster like any other. It only leaves its workers alone until
    it knows which of them it owns.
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
        """Always succeed: the answer itself proves that the process is alive."""
        return Ok("alive")

    @operation("Check whether the branch is ready", "GET /readyz", is_public=True, takes=None)
    def ready(self, req: ApiRequest) -> Readiness:
        reasons = self._service.ready()
        if reasons:
            req.resp.status = 503
            req.resp.set_header("Retry-After", "5")
        return Readiness(not reasons, reasons, self._service.branches.is_fenced())
