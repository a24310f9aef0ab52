"""The metrics for Prometheus, and a Grafana dashboard that shows them."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import falcon

from cyme.api.metering.dashboard import dashboard
from cyme.api.metering.exposition import exposition
from cyme.api.metering.table import OTHER
from cyme.api.operations import ApiRequest, operation
from cyme.models.figures.histogram import Histogram

if TYPE_CHECKING:
    from cyme.api.metering.collector import MetricsCollector

TEXT_FORMAT = "text/plain; version=0.0.4; charset=utf-8"

#: Upper bounds of the histogram buckets for request durations, in seconds.
BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)

_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})


class MetricsResource:
    def __init__(self, collector: MetricsCollector, *, is_watch: bool) -> None:
        self._collector = collector
        self._is_watch = is_watch

    @operation("Show the metrics of a branch", "GET /metrics", content={TEXT_FORMAT: str})
    def show_metrics(self, req: ApiRequest) -> None:
        """Answer in Prometheus's text format, or as OpenMetrics if the client asks for that."""
        app = req.caller.app
        collector = self._collector if app is None else self._collector.of_app(app)
        accept = req.get_header("Accept") or ""
        body, content_type = exposition(collector.collect(), accept, with_process=app is None)
        req.resp.content_type = content_type
        req.resp.data = body

    @operation("Generate a Grafana dashboard", "GET /metrics/dashboard")
    def show_dashboard(self, req: ApiRequest) -> Mapping[str, Any]:
        return dashboard(is_watch=self._is_watch)


class Meter:
    """Middleware that counts requests and measures the time until the response begins.

    Requests are grouped by route and never by path, because callers can choose any path.
    """

    def __init__(self) -> None:
        #: By route, method and status.
        self.requests: Counter[tuple[str, str, int]] = Counter()
        self.durations: dict[str, Histogram] = {}

    def process_request(self, req: ApiRequest, resp: falcon.Response) -> None:
        req.came_at = time.perf_counter()

    def process_response(
        self, req: ApiRequest, resp: falcon.Response, resource: object, req_succeeded: bool
    ) -> None:
        route = req.uri_template or "none"  # no route matched, or refused before routing
        method = req.method if req.method in _METHODS else OTHER
        self.requests[route, method, resp.status_code] += 1
        if route not in self.durations:
            self.durations[route] = Histogram(BOUNDS_S)
        self.durations[route].observe(time.perf_counter() - req.came_at)
