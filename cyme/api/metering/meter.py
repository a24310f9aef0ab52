"""Counts and times the requests of the API."""

from __future__ import annotations

import time
from collections import Counter

import falcon

from cyme.api.metering.table import OTHER
from cyme.api.operations import ApiRequest
from cyme.models.figures.histogram import Histogram

#: Upper bounds of the histogram buckets for request durations, in seconds.
BOUNDS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)

_METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})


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
