"""Joins Flower's routes, and decides who may call them.

Everybody may call ``/healthcheck`` and ``/metrics``, and follow a link. As in Flower, ``/api/``
needs a login, unless it is opened to everybody.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import falcon

from cyme.api.auth import Authenticator
from cyme.api.flower.counters import EventCounters
from cyme.api.flower.fleet import WatchedWorkers
from cyme.api.flower.links import FlowerTableResource, redirect_of
from cyme.api.flower.metrics import FlowerCollector, FlowerMetricsResource
from cyme.api.flower.sending import FlowerSendingResource
from cyme.api.flower.tasks import FlowerTasksResource
from cyme.api.flower.workers import FlowerWorkersResource
from cyme.api.metering.collector import MetricsCollector
from cyme.api.operations import ApiRequest, Route, routes_of
from cyme.api.service.service import Service
from cyme.errors import NotAuthenticated
from cyme.models.access import Caller, Role, require
from cyme.values import replace
from cyme.watching.ledger.task_metrics import RUNTIME_BUCKETS_S

#: Only viewers without a token see the values of tasks. The result of a backend has no masks.
_ROLES_OF_TOKENS: dict[str | None, Role] = {
    "/api/workers": Role.SUPPORT,
    "/api/tasks": Role.SUPPORT,
    "/api/task/info/{task}": Role.SUPPORT,
    "/api/task/result/{task}": Role.OPERATOR,
}


class FlowerSite:
    """An ``Extension`` of the API.

    Args:
        is_api_open: Whether anonymous callers may use ``/api/``.
        is_read_only: Whether they may only read there.
        buckets_s: The upper bounds in the histogram of run times; empty for the usual ones.
        purge_s: As for ``FlowerCollector``.
    """

    def __init__(
        self,
        service: Service,
        *,
        is_api_open: bool = False,
        is_read_only: bool = False,
        buckets_s: Sequence[float] = (),
        purge_s: float | None = None,
    ) -> None:
        self._service = service
        self._is_api_open = is_api_open
        self._anonymous_role = Role.VIEWER if is_read_only else Role.OPERATOR
        self._fleet = WatchedWorkers(service)
        self.counters = EventCounters(buckets_s or RUNTIME_BUCKETS_S)
        self._collector = FlowerCollector(service, self._fleet, self.counters, purge_s)

    def routes(self, metrics: MetricsCollector, authenticator: Authenticator) -> list[Route]:
        return routes_of(
            FlowerWorkersResource(self._service, self._fleet),
            FlowerTasksResource(self._service, self.counters),
            FlowerSendingResource(self._service, self._fleet),
            FlowerMetricsResource(self._collector, metrics, authenticator),
            FlowerTableResource(self._collector, self.counters),
        )

    def process_request(self, req: ApiRequest, resp: falcon.Response) -> None:
        """Follow a link before any check, because the redirect reveals nothing."""
        if redirect := redirect_of(req, self._fleet.app):
            raise redirect

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        caller: Caller | None = getattr(req, "caller", None)  # a public route has none
        is_of_api = (req.uri_template or "").startswith("/api/")
        if caller is None or not is_of_api:
            return
        if caller.has_token:
            require(caller, _ROLES_OF_TOKENS.get(req.uri_template, Role.VIEWER), "read this")
        elif not caller.is_user:
            req.caller = self._admitted(caller)

    def _admitted(self, anonymous: Caller) -> Caller:
        if not self._is_api_open:
            raise NotAuthenticated(
                "As in Flower, /api/ needs a password. Set one with --basic_auth, or open it to "
                "everybody with FLOWER_UNAUTHENTICATED_API=true."
            )
        return replace(anonymous, role=self._anonymous_role)
