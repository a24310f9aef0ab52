"""The metrics for Prometheus, and a Grafana dashboard that shows them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from cyme.api.metering.collector import MetricsCollector
from cyme.api.metering.dashboard import dashboard
from cyme.api.metering.exposition import exposition
from cyme.api.operations import ApiRequest, operation

TEXT_FORMAT = "text/plain; version=0.0.4; charset=utf-8"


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
